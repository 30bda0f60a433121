/** A consumer group: its position, its pending entries, and its consumers, each with an index of its own pending IDs. */
import type { ByteString } from '../../../../base/bytes.ts'
import { readU64, u64Bytes } from '../../record-keys.ts'
import { requireReads } from '../aggregate/control-flow.ts'
import { pack, unpack } from '../aggregate/packing.ts'
import type { Pages } from '../aggregate/pages.ts'
import { Tree } from '../aggregate/tree.ts'
import { Directory } from './directory.ts'
import { ID_BYTES, idOf, MIN_ID, type StreamId } from './stream-ids.ts'

export type PendingEntry = {
  readonly id: StreamId
  readonly deliveredMs: number
  readonly deliveries: number
  readonly consumer: ByteString
}

const UNKNOWN = '\xff'.repeat(8)

function optionalBytes(value: number | null): ByteString {
  return value === null ? UNKNOWN : u64Bytes(value)
}

function readOptional(bytes: ByteString, at: number): number | null {
  return bytes.startsWith(UNKNOWN, at) ? null : readU64(bytes, at)
}

export function parsePending(element: ByteString): PendingEntry {
  return {
    id: idOf(element),
    deliveredMs: readU64(element, ID_BYTES),
    deliveries: readU64(element, ID_BYTES + 8),
    consumer: element.slice(ID_BYTES + 16),
  }
}

export class Consumer {
  readonly name: ByteString
  /** The IDs of its pending entries. */
  readonly pending: Tree
  seenMs: number
  /** The last successful read or claim; null before the first. */
  activeMs: number | null

  constructor(pages: Pages, name: ByteString, stored: ByteString | null) {
    this.name = name
    this.seenMs = stored === null ? pages.key.transaction.timeMs : readU64(stored, 0)
    this.activeMs = stored === null ? null : readOptional(stored, 8)
    this.pending = new Tree(pages, stored?.slice(16) ?? null, 'ordered')
  }

  encode(): ByteString {
    return u64Bytes(this.seenMs) + optionalBytes(this.activeMs) + this.pending.encode()
  }
}

export class ConsumerGroup {
  readonly name: ByteString
  /** The group's pending entries, encoded as tree elements. `parsePending` decodes them. */
  readonly pending: Tree
  readonly consumers: Directory<Consumer>
  lastId: StreamId
  /** Null if unknown. */
  entriesRead: number | null
  readonly #pages: Pages

  constructor(pages: Pages, name: ByteString, stored: ByteString | null) {
    const [pending = null, consumers = null] = stored === null ? [] : unpack(stored, ID_BYTES + 8)
    this.name = name
    this.lastId = stored === null ? MIN_ID : idOf(stored)
    this.entriesRead = stored === null ? null : readOptional(stored, ID_BYTES)
    this.pending = new Tree(pages, pending, 'ordered')
    this.consumers = new Directory(pages, consumers, (own, bytes) => new Consumer(pages, own, bytes))
    this.#pages = pages
  }

  findPending(id: StreamId): PendingEntry | null {
    const element = this.pending.find(id)
    return element === null ? null : parsePending(element)
  }

  /** The pending entries of IDs from a consumer's index. */
  pendingOf(ids: readonly StreamId[]): PendingEntry[] {
    this.pending.prefetch(ids)
    return ids.map((id) => this.findPending(id) as PendingEntry)
  }

  /** Loads what `assign` and `release` need for many IDs, in a few fetches. */
  prefetch(ids: readonly StreamId[], claimer: Consumer | null): void {
    claimer?.pending.request(ids)
    this.pending.prefetch(ids)
    const owned = ids.flatMap((id) => this.findPending(id) ?? [])
    this.consumers.prefetch(owned.map(({ consumer }) => consumer))
    for (const { id, consumer } of owned) this.#consumer(consumer).pending.request([id])
    requireReads(this.#pages.key.transaction)
  }

  /** Adds or replaces a pending entry. Its consumer must exist. */
  assign({ id, deliveredMs, deliveries, consumer }: PendingEntry): void {
    const before = this.findPending(id)
    const element = id + u64Bytes(deliveredMs) + u64Bytes(deliveries) + consumer
    if (before === null) this.pending.add(element)
    else this.pending.replace(this.pending.rankOf(id), element)
    if (before?.consumer === consumer) return
    if (before !== null) this.#consumer(before.consumer).pending.removeKey(id)
    this.#consumer(consumer).pending.add(id)
  }

  /** Returns whether the entry was pending. */
  release(id: StreamId): boolean {
    const entry = this.findPending(id)
    if (entry === null) return false
    this.pending.removeKey(id)
    this.#consumer(entry.consumer).pending.removeKey(id)
    return true
  }

  /** Drops the first `count` pending entries of a consumer. Neighbors in the group's tree are removed as one range. */
  releaseOldest({ pending }: Consumer, count: number): void {
    const ids = pending.slice(0, count)
    const [first, last] = [ids[0], ids[count - 1]] as [StreamId, StreamId]
    this.pending.prefetch([first, last])
    const from = this.pending.rankOf(first)
    if (this.pending.rankOf(last) === from + count - 1) this.pending.remove(from, from + count)
    else {
      this.pending.prefetch(ids)
      for (const id of ids) this.pending.removeKey(id)
    }
    pending.remove(0, count)
  }

  /** Also drops the consumer's pending entries, and returns their number. */
  deleteConsumer({ name, pending }: Consumer): number {
    const ids = pending.slice(0, pending.count)
    this.pending.prefetch(ids)
    for (const id of ids) this.pending.removeKey(id)
    pending.remove(0, ids.length)
    this.consumers.delete(name)
    return ids.length
  }

  /** Releases the pages of all its trees. */
  clear(): void {
    for (const { pending } of this.consumers.all()) pending.remove(0, pending.count)
    this.consumers.clear()
    this.pending.remove(0, this.pending.count)
  }

  encode(): ByteString {
    return (
      this.lastId + optionalBytes(this.entriesRead) + pack([this.pending.encode(), this.consumers.encode()])
    )
  }

  #consumer(name: ByteString): Consumer {
    return this.consumers.get(name) as Consumer
  }
}
