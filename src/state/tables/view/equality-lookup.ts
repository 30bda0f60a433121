/**
 * Most queries of an application select a few rows by equal values: a user by email, or the latest messages of a chat.
 * Comparing plans would cost more than such a query. So this module reads the rows straight from the index that has those
 * values, and leaves the query to the planner (query.ts) as soon as it turns out to have many candidates.
 */

import { utf8ToBytes } from '../../../base/bytes.ts'
import type { UniqueRule } from '../catalog/tables.ts'
import type { Schema } from '../columns/schema.ts'
import { hasBit } from '../common/bitmap.ts'
import type { Task } from '../common/task.ts'
import type { Equality } from '../filter/bound-filter.ts'
import { firstRows, type OrderKey, rowComparator } from '../filter/row-order.ts'
import { type KeyRange, rangesOf, rangesOfValues, targetOf } from '../scalar-index/key-ranges.ts'
import type { Key } from '../values/cells.ts'
import { isEquality } from './access-paths.ts'
import { entryCountOf, type IndexSpan, searchIndex } from './index-lookup.ts'
import type { ReadTrace } from './read-plan.ts'
import { gatherPlaces, placeOf } from './row-places.ts'
import type { ScalarIndex } from './scalar-index.ts'
import type { Segment, SegmentSnapshot } from './segment.ts'
import type { PinnedChoice, ReadSources } from './shard-read.ts'

/** The values of a probe that are looked up without planning. If several of them exist, the planner repeats the search. */
const PROBED_VALUES_MAX = 32

/** A lookup gives way to the planner after this many index entries. */
const VISITED_ENTRIES_MAX = 256

/** `box` has the values of the index's leading columns. Exactly the rows with these values match. */
export type EqualityLookup = { readonly index: ScalarIndex; readonly box: readonly (readonly KeyRange[])[] }

/** `order` ends with the primary key. */
type Wanted = Pick<PinnedChoice, 'pinned'> & {
  readonly order: readonly OrderKey[]
  readonly limit: number
  readonly trace: ReadTrace
}

/**
 * Null unless the first columns of an index are the fields of `equalities`, and hold each value exactly. It prefers an index that
 * continues with the ordering key.
 */
export function lookupOfEqualities(
  equalities: readonly Equality[],
  key: OrderKey,
  indexes: readonly ScalarIndex[],
): EqualityLookup | null {
  const { length } = equalities
  const suitable = indexes.filter(({ columns }) =>
    equalities.every(({ field: { id } }) =>
      columns.some(({ field, isFolded }, at) => field.id === id && !isFolded && at < length),
    ),
  )
  const index = suitable.find((one) => isSortedBy(one, length, key)) ?? suitable[0]
  if (index === undefined) return null
  const box: (readonly KeyRange[])[] = []
  for (const { field, keyType } of index.columns.slice(0, length)) {
    const { keys } = equalities.find((one) => one.field.id === field.id) as Equality
    const { ranges, isExact } = rangesOfValues(keys.map(storedForm), keyType)
    if (!isExact) return null
    box.push(ranges)
  }
  return { index, box }
}

function storedForm(key: Key): string | bigint {
  return typeof key === 'string' ? utf8ToBytes(key) : BigInt(key)
}

/** Null unless the index of one of the `unique` constraints decides which rows are chosen. */
export function uniqueLookupOf(
  { filter, partitions, sinceSeconds = 0 }: PinnedChoice,
  unique: readonly UniqueRule[],
  indexes: readonly ScalarIndex[],
  isProbe = false,
): EqualityLookup | null {
  if (filter === null || partitions !== null || sinceSeconds > 0) return null
  const { condition } = filter
  const field =
    'source' in condition && isEquality(condition)
      ? targetOf(condition, isProbe ? PROBED_VALUES_MAX : 1)?.field
      : undefined
  if (!unique.some(({ fields }) => fields.length === 1 && fields[0] === field)) return null
  const index = indexes.find(
    ({ columns, leading }) => columns.length === 1 && leading.field.id === field && !leading.isFolded,
  )
  const found = index && rangesOf(condition, index.leading.keyType)
  return index !== undefined && found?.isExact === true ? { index, box: [found.ranges] } : null
}

/** Whether the entries that are equal in the first `count` columns of the index are sorted by `key`. */
export function isSortedBy({ columns }: ScalarIndex, count: number, key: OrderKey): boolean {
  const next = columns[count]
  return next?.field.id === key.field && next.path.length === 0 && next.isFolded === (key.isFolded ?? false)
}

