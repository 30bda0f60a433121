/**
 * Converts between logical time and wall time (docs/internals/design/cluster-time.md#the-clock-offset).
 *
 * Logical time never decreases, so it runs ahead of a wall clock that was set back. Their difference is the clock offset. Data
 * groups store every deadline in logical time, and convert each date that a client sends or receives.
 */

/** The clock offset of a cluster, as its catalog records it. */
export type ClockRecord = {
  /** Increases with every record, so that a node can ignore an older catalog. */
  readonly revision: number
  readonly offsetMs: number
  /** The part of the offset that the operator has accepted. The offset never falls below it. */
  readonly acceptedMs: number
  /** The logical time at which the record was written. */
  readonly timeMs: number
}

export type HasClockOffset = {
  /** Logical time minus wall time. Absent means 0. */
  readonly clockOffsetMs?: number | undefined
}

export function toLogicalMs(wallMs: number, { clockOffsetMs = 0 }: HasClockOffset): number {
  return wallMs + clockOffsetMs
}

/** The result is never negative, so the caller must exclude a marker such as "no expiry". */
export function toWallMs(logicalMs: number, { clockOffsetMs = 0 }: HasClockOffset): number {
  return Math.max(0, logicalMs - clockOffsetMs)
}
