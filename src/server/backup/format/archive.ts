/**
 * Reads one cluster's log archive. A week of it can be 100,000 objects, so lookups are binary searches over the headers.
 *
 * Failure model: a missing, corrupt or misplaced object fails with `backupDamaged`. A search skips such objects, so that
 * they affect only the restores that need them.
 */
import { Buffer } from 'node:buffer'
import { sha256Hex } from '../../../base/checksum.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { type ByteRange, OBJECT_LIST_MAX, type ObjectStore } from '../../../env/object-store.ts'
import { readInOrder, windowsOf } from '../../../env/pipelining.ts'
import { backupError } from '../objects/backup-error.ts'
import { unpackChunk } from '../objects/chunk.ts'
import { isSignedWith } from '../objects/manifest-frame.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { decodeBody, type GroupLog } from './archive-body.ts'
import {
  ARCHIVES,
  archiveObject,
  archivePrefix,
  decodeHeader,
  headerEnd,
  overflowObject,
  PREAMBLE_BYTES,
  type StoredHeader,
  sequenceOf,
} from './archive-object.ts'
import { BoundHints } from './bound-hints.ts'

/** The size of the first read of a header. It covers the header of a cluster with 30 groups. */
const HEADER_READ_BYTES = 4_096
/** A sequential read of more objects than this lists their sizes first. A shorter one, such as a standby's, saves that request. */
const UNLISTED_OBJECTS_MAX = 4

/** `findDamaged` checks this many objects by default: almost three hours at an interval of 5 s. */
export const CHECKED_OBJECTS_MAX = 2_000
/** Covers a day between backups at an interval of 1 s. */
const CACHED_SIZES_MAX = 100_000
const HEADER_READS_AT_ONCE = 16

/** The first and last stored sequence number. */
export type Bounds = { readonly first: number; readonly last: number }

/** An object whose checksums are verified. */
export type FetchedObject = { readonly header: StoredHeader; readonly chunks: readonly Buffer[] }

export class Archive {
  readonly clusterId: string
  readonly hints: BoundHints
  readonly #source: RunSource
  /** The sizes of the latest objects that are known to be complete. */
  readonly #sizes = new Map<number, number>()

  constructor(source: RunSource, clusterId: string) {
    this.#source = source
    this.clusterId = clusterId
    this.hints = new BoundHints(source.store, clusterId)
  }

  /** Returns null if the archive is empty. `known` is a sequence number near the end, which saves requests. */
  async bounds(known = 0): Promise<Bounds | null> {
    const first = await this.#first()
    if (first === undefined) return null
    const last = await this.#last(known, async () => first - 1)
    return last === null ? null : { first, last }
  }

