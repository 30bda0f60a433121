/**
 * The second stage of planning: locates an access path's entries in the indexes, and picks the smallest operand of each
 * conjunction. Binary searches give the exact number of entries, so the planner needs no statistics.
 */
import { hasBit, rowsOfBits, setBits } from '../bitmap.ts'
import type { SegmentIndex } from '../scalar-index/segment-index.ts'
import { bisect } from '../scalar-index/sort-entries.ts'
import type { Task } from '../task.ts'
import type { AccessPath } from './access-paths.ts'
import { partsOf } from './row-places.ts'
import type { SegmentSnapshot } from './segment.ts'

/** Entries of `part`, or row numbers if that is null. */
type Span = { readonly segment: number; readonly part: SegmentIndex | null; readonly entries: Uint32Array }

export type IndexLookup = {
  readonly spans: readonly Span[]
  /** The number of entries, including duplicates and dead rows. */
  readonly count: number
  readonly indexNames: readonly string[]
}

const STEP_RANGES = 256
/** Above this share of a segment, a bitmap orders rows faster than a sort. */
const SORTED_SHARE_MAX = 1 / 256

/** Null if an index that the path needs is unavailable. */
export function* lookUp(
  path: AccessPath,
  snapshots: readonly SegmentSnapshot[],
  keyName: string,
): Task<IndexLookup | null> {
  if (path.kind === 'keys')
    return lookupOf(
      partsOf(path.places).map(({ segment, rows }) => ({ segment, part: null, entries: rows })),
      [keyName],
    )
  if ('index' in path) {
    const parts = yield* path.index.partsFor(snapshots)
    if (parts === null) return null
    const spans: Span[] = []
    for (const [at, range] of path.ranges.entries()) {
      for (const [segment, part] of parts.entries())
        for (const entries of part.find(range)) spans.push({ segment, part, entries })
      if ((at + 1) % STEP_RANGES === 0) yield
    }
    return lookupOf(spans, [path.index.name])
  }
  const found: IndexLookup[] = []
  for (const operand of path.operands) {
    const lookup = yield* lookUp(operand, snapshots, keyName)
    if (lookup !== null) found.push(lookup)
    else if (path.kind === 'or') return null
    if (found.length % STEP_RANGES === 0) yield
  }
  if (path.kind === 'and') return found.toSorted((left, right) => left.count - right.count)[0] ?? null
  return lookupOf(
    found.flatMap(({ spans }) => spans),
    found.flatMap(({ indexNames }) => indexNames),
  )
}

export function lookupOf(spans: readonly Span[], indexNames: readonly string[]): IndexLookup {
  return { spans, count: spans.reduce((sum, { entries }) => sum + entries.length, 0), indexNames }
}

/** The part of a lookup in one segment. */
export function lookupIn({ spans, indexNames }: IndexLookup, number: number): IndexLookup {
  return lookupOf(
    spans.filter(({ segment }) => segment === number),
    indexNames,
  )
}

/** Each span of the lookup must be in row order. */
export function hasRow({ spans }: IndexLookup, number: number, row: number): boolean {
  return spans.some(({ segment, part, entries }) => {
    if (segment !== number) return false
    const rowOf = (entry: number): number => part?.keys.rowOf(entry) ?? entry
    const entry = entries[bisect(entries, 0, entries.length, (other) => rowOf(other) < row)]
    return entry !== undefined && rowOf(entry) === row
  })
}

/** The live rows of a lookup in one segment, ascending and distinct. */
export function liveRowsOf(lookup: IndexLookup, snapshot: SegmentSnapshot): Uint32Array {
  const rows = new Uint32Array(lookup.count)
  let count = 0
  let isAscending = true
  for (const { part, entries } of lookup.spans) {
    const before = count
    for (let at = 0; at < entries.length; at++) {
      const row = part === null ? (entries[at] as number) : part.keys.rowOf(entries[at] as number)
      if (row >= snapshot.count || !hasBit(snapshot.alive, row)) continue
      isAscending &&= count === 0 || row > (rows[count - 1] as number)
      rows[count++] = row
    }
    if (part !== null) part.skippedEntries += entries.length - (count - before)
  }
  const live = count === rows.length ? rows : rows.subarray(0, count)
  if (isAscending) return live
  if (count > snapshot.count * SORTED_SHARE_MAX)
    return rowsOfBits(bitsOfRows(live, snapshot.count), snapshot.count)
  return live.sort().filter((row, at) => row !== live[at + 1])
}

export function bitsOfRows(rows: Uint32Array, count: number): Uint8Array {
  const bits = new Uint8Array(Math.ceil(count / 8))
  for (const row of rows) setBits(bits, row, row + 1)
  return bits
}
