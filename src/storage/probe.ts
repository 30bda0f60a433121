/**
 * Checks whether the data directory is writable again by writing, syncing, reading back, comparing and
 * removing a test file (docs/internals/design/storage-failures.md). The next `sweep` removes files left
 * by a failed removal or a crash.
 */
import { Buffer } from 'node:buffer'
import { type StorageError, storageError, toStorageError } from '../base/errors/errors.ts'
import type { Disk } from '../env/disk.ts'
import type { Random } from '../env/random.ts'

const FOLDER = 'probe'
const PROBE_BYTES = 64 * 1024
/**
 * The free space that a probe requires, which is about what reopening an engine needs. With less, the reopen would fail and
 * leave the engine unreadable.
 */
const FREE_BYTES_MIN = 16 * 1024 * 1024
/**
 * The required free space is capped at this fraction of the filesystem, because engines use smaller buffers on a small
 * filesystem.
 */
const FREE_SHARE_MAX = 1 / 64

type ProbedDisk = Pick<Disk, 'open' | 'makeDirectory' | 'freeSpace' | 'removeDirectory'>

export class StorageProbe {
  readonly #disk: ProbedDisk
  readonly #random: Random
  /** Probe files from this process or an earlier one may exist. */
  #mayHoldFiles = true
  #running = 0
  /** The last sweep; never rejects. */
  #removal: Promise<void> = Promise.resolve()

  constructor(disk: ProbedDisk, random: Random) {
    this.#disk = disk
    this.#random = random
  }

  /** Rejects with the operating system's error where that is known. */
  async run(): Promise<void> {
    const { freeBytes, totalBytes } = await this.#disk.freeSpace()
    const neededBytes = Math.ceil(Math.min(FREE_BYTES_MIN, totalBytes * FREE_SHARE_MAX))
    if (freeBytes < neededBytes) {
      throw storageError('diskFull', {
        message: `${freeBytes} bytes are free on the data directory's filesystem; recovery needs ${neededBytes}`,
      })
    }
    this.#running += 1
    // Wait for a running sweep, which could otherwise remove the new file.
    await this.#removal
    this.#mayHoldFiles = true
    const path = `${FOLDER}/${this.#random.u32().toString(16)}`
    try {
      await this.#disk.makeDirectory(FOLDER)
      await writeAndCompare(this.#disk, path, this.#random)
    } finally {
      this.#running -= 1
      await this.sweep().catch(() => undefined)
    }
  }

  /** Removes leftover probe files. Does no I/O if there can be none. */
  async sweep(): Promise<void> {
    if (!this.#mayHoldFiles || this.#running > 0) return
    this.#mayHoldFiles = false
    const removal = this.#disk.removeDirectory(FOLDER)
    this.#removal = removal.catch(() => {
      this.#mayHoldFiles = true
    })
    await removal
  }
}

async function writeAndCompare(disk: ProbedDisk, path: string, random: Random): Promise<void> {
  const bytes = Buffer.alloc(PROBE_BYTES)
  for (let at = 0; at < bytes.length; at += 4) bytes.writeUInt32LE(random.u32(), at)
  const written = await disk.open(path, 'create').catch(failed('healthWriteFailed', path))
  try {
    await written.writeAndSync([bytes], 0).catch(failed('healthWriteFailed', path))
  } finally {
    await written.close().catch(failed('healthWriteFailed', path))
  }
  const file = await disk.open(path, 'read').catch(failed('healthReadFailed', path))
  try {
    const found = await file.read(0, bytes.length).catch(failed('healthReadFailed', path))
    if (!found.equals(bytes)) throw storageError('healthMismatch', { context: { path } })
  } finally {
    await file.close().catch(failed('healthReadFailed', path))
  }
}

/** Reports the operating system's error if the errno table classifies it, and otherwise the probe's own code. */
function failed(name: 'healthWriteFailed' | 'healthReadFailed', path: string): (thrown: unknown) => never {
  return (thrown) => {
    const error: StorageError = toStorageError(thrown, { context: { path } })
    throw error.name === 'internalError'
      ? storageError(name, { cause: thrown, context: error.context })
      : error
  }
}
