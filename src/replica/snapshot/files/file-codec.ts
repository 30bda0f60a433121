/** The requests that control a file copy (docs/internals/formats/file-copy.md). The files themselves travel in a byte stream. */
import { ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import { ByteWriter } from '../../../base/byte-writer.ts'
import { type ByteString, bufferToBytes, bytesToBuffer } from '../../../base/bytes.ts'
import type { GroupId, ReplicaId } from '../../../base/ids.ts'
import { makeTerm, type Term } from '../../../base/log-entry.ts'
import { readGroupId } from '../../../base/read-group-id.ts'

/** Asks whether the receiver wants files, before the sender makes a checkpoint. `totalBytes` is an estimate. */
export type FilesProbe = { readonly group: GroupId; readonly totalBytes: number; readonly format: string }

/** `handle` names the byte stream, and so also the copy. */
export type FilesId = { readonly group: GroupId; readonly handle: number }

export type FilesHeader = FilesId & {
  /** A term in which the sender led. */
  readonly term: Term
  /** The encoded applied record of the checkpoint. */
  readonly applied: ByteString
  readonly totalBytes: number
}

export type FilesOffer = FilesHeader & { readonly listing: ByteString }

/** The position in the list is the wire value. After `declined`, the sender sends records. */
const OUTCOMES = ['declined', 'receiving', 'accepted'] as const

export type FilesReply = { readonly outcome: (typeof OUTCOMES)[number]; readonly doneBytes: number }

export function writeProbe(writer: ByteWriter, { group, totalBytes, format }: FilesProbe): void {
  writer.varint(group)
  writer.varint(totalBytes)
  writer.byteString(format)
}

export function readProbe(body: ByteReader): FilesProbe {
  return { group: readGroupId(body), totalBytes: body.varint(), format: body.byteString() }
}

export function writeId(writer: ByteWriter, { group, handle }: FilesId): void {
  writer.varint(group)
  writer.varint(handle)
}

export function readId(body: ByteReader): FilesId {
  return { group: readGroupId(body), handle: body.varint() }
}

function writeHeader(writer: ByteWriter, header: FilesHeader): void {
  writeId(writer, header)
  writer.varint(header.term)
  writer.byteString(header.applied)
  writer.varint(header.totalBytes)
}

function readHeader(body: ByteReader): FilesHeader {
  const id = readId(body)
  return { ...id, term: makeTerm(body.varint()), applied: body.byteString(), totalBytes: body.varint() }
}

export function writeOffer(writer: ByteWriter, offer: FilesOffer): void {
  writeHeader(writer, offer)
  writer.byteString(offer.listing)
}

export function readOffer(body: ByteReader): FilesOffer {
  return { ...readHeader(body), listing: body.byteString() }
}

export function writeReply(writer: ByteWriter, { outcome, doneBytes }: FilesReply): void {
  writer.u8(OUTCOMES.indexOf(outcome))
  writer.varint(doneBytes)
}

export function writeDeclined(writer: ByteWriter): void {
  writeReply(writer, { outcome: 'declined', doneBytes: 0 })
}

export function readReply(body: ByteReader): FilesReply {
  const outcome = OUTCOMES[body.u8()]
  if (outcome === undefined) throw new MalformedBytes('unknown outcome of a file copy')
  return { outcome, doneBytes: body.varint() }
}

/** The receiver stores the label with the files, to continue the copy after a restart. */
export function encodeLabel(from: ReplicaId, header: FilesHeader): ByteString {
  const writer = new ByteWriter()
  writer.varint(from)
  writeHeader(writer, header)
  return bufferToBytes(writer.takeBytes())
}

export function decodeLabel(label: ByteString): { readonly from: ReplicaId; readonly header: FilesHeader } {
  const reader = new ByteReader(bytesToBuffer(label))
  return { from: reader.varint() as ReplicaId, header: readHeader(reader) }
}
