/**
 * Checks that a shard still fits into memory while it is loaded, so that the load can be aborted in time.
 * Otherwise the OS would kill the process, and the restarted process would attempt the same load.
 *
 * Failure model: concurrent allocations are not tracked; the reserve covers them.
 */
import { type StorageError, storageError } from '../../../base/errors/errors.ts'

/** The reserve for in-flight requests (64 MiB in storage-monitor.ts) and for rows that were read but not yet applied. */
const KEPT_BYTES = 96 * 1024 * 1024
/** Memory used per byte read, including the index and uncollected garbage. */
const MEMORY_FACTOR = 2
const RETRY_MS = 5_000
/**
 * The retry delay for a load whose vectors are stored on disk. It is long, because each retry must read from the first row:
 * the data size does not predict the memory needed.
 */
const DISK_RETRY_MS = 60_000
const MIB = 1024 * 1024

export class LoadBudget {
  readonly #availableBytes: () => number
  #readBytes = 0
  /** Bytes read by the longest aborted load. */
  #needed = 0
  #isOnDisk = false

  constructor(availableBytes: () => number) {
    this.#availableBytes = availableBytes
  }

  /** The delay before the next attempt after a shortage. */
  get retryMs(): number {
    return this.#isOnDisk && this.#readBytes > 0 ? DISK_RETRY_MS : RETRY_MS
  }

  /** Starts a load from the first row. `isOnDisk`: its vectors go to files. Null if there is enough memory to try. */
  begin(isOnDisk = false): StorageError | null {
    this.#readBytes = 0
    this.#isOnDisk = isOnDisk
    return this.#shortage(isOnDisk ? 0 : this.#needed * MEMORY_FACTOR)
  }

  /** Accounts for `bytes` more, and returns an error if they do not fit into memory. */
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
      hint: this.#isOnDisk
        ? 'Vectors stay in memory while the disk is full. Free disk space or memory; loading then resumes automatically.'
        : 'Release a collection, set its mmap.enabled or give the process more memory; loading then resumes automatically.',
    })
  }
}
