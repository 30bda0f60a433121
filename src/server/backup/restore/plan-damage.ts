/**
 * Detects damage that a restore plan passes over. Planning skips unreadable objects, so that an operator can restore what is left.
 * A restore that nobody watches must not return an older state instead of the newest.
 */
import type { StorageError } from '../../../base/errors/errors.ts'
import { Archive } from '../format/archive.ts'
import { manifestObject } from '../format/backup-objects.ts'
import { manifestsOf, type StoredBackup } from '../format/retention-rules.ts'
import { backupError } from '../objects/backup-error.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { basesOf, firstNeeded, type RestorePlan } from './replay-plan.ts'

/** One error for each backup dated from `sinceMs` on whose manifest is unreadable. */
export function findUnreadableManifests(
  { store }: RunSource,
  backups: readonly StoredBackup[],
  sinceMs: number,
): readonly StorageError[] {
  return backups
    .filter(({ manifest, madeMs }) => manifest === null && madeMs >= sinceMs)
    .map(({ name }) =>
      backupError.damaged(store.location, manifestObject(name), 'the manifest is unreadable'),
    )
}

/**
 * The damage that keeps a plan for the newest state from reaching the end of its archive, or null. The restore itself reports
 * damage in the objects that it replays.
 */
export async function findSkippedArchive(
  source: RunSource,
  backups: readonly StoredBackup[],
  { manifest, replay }: RestorePlan,
): Promise<StorageError | null> {
  const archive = new Archive(source, manifest.clusterId)
  const bounds = await archive.bounds()
  if (bounds === null || replay?.last === bounds.last) return null
  const head = await archive.intactHeader(bounds.last)
  if (head === null) return archive.corrupt(bounds.last, 'its header is unreadable')
  const { chain, restorePoint } = head
  if (restorePoint === 0 || restorePoint <= (replay?.last ?? 0) || head.timeMs <= manifest.madeMs) return null
  // A chain that is complete, or that has no backup yet, was cut short by a crash and not by damage.
  const bases = await basesOf(archive, bounds, head, manifestsOf(backups, manifest.clusterId))
  const base = bases.at(-1)
  if (base === undefined || (await archive.intactHeader(chain.sequence)) !== null) return null
  if ((await firstNeeded(archive, bounds, base)) !== null) return null
  return archive.corrupt(
    Math.max(chain.sequence, bounds.first - 1),
    `the archive no longer continues from backup ${base.name}`,
  )
}
