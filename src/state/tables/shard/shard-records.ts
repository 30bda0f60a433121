/** Shard ids and the encoding of shard records: docs/internals/formats/tables.md. */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { FORMAT_VERSIONS } from '../../../base/format-versions.ts'
import { SHARD_ID_BYTES, type ShardRecords } from '../../../base/shard.ts'
import { type HybridTime, nextHybridTime } from '../common/hybrid-time.ts'

export type ShardName = { readonly collection: number; readonly number: number }

export type ShardHead = {
  readonly isDropped: boolean
  /** The sequence of the next record batch, starting at 1. */
  readonly next: number
  /** The timestamp of the last write. */
  readonly time: HybridTime
  /** The number of rows ever inserted. */
  readonly rows: number
}

export type ShardMerges = {
  /** The number of merges applied so far. */
  readonly count: number
  /** Compaction has been requested for all records below this sequence. */
  readonly wanted: number
  /** The sequence that a compaction pass has reached, starting from the first record and merging records where worthwhile. */
  readonly swept: number
}

export const HEAD_KEY: ByteString = 'h'
/** Sorts between the head and the record batches, so that one range read returns all of them. */
export const MERGES_KEY: ByteString = 'm'
export const NO_MERGES: ShardMerges = { count: 0, wanted: 0, swept: 0 }
export const EMPTY_HEAD: ShardHead = { isDropped: false, next: 1, time: 0n, rows: 0 }
const BATCH_PREFIX = 'p'
const FORMAT = String.fromCharCode(FORMAT_VERSIONS.shardRecord)
const HEAD_BYTES = 26
const TWO_TO_32 = 0x1_0000_0000

export function shardId({ collection: table, number }: ShardName): ByteString {
  assert(number >= 0 && number <= 0xffff)
  return u64Bytes(table) + String.fromCharCode(number >>> 8, number & 0xff)
}

export function parseShardId(id: ByteString): ShardName {
  assert(id.length === SHARD_ID_BYTES, 'a shard id has 10 bytes')
  return { collection: readNumber(id, 0), number: (id.charCodeAt(8) << 8) | id.charCodeAt(9) }
}

export function batchKey(sequence: number): ByteString {
  return BATCH_PREFIX + u64Bytes(sequence)
}

/** Null if the key does not belong to a record batch. */
export function sequenceOfBatch(key: ByteString): number | null {
  return key.startsWith(BATCH_PREFIX) ? readNumber(key, BATCH_PREFIX.length) : null
}

export function formatHead({ isDropped, next, time, rows }: ShardHead): ByteString {
  const state = isDropped ? '\x01' : '\x00'
  return FORMAT + state + u64Bytes(next) + u64Bytes(time) + u64Bytes(rows)
}

export function parseHead(record: ByteString): ShardHead {
  assert(record.startsWith(FORMAT) && record.length === HEAD_BYTES, 'the shard head has an unknown format')
  return {
    isDropped: record.charCodeAt(1) === 1,
    next: readNumber(record, 2),
    time: readU64(record, 10),
    rows: readNumber(record, 18),
  }
}

/** Stores record batches under the next sequences, and returns their encoded time. */
export function appendBatches(
  records: ShardRecords,
  head: ShardHead,
  insertedRows: number,
  batches: readonly ByteString[],
): ByteString {
  const time = nextHybridTime(head.time, records.timeMs)
  const stamp = u64Bytes(time)
  let { next } = head
  // Sequences are never reused, so the keys cannot exist yet.
  for (const batch of batches) records.write(batchKey(next++), stamp + batch, null)
  records.write(HEAD_KEY, formatHead({ isDropped: false, next, time, rows: head.rows + insertedRows }))
  return stamp
}

export function formatMerges({ count, wanted, swept }: ShardMerges): ByteString {
  return u64Bytes(count) + u64Bytes(wanted) + u64Bytes(swept)
}

/** `record` is null if the shard has no merge record. */
export function parseMerges(record: ByteString | null): ShardMerges {
  if (record === null) return NO_MERGES
  return { count: readNumber(record, 0), wanted: readNumber(record, 8), swept: readNumber(record, 16) }
}

export function u64Bytes(value: bigint | number): ByteString {
  const high = typeof value === 'number' ? Math.floor(value / TWO_TO_32) : Number(value >> 32n)
  const low = typeof value === 'number' ? value >>> 0 : Number(value & 0xffff_ffffn)
  if (!(high >= 0 && high < TWO_TO_32)) assert.fail('the value must be an unsigned 64-bit integer')
  return String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 0xff,
    (high >>> 8) & 0xff,
    high & 0xff,
    low >>> 24,
    (low >>> 16) & 0xff,
    (low >>> 8) & 0xff,
    low & 0xff,
  )
}

export function readU64(bytes: ByteString, at: number): bigint {
  return (BigInt(readNumber(bytes, at, 4)) << 32n) | BigInt(readNumber(bytes, at + 4, 4))
}

/** Exact for safe integers. */
export function readNumber(bytes: ByteString, at: number, length: number = 8): number {
  if (at + length > bytes.length) assert.fail('the record ends inside a u64')
  let value = 0
  for (let index = at; index < at + length; index++) value = value * 256 + bytes.charCodeAt(index)
  return value
}
