/**
 * Chooses the backup that the next one extends, and checks that the store still has its objects.
 *
 * The base is the history's newest backup, whichever node took it. If it is damaged there is no base, so the next backup is full and
 * needs none of the damaged objects.
 */

import { manifestObject, readManifest } from '../format/backup-objects.ts'
import { mayExtend } from '../format/chain-rules.ts'
import { checkKey, type Manifest } from '../format/manifest.ts'
import {
  type Damage,
  damageByBackup,
  damageOf,
  type ProofRecord,
  runSubject,
} from '../format/proof-record.ts'
import { manifestsOf, type StoredBackup } from '../format/retention-rules.ts'
import { checkStored } from '../format/verify-backup.ts'
import { type RunSource, verifyRuns } from '../objects/run-reader.ts'

const LISTINGS_AT_ONCE = 8

/** The newest backup of the history, if the next one may be incremental and no damage to it is recorded. */
export function chooseBase(
  backups: readonly StoredBackup[],
  proof: ProofRecord,
  next: Pick<Manifest, 'clusterId' | 'keyCheck' | 'madeMs'>,
): Manifest | null {
  // Serial numbers give the true order if a clock was set back. The sort is stable, so dates order the backups without one.
  const newest = manifestsOf(backups, next.clusterId)
    .toSorted((left, right) => (left.history?.serial ?? 0) - (right.history?.serial ?? 0))
    .at(-1)
  if (newest === undefined || newest.keyCheck !== next.keyCheck) return null
  if (damageByBackup(backups, proof).has(newest.name)) return null
  const chains = newest.groups.map(({ runs }) => runs)
  return mayExtend(chains, Math.abs(next.madeMs - newest.fullMs)) ? newest : null
}

export type BaseCheck = {
  /** Reads the objects instead of only listing them. */
  readonly readsAll: boolean
  readonly nowMs: number
  readonly yieldLoop: () => Promise<void>
}

/** Returns the damage of each run that has any, so that every backup which shares one of them can be marked. */
export async function checkBase(
  source: RunSource,
  { name, groups }: Manifest,
  { readsAll, nowMs, yieldLoop }: BaseCheck,
): Promise<readonly Damage[]> {
  const damage: Damage[] = []
  try {
    const { manifest, bytes } = await readManifest(source.store, name)
    checkKey(manifest, bytes, source.codec.key)
  } catch (error) {
    // The next manifest lists the runs itself, so it does not need this one to exist.
    if ((error as Error).name !== 'backupNotFound') damage.push(damageOf(error, manifestObject(name), nowMs))
  }
  const runs = groups.flatMap((group) => group.runs)
  while (runs.length > 0) {
    const checks = runs.splice(0, readsAll ? 1 : LISTINGS_AT_ONCE).map(async (run) => {
      try {
        await (readsAll ? verifyRuns(source, [run], yieldLoop) : checkStored(source, run))
      } catch (error) {
        damage.push(damageOf(error, runSubject(run), nowMs))
      }
    })
    await Promise.all(checks)
    await yieldLoop()
  }
  return damage
}
