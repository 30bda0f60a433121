/**
 * Receipts of the client requests that a shard has applied, which let it deduplicate a retry sent through any node
 * (docs/internals/formats/tables.md, "Receipts"). Pure.
 */
import type { ByteString } from '../../../base/bytes.ts'
import type { KeyValue } from '../../../base/machine.ts'
import type { ShardRecords } from '../../../base/shard.ts'
import { u64Bytes } from './shard-records.ts'

/** The length of a receipt epoch. A lookup finds a receipt during the epoch in which it was written and during the next one. */
export const RECEIPT_EPOCH_MS = 600_000
const PREFIX = 'r'
const PREFIX_END = 's'
const EPOCH_BYTES = 8
/**
 * A request whose identifier sorts below this value also deletes expired receipts. Identifiers are uniformly distributed, so
 * that is one request in 64, which deletes receipts four times as fast as they accumulate.
 */
const COLLECTING_IDS_END = '04'
/** An identifier that no request has, and that deletes expired receipts. */
export const COLLECTING_ID = '00'
const COLLECTED_MAX = 256
/** The maximum number of receipts per identifier, and of connections per receipt. Beyond it, the oldest is discarded. */
const LIST_MAX = 64

/** One transmission of a request whose identifier other requests of the same client may share. */
export type Delivery = { readonly connection: string; readonly isRetry: boolean }

export type RequestTag = {
  /** A hexadecimal digest. */
  readonly id: string
  /** Null: the client guarantees that only retries share the identifier. */
  readonly delivery: Delivery | null
  /** The version of the catalog that chose the table. Absent, and below every fence, unless its name has moved. */
  readonly catalogVersion?: number
}

type Receipt = {
  readonly result: number
  readonly note?: ByteString | undefined
  readonly connections: readonly string[]
  /** False while only retries have arrived. */
  readonly hasOriginal: boolean
}

/** A number is a fence: the lowest catalog version with which the request may still apply. */
type ReceiptRecord = readonly Receipt[] | number

/** The records of a request in the current and the previous epoch, and the expired receipts that it deletes. `key` is that of `current`. */
type Found = {
  readonly key: ByteString
  readonly current: ByteString | null
  readonly previous: ByteString | null
  readonly expired: readonly KeyValue[]
}

export class ReceiptLookup {
  /** The result stored by an earlier transmission of the request; null: the request is new. */
  readonly result: number | null
  /** The note stored with that result, or empty. */
  readonly note: ByteString
  /** An attempt with a newer catalog has fenced this one. */
  readonly isFenced: boolean
  readonly #records: ShardRecords
  readonly #tag: RequestTag
  readonly #found: Found
  readonly #stored: ReceiptRecord
  readonly #match: Receipt | undefined

  constructor(records: ShardRecords, tag: RequestTag, found: Found) {
    const record = found.current ?? found.previous
    const stored = record === null ? 0 : (JSON.parse(record) as ReceiptRecord)
    this.#records = records
    this.#tag = tag
    this.#found = found
    this.#stored = stored
    this.#match = typeof stored === 'number' ? undefined : matchOf(stored, tag.delivery)
    this.result = this.#match?.result ?? null
    this.note = this.#match?.note ?? ''
    this.isFenced = typeof stored === 'number' && (tag.catalogVersion ?? 0) < stored
  }

  /** Records this transmission. */
  save(result: number, note: ByteString): void {
    const { delivery } = this.#tag
    const match = this.#match
    const connections =
      delivery === null ? [] : [...(match?.connections ?? []), delivery.connection].slice(-LIST_MAX)
    const hasOriginal = match?.hasOriginal === true || delivery?.isRetry !== true
    const saved: Receipt = { result, connections, hasOriginal, note: note === '' ? undefined : note }
    if (typeof this.#stored === 'number') this.#write([saved])
    else this.#write([...this.#stored.filter((receipt) => receipt !== match), saved].slice(-LIST_MAX))
  }

  /** Fences the attempts of a new request whose catalog is older than this one's. */
  fence(): void {
    this.#write(Math.max(typeof this.#stored === 'number' ? this.#stored : 0, this.#tag.catalogVersion ?? 0))
  }

  #write(value: ReceiptRecord): void {
    const { key, current, expired } = this.#found
    this.#records.write(key, JSON.stringify(value), current)
    for (const record of expired) this.#records.write(record.key, null, record.value)
  }
}

