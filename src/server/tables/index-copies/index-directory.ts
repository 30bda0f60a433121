/**
 * Reads and adds files in a node's index directory, while the views' thread builds, replaces and removes files there.
 *
 * Failure model: a copy gets its name only once it is complete. It is not synced, because a view verifies every file that it opens.
 */

import type { Buffer } from 'node:buffer'
import type { Clock } from '../../../env/clock.ts'
import { type Disk, DiskFault, type DiskFile } from '../../../env/disk.ts'
import {
  copyableOf,
  type IndexOffer,
  type IndexReader,
  isCopyable,
  positionOf,
  shardOf,
} from './index-offer.ts'

export const INDEX_DIRECTORY = 'indexes'
const BLOCK_BYTES = 256 * 1024
/** Not `.tmp`: the views' thread removes such files when it starts, which may be during a copy. */
const PARTIAL_SUFFIX = '.part'
/**
 * The listing of the index directory is cached for `lifeMs` if it has at least `namesMin` files. When peers start, they request
 * the files of each shard separately, and listing a large directory for every request would take quadratic time.
 */
const SHARED_LISTING = { namesMin: 256, lifeMs: 1_000 }

type Listing = { readonly byShard: Map<string, string[]>; readonly untilMs: number }

type OpenIndexFile = IndexReader & Pick<DiskFile, 'read'>

export type IndexDisk = Pick<Disk, 'list' | 'rename' | 'remove' | 'makeDirectory'> & {
  open(path: string, mode: 'create' | 'read'): Promise<Pick<DiskFile, 'read' | 'write' | 'size' | 'close'>>
}

export class IndexDirectory {
  readonly #disk: IndexDisk
  readonly #availableBytes: () => Promise<number>
  readonly #clock: Pick<Clock, 'monotonicMs'>
  #listing: Promise<Listing | null> = Promise.resolve(null)
  /** The bytes that the copies in progress have yet to write. */
  #reservedBytes = 0

  constructor(disk: IndexDisk, clock: Pick<Clock, 'monotonicMs'>, availableBytes: () => Promise<number>) {
    this.#disk = disk
    this.#clock = clock
    this.#availableBytes = availableBytes
  }

  /** The files of a shard, given in hexadecimal, or of all shards if it is empty. */
  async offers(shard: string): Promise<IndexOffer[]> {
    const offers: IndexOffer[] = []
    const names = await (shard === '' ? this.#disk.list(INDEX_DIRECTORY) : this.#namesOf(shard))
    for (const listed of names.filter(isCopyable)) {
      const reader = await this.open(listed).catch(nullIfMissing)
      if (reader === null) continue
      await reader.close()
      offers.push({ name: reader.name, sizeBytes: reader.sizeBytes, open: () => this.open(reader.name) })
    }
    return copyableOf(offers)
  }

  /** See `IndexOffer.open`. */
  async open(name: string): Promise<OpenIndexFile> {
    const reader = await this.#open(name).catch(nullIfMissing)
    if (reader !== null) return reader
    const position = positionOf(name)
    const names = await this.#disk.list(INDEX_DIRECTORY)
    return this.#open(names.find((other) => positionOf(other) === position) ?? name)
  }

  /** Copies a file into the directory. `onBlock` throws to cancel. Calls for one file must not overlap. */
  async install(offer: IndexOffer, onBlock: (bytes: number) => void): Promise<void> {
    const reader = await offer.open()
    let reservedBytes = 0
    const reserve = (bytes: number): void => {
      reservedBytes += bytes
      this.#reservedBytes += bytes
    }
    try {
      const path = pathOf(reader.name)
      // Leave as much for stored data, and for the first extension of the index.
      if (2 * reader.sizeBytes > (await this.#availableBytes()) - this.#reservedBytes)
        throw new Error('the disk has too little free space')
      reserve(reader.sizeBytes)
      await this.#disk.makeDirectory(INDEX_DIRECTORY)
      try {
        await this.#write(path + PARTIAL_SUFFIX, reader, (bytes) => {
          reserve(-bytes)
          onBlock(bytes)
        })
        await this.#disk.rename(path + PARTIAL_SUFFIX, path)
        const listed = (await this.#listing)?.byShard
        listed?.set(shardOf(reader), [...(listed.get(shardOf(reader)) ?? []), reader.name])
      } catch (error) {
        await this.#disk.remove(path + PARTIAL_SUFFIX).catch(nullIfMissing)
        throw error
      }
    } finally {
      reserve(-reservedBytes)
      await reader.close()
    }
  }

  async remove(name: string): Promise<void> {
    await this.#disk.remove(pathOf(name)).catch(nullIfMissing)
  }

  /** Removes the unfinished copies of an earlier process. */
  async removePartial(): Promise<void> {
    for (const name of await this.#disk.list(INDEX_DIRECTORY))
      if (name.endsWith(PARTIAL_SUFFIX)) await this.#disk.remove(`${INDEX_DIRECTORY}/${name}`)
  }

  async #namesOf(shard: string): Promise<readonly string[]> {
    const listing = this.#listing.then(async (last): Promise<Listing> => {
      if (last !== null && this.#clock.monotonicMs() < last.untilMs) return last
      const names = await this.#disk.list(INDEX_DIRECTORY)
      const lifeMs = names.length < SHARED_LISTING.namesMin ? 0 : SHARED_LISTING.lifeMs
      return {
        byShard: Map.groupBy(names, (name) => shardOf({ name })),
        untilMs: this.#clock.monotonicMs() + lifeMs,
      }
    })
    // This call reports a failure, and the next one lists again.
    this.#listing = listing.catch(() => null)
    return (await listing).byShard.get(shard) ?? []
  }

  async #open(name: string): Promise<OpenIndexFile> {
    const file = await this.#disk.open(pathOf(name), 'read')
    const sizeBytes = await file.size().catch(async (error: unknown) => {
      await file.close()
      throw error
    })
    async function* blocks(): AsyncGenerator<Buffer> {
      for (let offset = 0; offset < sizeBytes; offset += BLOCK_BYTES)
        yield await file.read(offset, Math.min(BLOCK_BYTES, sizeBytes - offset))
    }
    return {
      name,
      sizeBytes,
      blocks,
      read: (offset, length) => file.read(offset, length),
      close: () => file.close(),
    }
  }

  async #write(path: string, reader: IndexReader, onBlock: (bytes: number) => void): Promise<void> {
    const file = await this.#disk.open(path, 'create')
    try {
      let end = 0
      for await (const block of reader.blocks()) {
        onBlock(block.length)
        end += block.length
        if (end > reader.sizeBytes) break
        await file.write([block], end - block.length)
      }
      if (end !== reader.sizeBytes) throw new Error(`the file does not have ${reader.sizeBytes} bytes`)
    } finally {
      await file.close()
    }
  }
}

function pathOf(name: string): string {
  if (!isCopyable(name)) throw new Error('not the name of an index file')
  return `${INDEX_DIRECTORY}/${name}`
}

function nullIfMissing(error: unknown): null {
  if (error instanceof DiskFault && error.errno === 'ENOENT') return null
  throw error
}
