/**
 * The requests that carry a snapshot (docs/internals/formats/snapshot-stream.md).
 */
import assert from 'node:assert/strict'
import { type ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { GroupId } from '../../base/ids.ts'
import { makeTerm, type Term } from '../../base/log-entry.ts'
import type { Found, KeyValue } from '../../base/machine.ts'
import { readGroupId } from '../../base/read-group-id.ts'

export type RaftSnapshotId = { readonly group: GroupId; readonly number: number }

export type RaftSnapshotBegin = {
  readonly id: RaftSnapshotId
  /** The sender's term, which distinguishes a deposed leader's snapshot from a current one. */
  readonly term: Term
  /** The sender's encoded applied record. The receiver ignores its epochs. */
  readonly applied: ByteString
}
export type RaftSnapshotChunk = {
  readonly id: RaftSnapshotId
  readonly ordinal: number
  readonly records: readonly KeyValue[]
}
export type RaftSnapshotUpdate = {
  readonly id: RaftSnapshotId
  /** Continues the numbering of the chunks. */
  readonly ordinal: number
  /** Replaces the applied record of `begin`. */
  readonly applied: ByteString
  /** The keys are distinct. */
  readonly records: readonly Found[]
}
export type RaftSnapshotEnd = {
  readonly id: RaftSnapshotId
  readonly chunks: number
  readonly digest: ByteString
}

export function writeBegin(writer: ByteWriter, begin: RaftSnapshotBegin): void {
  writeId(writer, begin.id)
  writer.varint(begin.term)
  writer.byteString(begin.applied)
}

export function readBegin(reader: ByteReader): RaftSnapshotBegin {
  const begin = { id: readId(reader), term: makeTerm(reader.varint()), applied: reader.byteString() }
  reader.expectEnd()
  return begin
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

export function writeUpdate(writer: ByteWriter, update: RaftSnapshotUpdate): void {
  writeId(writer, update.id)
  writer.varint(update.ordinal)
  writer.byteString(update.applied)
  for (const { key, value } of update.records) {
    writer.byteString(key)
    writer.u8(value === null ? 0 : 1)
    if (value !== null) writer.byteString(value)
  }
}

export function readUpdate(reader: ByteReader): RaftSnapshotUpdate {
  const header = { id: readId(reader), ordinal: reader.varint(), applied: reader.byteString() }
  const records: Found[] = []
  while (reader.remaining > 0)
    records.push({ key: reader.byteString(), value: reader.u8() === 0 ? null : reader.byteString() })
  return { ...header, records }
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
