/**
 * Checks that no faulty clock has pushed a group's logical time far ahead of the true time, since it can
 * never go back.
 */
import { WALL_START_MS } from '../world/clock.ts'
import type { Held } from './engine-records.ts'

/** The maximum lead of logical time over true time: more than the sum of all small clock jumps, and less than any large one. */
const AHEAD_MS_MAX = 3_600_000

/** `held` is keyed by engine name. */
export function checkLogicalTimes(held: ReadonlyMap<string, Held>, nowMs: number): void {
  for (const [name, { applied }] of held) {
    const aheadMs = applied.timeMs - (WALL_START_MS + nowMs)
    if (aheadMs > AHEAD_MS_MAX)
      throw new Error(`the logical time of ${name} is ${Math.round(aheadMs / 3_600_000)} hours ahead`)
  }
}
