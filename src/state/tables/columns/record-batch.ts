/**
 * Record batches, the unit of a write to a shard: docs/internals/formats/tables.md, "Record
 * batches".
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import { type ByteString, bufferToBytes } from '../../../base/bytes.ts'
import type { HybridTime } from '../common/hybrid-time.ts'
import type { Rows } from './column.ts'
import { sliceRows } from './gather-rows.ts'
import { decodeRows, rowsBytes, writeRows } from './rows-codec.ts'

export type PlainBatch =
  | { readonly kind: 'rows'; readonly partition: number; readonly rows: Rows }
  /** `rows` holds the primary keys to delete. */
  | { readonly kind: 'deletion'; readonly rows: Rows }
  | { readonly kind: 'droppedPartition'; readonly partition: number }
  /** Deletes all rows written before this Unix time. */
  | { readonly kind: 'expiry'; readonly beforeSeconds: number }

export type RecordBatch =
  | PlainBatch
  /** The result of compacting several records. Applied in order. */
  | { readonly kind: 'several'; readonly batches: readonly PlainBatch[] }

/** A batch that the views' thread has encoded. The gateway proposes it without decoding it. */
export type EncodedBatch = {
  readonly kind: 'encoded'
  readonly insertedRows: number
  readonly bytes: ByteString
}

export type StoredBatch = {
  readonly sequence: number
  readonly time: HybridTime
  readonly batch: RecordBatch
}

const Kind = { rows: 1, deletion: 2, droppedPartition: 3, several: 4, expiry: 5 } as const
/** The size of a batch header, which holds the kind and one numeric argument. */
const HEADER_BYTES = 16
/** The size of the sequence number and timestamp that precede a batch once it is extracted from its shard. */
const PREFIX_BYTES = 16
/** The size of the sequence number that `extractBatch` puts before a stored record. */
export const SEQUENCE_BYTES = 8
/** The size of the timestamp that precedes the batch in a stored record. */
export const TIME_BYTES = 8
/** The length prefix of each nested batch. */
const LENGTH_BYTES = 8
export const BATCH_BYTES: number = 256 * 1024
/**
 * The id of an extra column of compacted rows, which holds the Unix time in seconds at which each row was written, as an
 * unsigned integer. Other rows use the timestamp of their record. Table fields have higher ids.
 */
export const SECONDS_FIELD = 1
/** The schema revision with which each row was written; 0 if the column is absent. See `Field.backfill`. */
export const REVISION_FIELD = 3
const EMPTY_ROWS: Rows = { count: 0, columns: new Map() }

/** Reused for encoding, because allocating a buffer per batch costs ten times as much as filling it. */
const scratch = Buffer.allocUnsafeSlow(BATCH_BYTES * 2)

export function insertedRowsOf(batch: RecordBatch | EncodedBatch): number {
  return batch.kind === 'encoded' ? batch.insertedRows : batch.kind === 'rows' ? batch.rows.count : 0
}

export function encodeRecordBatch(batch: RecordBatch | EncodedBatch): ByteString {
  if (batch.kind === 'encoded') return batch.bytes
  if (batch.kind === 'several') return encodeSeveral(batch.batches)
  const rows = batch.kind === 'rows' || batch.kind === 'deletion' ? batch.rows : EMPTY_ROWS
  const length = HEADER_BYTES + rowsBytes(rows)
  const bytes = length <= scratch.length ? scratch.fill(0, 0, length) : Buffer.alloc(length)
  bytes[0] = Kind[batch.kind]
  bytes.writeBigUInt64LE(BigInt(detailOf(batch)), 8)
  writeRows(rows, bytes, HEADER_BYTES, length)
  return bytes.latin1Slice(0, length)
}

function detailOf(batch: PlainBatch): number {
  if (batch.kind === 'expiry') return batch.beforeSeconds
  return batch.kind === 'deletion' ? 0 : batch.partition
}

function encodeSeveral(batches: readonly PlainBatch[]): ByteString {
  const head = Buffer.alloc(HEADER_BYTES)
  head[0] = Kind.several
  head.writeBigUInt64LE(BigInt(batches.length), 8)
  const parts = [bufferToBytes(head)]
  for (const batch of batches) {
    const bytes = encodeRecordBatch(batch)
    const length = Buffer.alloc(LENGTH_BYTES)
    length.writeBigUInt64LE(BigInt(bytes.length))
    parts.push(bufferToBytes(length), bytes)
  }
  return parts.join('')
}

