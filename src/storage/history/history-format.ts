/**
 * The file names and blocks of the log history (docs/internals/formats/log-history.md).
 *
 * Failure model: `readBlock` throws `MalformedBytes` unless a block is exactly as this node wrote it.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { ByteReader, MalformedBytes } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { crc32 } from '../../base/checksum.ts'
import { FORMAT_VERSIONS } from '../../base/format-versions.ts'
import type { GroupId } from '../../base/ids.ts'
import {
  type Entry,
  type EntryKind,
  type LogIndex,
  type LogPosition,
  makeLogIndex,
  makeTerm,
} from '../../base/log-entry.ts'
import type { DiskFile } from '../../env/disk.ts'

/** Consecutive entries, and the position of the entry before the first. */
export type EntryRun = { readonly previous: LogPosition; readonly entries: readonly Entry[] }

/** A file holds the entries in (`after`, `last`] of one group. Its name has all these fields, so a listing is a complete index. */
export type HistoryFile = {
  readonly group: GroupId
  readonly after: LogIndex
  readonly last: LogIndex
  readonly bytes: number
  /** The wall time at which the file was written. */
  readonly createdMs: number
}

const SUFFIX = `.v${FORMAT_VERSIONS.logHistory}`
const NAME = /^(\d{1,15})-(\d{1,15})-(\d{1,15})-(\d{1,15})-(\d{1,15})(\.v\d+)$/
const CRC_BYTES = 4
const HEADER_BYTES = CRC_BYTES + 4 + 8 + 4

export function fileName({ group, after, last, bytes, createdMs }: HistoryFile): string {
  return [group, after, last, bytes, createdMs].join('-') + SUFFIX
}

/** Returns null for an incomplete file, a file of another format version, and any other name. */
export function parseFileName(name: string): HistoryFile | null {
  const match = NAME.exec(name)
  if (match?.[6] !== SUFFIX) return null
  const [group, after, last, bytes, createdMs] = match.slice(1, 6).map(Number)
  return { group, after, last, bytes, createdMs } as HistoryFile
}

/** Returns the group of a complete file of any format version, or null for another name. */
export function groupOfFileName(name: string): GroupId | null {
  const digits = /^(\d{1,15})-/.exec(name)?.[1]
  return digits === undefined ? null : (Number(digits) as GroupId)
}

/** Returns the parts of a block, to be written consecutively. `seed` ties the checksum to one group of one data directory. */
export function encodeBlock({ previous, entries }: EntryRun, seed: number): readonly Uint8Array[] {
  assert(entries[0]?.index === previous.index + 1)
  // A single entry may be very large, so it is not copied.
  const payloads =
    entries.length === 1 ? entries[0].payload : Buffer.concat(entries.map(({ payload }) => payload))
  const writer = new ByteWriter()
  writer.u32(0)
  writer.u32(0)
  writer.u64(previous.index)
  writer.u32(entries.length)
  writer.varint(previous.term)
  for (const { term, kind, payload } of entries) {
    writer.varint(term)
    writer.u8(kind)
    writer.varint(payload.length)
  }
  writer.patchU32(CRC_BYTES, writer.length + payloads.length)
  writer.patchU32(0, crc32(payloads, crc32(writer.view(CRC_BYTES), seed)))
  return [writer.takeBytes(), payloads]
}

/**
 * Returns the entries that follow `after` in their block, at least one, and the offset of that block. The search starts with the
 * block at `fromOffset`. The payloads are views of one buffer.
 */
export async function readBlock(
  file: DiskFile,
  fileBytes: number,
  after: LogIndex,
  seed: number,
  fromOffset: number,
): Promise<{ readonly run: EntryRun; readonly offset: number }> {
  for (let offset = fromOffset; ;) {
    // A corrupt header can only lead the search astray. The block that is returned has a verified checksum.
    const header = new ByteReader(await file.read(offset, HEADER_BYTES), CRC_BYTES)
    const blockBytes = header.u32()
    if (blockBytes <= HEADER_BYTES || offset + blockBytes > fileBytes)
      throw new MalformedBytes(`a block of ${blockBytes} bytes at offset ${offset}`)
    if (header.u64() + header.u32() > after)
      return { run: tailOf(decodeBlock(await file.read(offset, blockBytes), seed), after), offset }
    offset += blockBytes
  }
}

function decodeBlock(block: Buffer, seed: number): EntryRun {
  const reader = new ByteReader(block)
  if (reader.u32() !== crc32(block.subarray(CRC_BYTES), seed)) throw new MalformedBytes('checksum mismatch')
  reader.u32()
  const after = reader.u64()
  const count = reader.u32()
  const previous = { term: makeTerm(reader.varint()), index: makeLogIndex(after) }
  const described = Array.from({ length: count }, () => ({
    term: makeTerm(reader.varint()),
    kind: reader.u8() as EntryKind,
    bytes: reader.varint(),
  }))
  const entries = described.map(({ term, kind, bytes }, at) => ({
    index: makeLogIndex(after + 1 + at),
    term,
    kind,
    payload: reader.raw(bytes),
  }))
  reader.expectEnd()
  return { previous, entries }
}

function tailOf(block: EntryRun, after: LogIndex): EntryRun {
  const skipped = after - block.previous.index
  if (skipped < 0 || skipped >= block.entries.length)
    throw new MalformedBytes(`the block after entry ${block.previous.index} lacks entry ${after + 1}`)
  const { term, index } = block.entries[skipped - 1] ?? block.previous
  return { previous: { term, index }, entries: block.entries.slice(skipped) }
}
