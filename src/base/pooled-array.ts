/**
 * Allocates short-lived typed arrays from shared slabs. A buffer of its own costs a native allocation, which takes longer than
 * filling a small array. A slab is never reused, so an array stays valid, but it keeps its whole slab alive.
 */

const SLAB_BYTES = 32 * 1024
const POOLED_BYTES_MAX = SLAB_BYTES / 4

export type ArrayType<Values> = {
  new (buffer: ArrayBuffer, byteOffset: number, length: number): Values
  readonly BYTES_PER_ELEMENT: number
}

let slab = new ArrayBuffer(SLAB_BYTES)
let usedBytes = 0

/** The array is zero-filled and aligned to 8 bytes. Its buffer must not be transferred. */
export function pooledArray<Values>(Type: ArrayType<Values>, length: number): Values {
  const bytes = length * Type.BYTES_PER_ELEMENT
  if (bytes > POOLED_BYTES_MAX) return new Type(new ArrayBuffer(bytes), 0, length)
  if (usedBytes + bytes > SLAB_BYTES) {
    slab = new ArrayBuffer(SLAB_BYTES)
    usedBytes = 0
  }
  const values = new Type(slab, usedBytes, length)
  usedBytes += (bytes + 7) & ~7
  return values
}
