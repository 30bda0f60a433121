/**
 * Refuses to restore a state that is not a consistent cut (docs/internals/design/consistent-cuts.md).
 *
 * A node stores a backup or restore point even if its cut has failed, because it may be the only copy of the latest writes. Restoring
 * it can yield a completed job without its row, and restoring an earlier state loses writes. Only the operator can choose between them.
 */
import { isoTime } from '../../../base/display/iso-time.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { NO_CUT } from '../../routing/cut/cut-coordinator.ts'
import type { Archive } from '../format/archive.ts'
import type { ArchiveHeader } from '../format/archive-object.ts'
import type { Manifest } from '../format/manifest.ts'
import type { RestorePlan } from './replay-plan.ts'

/** Releases before 0.8 attempted no cuts. Their backups offer no alternative, so a restore of one only warns. */
export function hasFailedCut({ isConsistent }: Manifest | ArchiveHeader): boolean {
  return isConsistent === false
}

/**
 * Throws if the plan ends at a failed cut. The base of a replay needs no cut, because the archive brings every group to the restore
 * point. `backups`: the usable ones of the history, oldest first.
 */
export async function requireCut(
  archive: Archive,
  backups: readonly Manifest[],
  plan: RestorePlan,
): Promise<void> {
  const { manifest, replay } = plan
  const ends = replay ? [await archive.header(replay.point), await archive.header(replay.last)] : [manifest]
  if (!ends.some(hasFailedCut)) return
  const cutMs = await lastCutMs(archive, backups, plan)
  const earlier = cutMs === undefined ? '' : `, or an earlier one that has a cut with --at ${isoTime(cutMs)}`
  throw storageError('invalidConfiguration', {
    message: `refusing to restore ${replay ? `the state at ${isoTime(plan.reachedMs)}` : `backup ${manifest.name}`}: ${NO_CUT}`,
    hint: `holdfast backup restore restores this state with --allow-inconsistent${earlier}.`,
  })
}

/** The time of the last restore point with a cut that the plan replays, or else of the last such backup up to the plan's own. */
async function lastCutMs(
  archive: Archive,
  backups: readonly Manifest[],
  { manifest, replay }: RestorePlan,
): Promise<number | undefined> {
  const { first = 1, point = 0 } = replay ?? {}
  for (let sequence = point; sequence >= first; sequence--) {
    const header = await archive.header(sequence)
    if (header.restorePoint === sequence && !hasFailedCut(header)) return header.timeMs
  }
  return backups.findLast((one) => one.madeMs <= manifest.madeMs && !hasFailedCut(one))?.madeMs
}
