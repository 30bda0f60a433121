/** Selects the rows of a segment that a request covers: live, in its partitions, and passing its filter. */
import { countBits, intersect, rowsOfBits } from '../bitmap.ts'
import type { Filter } from '../filter/plan.ts'
import type { Segment } from './segment.ts'

export type Choice = {
  /** Null: every row passes. */
  readonly filter: Filter | null
  /** Null: all partitions. */
  readonly partitions: ReadonlySet<number> | null
  /** Rows written before this Unix time have expired. Absent if rows do not expire. */
  readonly sinceSeconds?: number
  /** Called between units of work; throws if the read was cancelled. */
  readonly checkCancelled?: () => void
}

/** A bitmap of the selected rows, which the caller must not modify. Null if all rows are selected. */
export function chosenBits(segment: Segment, choice: Choice): Uint8Array | null {
  const { filter, partitions, sinceSeconds = 0 } = choice
  const visible = segment.visible(partitions, sinceSeconds)
  if (filter === null) return visible
  const passing = segment.passing(filter, choice.checkCancelled)
  return visible === null ? passing : intersect(passing, visible, segment.count)
}

/** The selected row numbers, ascending. */
export function choose(segment: Segment, choice: Choice): Uint32Array {
  const bits = chosenBits(segment, choice)
  return bits === null
    ? Uint32Array.from({ length: segment.count }, (_, row) => row)
    : rowsOfBits(bits, segment.count)
}

export function countChosen(segment: Segment, choice: Choice): number {
  const bits = chosenBits(segment, choice)
  return bits === null ? segment.count : countBits(bits, segment.count)
}
