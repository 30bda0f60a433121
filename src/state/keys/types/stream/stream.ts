/** A stream that is open for the duration of one command: a tree of entries, a tree of consumer groups, and counters. */
import type { ByteString } from '../../../../base/bytes.ts'
import { ValueType } from '../../record.ts'
import { readU64, u64Bytes } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { AggregateKey, openKey } from '../aggregate/aggregate-key.ts'
import { pack, unpack } from '../aggregate/packing.ts'
import { Pages } from '../aggregate/pages.ts'
import { type RankRange, Tree } from '../aggregate/tree.ts'
import { ConsumerGroup } from './consumer-group.ts'
import { Directory } from './directory.ts'
import { formatId, ID_BYTES, idOf, MIN_ID, type StreamId, stepId } from './stream-ids.ts'

const COUNTERS_BYTES = 2 * ID_BYTES + 8

export class Stream {
  readonly key: AggregateKey
  /** Each element is an ID followed by packed fields and values. */
  readonly entries: Tree
  readonly groups: Directory<ConsumerGroup>
  lastId: StreamId = MIN_ID
  maxDeletedId: StreamId = MIN_ID
  entriesAdded: number = 0
  readonly #pages: Pages

  constructor(transaction: KvTransaction, entry: KeyEntry, mode?: 'replace') {
    this.key = new AggregateKey(transaction, entry, ValueType.stream, mode)
    const pages = new Pages(this.key)
    const { body } = pages
    const [entries = null, groups = null] = body === null ? [] : unpack(body, COUNTERS_BYTES)
    this.#pages = pages
    this.entries = new Tree(pages, entries, 'ordered')
    this.groups = new Directory(pages, groups, (name, stored) => new ConsumerGroup(pages, name, stored))
    if (body === null) return
    this.lastId = idOf(body)
    this.maxDeletedId = idOf(body.slice(ID_BYTES))
    this.entriesAdded = readU64(body, 2 * ID_BYTES)
  }

  get exists(): boolean {
    return this.key.stored !== null
  }

  get count(): number {
    return this.entries.count
  }

  /** MIN_ID if the stream is empty. */
  firstId(): StreamId {
    return this.count === 0 ? MIN_ID : idOf(this.entries.at(0))
  }

  append(id: StreamId, fields: readonly ByteString[]): void {
    this.entries.add(id + pack(fields))
    this.lastId = id
    this.entriesAdded = increment(this.entriesAdded)
  }

  /** Whether XDEL may have removed an entry at or after `id` that trimming would have kept. */
  hasGapFrom(id: StreamId): boolean {
    if (this.count === 0 || this.maxDeletedId === MIN_ID || id > this.maxDeletedId) return false
    return this.firstId() <= this.maxDeletedId
  }

  /** The number of entries ever added up to `id`; null if it cannot be derived. */
  entriesAddedUpTo(id: StreamId): number | null {
    const { entriesAdded, count, lastId } = this
    if (entriesAdded === 0) return 0
    if (count > 0 && id !== MIN_ID && id < this.maxDeletedId) return null
    if (id === lastId || (count === 0 && id < lastId)) return entriesAdded
    if (id > lastId) return null
    const firstId = this.firstId()
    if (id > firstId || (this.maxDeletedId !== MIN_ID && this.maxDeletedId >= firstId)) return null
    return entriesAdded - count + Number(id === firstId)
  }

  save(...events: readonly string[]): void {
    // Assign the key's version when the stream is created, because one XREADGROUP can make several streams outgrow their key
    // records at once.
    this.key.version()
    const counters = this.lastId + this.maxDeletedId + u64Bytes(this.entriesAdded)
    this.#pages.save(this.count, counters + pack([this.entries.encode(), this.groups.encode()]), events)
  }
}

export function openStream(transaction: KvTransaction, key: ByteString): Stream {
  return new Stream(transaction, openKey(transaction, key))
}

/** Counters stop at 2^53 - 1. */
export function increment(counter: number, by: number = 1): number {
  return Math.min(counter + by, Number.MAX_SAFE_INTEGER)
}

/** The number of elements with IDs up to and including `id`. */
export function rankAfter(tree: Tree, id: StreamId): number {
  const next = stepId(id, 1)
  return next === null ? tree.count : tree.rankOf(next)
}

/** The ranks of the IDs from `start` to `end`, inclusive. */
export function idRange(tree: Tree, start: StreamId, end: StreamId): RankRange {
  return start > end ? { from: 0, to: 0 } : { from: tree.rankOf(start), to: rankAfter(tree, end) }
}

export function fieldsOf(entry: ByteString): ByteString[] {
  return unpack(entry, ID_BYTES)
}

export function entryReply(entry: ByteString): Reply {
  return [formatId(entry), fieldsOf(entry)]
}
