/** Decides which histories in a backup location have been superseded (docs/internals/design/backups.md#succession). */

import type { HistoryParent } from '../../../base/history-parent.ts'
import type { RunSource } from '../objects/run-reader.ts'
import { Archive, listArchivedClusters } from './archive.ts'
import { byCluster, type StoredBackup } from './retention-rules.ts'

/** Manifests store these texts, so they never change. */
export const BRANCH_REASONS = {
  copied: 'the data directory is a copy',
  restored: 'the cluster was restored',
  recovered: 'a group was recovered from quorum loss',
  takenOver: 'another cluster with the same data wrote to that history while this one was running',
  diverged: 'the data directory was copied or rolled back, and the store has writes that it lacks',
} as const

const ARCHIVES_AT_ONCE = 8

export type StoredHistory = {
  readonly id: string
  readonly parent: HistoryParent | null
  /** The time of its newest backup or archive object. */
  readonly writtenMs: number
}

/** The histories that have a backup and share an ancestor, in the order of their oldest backups. */
export type Family = readonly StoredHistory[]

/** A sole history is dated by its backups alone unless `datesSoleHistory` is set, because there is nothing to compare it with. */
export async function readFamily(
  source: RunSource,
  backups: readonly StoredBackup[],
  id: string,
  { datesSoleHistory = false } = {},
): Promise<Family> {
  const all = [...byCluster(backups)].map(([one, own]) => ({
    id: one,
    parent: own.findLast(({ manifest }) => manifest?.history)?.manifest?.history?.parent ?? null,
    writtenMs: own.at(-1)?.madeMs ?? 0,
  }))
  const related = relativesOf(all, id)
  const family = all.filter((one) => related.has(one.id))
  if (family.length === 1 && !datesSoleHistory) return family
  const date = async (history: StoredHistory): Promise<StoredHistory> => {
    const archive = new Archive(source, history.id)
    const bounds = await archive.bounds()
    const head = bounds && (await archive.findLast(bounds, () => true))
    return { ...history, writtenMs: Math.max(history.writtenMs, head?.timeMs ?? 0) }
  }
  const dated: StoredHistory[] = []
  for (let at = 0; at < family.length; at += ARCHIVES_AT_ONCE)
    dated.push(...(await Promise.all(family.slice(at, at + ARCHIVES_AT_ONCE).map(date))))
  return dated
}

/** The IDs that are connected to `id` through parents and replaced histories, whether or not those are still stored. */
function relativesOf(all: Family, id: string): ReadonlySet<string> {
  const edges = all.flatMap(({ id: one, parent }) =>
    (parent === null ? [] : [parent.id, ...Object.keys(parent.replaces ?? {})]).flatMap((other) => [
      { from: one, to: other },
      { from: other, to: one },
    ]),
  )
  const edgesFrom = Map.groupBy(edges, ({ from }) => from)
  const related = new Set([id])
  for (const one of related) for (const { to } of edgesFrom.get(one) ?? []) related.add(to)
  return related
}

/** The history `id` and its stored ancestors, newest first. */
export function ancestryOf(family: Family, id: string): Family {
  const byId = new Map(family.map((one) => [one.id, one]))
  const line = new Set<StoredHistory>()
  for (let one = byId.get(id); one !== undefined && !line.has(one); one = byId.get(one.parent?.id ?? ''))
    line.add(one)
  return [...line]
}

/** Whether the history took over from a parent that has written nothing since. */
function continues({ parent }: StoredHistory, from: StoredHistory): boolean {
  if (parent?.replaces !== undefined) return parent.id === from.id && isReplacedBy(parent, from)
  const { copied, restored, recovered } = BRANCH_REASONS
  const isDeliberate = [copied, restored, recovered].some((reason) => reason === parent?.reason)
  return isDeliberate && parent?.id === from.id && from.writtenMs <= parent.timeMs
}

/** Whether `restore-if-empty` replaced the history, and it has written nothing since. */
export function isReplacedBy(link: HistoryParent | null, { id, writtenMs }: StoredHistory): boolean {
  return writtenMs <= (link?.replaces?.[id] ?? -1)
}

/**
 * The parent link of a history that `restore-if-empty` begins from `id`. It replaces the whole family as it is now, and lists the
 * histories that no earlier link has replaced: normally just `id`.
 */
export function linkGeneration(family: Family, id: string, nowMs: number): HistoryParent {
  const replaced = family.filter((one) => !family.some(({ parent }) => isReplacedBy(parent, one)))
  const replaces = Object.fromEntries(replaced.map((one) => [one.id, one.writtenMs]))
  return { id, timeMs: nowMs, reason: BRANCH_REASONS.restored, replaces }
}

/** The histories that no other has superseded. More than one is an ambiguity that only the operator can resolve. */
export function headsOf(family: Family): Family {
  const superseded = new Set<StoredHistory>()
  for (const history of family) {
    if (history.parent?.replaces !== undefined) {
      for (const one of family) if (isReplacedBy(history.parent, one)) superseded.add(one)
      continue
    }
    const parent = family.find((one) => continues(history, one))
    if (parent === undefined) continue
    superseded.add(parent)
    // A restore chose this parent over the relatives that had stopped before it.
    if (history.parent?.reason === BRANCH_REASONS.restored)
      for (const one of family) if (one !== history && one.writtenMs < parent.writtenMs) superseded.add(one)
  }
  return family.filter((one) => !superseded.has(one))
}

/** The history of a standby's primary, and whether another one may be the primary's instead. */
export function primaryOf(
  family: Family,
  followed: string,
): { readonly id: string; readonly isAmbiguous: boolean } {
  const heads = headsOf(family)
  if (heads.length <= 1) return { id: heads[0]?.id ?? followed, isAmbiguous: false }
  const [direct, ...others] = heads.filter(({ id }) => {
    const line = ancestryOf(family, id)
    return line.slice(1).every((parent, at) => continues(line[at] as StoredHistory, parent))
  })
  if (direct === undefined || others.length > 0) return { id: followed, isAmbiguous: true }
  // A test copy that the primary has outlived must not block a failover.
  const isOutlived = (one: StoredHistory): boolean =>
    one.writtenMs < direct.writtenMs && one.parent?.reason !== BRANCH_REASONS.takenOver
  return { id: direct.id, isAmbiguous: !heads.every((one) => one === direct || isOutlived(one)) }
}

/** The IDs of the histories that have an archive, but no readable backup. */
export async function findOrphanedArchives(
  { store }: RunSource,
  backups: readonly StoredBackup[],
): Promise<readonly string[]> {
  const histories = byCluster(backups)
  return (await listArchivedClusters(store)).filter((id) => !histories.has(id))
}
