/** What a write to a shard is made of: docs/internals/formats/collections.md, "Record batches", in code. */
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
  /** `rows`: their primary keys. */
  | { readonly kind: 'deletion'; readonly rows: Rows }
  | { readonly kind: 'droppedPartition'; readonly partition: number }
  /** Of all rows that were written before this second since 1970. */
  | { readonly kind: 'expiry'; readonly beforeSeconds: number }

export type Piece =
  | PlainPiece
  /** What is left of several records, to be applied in this order. */
  | { readonly kind: 'several'; readonly pieces: readonly PlainPiece[] }

export type StoredPiece = { readonly sequence: number; readonly time: HybridTime; readonly piece: Piece }

const Kind = { rows: 1, deletion: 2, droppedPartition: 3, several: 4, expiry: 5 } as const
/** Kind, and a number. */
const HEAD_BYTES = 16
/** In front of a piece outside its shard: its sequence and its time. */
const NAME_BYTES = 16
/** In front of each of several pieces. */
const LENGTH_BYTES = 8
export const PIECE_BYTES: number = 256 * 1024
/**
 * Rows that were merged have a column more: the second in which each was written, an unsigned integer. Others are as old as their
 * record. Fields of collections have higher numbers.
 */
export const SECONDS_FIELD = 1
const EMPTY_ROWS: Rows = { count: 0, columns: new Map() }

/** Where pieces are put together: memory that is new for each costs ten times what copying into it does. */
const scratch = Buffer.allocUnsafeSlow(PIECE_BYTES * 2)

export function encodePiece(piece: Piece): ByteString {
  if (piece.kind === 'several') return encodeSeveral(piece.pieces)
  const rows = piece.kind === 'rows' || piece.kind === 'deletion' ? piece.rows : EMPTY_ROWS
  const length = HEAD_BYTES + rowsBytes(rows)
  const bytes = length <= scratch.length ? scratch.subarray(0, length).fill(0) : Buffer.alloc(length)
  bytes[0] = Kind[piece.kind]
  bytes.writeBigUInt64LE(BigInt(detailOf(piece)), 8)
  writeRows(rows, bytes, HEAD_BYTES)
  return bufferToBytes(bytes)
}

function detailOf(piece: PlainPiece): number {
  if (piece.kind === 'expiry') return piece.beforeSeconds
  return piece.kind === 'deletion' ? 0 : piece.partition
}

function encodeSeveral(pieces: readonly PlainPiece[]): ByteString {
  const head = Buffer.alloc(HEAD_BYTES)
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

/** Those that it is made of. */
export function plainPieces(piece: Piece): readonly PlainPiece[] {
  return piece.kind === 'several' ? piece.pieces : [piece]
}

/** Rows cut so that each piece is about `PIECE_BYTES` long. */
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

/** The record of a piece behind its sequence, in memory of its own, which can be given to another thread. */
export function takeOutPiece(sequence: number, record: ByteString): Uint8Array<ArrayBuffer> {
  const bytes = Buffer.from(new ArrayBuffer(8 + record.length))
  bytes.writeBigUInt64BE(BigInt(sequence))
  bytes.latin1Write(record, 8, record.length)
  return new Uint8Array(bytes.buffer)
}

/** What `takeOutPiece` made; the rows are views of it. */
export function decodeStoredPiece(taken: Uint8Array): StoredPiece {
  const bytes = Buffer.from(taken.buffer, taken.byteOffset, taken.length)
  const sequence = Number(bytes.readBigUInt64BE(0))
  const time = bytes.readBigUInt64BE(8)
  return { sequence, time, piece: decodePiece(bytes.subarray(NAME_BYTES)) }
}

function decodePiece(bytes: Buffer): Piece {
  if (bytes[0] !== Kind.several) return decodePlain(bytes)
  const pieces: PlainPiece[] = []
  let at = HEAD_BYTES
  for (let left = bytes.readBigUInt64LE(8); left > 0n; left--) {
    const end = at + LENGTH_BYTES + Number(bytes.readBigUInt64LE(at))
    pieces.push(decodePlain(bytes.subarray(at + LENGTH_BYTES, end)))
    at = end
  }
  assert(at === bytes.length, 'several pieces fill their record')
  return { kind: 'several', pieces }
}

function decodePlain(bytes: Buffer): PlainPiece {
  assert(bytes.length >= HEAD_BYTES, 'a piece without its head')
  const detail = Number(bytes.readBigUInt64LE(8))
  const kind = bytes[0]
  if (kind === Kind.droppedPartition) return { kind: 'droppedPartition', partition: detail }
  if (kind === Kind.expiry) return { kind: 'expiry', beforeSeconds: detail }
  const rows = decodeRows(bytes.subarray(HEAD_BYTES))
  if (kind === Kind.rows) return { kind: 'rows', partition: detail, rows }
  if (kind === Kind.deletion) return { kind: 'deletion', rows }
  throw new MalformedBytes(`unknown record batch kind ${kind}`)
}
