/**
 * One trip to the engine for what memory could not answer. What it brings is good only while nothing was
 * flushed since the trip began (`StateStore.isCurrent`).
 */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyRange, KeyValue } from '../../base/machine.ts'
import type { Engine } from '../../env/engine.ts'
import type { EngineKeys } from './engine-records.ts'

export type TripLimits = {
  /** What is wanted is read so many at a time, twice as many each time: how large it is shows only then. */
  readonly firstReads: number
  /** Once a trip has brought more, it leaves the rest for the next: what is wanted may have been wanted ahead. */
  readonly bytesMax: number
}

export const TRIPS: TripLimits = { firstReads: 16, bytesMax: 32 * 1024 * 1024 }
/** Read beyond a range's limit, so that a few deletions that the engine has not heard of don't cost a second trip. */
const RANGE_SLACK = 16

/** Answers from the engine to one round of needs, or to the first of them; see `StateStore.fetch`. */
export type Fetched = {
  /** Belongs to whoever asked, who may add what later trips bring. */
  readonly values: Map<ByteString, ByteString | null>
  readonly ranges: readonly FetchedRange[]
  readonly flushCount: number
  readonly keys: EngineKeys
}

export type FetchedRange = {
  readonly range: KeyRange
  readonly records: readonly KeyValue[]
  readonly exhausted: boolean
  /** It ends where it had more than `range.bytesMax`, and there may be more. */
  readonly isCut: boolean
  /** The value of one of its records. */
  readonly valueOf: (key: ByteString) => ByteString | undefined
}

/** Under which names the engine has the state now, and what is newer than the engine. */
export type FetchedFor = {
  readonly keys: EngineKeys
  /** How many records from `from` to `last` at most the engine has and the state has not. */
  deletionsIn(from: ByteString, last: ByteString): number
  /** Whether something newer is to be written there. */
  isChanged(key: ByteString): boolean
  /** Where reading a range may begin: what the engine has before that is deleted. */
  beginOf(range: KeyRange): ByteString
}

export async function fetchOnce(
  engine: Pick<Engine, 'getMany' | 'range'>,
  state: FetchedFor,
  flushCount: number,
  keys: readonly ByteString[],
  ranges: readonly KeyRange[],
  trips = TRIPS,
): Promise<Fetched & { readonly bytes: number }> {
  const engineKeys = state.keys
  const [found, read] = await Promise.all([
    fetchFirst(
      keys,
      (part) => engine.getMany(part.map((key) => engineKeys.of(key))),
      (value) => value?.length ?? 0,
      trips,
    ),
    fetchFirst(
      ranges,
      (part) => Promise.all(part.map((range) => fetchRange(engine, range, engineKeys, state))),
      ({ records }) => bytesOf(records),
      trips,
    ),
  ])
  const values = new Map<ByteString, ByteString | null>()
  found.parts.forEach((value, at) => values.set(keys[at] as ByteString, value))
  const bytes = found.bytes + read.bytes
  return { values, bytes, ranges: read.parts, flushCount, keys: engineKeys }
}

/** In the order of `wanted`; fewer where they are large. */
async function fetchFirst<Wanted, Found>(
  wanted: readonly Wanted[],
  fetch: (part: readonly Wanted[]) => Promise<readonly Found[]>,
  sizeOf: (found: Found) => number,
  { firstReads, bytesMax }: TripLimits,
): Promise<{ readonly parts: readonly Found[]; readonly bytes: number }> {
  const parts: Found[] = []
  let bytes = 0
  for (let count = firstReads; parts.length < wanted.length && bytes <= bytesMax; count *= 2) {
    for (const one of await fetch(wanted.slice(parts.length, parts.length + count))) {
      bytes += sizeOf(one)
      parts.push(one)
    }
  }
  return { parts, bytes }
}

async function fetchRange(
  engine: Pick<Engine, 'range'>,
  range: KeyRange,
  engineKeys: EngineKeys,
  state: FetchedFor,
): Promise<FetchedRange> {
  let records: KeyValue[] = []
  const begin = state.beginOf(range)
  let from = begin
  let limit = range.limit + RANGE_SLACK
  const { bytesMax = Number.POSITIVE_INFINITY } = range
  for (;;) {
    const asked = { from: engineKeys.of(from), to: engineKeys.of(range.to), limit, bytesMax }
    const found = await engine.range(asked)
    for (const { key, value } of found) records.push({ key: engineKeys.machineKeyOf(key), value })
    const exhausted = isExhausted(asked, found)
    let isCut = !exhausted && bytesOf(records) > bytesMax
    if (isCut) {
      // What was replaced or deleted since does not count, and may be most of it.
      isCut = bytesOf(records.filter(({ key }) => !state.isChanged(key))) > bytesMax
      records = records.map((record) =>
        state.isChanged(record.key) ? { key: record.key, value: '' } : record,
      )
    }
    const last = records.at(-1)?.key ?? range.from
    if (exhausted || isCut || records.length - state.deletionsIn(begin, last) >= range.limit)
      return { range, records, exhausted, isCut, valueOf: lookUpIn(records) }
    // Much was deleted here, as by whoever takes from the beginning: pages grow, so that there are few.
    from = `${last}\x00`
    limit = Math.max(limit, records.length)
  }
}

/** The map is made when it is asked for: most ranges are only read. */
function lookUpIn(records: readonly KeyValue[]): (key: ByteString) => ByteString | undefined {
  let values: ReadonlyMap<ByteString, ByteString> | null = null
  return (key) => {
    values ??= new Map(records.map((record) => [record.key, record.value]))
    return values.get(key)
  }
}

/** What the engine had for a key, among all that was fetched; undefined when it was not asked. */
export function fetchedValue(fetched: Fetched, key: ByteString): ByteString | null | undefined {
  const value = fetched.values.get(key)
  if (value !== undefined) return value
  for (const { range, valueOf } of fetched.ranges) {
    const found = key >= range.from && key < range.to ? valueOf(key) : undefined
    if (found !== undefined) return found
  }
  return undefined
}

export function isSameRange(left: KeyRange, right: KeyRange): boolean {
  return (
    left.from === right.from &&
    left.to === right.to &&
    left.limit === right.limit &&
    left.bytesMax === right.bytesMax
  )
}

/** The engine has no more than what it has found there. */
export function isExhausted(
  { limit, bytesMax = Number.POSITIVE_INFINITY }: KeyRange,
  found: readonly KeyValue[],
): boolean {
  return found.length < limit && bytesOf(found) <= bytesMax
}

export function bytesOf(records: readonly KeyValue[]): number {
  let bytes = 0
  for (const { key, value } of records) bytes += key.length + value.length
  return bytes
}
