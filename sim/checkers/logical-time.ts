/** No group's logical time has run away from the true time, whatever one clock has shown: it would never come back. */
import { WALL_START_MS } from '../world/clock.ts'
import type { Held } from './engine-records.ts'

/** More than the small jumps of all clocks add up to, and less than any leap. */
const AHEAD_MS_MAX = 3_600_000

/** `held`: by the name of the engine. */
export function checkLogicalTimes(held: ReadonlyMap<string, Held>, nowMs: number): void {
  for (const [name, { applied }] of held) {
    const aheadMs = applied.timeMs - (WALL_START_MS + nowMs)
    if (aheadMs > AHEAD_MS_MAX)
      throw new Error(`the time of ${name} is ${Math.round(aheadMs / 3_600_000)} hours ahead`)
  }
}
