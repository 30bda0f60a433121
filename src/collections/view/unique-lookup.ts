/** Finds a row by the value of a unique field. No other plan can be cheaper, and planning would cost more than the lookup. */

import { hasBit } from '../bitmap.ts'
import { type KeyRange, rangesOf, targetOf } from '../scalar-index/key-ranges.ts'
import type { ScalarIndex } from '../scalar-index/scalar-index.ts'
import type { Task } from '../task.ts'
import { isEquality } from './access-paths.ts'
import { entryCountOf, type IndexSpan, searchIndex } from './index-lookup.ts'
import type { ReadTrace } from './read-plan.ts'
import { placeOf } from './row-places.ts'
import type { Segment, SegmentSnapshot } from './segment.ts'
import type { PinnedChoice, ReadSources } from './shard-read.ts'

/** The values of a probe that are looked up without planning. If several of them exist, the planner repeats the search. */
const PROBED_VALUES_MAX = 32

export type UniqueLookup = { readonly index: ScalarIndex; readonly ranges: readonly KeyRange[] }

/** Null unless the index of one of the `unique` constraints decides which rows are chosen. */
export function uniqueLookupOf(
  { filter, partitions, sinceSeconds = 0 }: PinnedChoice,
  unique: readonly (readonly number[])[],
  indexes: readonly ScalarIndex[],
  isProbe = false,
): UniqueLookup | null {
  if (filter === null || partitions !== null || sinceSeconds > 0) return null
  const { condition } = filter
  const field =
    'source' in condition && isEquality(condition)
      ? targetOf(condition, isProbe ? PROBED_VALUES_MAX : 1)?.field
      : undefined
  if (!unique.some((fields) => fields.length === 1 && fields[0] === field)) return null
  const index = indexes.find(({ columns, leading }) => columns.length === 1 && leading.field.id === field)
  const found = index && rangesOf(condition, index.leading.keyType)
  return index !== undefined && found?.isExact === true ? { index, ranges: found.ranges } : null
}

/**
 * Calls `gather` with at most one position, while its segment is readable. Null if the index is unavailable, or if several rows
 * match. One value can have several while a new constraint is being validated.
 */
export function* readUnique<Result>(
  view: Pick<ReadSources, 'segments'>,
  { index, ranges }: UniqueLookup,
  trace: ReadTrace,
  gather: (segments: readonly Segment[], places: Uint32Array) => Result,
): Task<Result | null> {
  const segments = view.segments.slice()
  const snapshots = segments.map((segment) => segment.openSnapshot())
  try {
    const spans = searchNow(index, ranges, segments) ?? (yield* searchIndex(index, [[ranges]], snapshots))
    if (spans === null) return null
    const places: number[] = []
    for (const { segment, part, entries } of spans) {
      const { count, alive } = snapshots[segment] as SegmentSnapshot
      for (let at = 0; at < entries.length; at++) {
        const row = part.keys.rowOf(entries[at] as number)
        if (row >= count || !hasBit(alive, row)) part.skippedEntries += 1
        else if (places.push(placeOf(segment, row)) > 1) return null
      }
    }
    trace.indexes.push(index.name)
    trace.rowsExamined += entryCountOf(spans)
    return gather(segments, new Uint32Array(places))
  } finally {
    for (const snapshot of snapshots) snapshot.segment.closeSnapshot(snapshot)
  }
}

/** As `searchIndex`, without its nested tasks. Null unless there is one range, and the index covers every row. */
function searchNow(
  index: ScalarIndex,
  ranges: readonly KeyRange[],
  segments: readonly Segment[],
): IndexSpan[] | null {
  if (ranges.length !== 1) return null
  const spans: IndexSpan[] = []
  for (let segment = 0; segment < segments.length; segment++) {
    const part = index.partOf(segments[segment] as Segment)
    const runs = part?.findNow(ranges[0] as KeyRange)
    if (!part || !runs) return null
    for (const entries of runs) spans.push({ segment, part, entries })
  }
  return spans
}
