/**
 * Record batches (`Piece`), the unit of a write to a shard: docs/internals/formats/collections.md, "Record
 * batches".
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { MalformedBytes } from '../base/byte-reader.ts'
import { type ByteString, bufferToBytes } from '../base/bytes.ts'
import type { Rows } from './column.ts'
import { sliceRows } from './gather-rows.ts'
import type { HybridTime } from './hybrid-time.ts'
import { decodeRows, rowsBytes, writeRows } from './rows-codec.ts'

export type PlainPiece =
  | { readonly kind: 'rows'; readonly partition: number; readonly rows: Rows }
  /** `rows` holds the primary keys to delete. */
  | { readonly kind: 'deletion'; readonly rows: Rows }
  | { readonly kind: 'droppedPartition'; readonly partition: number }
  /** Deletes all rows written before this Unix time. */
  | { readonly kind: 'expiry'; readonly beforeSeconds: number }

export type Piece =
  | PlainPiece
  /** The result of compacting several records. Applied in order. */
  | { readonly kind: 'several'; readonly pieces: readonly PlainPiece[] }

export type StoredPiece = { readonly sequence: number; readonly time: HybridTime; readonly piece: Piece }

const Kind = { rows: 1, deletion: 2, droppedPartition: 3, several: 4, expiry: 5 } as const
/** The kind and one numeric argument. */
const HEADER_BYTES = 16
/** The prefix of a batch outside its shard: its sequence and timestamp. */
const PREFIX_BYTES = 16
/** The length prefix of each nested batch. */
const LENGTH_BYTES = 8
export const PIECE_BYTES: number = 256 * 1024
/**
 * Compacted rows have an extra column with the Unix time in seconds at which each was written, as an unsigned
 * integer. Other rows have the timestamp of their record. Collection fields have higher ids.
 */
export const SECONDS_FIELD = 1
const EMPTY_ROWS: Rows = { count: 0, columns: new Map() }

/** Reused for encoding, because allocating a buffer per batch costs ten times as much as filling it. */
const scratch = Buffer.allocUnsafeSlow(PIECE_BYTES * 2)

export function encodePiece(piece: Piece): ByteString {
  if (piece.kind === 'several') return encodeSeveral(piece.pieces)
  const rows = piece.kind === 'rows' || piece.kind === 'deletion' ? piece.rows : EMPTY_ROWS
  const length = HEADER_BYTES + rowsBytes(rows)
  const bytes = length <= scratch.length ? scratch.subarray(0, length).fill(0) : Buffer.alloc(length)
  bytes[0] = Kind[piece.kind]
  bytes.writeBigUInt64LE(BigInt(detailOf(piece)), 8)
  writeRows(rows, bytes, HEADER_BYTES)
  return bufferToBytes(bytes)
}

function detailOf(piece: PlainPiece): number {
  if (piece.kind === 'expiry') return piece.beforeSeconds
  return piece.kind === 'deletion' ? 0 : piece.partition
}

function encodeSeveral(pieces: readonly PlainPiece[]): ByteString {
  const head = Buffer.alloc(HEADER_BYTES)
  head[0] = Kind.several
  head.writeBigUInt64LE(BigInt(pieces.length), 8)
  const parts = [bufferToBytes(head)]
  for (const piece of pieces) {
    const bytes = encodePiece(piece)
    const length = Buffer.alloc(LENGTH_BYTES)
    length.writeBigUInt64LE(BigInt(bytes.length))
    parts.push(bufferToBytes(length), bytes)
  }
  return parts.join('')
}

/** Flattens a `several` batch. */
export function plainPieces(piece: Piece): readonly PlainPiece[] {
  return piece.kind === 'several' ? piece.pieces : [piece]
}

/** Splits rows into batches of about `PIECE_BYTES`. */
export function piecesOf(rows: Rows, partition: number): readonly Piece[] {
  return cut(rows).map((part) => ({ kind: 'rows', partition, rows: part }))
}

export function deletionsOf(keys: Rows): readonly Piece[] {
  return cut(keys).map((rows) => ({ kind: 'deletion', rows }))
}

function cut(rows: Rows): readonly Rows[] {
  if (rows.count === 0) return []
  const parts = Math.ceil(rowsBytes(rows) / PIECE_BYTES)
  const rowsPerPiece = Math.ceil(rows.count / parts)
  const cuts: Rows[] = []
  for (let from = 0; from < rows.count; from += rowsPerPiece)
    cuts.push(sliceRows(rows, from, Math.min(rowsPerPiece, rows.count - from)))
  return cuts
}

/** Copies the sequence and the record into a new buffer that can be transferred to another thread. */
export function takeOutPiece(sequence: number, record: ByteString): Uint8Array<ArrayBuffer> {
  const bytes = Buffer.from(new ArrayBuffer(8 + record.length))
  bytes.writeBigUInt64BE(BigInt(sequence))
  bytes.latin1Write(record, 8, record.length)
  return new Uint8Array(bytes.buffer)
}

/** Decodes the output of `takeOutPiece`. The rows are views of `taken`. */
export function decodeStoredPiece(taken: Uint8Array): StoredPiece {
  const bytes = Buffer.from(taken.buffer, taken.byteOffset, taken.length)
  const sequence = Number(bytes.readBigUInt64BE(0))
  const time = bytes.readBigUInt64BE(8)
  return { sequence, time, piece: decodePiece(bytes.subarray(PREFIX_BYTES)) }
}

function decodePiece(bytes: Buffer): Piece {
  if (bytes[0] !== Kind.several) return decodePlain(bytes)
  const pieces: PlainPiece[] = []
  let at = HEADER_BYTES
  for (let left = bytes.readBigUInt64LE(8); left > 0n; left--) {
    const end = at + LENGTH_BYTES + Number(bytes.readBigUInt64LE(at))
    pieces.push(decodePlain(bytes.subarray(at + LENGTH_BYTES, end)))
    at = end
  }
  assert(at === bytes.length, 'nested batches must fill their record exactly')
  return { kind: 'several', pieces }
}

function decodePlain(bytes: Buffer): PlainPiece {
  assert(bytes.length >= HEADER_BYTES, 'the record batch is shorter than its header')
  const detail = Number(bytes.readBigUInt64LE(8))
  const kind = bytes[0]
  if (kind === Kind.droppedPartition) return { kind: 'droppedPartition', partition: detail }
  if (kind === Kind.expiry) return { kind: 'expiry', beforeSeconds: detail }
  const rows = decodeRows(bytes.subarray(HEADER_BYTES))
  if (kind === Kind.rows) return { kind: 'rows', partition: detail, rows }
  if (kind === Kind.deletion) return { kind: 'deletion', rows }
  throw new MalformedBytes(`unknown record batch kind ${kind}`)
}
