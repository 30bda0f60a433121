/** Detaching a smaller buffer costs more than its memory is worth. */
const FREED_BYTES_MIN = 1_024

/**
 * Frees the memory of a buffer that shares it with no other. A buffer that waits for the thread pool usually reaches the old
 * generation, and would stay until a full collection. Each thread's malloc arena would then grow to hold all that garbage, and
 * never shrink.
 */
export function freeBuffer({ buffer, length }: Uint8Array): void {
  if (length >= FREED_BYTES_MIN) (buffer as ArrayBuffer).transfer(0)
}
