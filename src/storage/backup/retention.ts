/**
 * Pure retention rules: which backups may be removed, and when a full backup is due.
 *
 * Regardless of age, the newest verified backup is kept, and so is the newest verified one that shares no
 * object with it. A single corrupt object or bad sector therefore cannot destroy both.
 */

import type { Run } from '../objects/run-records.ts'
import type { Manifest } from './manifest.ts'

/** The most runs per group, including the full one. A restore opens all of them at once. */
const RUNS_MAX = 24
/** Limits incremental bytes as a share of the full runs' bytes, which bounds the extra reads of a restore. */
const CHANGES_SHARE_MAX = 0.5
const FULL_AGE_MAX_MS = 7 * 86_400_000

/** `manifest` is null if the backup exists but its manifest is unreadable. */
export type StoredBackup = {
  readonly name: string
  readonly madeMs: number
  readonly manifest: Manifest | null
}

/** Whether the next backup may be incremental. All groups start new full runs together: see `lastGood`. */
export function mayExtend(groups: readonly (readonly Run[])[], fullAgeMs: number): boolean {
  const full = groups.flatMap((runs) => runs.slice(0, 1))
  const changes = groups.flatMap((runs) => runs.slice(1))
  const isShort = groups.every((runs) => runs.length < RUNS_MAX)
  return isShort && fullAgeMs < FULL_AGE_MAX_MS && bytesOf(changes) <= bytesOf(full) * CHANGES_SHARE_MAX
}

function bytesOf(runs: readonly Run[]): number {
  return runs.reduce((sum, run) => sum + run.storedBytes, 0)
}

/** Groups backups by cluster, oldest first. Unreadable backups belong to no cluster. */
export function byCluster(backups: readonly StoredBackup[]): ReadonlyMap<string, readonly StoredBackup[]> {
  const readable = backups.filter(({ manifest }) => manifest !== null)
  return Map.groupBy(readable, ({ manifest }) => (manifest as Manifest).clusterId)
}

/** The readable manifests of one cluster, in the order of `backups`. */
export function manifestsOf(backups: readonly StoredBackup[], clusterId: string): readonly Manifest[] {
  return backups.flatMap(({ manifest }) => (manifest?.clusterId === clusterId ? [manifest] : []))
}

/**
 * Returns the names of one cluster's backups that are older than `keepMs` and not protected by `lastGood`. With `keepsBase`,
 * the newest of them is kept, because restoring to the start of the retention period replays the log archive on top of it.
 */
export function chooseExpired(
  backups: readonly StoredBackup[],
  nowMs: number,
  keepMs: number,
  keepsBase = false,
): readonly string[] {
  const kept = new Set(lastGood(backups))
  const old = backups.filter(({ madeMs }) => madeMs < nowMs - keepMs)
  const base = keepsBase ? old.findLast(({ manifest }) => manifest !== null) : undefined
  return old.filter((backup) => backup !== base && !kept.has(backup.name)).map(({ name }) => name)
}

/** The backups of one cluster that no rule may remove: at most two. */
export function lastGood(backups: readonly StoredBackup[]): readonly string[] {
  const readable = [...backups]
    .filter(({ manifest }) => manifest !== null)
    .sort((left, right) => right.madeMs - left.madeMs || (left.name < right.name ? 1 : -1))
  const verified = readable.filter(({ manifest }) => manifest?.verified !== 'none')
  const candidates = verified.length > 0 ? verified : readable
  const newest = candidates[0]
  if (newest === undefined) return []
  const objects = runIds(newest)
  const other = candidates.find((backup) => !runIds(backup).some((id) => objects.includes(id)))
  return other === undefined ? [newest.name] : [newest.name, other.name]
}

function runIds({ manifest }: StoredBackup): readonly string[] {
  return (manifest?.groups ?? []).flatMap(({ runs }) => runs.map(({ id }) => id))
}
