/**
 * Reads the RDB form of a stream. Form 2 (Redis 7.0) added the counters, form 3 (7.2) the activity time.
 *
 *   stream   := count (masterId listpack)* length lastId [firstId maxDeletedId entriesAdded] count group*
 *   listpack := live deleted fieldCount field* 0 (flags msDelta sequenceDelta [fieldCount] data* itemCount)*
 *   group    := name lastId [entriesRead] count (id:16 deliveredMs:8 deliveries)* count consumer*
 *   consumer := name seenMs:8 [activeMs:8] count id:16*
 */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../../base/bytes.ts'
import { parseInteger } from '../numbers/integers.ts'
import { readU32 } from '../record-keys.ts'
import type { PendingEntry } from '../types/stream/consumer-group.ts'
import { ID_BYTES, MIN_ID, type StreamId } from '../types/stream/stream-ids.ts'
import { readListpack } from './listpack.ts'
import { collect, mapAll, type Pausing, visitAll } from './pauses.ts'
import { malformed, type RdbInput } from './rdb-input.ts'

type Entry = { readonly id: StreamId; readonly fields: readonly ByteString[] }
type Consumer = { readonly name: ByteString; readonly seenMs: number; readonly activeMs: number | null }
type Group = {
  readonly name: ByteString
  readonly lastId: StreamId
  readonly entriesRead: number | null
  readonly consumers: readonly Consumer[]
  readonly pending: readonly PendingEntry[]
}
export type DumpedStream = {
  readonly kind: 'stream'
  readonly entries: readonly Entry[]
  readonly lastId: StreamId
  readonly maxDeletedId: StreamId
  readonly entriesAdded: number
  readonly groups: readonly Group[]
}

const DELETED = 1
const SAME_FIELDS = 2
/** A group or a consumer takes about as much memory and CPU time as this many elements. */
const GROUP_WEIGHT = 16
const UNKNOWN = '\xff'.repeat(8)

export function* readStream(input: RdbInput, form: number): Pausing<DumpedStream> {
  const entries: Entry[] = []
  for (const block of input.each(() => readBlock(input))) {
    for (const entry of block) entries.push(entry)
    yield null
  }
  const length = input.length()
  const lastId = readId(input)
  if (form > 1) readId(input)
  const maxDeletedId = form > 1 ? readId(input) : MIN_ID
  const entriesAdded = form > 1 ? counter(input.wideLength()) : length
  const groups: Group[] = []
  for (const group of input.each(() => readGroup(input, form), GROUP_WEIGHT)) groups.push(yield* group)
  let previous = MIN_ID
  yield* visitAll(entries, ({ id }) => {
    previous = id > previous && id <= lastId ? id : malformed()
  })
  if (length !== entries.length || entriesAdded < length || !hasUniqueNames(groups)) malformed()
  return { kind: 'stream', entries, lastId, maxDeletedId, entriesAdded, groups }
}

function readBlock(input: RdbInput): Entry[] {
  const masterId = input.string()
  const items = [...input.counted(readListpack(input.string()))]
  if (masterId.length !== ID_BYTES) malformed()
  let at = 0
  const integer = (): bigint => BigInt(parseInteger(items[at++] ?? '') ?? malformed())
  const take = (count: number): readonly ByteString[] => {
    if (count < 0 || at + count > items.length) malformed()
    at += count
    return items.slice(at - count, at)
  }
  take(2)
  const names = take(Number(integer()))
  const namesBytes = names.reduce((sum, name) => sum + name.length, 0)
  take(1)
  const entries: Entry[] = []
  while (at < items.length) {
    const flags = Number(integer())
    const id = Buffer.from(masterId, 'latin1')
    for (const offset of [0, 8])
      id.writeBigUInt64BE(BigInt.asUintN(64, id.readBigUInt64BE(offset) + integer()), offset)
    const fields =
      flags & SAME_FIELDS
        ? take(names.length).flatMap((value, index) => [names[index] as ByteString, value])
        : take(2 * Number(integer()))
    take(1)
    if (flags & DELETED) continue
    // Each stored entry has its own copy of the shared field names.
    if (flags & SAME_FIELDS) input.countExpansion(namesBytes)
    entries.push({ id: id.toString('latin1'), fields })
  }
  return entries
}

function* readGroup(input: RdbInput, form: number): Pausing<Group> {
  const name = input.countName(input.string())
  const lastId = readId(input)
  const read = form > 1 ? input.wideLength() : UNKNOWN
  const unowned = yield* collect(
    input.each(() => ({
      id: input.take(ID_BYTES),
      deliveredMs: readTime(input) ?? 0,
      deliveries: counter(input.wideLength()),
    })),
  )
  const owners = new Map<StreamId, ByteString>()
  const consumers: Consumer[] = []
  for (const consumer of input.each(() => input.countName(input.string()), GROUP_WEIGHT)) {
    const seenMs = readTime(input) ?? 0
    consumers.push({ name: consumer, seenMs, activeMs: form > 2 ? readTime(input) : seenMs })
    yield* visitAll(
      input.each(() => input.take(ID_BYTES)),
      (id) => owners.set(id, consumer),
    )
    yield null
  }
  const pending = yield* mapAll(unowned, (entry) => ({
    ...entry,
    consumer: owners.get(entry.id) ?? malformed(),
  }))
  if (owners.size !== pending.length || !hasUniqueNames(consumers)) malformed()
  return { name, lastId, entriesRead: read === UNKNOWN ? null : counter(read), consumers, pending }
}

function readId(input: RdbInput): StreamId {
  return input.wideLength() + input.wideLength()
}

/** Null for a negative time, which means "never". */
function readTime(input: RdbInput): number | null {
  const timeMs = Number(input.signed(8))
  return timeMs < 0 ? null : Math.min(timeMs, Number.MAX_SAFE_INTEGER)
}

function counter(bytes: ByteString): number {
  return Math.min(readU32(bytes, 0) * 2 ** 32 + readU32(bytes, 4), Number.MAX_SAFE_INTEGER)
}

function hasUniqueNames(items: readonly { readonly name: ByteString }[]): boolean {
  return new Set(items.map(({ name }) => name)).size === items.length
}
