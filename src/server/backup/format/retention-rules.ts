/**
 * Pure retention rules: which backups may be removed.
 *
 * Regardless of age, the newest verified backup is kept, and so is the newest verified one that shares no
 * object with it. A single corrupt object or bad sector therefore cannot destroy both. A backup with known damage
 * counts as neither.
 */

import type { Manifest } from './manifest.ts'

/** The retention period of a backup that records none: the default of `backup-keep`. */
export const UNRECORDED_KEEP_MS: number = 7 * 86_400_000

/** `manifest` is null if the backup exists but its manifest is unreadable. */
export type StoredBackup = {
  readonly name: string
  readonly madeMs: number
  readonly manifest: Manifest | null
  /** Set by callers that have read the proof record, if it shows that the backup cannot be restored. */
  readonly isDamaged?: boolean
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
 * Returns the names of one cluster's backups that are older than `keepMs`, and protected by neither `lastGood` nor
 * `retainedElsewhere`. With `keepsBase`, the newest backup before the period is kept, because the log archive is replayed on top of it.
 */
export function chooseExpired(
  backups: readonly StoredBackup[],
  nowMs: number,
  keepMs: number,
  keepsBase = false,
  sites: readonly string[] = [],
): readonly string[] {
  const kept = new Set(lastGood(backups))
  const old = backups.filter(({ madeMs }) => madeMs < nowMs - keepMs)
  const readable = backups.flatMap(({ manifest }) => manifest ?? [])
  const longestMs = longestKeepMs(readable, nowMs, keepMs, sites)
  const keepBase = (periodMs: number): void => {
    const base = readable.findLast(({ madeMs }) => madeMs < nowMs - periodMs)
    if (base !== undefined) kept.add(base.name)
  }
  if (keepsBase) keepBase(keepMs)
  if (longestMs > keepMs) keepBase(longestMs)
  for (const { name } of retainedElsewhere(readable, nowMs, sites)) kept.add(name)
  return old.map(({ name }) => name).filter((name) => !kept.has(name))
}

/** The period that the log archive must cover: `keepMs`, or the longer one of another site's backup. */
export function longestKeepMs(
  backups: readonly Manifest[],
  nowMs: number,
  keepMs: number,
  sites: readonly string[],
): number {
  return retainedElsewhere(backups, nowMs, sites).reduce(
    (longestMs, backup) => Math.max(longestMs, backup.keepMs ?? 0),
    keepMs,
  )
}

/**
 * The backups that were taken at none of `sites` and have not outlived their own retention period. A volume clone can pass for
 * its original, and its shorter period must not expire them. Backups of earlier releases belong to the first recorded site.
 */
function retainedElsewhere(
  backups: readonly Manifest[],
  nowMs: number,
  sites: readonly string[],
): readonly Manifest[] {
  const firstSite = backups.find(({ site }) => site !== undefined)?.site
  return backups.filter(
    ({ site = firstSite, madeMs, keepMs = UNRECORDED_KEEP_MS }) =>
      site !== undefined && !sites.includes(site) && madeMs >= nowMs - keepMs,
  )
}

/** The backups of one cluster that no rule may remove: at most two. */
export function lastGood(backups: readonly StoredBackup[]): readonly string[] {
  const readable = [...backups]
    .filter(({ manifest }) => manifest !== null)
    .sort((left, right) => right.madeMs - left.madeMs || (left.name < right.name ? 1 : -1))
  const verified = readable.filter(({ manifest }) => manifest?.verified !== 'none')
  const isSound = ({ isDamaged }: StoredBackup): boolean => isDamaged !== true
  const candidates =
    [verified.filter(isSound), readable.filter(isSound)].find(({ length }) => length > 0) ?? readable
  const newest = candidates[0]
  if (newest === undefined) return []
  const objects = new Set(runIds(newest))
  const other = candidates.find((backup) => !runIds(backup).some((id) => objects.has(id)))
  return other === undefined ? [newest.name] : [newest.name, other.name]
}

function runIds({ manifest }: StoredBackup): readonly string[] {
  return (manifest?.groups ?? []).flatMap(({ runs }) => runs.map(({ id }) => id))
}
