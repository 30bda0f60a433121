/**
 * Orders the backups of one cluster although its clock was set back. A backup can then be dated after one that has later writes,
 * and a restore that went by the dates would omit them. The log positions and logical times show the true order.
 */
import { STEP_TOLERANCE_MS } from '../../../replica/transport/logical-clock.ts'
import type { Manifest } from './manifest.ts'
import { appliedOf } from './saved-state.ts'

/** Whether `backup` was taken after `other`, but has an earlier date because the clock was set back in between. */
export function isBackdated(backup: Manifest, other: Manifest): boolean {
  if (backup.madeMs >= other.madeMs) return false
  const timeMs = logicalMsOf(backup)
  if (timeMs - backup.madeMs <= STEP_TOLERANCE_MS || timeMs < logicalMsOf(other)) return false
  return backup.groups.some((saved) => {
    const counterpart = other.groups.find(({ group }) => group === saved.group)
    return (
      counterpart !== undefined && appliedOf(saved).position.index > appliedOf(counterpart).position.index
    )
  })
}

/** Returns the backup with the latest writes among those dated up to `atMs`. `backups` are sorted by date. */
export function newestBackup(backups: readonly Manifest[], atMs: number): Manifest | undefined {
  return backups.findLast((one) => one.madeMs <= atMs && !backups.some((other) => isBackdated(other, one)))
}

/** A date that sorts the backup before all that were taken after it. */
export function correctedDateMs(backup: Manifest, backups: readonly Manifest[]): number {
  const later = backups.find((other) => isBackdated(other, backup))
  return later === undefined ? backup.madeMs : later.madeMs - 1
}

function logicalMsOf({ groups }: Manifest): number {
  return Math.max(...groups.map((saved) => appliedOf(saved).timeMs))
}
