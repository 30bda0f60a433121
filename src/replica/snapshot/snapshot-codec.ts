/**
 * The requests that carry a snapshot (docs/internals/formats/snapshot-stream.md).
 */
import assert from 'node:assert/strict'
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { GroupId } from '../../base/ids.ts'
import { type LogIndex, makeLogIndex, makeTerm, type Term } from '../../base/log-entry.ts'
import type { KeyValue } from '../../base/machine.ts'
import { readGroupId } from '../../base/read-group-id.ts'
import type { KeySpan } from '../state/record-pages.ts'

export const FINGERPRINT_BYTES = 8
/** The ordinal of a chunk with one empty record, which shows that the sender is waiting for its copy rate. */
export const KEEPALIVE_ORDINAL = 2 ** 32 - 1

export type RaftSnapshotId = { readonly group: GroupId; readonly number: number }

export type RaftSnapshotOpen = {
  readonly id: RaftSnapshotId
  /** The sender's term, which distinguishes a deposed leader's snapshot from a current one. */
  readonly term: Term
  /** The sender's encoded applied record. The receiver ignores its epochs. */
  readonly applied: ByteString
  /** An estimate, or 0 if the sender has none. */
  readonly totalBytes: number
}
/** `mustCompare`: the receiver has records of its own, so the next chunk must start with a `compare`. */
export type ChunkReply = { readonly mustCompare: boolean }
export type OpenReply = ChunkReply & { readonly nextOrdinal: number }

export type RaftSnapshotCompare = {
  readonly id: RaftSnapshotId
  readonly ordinal: number
  /** The chunk holds all the sender's records in this span. The spans of consecutive chunks adjoin. */
  readonly span: KeySpan
  /** The size of the chunk's records. */
  readonly bytes: number
  readonly fingerprints: readonly ByteString[]
}

/** What a leader learns from a replica before it sends a snapshot. */
export type ReceiverStatus = {
  readonly commit: LogIndex
  /** The snapshot that another sender is transferring to the replica. */
  readonly other: { readonly index: LogIndex; readonly doneBytes: number } | null
}

export type RaftSnapshotChunk = {
  readonly id: RaftSnapshotId
  readonly ordinal: number
  readonly records: readonly KeyValue[]
}
export type RaftSnapshotEnd = {
  readonly id: RaftSnapshotId
  readonly chunks: number
  readonly digest: ByteString
}

export function writeOpen(writer: ByteWriter, open: RaftSnapshotOpen): void {
  writeId(writer, open.id)
  writer.varint(open.term)
  writer.byteString(open.applied)
  writer.varint(open.totalBytes)
}

export function readOpen(reader: ByteReader): RaftSnapshotOpen {
  const open = {
    id: readId(reader),
    term: makeTerm(reader.varint()),
    applied: reader.byteString(),
    totalBytes: reader.varint(),
  }
  reader.expectEnd()
  return open
}

/** Null declines the snapshot. */
export function writeOpenReply(writer: ByteWriter, reply: OpenReply | null): void {
  if (reply === null) return
  writer.varint(reply.nextOrdinal)
  writeChunkReply(writer, reply)
}

export function readOpenReply(reader: ByteReader): OpenReply | null {
  return reader.remaining === 0 ? null : { nextOrdinal: reader.varint(), ...readChunkReply(reader) }
}

export function writeChunkReply(writer: ByteWriter, { mustCompare }: ChunkReply): void {
  writer.u8(Number(mustCompare))
}

export function readChunkReply(reader: ByteReader): ChunkReply {
  return { mustCompare: reader.u8() === 1 }
}

/** No key is empty, so the empty string stands for the position after all keys. */
export function writeCompare(writer: ByteWriter, compare: RaftSnapshotCompare): void {
  writeId(writer, compare.id)
  writer.varint(compare.ordinal)
  writer.byteString(compare.span.from ?? '')
  writer.byteString(compare.span.to ?? '')
  writer.varint(compare.bytes)
  writer.byteString(compare.fingerprints.join(''))
}

export function readCompare(reader: ByteReader): RaftSnapshotCompare {
  const id = readId(reader)
  const ordinal = reader.varint()
  const span = { from: reader.byteString() || null, to: reader.byteString() || null }
  const bytes = reader.varint()
  const joined = reader.byteString()
  reader.expectEnd()
  if (joined.length % FINGERPRINT_BYTES !== 0)
    throw new MalformedBytes(`${joined.length} bytes of fingerprints`)
  const fingerprints: ByteString[] = []
  for (let at = 0; at < joined.length; at += FINGERPRINT_BYTES)
    fingerprints.push(joined.slice(at, at + FINGERPRINT_BYTES))
  return { id, ordinal, span, bytes, fingerprints }
}

export function writeMissing(writer: ByteWriter, isMissing: readonly boolean[]): void {
  writer.raw(Uint8Array.from(isMissing, Number))
}

export function readMissing(reader: ByteReader, records: number): readonly boolean[] {
  return Array.from(reader.raw(records), Boolean)
}

export function writeStatus(writer: ByteWriter, { commit, other }: ReceiverStatus): void {
  writer.varint(commit)
  if (other === null) return
  writer.varint(other.index)
  writer.varint(other.doneBytes)
}

export function readStatus(reader: ByteReader): ReceiverStatus {
  const commit = makeLogIndex(reader.varint())
  if (reader.remaining === 0) return { commit, other: null }
  return { commit, other: { index: makeLogIndex(reader.varint()), doneBytes: reader.varint() } }
}

export function writeChunk(writer: ByteWriter, chunk: RaftSnapshotChunk): void {
  assert(chunk.records.length > 0)
  writeId(writer, chunk.id)
  writer.varint(chunk.ordinal)
  writer.varint(chunk.records.length)
  for (const { key, value } of chunk.records) {
    writer.byteString(key)
    writer.byteString(value)
  }
}

export function readChunk(reader: ByteReader): RaftSnapshotChunk {
  const id = readId(reader)
  const ordinal = reader.varint()
  const count = reader.varint()
  if (count === 0 || count > reader.remaining)
    throw new MalformedBytes(`${count} records in ${reader.remaining} bytes`)
  const records: KeyValue[] = []
  for (let at = 0; at < count; at++) records.push({ key: reader.byteString(), value: reader.byteString() })
  reader.expectEnd()
  return { id, ordinal, records }
}

export function writeEnd(writer: ByteWriter, end: RaftSnapshotEnd): void {
  writeId(writer, end.id)
  writer.varint(end.chunks)
  writer.byteString(end.digest)
}

export function readEnd(reader: ByteReader): RaftSnapshotEnd {
  const end = { id: readId(reader), chunks: reader.varint(), digest: reader.byteString() }
  reader.expectEnd()
  return end
}

function writeId(writer: ByteWriter, id: RaftSnapshotId): void {
  writer.varint(id.group)
  writer.u32(id.number)
}

function readId(reader: ByteReader): RaftSnapshotId {
  return { group: readGroupId(reader), number: reader.u32() }
}