/** Looks up the receipt of a request without writing. Returns undefined if a required record is not in memory. */
export function lookUpReceipt(
  records: ShardRecords,
  tag: RequestTag,
  mayCollect = true,
): ReceiptLookup | undefined {
  const { id } = tag
  const previousEpoch = Math.floor(records.timeMs / RECEIPT_EPOCH_MS)
  const key = receiptKey(previousEpoch + 1, id)
  const current = records.get(key)
  const previous = records.get(receiptKey(previousEpoch, id))
  const expired =
    mayCollect && id < COLLECTING_IDS_END
      ? records.range(PREFIX, receiptKey(previousEpoch, ''), COLLECTED_MAX)
      : []
  if (current === undefined || previous === undefined || expired === undefined) return undefined
  return new ReceiptLookup(records, tag, { key, current, previous, expired })
}

/** Looks up distinct requests. Only the lowest ID may delete expired receipts, because a step does not see its own writes. */
export function lookUpReceipts(
  records: ShardRecords,
  tags: readonly RequestTag[],
): readonly ReceiptLookup[] | undefined {
  let lowest = tags[0]?.id ?? ''
  for (const { id } of tags) if (id < lowest) lowest = id
  const found = tags.map((tag) => lookUpReceipt(records, tag, tag.id === lowest))
  return found.every((one) => one !== undefined) ? found : undefined
}

/** Chooses the matching receipt with the fewest connections, so that retries of identical requests match different receipts. */
function matchOf(receipts: readonly Receipt[], delivery: Delivery | null): Receipt | undefined {
  return receipts
    .filter((receipt) => isSameRequest(receipt, delivery))
    .toSorted((left, right) => left.connections.length - right.connections.length)[0]
}

/**
 * Whether a transmission belongs to the same request as a receipt. A node never answers an applied write with a retryable
 * status, so a client retries such a write only after losing its connection. Two transmissions on one connection are
 * therefore distinct requests, as are two that are not marked as retries.
 */
function isSameRequest({ connections, hasOriginal }: Receipt, delivery: Delivery | null): boolean {
  if (delivery === null) return true
  return !connections.includes(delivery.connection) && (delivery.isRetry || !hasOriginal)
}

export function listReceipts(records: ShardRecords, limit: number): readonly KeyValue[] | undefined {
  return records.range(PREFIX, PREFIX_END, limit)
}

/** The keys of the receipts that were written in an earlier epoch than that of `timeMs`. */
export function receiptsBefore(timeMs: number): { readonly from: ByteString; readonly to: ByteString } {
  return { from: PREFIX, to: receiptKey(Math.floor(timeMs / RECEIPT_EPOCH_MS) + 1, '') }
}

/** Whether a receipt record keeps a note, which may contain values of rows. */
export function hasNote(record: ByteString): boolean {
  const stored = JSON.parse(record) as ReceiptRecord
  return typeof stored !== 'number' && stored.some(({ note }) => note !== undefined)
}

/** The part of a receipt's key before the request ID, or null for another record. The shard's own keys begin at `start`. */
export function epochPrefixOf(key: ByteString, start: number): ByteString | null {
  return key[start] === PREFIX ? key.slice(0, start + PREFIX.length + EPOCH_BYTES) : null
}

function receiptKey(epoch: number, id: string): ByteString {
  return PREFIX + u64Bytes(epoch) + id
}
