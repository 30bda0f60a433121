/** Writes a stream in the RDB form of Redis 7.2, which stream-reader.ts describes. */

import { Buffer } from 'node:buffer'
import type { ByteString } from '../../../base/bytes.ts'
import { type HasClockOffset, toWallMs } from '../../../base/clock-offset.ts'
import { readU64 } from '../record-keys.ts'
import { type ConsumerGroup, parsePending } from '../types/stream/consumer-group.ts'
import { fieldsOf, type Stream } from '../types/stream/stream.ts'
import { idOf, type StreamId } from '../types/stream/stream-ids.ts'
import { BLOCK_ENTRIES } from '../types/stream/trimming.ts'
import { DumpWriter, RdbType } from './dump-writer.ts'
import { littleEndianBytes, writeListpack } from './listpack.ts'

const UNKNOWN_COUNT = `\x81${'\xff'.repeat(8)}`

export function dumpStream(stream: Stream): DumpWriter {
  const writer = new DumpWriter(RdbType.stream3)
  const entries = stream.entries.slice(0, stream.count)
  writer.addCount(Math.ceil(entries.length / BLOCK_ENTRIES))
  for (let at = 0; at < entries.length; at += BLOCK_ENTRIES)
    addBlock(writer, entries.slice(at, at + BLOCK_ENTRIES))
  writer.addCount(entries.length)
  for (const id of [stream.lastId, stream.firstId(), stream.maxDeletedId]) addId(writer, id)
  writer.addCount(stream.entriesAdded)
  writer.addCount(stream.groups.count)
  for (const group of stream.groups.all()) addGroup(writer, group, stream.key.transaction)
  return writer
}

function addBlock(writer: DumpWriter, entries: readonly ByteString[]): void {
  const masterId = idOf(entries[0] as ByteString)
  const master = Buffer.from(masterId, 'latin1')
  // The block declares no shared field names, so each entry carries its own.
  const items: (ByteString | bigint)[] = [BigInt(entries.length), 0n, 0n, 0n]
  for (const entry of entries) {
    const id = Buffer.from(idOf(entry), 'latin1')
    const delta = (at: number): bigint =>
      BigInt.asIntN(64, id.readBigUInt64BE(at) - master.readBigUInt64BE(at))
    const fields = fieldsOf(entry)
    items.push(0n, delta(0), delta(8), BigInt(fields.length / 2))
    for (const field of fields) items.push(field)
    items.push(BigInt(fields.length + 4))
  }
  writer.addString(masterId)
  writer.addString(writeListpack(items))
}

function addGroup(
  writer: DumpWriter,
  { name, lastId, entriesRead, pending, consumers }: ConsumerGroup,
  offset: HasClockOffset,
): void {
  writer.addString(name)
  addId(writer, lastId)
  if (entriesRead === null) writer.addRaw(UNKNOWN_COUNT)
  else writer.addCount(entriesRead)
  writer.addCount(pending.count)
  for (const { id, deliveredMs, deliveries } of pending.slice(0, pending.count).map(parsePending)) {
    writer.addRaw(id + timeBytes(deliveredMs, offset))
    writer.addCount(deliveries)
  }
  writer.addCount(consumers.count)
  for (const consumer of consumers.all()) {
    writer.addString(consumer.name)
    writer.addRaw(timeBytes(consumer.seenMs, offset) + timeBytes(consumer.activeMs, offset))
    writer.addCount(consumer.pending.count)
    for (const id of consumer.pending.slice(0, consumer.pending.count)) writer.addRaw(id)
  }
}

function addId(writer: DumpWriter, id: StreamId): void {
  for (const part of [id.slice(0, 8), id.slice(8)]) {
    if (part.startsWith('\0\0\0\0')) writer.addCount(readU64(part, 0))
    else writer.addRaw(`\x81${part}`)
  }
}

function timeBytes(timeMs: number | null, offset: HasClockOffset): ByteString {
  return littleEndianBytes(BigInt(timeMs === null ? -1 : toWallMs(timeMs, offset)), 8)
}