  async #first(): Promise<number | undefined> {
    const before = await this.hints.beforeFirst()
    if (this.hints.isDirectory && (await this.has(before + 1))) return before + 1
    const [first] = await this.#list(before, 1)
    // A wrong hint may lie beyond the end.
    return first ?? (before === 0 ? undefined : (await this.#list(0, 1))[0])
  }

  /** The end of `bounds`. With `known`, it takes fewer requests. */
  lastSequence(known: number): Promise<number | null> {
    return this.#last(known, async () => ((await this.#first()) ?? 1) - 1)
  }

  async #last(known: number, beforeFirst: () => Promise<number>): Promise<number | null> {
    const hinted = await this.hints.last()
    if (hinted !== null) return hinted
    let page = known === 0 ? [] : await this.#list(known, OBJECT_LIST_MAX)
    if (page.length === 0) page = await this.#list(await beforeFirst(), OBJECT_LIST_MAX)
    let low = page.at(-1)
    if (low === undefined) return null
    if (page.length < OBJECT_LIST_MAX) return low
    // Existence checks are much cheaper than listings, but only a listing sees past a missing object.
    for (;;) {
      let step = OBJECT_LIST_MAX
      for (; await this.has(low + step); step *= 2) low += step
      while (step > 1) {
        step = Math.ceil(step / 2)
        if (await this.has(low + step)) low += step
      }
      const next: number | undefined = (await this.#list(low, OBJECT_LIST_MAX)).at(-1)
      if (next === undefined) return low
      low = next
    }
  }

  /**
   * The objects that are missing, truncated or have a corrupt header, in ascending order, among the newest
   * `limit` in the range. A repeated call reads only the headers of new and resized objects.
   */
  async findDamaged(
    { first, last }: Bounds,
    limit: number = CHECKED_OBJECTS_MAX,
  ): Promise<readonly number[]> {
    const from = Math.max(first, last - limit + 1)
    const stored = await this.#listSizes({ first: from, last })
    const damaged: number[] = []
    for (let at = from; at <= last; at += HEADER_READS_AT_ONCE) {
      const some = Array.from(
        { length: Math.min(HEADER_READS_AT_ONCE, last - at + 1) },
        (_, offset) => at + offset,
      )
      const areComplete = await Promise.all(
        some.map((sequence) => this.#isComplete(sequence, stored.get(sequence))),
      )
      damaged.push(...some.filter((_, offset) => !areComplete[offset]))
    }
    return damaged
  }

  /** The sizes of the objects in a range, as far as a listing finds them. Empty for a directory. */
  async #listSizes({ first, last }: Bounds): Promise<ReadonlyMap<number, number>> {
    const sizes = new Map<number, number>()
    // A listing of a directory reads all its entries, and then inspects each listed file anyway.
    if (this.hints.isDirectory) return sizes
    for (let at = first; at <= last; at += OBJECT_LIST_MAX) {
      const page = { after: archiveObject(this.clusterId, at - 1) }
      for (const { name, sizeBytes } of await this.#source.store.list(archivePrefix(this.clusterId), page))
        sizes.set(sequenceOf(name), sizeBytes)
    }
    return sizes
  }

  async #isComplete(sequence: number, listedBytes: number | undefined): Promise<boolean> {
    // Unrelated objects under the prefix can push an object off its page.
    const sizeBytes =
      listedBytes ?? (await this.#source.store.head(archiveObject(this.clusterId, sequence)))?.sizeBytes
    if (sizeBytes === undefined) return false
    if (this.#sizes.get(sequence) === sizeBytes) return true
    const header = await this.intactHeader(sequence)
    if (header === null) return false
    const inline = header.chunks.slice(0, header.inlineChunks)
    const expected = inline.reduce(
      (sum, { storedBytes }) => sum + storedBytes,
      PREAMBLE_BYTES + header.frame.length,
    )
    this.noteSize(sequence, expected)
    return sizeBytes === expected
  }

  /** Saves `findDamaged` from reading the header of this object. */
  noteSize(sequence: number, sizeBytes: number): void {
    this.#sizes.set(sequence, sizeBytes)
    if (this.#sizes.size > CACHED_SIZES_MAX) this.#sizes.delete(this.#sizes.keys().next().value as number)
  }

  /** Whether the object exists. Cheaper than `bounds`, which sends list requests. */
  async has(sequence: number): Promise<boolean> {
    return (await this.#source.store.head(archiveObject(this.clusterId, sequence))) !== null
  }

  async #list(after: number, limit: number): Promise<readonly number[]> {
    const page = { after: archiveObject(this.clusterId, after), limit }
    const found = await this.#source.store.list(archivePrefix(this.clusterId), page)
    return found.map(({ name }) => sequenceOf(name)).filter((sequence) => sequence > after)
  }

  async header(sequence: number): Promise<StoredHeader> {
    const name = archiveObject(this.clusterId, sequence)
    const corrupt = (detail: string): Error => this.corrupt(sequence, detail)
    const start = await this.#get(name, { offset: 0, length: HEADER_READ_BYTES })
    const length = headerEnd(start, corrupt)
    return decodeHeader(
      length <= start.length ? start : await this.#get(name, { offset: 0, length }),
      name,
      corrupt,
    )
  }

  /** Null if the object is missing or corrupt. */
  async intactHeader(sequence: number): Promise<StoredHeader | null> {
    try {
      return await this.header(sequence)
    } catch (error) {
      if (error instanceof StorageError && error.name === 'backupDamaged') return null
      throw error
    }
  }

  /** The last intact header that satisfies `holds`, which must be true up to some sequence and false after it. */
  async findLast(
    { first, last }: Bounds,
    holds: (header: StoredHeader) => boolean,
  ): Promise<StoredHeader | null> {
    let found: StoredHeader | null = null
    let [low, high] = [first, last]
    // Most searches are for the present, so try the end first.
    for (let middle = high; low <= high; middle = Math.floor((low + high) / 2)) {
      let header: StoredHeader | null = null
      for (let at = middle; header === null && at >= low; at--) header = await this.intactHeader(at)
      if (header !== null && !holds(header)) high = header.sequence - 1
      else {
        found = header ?? found
        low = middle + 1
      }
    }
    return found
  }

  /** Reads a whole object and verifies its checksums. Needs no encryption key. */
  async fetch(sequence: number): Promise<FetchedObject> {
    const name = archiveObject(this.clusterId, sequence)
    const corrupt = (detail: string): Error => this.corrupt(sequence, detail)
    const bytes = await this.#get(name)
    const header = decodeHeader(bytes, name, corrupt)
    const chunks: Buffer[] = []
    let offset = headerEnd(bytes, corrupt)
    for (const [at, { hash, storedBytes }] of header.chunks.entries()) {
      const isInline = at < header.inlineChunks
      const chunk = isInline
        ? bytes.subarray(offset, offset + storedBytes)
        : await this.#get(overflowObject(this.clusterId, sequence, hash))
      if (sha256Hex(chunk) !== hash) throw corrupt(`chunk ${at} does not match its checksum`)
      if (isInline) offset += storedBytes
      chunks.push(chunk)
    }
    if (offset !== bytes.length) throw corrupt(`it has ${bytes.length} bytes, expected ${offset}`)
    return { header, chunks }
  }

  /** Yields the objects in order, and checks that each follows its predecessor, whose hash is `previous` if known. */
  async *read({ first, last }: Bounds, previous: string | null = null): AsyncGenerator<FetchedObject> {
    const window = windowsOf(this.#source.store).downloads
    let expected = previous
    // An object that is not listed counts as large as the last one.
    let lastBytes = window.limitBytes
    for (let from = first; from <= last; from += OBJECT_LIST_MAX) {
      const count = Math.min(OBJECT_LIST_MAX, last - from + 1)
      const sizes =
        count > UNLISTED_OBJECTS_MAX ? await this.#listSizes({ first: from, last: from + count - 1 }) : null
      const sequences = Array.from({ length: count }, (_, offset) => from + offset)
      const objects = readInOrder(window, sequences, {
        sizeOf: (sequence) => sizes?.get(sequence) ?? lastBytes,
        read: (sequence) => this.fetch(sequence),
      })
      for await (const object of objects) {
        const { header } = object
        if (expected !== null && header.previous !== expected)
          throw this.corrupt(header.sequence, 'it does not follow the previous object')
        expected = header.hash
        lastBytes = object.chunks.reduce((sum, { length }) => sum + length, 0)
        yield object
      }
    }
  }

  /** Whether the configured key can decode the object. */
  canDecode({ keyCheck }: StoredHeader): boolean {
    return keyCheck === null || keyCheck === this.#source.codec.key?.check
  }

  /** Decrypts and decompresses the entries of an object. */
  async decode({ header, chunks }: FetchedObject): Promise<readonly GroupLog[]> {
    const { codec } = this.#source
    const { sequence, keyCheck } = header
    if (keyCheck !== null) {
      const name = archiveObject(this.clusterId, sequence)
      if (codec.key === null) throw backupError.keyMissing(name)
      if (!this.canDecode(header)) throw backupError.keyWrong(name)
      if (!isSignedWith(header.frame, codec.key)) throw this.corrupt(sequence, 'it failed authentication')
    }
    let logs: readonly GroupLog[]
    try {
      const plain = header.chunks.map(({ plainBytes }, at) =>
        unpackChunk(codec, chunks[at] as Buffer, plainBytes),
      )
      logs = decodeBody(Buffer.concat(await Promise.all(plain)))
    } catch (error) {
      throw this.corrupt(sequence, 'its checksums are valid, but it cannot be decoded', error)
    }
    const expected = header.groups.filter(({ after, last }) => last > after)
    const isAsListed = expected.every(({ group, after, last }, at) => {
      const log = logs[at]
      return log?.group === group && log.after === after && log.entries.length === last - after
    })
    if (!isAsListed || logs.length !== expected.length)
      throw this.corrupt(sequence, 'its entries differ from those that its header lists')
    return logs
  }

  corrupt(sequence: number, detail: string, cause?: unknown): StorageError {
    return backupError.damaged(
      this.#source.store.location,
      archiveObject(this.clusterId, sequence),
      detail,
      cause,
    )
  }

  async #get(name: string, range?: ByteRange): Promise<Buffer> {
    const { store } = this.#source
    try {
      return await store.get(name, range)
    } catch (error) {
      if (error instanceof StorageError && error.name === 'objectMissing')
        throw backupError.damaged(store.location, name, 'it is missing', error)
      throw error
    }
  }
}

/** The IDs of the clusters that have an archive in the store. */
export async function listArchivedClusters(store: ObjectStore): Promise<readonly string[]> {
  if (store.listFolders !== undefined) return store.listFolders(ARCHIVES)
  const ids: string[] = []
  for (let [next] = await store.list(ARCHIVES, { limit: 1 }); next !== undefined;) {
    const [, id = '', sequence] = next.name.split('/')
    if (sequence !== undefined) ids.push(id)
    // Skip to the next cluster: "z" sorts after every sequence number.
    const after = `${archivePrefix(id)}z`
    ;[next] = await store.list(ARCHIVES, { after: after > next.name ? after : next.name, limit: 1 })
  }
  return [...new Set(ids)]
}
