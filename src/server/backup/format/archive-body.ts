/** The body of an archive object: each group's Raft entries and state digests (docs/internals/formats/archive.md). */

import { ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import { ByteWriter } from '../../../base/byte-writer.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { StateDigest } from '../../../base/log-entry.ts'
import { type Entry, EntryKind, makeLogIndex, makeTerm, payloadBytes } from '../../../base/log-entry.ts'
import { readGroupId } from '../../../base/read-group-id.ts'

/** The maximum encoded size of an entry's term, kind and payload length. */
const ENTRY_OVERHEAD_BYTES = 16

export type GroupLog = {
  readonly group: GroupId
  /** Consecutive, from index `after` + 1. */
  readonly entries: readonly Entry[]
  readonly after: number
  readonly digests: readonly StateDigest[]
}

export function encodeBody(logs: readonly GroupLog[]): Uint8Array {
  const sizes = logs.map(
    ({ entries }) => payloadBytes(entries) + (entries.length + 16) * ENTRY_OVERHEAD_BYTES,
  )
  const writer = new ByteWriter(sizes.reduce((sum, bytes) => sum + bytes, 0))
  for (const log of logs) if (log.entries.length > 0) writeGroupLog(writer, log)
  return writer.takeBytes()
}

/** The entries' payloads are views of `bytes`. Throws `MalformedBytes`. */
export function decodeBody(bytes: Uint8Array): readonly GroupLog[] {
  const reader = new ByteReader(bytes)
  const logs: GroupLog[] = []
  while (reader.remaining > 0) logs.push(readGroupLog(reader))
  return logs
}

export function writeGroupLog(writer: ByteWriter, { group, after, entries, digests }: GroupLog): void {
  writer.varint(group)
  writer.varint(after)
  writer.varint(entries.length)
  for (const { term, kind, payload } of entries) {
    writer.varint(term)
    writer.u8(kind)
    writer.bytes(payload)
  }
  writer.varint(digests.length)
  for (const { index, digest } of digests) {
    writer.varint(index)
    writer.byteString(digest)
  }
}

export function readGroupLog(reader: ByteReader): GroupLog {
  const group = readGroupId(reader)
  const after = reader.varint()
  const count = reader.varint()
  if (!Number.isSafeInteger(after + count)) throw new MalformedBytes(`${count} entries after index ${after}`)
  const entries: Entry[] = []
  for (let index = after + 1; index <= after + count; index++) {
    const term = makeTerm(reader.varint())
    const kind = reader.u8()
    if (kind > EntryKind.membership) throw new MalformedBytes(`unknown entry kind ${kind}`)
    entries.push({ index: makeLogIndex(index), term, kind: kind as EntryKind, payload: reader.bytes() })
  }
  const digests: StateDigest[] = []
  for (let left = reader.varint(); left > 0; left--)
    digests.push({ index: reader.varint(), digest: reader.byteString() })
  return { group, after, entries, digests }
}
