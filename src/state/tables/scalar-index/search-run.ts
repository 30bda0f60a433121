/** Finds the entries of boxes in a sorted run, one column at a time. */
import assert from 'node:assert/strict'
import type { Task } from '../task.ts'
import type { IndexKeys } from './index-keys.ts'
import { isBelow, isPoint, type KeyRange } from './key-ranges.ts'
import type { Box } from './restriction.ts'
import { bisect } from './sort-entries.ts'

const STEP_SEARCHES = 256

type Search = {
  readonly columns: readonly IndexKeys[]
  readonly run: Uint32Array
  readonly found: [from: number, to: number][]
  /** The ranges that were searched so far. */
  count: number
}

/** Returns non-empty, disjoint parts of the run. Within each, the pinned columns of its box have one key. */
export function* searchRun(
  columns: readonly IndexKeys[],
  run: Uint32Array,
  boxes: readonly Box[],
): Task<Uint32Array[]> {
  const search: Search = { columns, run, found: [], count: 0 }
  for (const box of boxes) yield* narrow(search, box, 0, 0, run.length)
  const parts: Uint32Array[] = []
  let covered = 0
  for (const [from, to] of search.found.sort(([left], [right]) => left - right)) {
    if (to <= covered) continue
    parts.push(run.subarray(Math.max(from, covered), to))
    covered = to
  }
  return parts
}

/** The entries from `start` to `end` are equal in the columns before `column`. */
function* narrow(search: Search, box: Box, column: number, start: number, end: number): Task<void> {
  const { columns, run, found } = search
  const keys = columns[column] as IndexKeys
  const ranges = box[column] as readonly KeyRange[]
  const hasNext = (box[column + 1] ?? null) !== null
  for (let at = start, next = 0; at < end; next++) {
    // Skip ranges as well as entries, so that two lists of values do not cost their product.
    const first = run[at] as number
    if (next < ranges.length && !isBelow(keys, first, (ranges[next] as KeyRange).high))
      next = bisect(ranges, next + 1, ranges.length, ({ high }) => !isBelow(keys, first, high))
    const range = ranges[next]
    if (range === undefined) return
    const from = seek(keys, run, at, end, range.low, Math.ceil((end - at) / (ranges.length - next)))
    at = seek(keys, run, from, end, range.high, isPoint(range) ? 1 : end - from)
    if (hasNext && isPoint(range)) yield* narrow(search, box, column + 1, from, at)
    else if (at > from) found.push([from, at])
    if (++search.count % STEP_SEARCHES === 0) yield
  }
}

/**
 * The first position in [from, to) whose key is not below `bound`, or else `to`. Nearly every comparison misses the CPU's cache,
 * so the search starts with the `expected` distance from `from`, and widens that until it has passed the position.
 */
function seek(
  keys: IndexKeys,
  run: Uint32Array,
  from: number,
  to: number,
  bound: string,
  expected: number,
): number {
  if (from === to) return to
  assert(expected > 0, 'a search must advance')
  let low = from
  let high = Math.min(to, from + expected - 1)
  for (let stride = expected; high < to && isBelow(keys, run[high] as number, bound); stride *= 4) {
    low = high + 1
    high = Math.min(to, high + stride)
  }
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isBelow(keys, run[middle] as number, bound)) low = middle + 1
    else high = middle
  }
  return low
}
