/**
 * The node's disk space budget (docs/operations/disk-space.md): how much must stay free so that the WAL, flushes and
 * compaction never fail with ENOSPC. Pure arithmetic.
 *
 * The budget reserves each consumer's peak usage minus its current usage. The available space therefore stays constant while
 * WAL segments and compaction outputs are created and removed, and changes only with the amount of data.
 */
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts'
import type { FreeSpace } from '../../env/disk.ts'
import type { EngineUsage } from '../../env/engine-space.ts'

const MIB = 1024 * 1024
/** The disk space budgeted per written byte: one byte in a table file, and one of headroom for compaction. */
export const STORED_COST_FACTOR = 2

/** Sizes that scale with the filesystem. */
export type SpacePlan = {
  readonly segmentBytes: number
  readonly walBytes: number
  readonly reserveBytes: number
  /** Writes resume when this much more than the budget is free. */
  readonly resumeMarginBytes: number
}

export function planSpace(totalBytes: number): SpacePlan {
  const share = (divisor: number, bytesMax: number): number =>
    Math.floor(Math.min(totalBytes / divisor, bytesMax))
  return {
    segmentBytes: Math.max(1, Math.floor(share(128, LOG_SEGMENT_BYTES) / MIB)) * MIB,
    walBytes: share(12, 6 * LOG_SEGMENT_BYTES),
    reserveBytes: Number.isFinite(totalBytes) ? share(16, 64 * MIB) : 0,
    resumeMarginBytes: share(40, 128 * MIB),
  }
}

export type SpaceUsage = {
  readonly space: FreeSpace
  readonly engines: readonly EngineUsage[]
  readonly walBytes: number
  /** Current size of the reserve file. */
  readonly reserveBytes: number
  /** Accepted writes that have not reached an engine. */
  readonly backlogBytes: number
}

export type SpaceBudget = {
  /** Free space below which writes that add data are rejected. */
  readonly requiredBytes: number
  /** Free space less `requiredBytes`; negative when the budget is overdrawn. */
  readonly availableBytes: number
  /** The safety margin within `requiredBytes`, which is reserved for no consumer. It absorbs writes between two measurements. */
  readonly slackBytes: number
}

export function computeBudget(usage: SpaceUsage, minFreeBytes: number): SpaceBudget {
  const { space, engines } = usage
  const plan = planSpace(space.totalBytes)
  const slackBytes = Math.floor(Math.min(minFreeBytes, space.totalBytes / 20))
  // Budget only the largest compaction, because the engines of a process share one compaction thread.
  const compactionBytes = Math.max(0, ...engines.map((engine) => engine.compactionBytes))
  const engineBytes = engines.reduce((sum, one) => sum + one.flushBytes - one.temporaryBytes, compactionBytes)
  const claimedBytes =
    engineBytes +
    Math.max(0, plan.walBytes - usage.walBytes) +
    Math.max(0, plan.reserveBytes - usage.reserveBytes) +
    STORED_COST_FACTOR * usage.backlogBytes
  const requiredBytes = slackBytes + Math.max(0, claimedBytes)
  return { requiredBytes, availableBytes: space.freeBytes - requiredBytes, slackBytes }
}
