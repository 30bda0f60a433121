/**
 * Receipts of the client requests that a shard has applied, by which it recognises a retry through any node
 * (docs/internals/formats/collections.md, "Receipts"). Pure.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyValue } from '../../base/machine.ts'
import type { ShardRecords } from '../../base/shard.ts'
import { u64Bytes } from './shard-records.ts'

/** Receipts are found in the epoch that wrote them and in the next one. */
export const RECEIPT_EPOCH_MS = 600_000
const PREFIX = 'r'
const PREFIX_END = 's'
/** Identifiers are uniform, so one request in 64 deletes expired receipts, four times as fast as they accumulate. */
const COLLECTING_IDS_END = '04'
const COLLECTED_MAX = 256
/** Receipts under one identifier, and connections in one receipt. The oldest is discarded. */
const LIST_MAX = 64

/** One transmission of a request whose identifier other requests of the same client may share. */
export type Delivery = { readonly connection: string; readonly isRetry: boolean }

export type RequestTag = {
  /** A hexadecimal digest. */
  readonly id: string
  /** Null: the client guarantees that only retries share the identifier. */
  readonly delivery: Delivery | null
}

type Receipt = {
  readonly result: number
  readonly connections: readonly string[]
  /** False while only retries have arrived. */
  readonly hasOriginal: boolean
}

export type ReceiptLookup = {
  /** The result stored by an earlier transmission of the request; null: the request is new. */
  readonly result: number | null
  /** Records this transmission. */
  readonly save: (result: number) => void
}

/** Writes nothing. Undefined: a record is not in memory. */
export function lookUpReceipt(
  records: ShardRecords,
  { id, delivery }: RequestTag,
): ReceiptLookup | undefined {
  const previousEpoch = Math.floor(records.timeMs / RECEIPT_EPOCH_MS)
  const key = receiptKey(previousEpoch + 1, id)
  const current = records.get(key)
  const previous = records.get(receiptKey(previousEpoch, id))
  const expired =
    id < COLLECTING_IDS_END ? records.range(PREFIX, receiptKey(previousEpoch, ''), COLLECTED_MAX) : []
  if (current === undefined || previous === undefined || expired === undefined) return undefined
  const receipts = JSON.parse(current ?? previous ?? '[]') as readonly Receipt[]
  // Retries of identical requests each take a receipt of their own.
  const [match] = receipts
    .filter((receipt) => isSameRequest(receipt, delivery))
    .toSorted((left, right) => left.connections.length - right.connections.length)
  return {
    result: match?.result ?? null,
    save: (result) => {
      const connections = delivery === null ? [] : [...(match?.connections ?? []), delivery.connection]
      const hasOriginal = match?.hasOriginal === true || delivery?.isRetry !== true
      const saved: Receipt = { result, connections: connections.slice(-LIST_MAX), hasOriginal }
      const others = receipts.filter((receipt) => receipt !== match)
      records.write(key, JSON.stringify([...others, saved].slice(-LIST_MAX)), current)
      for (const record of expired) records.write(record.key, null, record.value)
    },
  }
}

/**
 * A node never answers an applied write with a retryable status, so the client retries one only after losing its connection. Two
 * transmissions on one connection are therefore two requests, and so are two originals.
 */
function isSameRequest({ connections, hasOriginal }: Receipt, delivery: Delivery | null): boolean {
  if (delivery === null) return true
  return !connections.includes(delivery.connection) && (delivery.isRetry || !hasOriginal)
}

export function listReceipts(records: ShardRecords, limit: number): readonly KeyValue[] | undefined {
  return records.range(PREFIX, PREFIX_END, limit)
}

function receiptKey(epoch: number, id: string): ByteString {
  return PREFIX + u64Bytes(BigInt(epoch)) + id
}
