/** Which rows of a segment a request is about: alive, in its partitions, and passing its filter. */
import { countBits, intersect, rowsOfBits } from '../bitmap.ts'
import type { Filter } from '../filter/plan.ts'
import type { Segment } from './segment.ts'

export type Choice = {
  /** Null: every row passes. */
  readonly filter: Filter | null
  /** Null: all. */
  readonly partitions: ReadonlySet<number> | null
  /** Rows that were written before this second since 1970 have expired. Absent: none have. */
  readonly sinceSeconds?: number
  /** Called between units of work; throws if the read was cancelled. */
  readonly checkCancelled?: () => void
}

/** A bitmap of them, which the caller must not modify; null: all rows of the segment. */
export function chosenBits(segment: Segment, choice: Choice): Uint8Array | null {
  const { filter, partitions, sinceSeconds = 0 } = choice
  const visible = segment.visible(partitions, sinceSeconds)
  if (filter === null) return visible
  const passing = segment.passing(filter, choice.checkCancelled)
  return visible === null ? passing : intersect(passing, visible, segment.count)
}

/** Their numbers, ascending. */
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
