/**
 * Applies retention to the histories that the current one has superseded (docs/internals/design/backups.md#succession).
 *
 * Failure model: a history is deleted only after those that it replaced, and its manifests last. After a crash, the remaining
 * histories therefore have the same head, and the next call continues. The next backup collects the runs.
 */

import { Archive } from '../format/archive.ts'
import { archiveObject } from '../format/archive-object.ts'
import { removeBackups } from '../format/backup-objects.ts'
import { markDamaged, readProof } from '../format/proof-record.ts'
import {
  byCluster,
  chooseExpired,
  lastGood,
  manifestsOf,
  type StoredBackup,
  UNRECORDED_KEEP_MS,
} from '../format/retention-rules.ts'
import {
  ancestryOf,
  BRANCH_REASONS,
  type Family,
  findOrphanedArchives,
  headsOf,
  isReplacedBy,
  readFamily,
} from '../format/succession.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { deleteArchive, expireArchive } from './expire-archive.ts'

type Retention = { readonly nowMs: number; readonly keepMs: number }

/** Does nothing unless `id` is the only head of its family. */
export async function expirePredecessors(
  source: RunSource,
  stored: readonly StoredBackup[],
  id: string,
  nowMs: number,
  keepMs: number,
): Promise<void> {
  const family = await readFamily(source, stored, id)
  if (headsOf(family).some((one) => one.id !== id)) return
  const backups = family.length === 1 ? stored : markDamaged(stored, await readProof(source.store))
  const retention = { nowMs, keepMs }
  await expireCopied(source, backups, ancestryOf(family, id), retention)
  if (!family.some(({ parent }) => parent?.replaces !== undefined)) return
  const histories = byCluster(backups)
  for (const expired of chooseExpiredGenerations(histories, family, id, retention)) {
    await deleteArchive(source.store, expired, Number.POSITIVE_INFINITY)
    const names = (histories.get(expired) ?? []).map(({ name }) => name)
    await removeBackups(source.store, names)
  }
  await expireOrphanedArchives(source, backups, retention)
}

/**
 * Thins out the ancestors that the cluster left when its directories were copied, once their retention period and `keepMs` have
 * both passed since.
 *
 * The final state of each history stays restorable, because the store cannot distinguish a move from a test copy of a cluster
 * that is stopped or takes only manual backups.
 */
async function expireCopied(
  source: RunSource,
  backups: readonly StoredBackup[],
  ancestry: Family,
  { nowMs, keepMs }: Retention,
): Promise<void> {
  for (const { parent } of ancestry.slice(0, -1)) {
    if (parent?.reason !== BRANCH_REASONS.copied) continue
    const own = byCluster(backups).get(parent.id) ?? []
    const newest = own.at(-1) as StoredBackup
    const periodMs = Math.max(keepMs, newest.manifest?.keepMs ?? UNRECORDED_KEEP_MS)
    if (Math.max(parent.timeMs, newest.madeMs) >= nowMs - periodMs) continue
    const expired = chooseExpired(own, nowMs, periodMs, true)
    if (expired.length === 0) continue
    await expireArchive(source, manifestsOf(own, parent.id), nowMs - periodMs)
    await removeBackups(source.store, expired)
  }
}

/**
 * The histories that `restore-if-empty` replaced more than a retention period ago, in the order of deletion. The head's parent stays until the
 * head has two sound backups that share no object.
 */
function chooseExpiredGenerations(
  histories: ReadonlyMap<string, readonly StoredBackup[]>,
  family: Family,
  id: string,
  { nowMs, keepMs }: Retention,
): readonly string[] {
  const needsParent = lastGood(histories.get(id) ?? []).length < 2
  const spared = needsParent ? family.find((one) => one.id === id)?.parent?.id : undefined
  const remaining = new Set(family.map((one) => one.id))
  const expired: string[] = []
  for (const history of family) {
    const periodMs = Math.max(keepMs, histories.get(history.id)?.at(-1)?.manifest?.keepMs ?? 0)
    const isDue = family.some(
      ({ parent }) => parent !== null && isReplacedBy(parent, history) && parent.timeMs < nowMs - periodMs,
    )
    // Its manifests are the evidence that those histories were replaced.
    const isNeeded = Object.keys(history.parent?.replaces ?? {}).some((one) => remaining.has(one))
    if (!isDue || isNeeded || history.id === spared) continue
    remaining.delete(history.id)
    expired.push(history.id)
  }
  return expired
}

/** A generation that crashed before its first backup leaves an archive that nothing can be replayed on. */
async function expireOrphanedArchives(
  source: RunSource,
  backups: readonly StoredBackup[],
  { nowMs, keepMs }: Retention,
): Promise<void> {
  // An unreadable manifest could belong to any history.
  if (backups.some(({ manifest }) => manifest === null)) return
  for (const id of await findOrphanedArchives(source, backups)) {
    const last = await new Archive(source, id).lastSequence(0)
    const newest = last === null ? null : await source.store.head(archiveObject(id, last))
    if (newest !== null && newest.modifiedMs < nowMs - keepMs)
      await deleteArchive(source.store, id, Number.POSITIVE_INFINITY)
  }
}
