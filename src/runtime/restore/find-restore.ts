/** Selects what to restore from a backup location: a history, a backup, and the part of the archive to replay on it. */
import assert from 'node:assert/strict'
import { storageError } from '../../base/errors/errors.ts'
import { listBackups, readManifest } from '../../server/backup/format/backup-objects.ts'
import { describeChoices, lineageOf } from '../../server/backup/format/lineage.ts'
import { checkKey, type Manifest } from '../../server/backup/format/manifest.ts'
import { byCluster, type StoredBackup } from '../../server/backup/format/retention-rules.ts'
import { headsOf, readFamily } from '../../server/backup/format/succession.ts'
import { readWriter } from '../../server/backup/format/writer-record.ts'
import type { RunSource } from '../../server/backup/objects/run-reader.ts'
import { findCandidates } from '../../server/backup/restore/newest-state.ts'
import { firstPlan } from '../../server/backup/restore/plan-restores.ts'
import type { RestorePlan } from '../../server/backup/restore/replay-plan.ts'

/** What the operator chose with `--name`, `--cluster`, `--ignore-clock-skew` and `--allow-inconsistent`. */
export type RestoreChoice = {
  readonly name?: string | undefined
  readonly cluster?: string | undefined
  readonly ignoreClockSkew?: boolean | undefined
  readonly allowInconsistent?: boolean | undefined
}

/** Selects the restore plan, and checks the encryption key. */
export async function chooseRestore(
  source: RunSource,
  choice: RestoreChoice,
  atMs: number,
  usesArchive: boolean,
): Promise<RestorePlan> {
  const plan = choice.name === undefined ? await findRestore(source, choice, atMs, usesArchive) : null
  const manifest = await openBackup(source, plan?.manifest.name ?? (choice.name as string))
  return { replay: null, reachedMs: manifest.madeMs, ...plan, manifest }
}

/**
 * Selects the restore plan without needing the encryption key. If `usesArchive` is false, the plan is the newest backup at
 * or before `atMs`, with no log replay.
 */
export async function findRestore(
  source: RunSource,
  { cluster, ignoreClockSkew, allowInconsistent }: RestoreChoice,
  atMs: number,
  usesArchive: boolean,
): Promise<RestorePlan> {
  const stored = await listBackups(source.store)
  const plan = await firstPlan(source, stored, {
    history: await chooseCluster(source, stored, atMs, cluster),
    acceptedLoss: 'none',
    atMs,
    nowMs: Date.now(),
    ignoresSkew: ignoreClockSkew,
    allowsInconsistent: allowInconsistent,
    replays: usesArchive ? undefined : 'never',
  })
  return plan ?? assert.fail('the chosen history has a backup at or before that time')
}

/**
 * The ID of the cluster that has a backup at or before `atMs`. Of several, it is `wanted`, or else the one that has superseded
 * the others. Throws if there is no such cluster.
 */
export async function chooseCluster(
  source: RunSource,
  backups: readonly StoredBackup[],
  atMs: number,
  wanted: string | undefined,
): Promise<string> {
  const { store } = source
  const clusters = new Set(byCluster(backups.filter(({ madeMs }) => madeMs <= atMs)).keys())
  const [only, ...others] = [...clusters].filter((id) => id === (wanted ?? id))
  if (only === undefined) {
    const parent = wanted === undefined ? null : lineageOf(backups, wanted).parent
    const whose = wanted === undefined ? '' : ` of cluster ${wanted}`
    throw storageError('backupNotFound', {
      message: `there is no backup${whose} in ${store.location}${atMs === Number.POSITIVE_INFINITY ? '' : ' at or before that time'}`,
      ...(parent && { hint: `For times before ${parent.time}, use --cluster ${parent.clusterId}.` }),
    })
  }
  if (others.length === 0) return only
  const ids = new Set<string>()
  for (const id of clusters) {
    const family = (await readFamily(source, backups, id)).filter((one) => clusters.has(one.id))
    for (const one of family) clusters.delete(one.id)
    for (const head of headsOf(family)) ids.add(head.id)
  }
  if (ids.size === 1) return [...ids][0] as string
  const candidates = findCandidates(backups, [...ids], (await readWriter(store)).record)
  if (candidates.length === 1 && ids.has(candidates[0] as string)) return candidates[0] as string
  throw storageError('invalidConfiguration', {
    message: `several clusters have backups in ${store.location}; choose ${describeChoices(backups, [...ids])}`,
    hint: 'holdfast backup history shows what each can restore. --name restores one backup alone.',
  })
}

/** Checks the encryption key first, so that a wrong key is not reported as corruption. */
export async function openBackup({ store, codec }: RunSource, name: string): Promise<Manifest> {
  const { manifest, bytes } = await readManifest(store, name)
  checkKey(manifest, bytes, codec.key)
  return manifest
}
