/** Chooses the backup of one history that a restore loads, and the part of the archive to replay on it. */
import { Archive } from '../format/archive.ts'
import { newestBackup } from '../format/backup-order.ts'
import type { Manifest } from '../format/manifest.ts'
import { damageByBackup, NO_PROOF, readProof } from '../format/proof-record.ts'
import { manifestsOf, type StoredBackup } from '../format/retention-rules.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { planReplay, planRestore, type RestorePlan } from './replay-plan.ts'

type Target = {
  readonly ignoreClockSkew?: boolean | undefined
  readonly nowMs: number
  readonly atMs: number
  readonly usesArchive: boolean
}

/**
 * Plans the restore of one history, which must have a backup at or before `atMs`. If the proof record marks the chosen backup as
 * damaged, it replays the archive on an earlier one instead, but only if that loses no write.
 */
export async function planHistory(
  source: RunSource,
  stored: readonly StoredBackup[],
  clusterId: string,
  { atMs, nowMs, usesArchive, ignoreClockSkew }: Target,
): Promise<RestorePlan> {
  const backups = manifestsOf(stored, clusterId)
  const options = { ignoresSkew: ignoreClockSkew, nowMs }
  const archive = new Archive(source, clusterId)
  const plan = usesArchive ? await planRestore(archive, backups, atMs, options) : null
  if (plan === null) {
    const manifest = newestBackup(backups, atMs) as Manifest
    return { manifest, replay: null, reachedMs: manifest.madeMs }
  }
  // A restore must work without the record, for example with credentials that cover only the backups and the archive.
  const damaged = damageByBackup(stored, await readProof(source.store).catch(() => NO_PROOF))
  const damage = damaged.get(plan.manifest.name)
  if (damage === undefined) return plan
  const sound = backups.filter(({ name }) => !damaged.has(name))
  const other = await planReplay(archive, sound, atMs, options)
  if (other === null || !reachesAsFar(other, plan)) return plan
  const reachedMs = Math.max(other.reachedMs, plan.reachedMs)
  return { ...other, reachedMs, bypassed: { backup: plan.manifest.name, reason: damage.message } }
}

/** Whether `plan` restores every write that `other` does. */
function reachesAsFar(plan: RestorePlan, other: RestorePlan): boolean {
  if (other.replay === null) return plan.reachedMs >= other.reachedMs
  return plan.replay?.last === other.replay.last && plan.replay.untilMs === other.replay.untilMs
}
