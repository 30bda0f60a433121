/**
 * Whether rows that are being loaded still fit into memory. Those that don't are given up in time: the operating system would end the
 * whole process otherwise, and the next one would load the same again.
 *
 * Failure model: memory that others take at the same moment is not seen; the room that is kept is for that.
 */
import { type StorageError, storageError } from '../../../base/errors/errors.ts'

/** For requests under way (storage-monitor.ts keeps 64 MiB for them), and for rows on their way from disk to memory. */
const KEPT_BYTES = 96 * 1024 * 1024
/** What a byte that was read takes in memory, with its index and what is not collected yet. */
const MEMORY_FACTOR = 2
const MIB = 1024 * 1024

export class LoadingRoom {
  readonly #availableBytes: () => number
  #readBytes = 0
  /** Of the longest attempt that was given up. */
  #needed = 0

  constructor(availableBytes: () => number) {
    this.#availableBytes = availableBytes
  }

  /** From the first row on. Null: it is worth trying. */
  begin(): StorageError | null {
    this.#readBytes = 0
    return this.#shortage(this.#needed * MEMORY_FACTOR)
  }

  /** Null: there is room for `bytes` more. */
  take(bytes: number): StorageError | null {
    this.#readBytes += bytes
    const shortage = this.#shortage(bytes * MEMORY_FACTOR)
    if (shortage !== null) this.#needed = Math.max(this.#needed, this.#readBytes)
    return shortage
  }

  #shortage(bytes: number): StorageError | null {
    const available = this.#availableBytes()
    if (available >= bytes + KEPT_BYTES) return null
    const [missing, free] = [bytes + KEPT_BYTES, available].map((size) => Math.ceil(size / MIB))
    return storageError('memoryExhausted', {
      message: `the rows of a collection do not fit into memory: ${missing} MiB required, ${free} MiB free`,
      hint: 'Release a collection or give the process more memory; loading then resumes automatically.',
    })
  }
}
