/**
 * One fetch from the engine, for data that is not in memory. The result is valid only if no flush has happened since
 * the fetch began (`StateStore.isCurrent`).
 */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyRange, KeyValue } from '../../base/machine.ts'
import type { Engine, EngineReader } from '../../env/engine.ts'
import type { EngineKeys } from './engine-records.ts'

export type IoBatchLimits = {
  /**
   * The number of reads in the first batch. Each later batch is twice as large. The first is small because value sizes are
   * unknown until they are read.
   */
  readonly firstReads: number
  /** A fetch stops once it exceeds this size. The remaining keys may only be prefetches, and can be fetched later. */
  readonly bytesMax: number
  /** The limit on ranges in one batch. Each may return a whole page, and its iterator holds a block of every level. */
  readonly rangesMax?: number
}

/** Wraps the engine for one fetch, to admit its memory. `ioBatches` replaces the limits of the fetch. */
export type Guard = (
  engine: EngineReader,
  flushCount?: number,
) => EngineReader & { readonly ioBatches?: IoBatchLimits }

export const IO_BATCH_LIMITS: IoBatchLimits = { firstReads: 16, bytesMax: 32 * 1024 * 1024 }
/** Extra records read beyond a range's limit, so that a few unflushed deletions do not cost a second read. */
const RANGE_SLACK = 16

/** The engine's results for the requested keys and ranges, or for a prefix of them: see `StateStore.fetch`. */
export type Fetched = {
  /** Owned by the caller, which may add the results of later fetches. */
  readonly values: Map<ByteString, ByteString | null>
  readonly ranges: readonly FetchedRange[]
  readonly flushCount: number
  readonly keys: EngineKeys
}

export type FetchedRange = {
  readonly range: KeyRange
  readonly records: readonly KeyValue[]
  readonly exhausted: boolean
  /** The read stopped after exceeding `range.bytesMax`, and the range may hold more records. */
  readonly isTruncated: boolean
  /** Looks up one of `records`. */
  readonly valueOf: (key: ByteString) => ByteString | undefined
}

/** What a fetch needs to know about the state: its engine key encoding, and the changes that the engine does not have yet. */
export type FetchedFor = {
  readonly keys: EngineKeys
  /** An upper bound on the unflushed deletions in [from, last]. */
  deletionsIn(from: ByteString, last: ByteString): number
  /** Whether the key has an unflushed write. */
  isChanged(key: ByteString): boolean
  /** Where a read of the range can start. The engine's records before that key are deleted. */
  beginOf(range: KeyRange): ByteString
}

export async function fetchOnce(
  engine: Pick<Engine, 'getMany' | 'range'>,
  state: FetchedFor,
  flushCount: number,
  keys: readonly ByteString[],
  ranges: readonly KeyRange[],
  ioBatches = IO_BATCH_LIMITS,
): Promise<Fetched & { readonly bytes: number }> {
  const engineKeys = state.keys
  const [found, read] = await Promise.all([
    fetchFirst(
      keys,
      (part) =>
        engine.getMany(
          part.map((key) => engineKeys.of(key)),
          true,
        ),
      (value) => value?.length ?? 0,
      ioBatches,
    ),
    fetchFirst(
      ranges,
      (part) =>
        Promise.all(
          part.slice(0, ioBatches.rangesMax).map((range) => fetchRange(engine, range, engineKeys, state)),
        ),
      ({ records }) => bytesOf(records),
      ioBatches,
    ),
  ])
  const values = new Map<ByteString, ByteString | null>()
  found.parts.forEach((value, at) => values.set(keys[at] as ByteString, value))
  const bytes = found.bytes + read.bytes
  return { values, bytes, ranges: read.parts, flushCount, keys: engineKeys }
}

/** Returns results in the order of `wanted`, and stops early once they exceed `bytesMax`. `fetch` may return a prefix. */
async function fetchFirst<Wanted, Found>(
  wanted: readonly Wanted[],
  fetch: (part: readonly Wanted[]) => Promise<readonly Found[]>,
  sizeOf: (found: Found) => number,
  { firstReads, bytesMax }: IoBatchLimits,
): Promise<{ readonly parts: readonly Found[]; readonly bytes: number }> {
  const parts: Found[] = []
  let bytes = 0
  for (let count = firstReads; parts.length < wanted.length && bytes <= bytesMax;) {
    const found = await fetch(wanted.slice(parts.length, parts.length + count))
    count = 2 * found.length
    for (const one of found) {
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
    let isTruncated = !exhausted && bytesOf(records) > bytesMax
    if (isTruncated) {
      // Recompute the size without records that have unflushed writes or deletions. They do not count towards the limit, and may
      // be most of the bytes.
      isTruncated = bytesOf(records.filter(({ key }) => !state.isChanged(key))) > bytesMax
      records = records.map((record) =>
        state.isChanged(record.key) ? { key: record.key, value: '' } : record,
      )
    }
    const last = records.at(-1)?.key ?? range.from
    if (exhausted || isTruncated || records.length - state.deletionsIn(begin, last) >= range.limit)
      return { range, records, exhausted, isTruncated, valueOf: lookUpIn(records) }
    // Many records were deleted, as when a range is consumed from its start. Read a larger page next, to limit the number of
    // engine reads.
    from = `${last}\x00`
    limit = Math.max(limit, records.length)
  }
}

/** Builds the map lazily, because most ranges are only iterated. */
function lookUpIn(records: readonly KeyValue[]): (key: ByteString) => ByteString | undefined {
  let values: ReadonlyMap<ByteString, ByteString> | null = null
  return (key) => {
    values ??= new Map(records.map((record) => [record.key, record.value]))
    return values.get(key)
  }
}

/** The engine's value for a key, from the fetched keys or ranges. Undefined if it was not fetched. */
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

/** Whether `found` holds all the engine's records in the range. */
export function isExhausted(
  { limit, bytesMax = Number.POSITIVE_INFINITY }: KeyRange,
  found: readonly KeyValue[],
  takenBytes = 0,
): boolean {
  return found.length < limit && bytesOf(found) + takenBytes <= bytesMax
}

export function bytesOf(records: readonly KeyValue[]): number {
  let bytes = 0
  for (const { key, value } of records) bytes += key.length + value.length
  return bytes
}
