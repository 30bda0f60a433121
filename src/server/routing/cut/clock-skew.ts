/** Finds consistent cuts by entry timestamps, which come from the clocks of different leaders. Pure. */

/** Readings that are less precise than this cannot show that two clocks agree. */
const UNCERTAINTY_MS_MAX = 20
/** Each reading compares two clocks in whole milliseconds. */
const ROUNDING_MS = 2

/** Bounds on a leader's clock minus the coordinator's, from one round trip. */
export type ClockOffset = { readonly lowMs: number; readonly highMs: number }

export type StampedEntry = { readonly group: number; readonly timeMs: number }

/**
 * An upper bound on the difference between any two clocks, given several readings of each. 0 if no reading tells them apart:
 * the skew is then within the delay of peer messages, and a write needs a sync and several messages to cause another.
 */
export function skewBoundMs(clocks: readonly (readonly ClockOffset[])[]): number {
  if (clocks.length < 2) return 0
  const lows = clocks.map((readings) => Math.max(...readings.map(({ lowMs }) => lowMs)))
  const highs = clocks.map((readings) => Math.min(...readings.map(({ highMs }) => highMs)))
  const boundMs = Math.max(...lows, ...highs) - Math.min(...lows, ...highs)
  const agree = Math.max(...lows) <= Math.min(...highs) && boundMs <= UNCERTAINTY_MS_MAX
  return agree ? 0 : boundMs + ROUNDING_MS
}

/**
 * The latest time up to `atMs` at which all groups can stop: every entry up to it is more than `skewMs` older than the later
 * entries of other groups, so it cannot depend on them.
 */
export function latestSafeTimeMs(entries: readonly StampedEntry[], atMs: number, skewMs: number): number {
  let safeMs = atMs
  /** By group, the time of the earliest entry visited so far, and of the earliest one after `safeMs`. */
  const visited = new Map<number, number>()
  let excluded: readonly (readonly [group: number, timeMs: number])[] = []
  for (const { group, timeMs } of entries.toSorted((left, right) => right.timeMs - left.timeMs)) {
    if (excluded.some(([other, otherMs]) => other !== group && otherMs - timeMs <= skewMs))
      safeMs = Math.min(safeMs, timeMs - 1)
    visited.set(group, timeMs)
    if (timeMs > safeMs) excluded = [...visited]
  }
  return safeMs
}
