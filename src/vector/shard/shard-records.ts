/** Names and records of shards: docs/internals/formats/collections.md in code. */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import { SHARD_ID_BYTES } from '../../base/shard.ts'
import type { HybridTime } from '../hybrid-time.ts'

export type ShardName = { readonly collection: number; readonly number: number }

export type ShardHead = {
  readonly isDropped: boolean
  /** The sequence of the next piece; the first is 1. */
  readonly next: number
  /** Of the last write. */
  readonly time: HybridTime
  /** That were ever inserted. */
  readonly rows: number
}

export type ShardMerges = {
  /** How many steps of merging there have been. */
  readonly count: number
  /** Somebody wants all records below this sequence merged. */
  readonly wanted: number
  /** All records below this one have been looked at from the first on, and merged where that was worth it. */
  readonly swept: number
}

export const HEAD_KEY: ByteString = 'h'
/** Between the head and the pieces, so that one range has all. */
export const MERGES_KEY: ByteString = 'm'
export const NO_MERGES: ShardMerges = { count: 0, wanted: 0, swept: 0 }
export const EMPTY_HEAD: ShardHead = { isDropped: false, next: 1, time: 0n, rows: 0 }
const PIECE_PREFIX = 'p'
const FORMAT = String.fromCharCode(FORMAT_VERSIONS.shardRecord)
const HEAD_BYTES = 26
const TWO_TO_32 = 0x1_0000_0000

export function shardId({ collection, number }: ShardName): ByteString {
  assert(number >= 0 && number <= 0xffff)
  return u64Bytes(BigInt(collection)) + String.fromCharCode(number >>> 8, number & 0xff)
}

export function parseShardId(id: ByteString): ShardName {
  assert(id.length === SHARD_ID_BYTES, 'a shard id has 10 bytes')
  return { collection: Number(readU64(id, 0)), number: (id.charCodeAt(8) << 8) | id.charCodeAt(9) }
}

export function pieceKey(sequence: number): ByteString {
  return PIECE_PREFIX + u64Bytes(BigInt(sequence))
}

/** Null: the record is not a piece. */
export function sequenceOfPiece(key: ByteString): number | null {
  return key.startsWith(PIECE_PREFIX) ? Number(readU64(key, PIECE_PREFIX.length)) : null
}

export function formatHead({ isDropped, next, time, rows }: ShardHead): ByteString {
  const state = isDropped ? '\x01' : '\x00'
  return FORMAT + state + u64Bytes(BigInt(next)) + u64Bytes(time) + u64Bytes(BigInt(rows))
}

export function parseHead(record: ByteString): ShardHead {
  assert(record.startsWith(FORMAT) && record.length === HEAD_BYTES, 'head of a shard in a newer format')
  return {
    isDropped: record.charCodeAt(1) === 1,
    next: Number(readU64(record, 2)),
    time: readU64(record, 10),
    rows: Number(readU64(record, 18)),
  }
}

export function formatMerges({ count, wanted, swept }: ShardMerges): ByteString {
  return u64Bytes(BigInt(count)) + u64Bytes(BigInt(wanted)) + u64Bytes(BigInt(swept))
}

/** Of the record, null when absent. */
export function parseMerges(record: ByteString | null): ShardMerges {
  if (record === null) return NO_MERGES
  const [count, wanted, swept] = [0, 8, 16].map((at) => Number(readU64(record, at))) as [
    number,
    number,
    number,
  ]
  return { count, wanted, swept }
}

export function u64Bytes(value: bigint): ByteString {
  const high = Number(value >> 32n)
  const low = Number(value & 0xffff_ffffn)
  assert(high >= 0 && high < TWO_TO_32, 'an unsigned integer of 64 bits')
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
  assert(at + 8 <= bytes.length, 'record ends within a u64')
  let value = 0n
  for (let index = at; index < at + 8; index++) value = (value << 8n) | BigInt(bytes.charCodeAt(index))
  return value
}
