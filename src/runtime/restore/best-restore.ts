/**
 * Finds the restore of one history that loses the fewest writes, by trying one plan after another (`restore-on-corruption`).
 *
 * Up to a week of backups share the objects of one full backup. A failed attempt therefore rules out every backup that needs the
 * damaged object, and the archive is replayed on the newest of the others. It ignores the proof record, whose marks are out of date
 * if the operator has put an object back.
 */
import { type StorageError, toStorageError } from '../../base/errors/errors.ts'
import type { Logger } from '../../env/logger.ts'
import { Archive } from '../../server/backup/format/archive.ts'
import { correctedDateMs } from '../../server/backup/format/backup-order.ts'
import type { Manifest } from '../../server/backup/format/manifest.ts'
import { type Damage, damageByBackup, damageOf, NO_PROOF } from '../../server/backup/format/proof-record.ts'
import type { RunSource } from '../../server/backup/objects/run-reader.ts'
import { planReplay, type RestorePlan } from '../../server/backup/restore/replay-plan.ts'

/**
 * The newest backup may be ahead of the archive, and then nothing can be replayed on it. So the search plans a replay on each of
 * this many of the newest backups without known damage.
 */
const REPLAYED_BACKUPS_MAX = 2

/**
 * Calls `restore` until it succeeds, and returns that plan. Returns null if every plan fails with `backupDamaged`, and rethrows any
 * other error. `backups` are oldest first.
 */
export async function restoreBest(
  source: RunSource,
  backups: readonly Manifest[],
  logger: Logger,
  restore: (plan: RestorePlan) => Promise<void>,
): Promise<RestorePlan | null> {
  const stored = backups.map((manifest) => ({ name: manifest.name, madeMs: manifest.madeMs, manifest }))
  const alone = backups
    .toReversed()
    .map(
      (manifest): RestorePlan => ({ manifest, replay: null, reachedMs: correctedDateMs(manifest, backups) }),
    )
  const replays = new Map<Manifest, RestorePlan | null>()
  const failed = new Set<RestorePlan>()
  const damage: Damage[] = []
  for (;;) {
    const damaged = damageByBackup(stored, { ...NO_PROOF, damage })
    const isSound = ({ manifest }: RestorePlan): boolean => !damaged.has(manifest.name)
    for (const base of alone.filter(isSound).slice(0, REPLAYED_BACKUPS_MAX))
      if (!replays.has(base.manifest)) replays.set(base.manifest, await withArchive(source, base, logger))
    const [plan] = [...replays.values(), ...alone]
      .filter((one): one is RestorePlan => one !== null && isSound(one) && !failed.has(one))
      .sort((left, right) => right.reachedMs - left.reachedMs)
    if (plan === undefined) return null
    try {
      await restore(plan)
      return plan
    } catch (thrown) {
      const error = damageOnly(thrown)
      logger.error(
        plan.replay === null
          ? 'the backup is corrupt; trying an older one'
          : 'the backup or the archive is corrupt; trying the next best restore',
        { backup: plan.manifest.name, error },
      )
      failed.add(plan)
      // An error that names no object rules out only this plan.
      damage.push(damageOf(error, '', Date.now()))
    }
  }
}

/** Extends the restore of a backup to the end of the archive. Null if the archive does not continue from that backup. */
async function withArchive(
  source: RunSource,
  { manifest, reachedMs }: RestorePlan,
  logger: Logger,
): Promise<RestorePlan | null> {
  try {
    const plan = await planReplay(
      new Archive(source, manifest.clusterId),
      [manifest],
      Number.POSITIVE_INFINITY,
    )
    return plan && { ...plan, reachedMs: Math.max(plan.reachedMs, reachedMs) }
  } catch (thrown) {
    logger.error('the log archive is corrupt', { error: damageOnly(thrown) })
    return null
  }
}

function damageOnly(thrown: unknown): StorageError {
  const error = toStorageError(thrown)
  if (error.name !== 'backupDamaged') throw thrown
  return error
}