/**
 * Calls `gather` with the positions of the first rows in order, while their segments are readable. Returns null if the
 * index is unavailable, or if the planner may find a cheaper way.
 */
export function* readEqual<Result>(
  view: Pick<ReadSources, 'segments' | 'schema'>,
  lookup: EqualityLookup,
  wanted: Wanted,
  gather: (segments: readonly Segment[], places: Uint32Array) => Result,
): Task<Result | null> {
  const { index, box } = lookup
  const { pinned, trace } = wanted
  const snapshots = pinned ?? view.segments.map((segment) => segment.openSnapshot())
  const segments = snapshots.map(({ segment }) => segment)
  try {
    const spans = searchNow(lookup, segments) ?? (yield* searchIndex(index, [box], snapshots))
    const found = spans && candidatesIn(spans, snapshots, lookup, wanted)
    if (found === null) return null
    const places = found.isSorted ? found.places : firstInOrder(view.schema, segments, found.places, wanted)
    if (places === null) return null
    trace.indexes.push(index.name)
    trace.rowsExamined += found.visited
    return gather(segments, places)
  } finally {
    if (pinned === undefined) for (const snapshot of snapshots) snapshot.segment.closeSnapshot(snapshot)
  }
}

/** As `searchIndex`, without its nested tasks. Null unless each column has one value, and the index covers every row. */
function searchNow({ index, box }: EqualityLookup, segments: readonly Segment[]): IndexSpan[] | null {
  const spans: IndexSpan[] = []
  for (let segment = 0; segment < segments.length; segment++) {
    const part = index.partOf(segments[segment] as Segment)
    const runs = part?.findNow(box)
    if (!part || !runs) return null
    for (const entries of runs) spans.push({ segment, part, entries })
  }
  return spans
}

/**
 * Lists the live rows that can be in the result. A span that is sorted by the first ordering key contributes its first
 * `limit` rows and those that tie with the last. Any other span contributes all. Returns null if there are too many.
 */
function candidatesIn(
  spans: readonly IndexSpan[],
  snapshots: readonly SegmentSnapshot[],
  { index, box }: EqualityLookup,
  { order, limit }: Wanted,
): { readonly places: Uint32Array; readonly isSorted: boolean; readonly visited: number } | null {
  const first = order[0] as OrderKey
  const hasOrder = isSortedBy(index, box.length, first)
  if ((!hasOrder || limit > VISITED_ENTRIES_MAX) && entryCountOf(spans) > VISITED_ENTRIES_MAX) return null
  const places: number[] = []
  let isSorted = hasOrder && spans.length === 1
  let visited = 0
  for (const { segment, part, entries } of spans) {
    const { count, alive } = snapshots[segment] as SegmentSnapshot
    const keys = hasOrder ? part.columns[box.length] : undefined
    // The index has the nulls first, but the query may want them elsewhere.
    if (keys?.isNull(entries[0] as number)) return null
    for (let step = 0, taken = 0, last = 0; step < entries.length; step++) {
      const entry = entries[first.isDescending ? entries.length - 1 - step : step] as number
      const isTied = keys === undefined || (taken > 0 && keys.compare(entry, keys, last) === 0)
      if (taken >= limit && !isTied) break
      if (++visited > VISITED_ENTRIES_MAX) return null
      const row = part.keys.rowOf(entry)
      if (row < count && hasBit(alive, row)) {
        places.push(placeOf(segment, row))
        isSorted &&= !isTied
        taken += 1
        last = entry
      } else part.skippedEntries += 1
    }
  }
  return { places: new Uint32Array(places), isSorted: isSorted || places.length < 2, visited }
}

/** Returns null if an ordering key has long values, which only the planner reads in bounded steps. */
function firstInOrder(
  schema: Schema,
  segments: readonly Segment[],
  places: Uint32Array,
  { order, limit }: Wanted,
): Uint32Array | null {
  const fields = schema.fields.filter(({ id }) => order.some(({ field }) => field === id))
  if (segments.some((segment) => fields.some(({ id }) => segment.longBytesOf(id) > 0))) return null
  const compare = rowComparator(gatherPlaces(segments, fields, places), order)
  return firstRows(places.length, limit, compare).map((at) => places[at] as number)
}
