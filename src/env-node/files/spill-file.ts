/**
 * The files in which views keep original vectors and long values, read and written through the page cache. There is one for each
 * column of each segment, so only the recently used ones stay open.
 *
 * Failure model: a file that cannot be reopened fails the read or write, like any other I/O error.
 */
import { closeSync, fstatSync, ftruncateSync, openSync, readSync, rmSync, writeSync } from 'node:fs'
import { storageError } from '../../base/errors/errors.ts'
import { isOutOfDescriptors, measureOpenFiles } from '../limits/open-files.ts'

/** The share of the process's descriptor limit that spill files may use. */
const OPEN_FILES = { share: 1 / 32, min: 8, max: 1_024 }
/** Assumed where the limit cannot be read. */
const DESCRIPTOR_LIMIT_DEFAULT = 2_048

/** An LRU cache of file descriptors. A descriptor is valid until the next call. */
export class DescriptorCache {
  /** By path, least recently used first. */
  readonly #descriptors = new Map<string, number>()
  readonly #capacity: number
  readonly #beforeOpen: () => void
  #lastPath = ''

  /** `beforeOpen` throws if the paths may now name the files of another process. */
  constructor(beforeOpen: () => void, limit: number = measureOpenFiles()?.limit ?? DESCRIPTOR_LIMIT_DEFAULT) {
    this.#beforeOpen = beforeOpen
    this.#capacity = Math.min(Math.max(limit * OPEN_FILES.share, OPEN_FILES.min), OPEN_FILES.max)
  }

  get(path: string, flags: 'r+' | 'w+' = 'r+'): number {
    const cached = this.#descriptors.get(path)
    if (cached !== undefined && path === this.#lastPath) return cached
    const descriptor = cached ?? this.#open(path, flags)
    this.#descriptors.delete(path)
    this.#descriptors.set(path, descriptor)
    this.#lastPath = path
    return descriptor
  }

  close(path: string): void {
    const descriptor = this.#descriptors.get(path)
    this.#descriptors.delete(path)
    if (descriptor !== undefined) closeSync(descriptor)
  }

  #open(path: string, flags: string): number {
    if (this.#descriptors.size >= this.#capacity) this.#evict()
    this.#beforeOpen()
    for (;;) {
      try {
        return openSync(path, flags, 0o600)
      } catch (error) {
        if (!isOutOfDescriptors(error) || this.#descriptors.size === 0) throw error
        this.#evict()
      }
    }
  }

  #evict(): void {
    this.close(this.#descriptors.keys().next().value as string)
  }
}

/** Fills `into` or throws. */
export function readExactly(descriptor: number, path: string, into: Uint8Array, position: number): void {
  for (let done = 0; done < into.length;) {
    const count = readSync(descriptor, into, done, into.length - done, position + done)
    if (count === 0) throw storageError('truncatedData', { message: `${path} ends at ${position + done}` })
    done += count
  }
}

/** The first element of `diskAvailable` is the bytes left in the disk budget. Each write is charged to it. */
export function createSpillFile(
  path: string,
  diskAvailable: BigInt64Array,
  descriptors: DescriptorCache,
): {
  write(bytes: Uint8Array, position: number): void
  read(into: Uint8Array, position: number): void
  truncate(length: number): void
  remove(): void
} {
  descriptors.get(path, 'w+')
  return {
    write: (bytes, position) => {
      const available = Atomics.load(diskAvailable, 0)
      if (available < bytes.length)
        throw storageError('diskFull', {
          message: `a spill file needs ${bytes.length} more bytes of disk space, and ${available} are available`,
        })
      const descriptor = descriptors.get(path)
      for (let done = 0; done < bytes.length;)
        done += writeSync(descriptor, bytes, done, bytes.length - done, position + done)
      Atomics.sub(diskAvailable, 0, BigInt(bytes.length))
    },
    read: (into, position) => readExactly(descriptors.get(path), path, into, position),
    truncate: (length) => {
      const descriptor = descriptors.get(path)
      const { size } = fstatSync(descriptor)
      ftruncateSync(descriptor, length)
      Atomics.add(diskAvailable, 0, BigInt(size - length))
    },
    remove: () => {
      descriptors.close(path)
      rmSync(path, { force: true })
    },
  }
}