/** Whether a stored record, which begins with its timestamp, holds inserted rows and no tombstone. */
export function isInsertion(record: ByteString): boolean {
  return record.charCodeAt(8) === Kind.rows
}

/** Flattens a `several` batch. */
export function plainBatches(batch: RecordBatch): readonly PlainBatch[] {
  return batch.kind === 'several' ? batch.batches : [batch]
}

/** Splits rows into batches of about `BATCH_BYTES`. */
export function batchesOf(rows: Rows, partition: number): readonly RecordBatch[] {
  return split(rows).map((part) => ({ kind: 'rows', partition, rows: part }))
}

export function deletionsOf(keys: Rows): readonly RecordBatch[] {
  return split(keys).map((rows) => ({ kind: 'deletion', rows }))
}

function split(rows: Rows): readonly Rows[] {
  if (rows.count === 0) return []
  const parts = Math.ceil(rowsBytes(rows) / BATCH_BYTES)
  if (parts === 1) return [rows]
  const rowsPerBatch = Math.ceil(rows.count / parts)
  const splits: Rows[] = []
  for (let from = 0; from < rows.count; from += rowsPerBatch)
    splits.push(sliceRows(rows, from, Math.min(rowsPerBatch, rows.count - from)))
  // Long values may lie close together among many short rows.
  return splits.flatMap((part) => (part.count > 1 && rowsBytes(part) > 4 * BATCH_BYTES ? split(part) : part))
}

/** Copies the sequence number and the record into a new buffer, which can be transferred to another thread. */
export function extractBatch(sequence: number, record: ByteString): Uint8Array<ArrayBuffer> {
  const bytes = Buffer.from(new ArrayBuffer(SEQUENCE_BYTES + record.length))
  bytes.writeBigUInt64BE(BigInt(sequence))
  bytes.latin1Write(record, SEQUENCE_BYTES, record.length)
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
}

/** Decodes a stored record. A small one is copied into the buffer pool, because a new buffer would cost more than the decoding. */
export function decodeRecord(record: ByteString): Omit<StoredBatch, 'sequence'> {
  const bytes = Buffer.from(record, 'latin1')
  return { time: bytes.readBigUInt64BE(0), batch: decodeRecordBatch(bytes, TIME_BYTES) }
}

/** Decodes the output of `extractBatch`. The rows are views of `taken`. */
export function decodeStoredBatch(taken: Uint8Array): StoredBatch {
  const bytes = Buffer.from(taken.buffer, taken.byteOffset, taken.length)
  const sequence = Number(bytes.readBigUInt64BE(0))
  const time = bytes.readBigUInt64BE(8)
  return { sequence, time, batch: decodeRecordBatch(bytes, PREFIX_BYTES) }
}

export function decodeRecordBatch(bytes: Buffer, start = 0): RecordBatch {
  if (bytes[start] !== Kind.several) return decodePlain(bytes, start, bytes.length)
  const batches: PlainBatch[] = []
  let at = start + HEADER_BYTES
  for (let left = bytes.readBigUInt64LE(start + 8); left > 0n; left--) {
    const end = at + LENGTH_BYTES + Number(bytes.readBigUInt64LE(at))
    batches.push(decodePlain(bytes, at + LENGTH_BYTES, end))
    at = end
  }
  assert(at === bytes.length, 'nested batches must fill their record exactly')
  return { kind: 'several', batches }
}

function decodePlain(bytes: Buffer, start: number, end: number): PlainBatch {
  assert(start + HEADER_BYTES <= Math.min(end, bytes.length), 'the record batch is shorter than its header')
  const detail = Number(bytes.readBigUInt64LE(start + 8))
  const kind = bytes[start]
  if (kind === Kind.droppedPartition) return { kind: 'droppedPartition', partition: detail }
  if (kind === Kind.expiry) return { kind: 'expiry', beforeSeconds: detail }
  const rows = decodeRows(bytes, start + HEADER_BYTES, end)
  if (kind === Kind.rows) return { kind: 'rows', partition: detail, rows }
  if (kind === Kind.deletion) return { kind: 'deletion', rows }
  throw new MalformedBytes(`unknown record batch kind ${kind}`)
}
