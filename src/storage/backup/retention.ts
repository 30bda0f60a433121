/**
 * Which backups may go, and when a new full copy is due. Pure.
 *
 * Whatever their age, the newest verified backup stays, and the newest verified one that shares no
 * object with it: no damaged object and no bad disk sector takes both.
 */

import type { Run } from '../objects/run-records.ts'
import type { Manifest } from './manifest.ts'

/** Runs of one state, the full one included: reading them back opens all of them. */
const RUNS_MAX = 24
/** Of the full runs' bytes: what a restore reads for nothing. */
const CHANGES_SHARE_MAX = 0.5
const FULL_AGE_MAX_MS = 7 * 86_400_000

/** `manifest: null`: it is there and can't be read. */
export type StoredBackup = {
  readonly name: string
  readonly madeMs: number
  readonly manifest: Manifest | null
}

/** Whether the next backup may store only what changed. All groups get new full runs at once: see `lastGood`. */
export function mayExtend(groups: readonly (readonly Run[])[], fullAgeMs: number): boolean {
  const full = groups.flatMap((runs) => runs.slice(0, 1))
  const changes = groups.flatMap((runs) => runs.slice(1))
  const isShort = groups.every((runs) => runs.length < RUNS_MAX)
  return isShort && fullAgeMs < FULL_AGE_MAX_MS && bytesOf(changes) <= bytesOf(full) * CHANGES_SHARE_MAX
}

function bytesOf(runs: readonly Run[]): number {
  return runs.reduce((sum, run) => sum + run.storedBytes, 0)
}

/** Of each cluster that has any there, the oldest first. What can't be read belongs to nobody. */
export function byCluster(backups: readonly StoredBackup[]): ReadonlyMap<string, readonly StoredBackup[]> {
  const readable = backups.filter(({ manifest }) => manifest !== null)
  return Map.groupBy(readable, ({ manifest }) => (manifest as Manifest).clusterId)
}

/** Names of those that are older than `keepMs` and not needed, among the backups of one cluster. */
export function chooseExpired(
  backups: readonly StoredBackup[],
  nowMs: number,
  keepMs: number,
): readonly string[] {
  const kept = new Set(lastGood(backups))
  return backups
    .filter(({ name, madeMs }) => madeMs < nowMs - keepMs && !kept.has(name))
    .map(({ name }) => name)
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
