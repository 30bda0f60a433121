/** Decides which histories in a backup location have been superseded (docs/internals/design/backups.md#succession). */
import { Archive } from '../../storage/archive/archive.ts'
import { removeBackups } from '../../storage/backup/backup-objects.ts'
import type { HistoryParent } from '../../storage/backup/manifest.ts'
import {
  byCluster,
  chooseExpired,
  manifestsOf,
  type StoredBackup,
  UNRECORDED_KEEP_MS,
} from '../../storage/backup/retention.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import { expireArchive } from '../archive/expire-archive.ts'

/** Manifests store these texts, so they never change. */
export const BRANCH_REASONS = {
  copied: 'the data directory is a copy',
  restored: 'the cluster was restored',
  takenOver: 'another cluster with the same data wrote to that history while this one was running',
  diverged: 'the data directory was copied or rolled back, and the store has writes that it lacks',
} as const

export type StoredHistory = {
  readonly id: string
  readonly parent: HistoryParent | null
  /** The time of its newest backup or archive object. */
  readonly writtenMs: number
}

/** The histories that have a backup and share an ancestor, in the order of their oldest backups. */
export type Family = readonly StoredHistory[]

export async function readFamily(
  source: RunSource,
  backups: readonly StoredBackup[],
  id: string,
): Promise<Family> {
  const all = [...byCluster(backups)].map(([one, own]) => ({
    id: one,
    parent: own.findLast(({ manifest }) => manifest?.history)?.manifest?.history?.parent ?? null,
    writtenMs: own.at(-1)?.madeMs ?? 0,
  }))
  const rootOf = (one: string): string => {
    const oldest = ancestryOf(all, one).at(-1)
    return oldest?.parent?.id ?? oldest?.id ?? one
  }
  const root = rootOf(id)
  const family = all.filter((one) => rootOf(one.id) === root)
  for (const history of family.length > 1 ? family : []) {
    const archive = new Archive(source, history.id)
    const bounds = await archive.bounds()
    const head = bounds && (await archive.findLast(bounds, () => true))
    history.writtenMs = Math.max(history.writtenMs, head?.timeMs ?? 0)
  }
  return family
}

/** The history `id` and its stored ancestors, newest first. */
function ancestryOf(family: Family, id: string): Family {
  const byId = new Map(family.map((one) => [one.id, one]))
  const line = new Set<StoredHistory>()
  for (let one = byId.get(id); one !== undefined && !line.has(one); one = byId.get(one.parent?.id ?? ''))
    line.add(one)
  return [...line]
}

/** Whether the history took over from a parent that has written nothing since. */
function continues({ parent }: StoredHistory, from: StoredHistory): boolean {
  const isDeliberate = parent?.reason === BRANCH_REASONS.copied || parent?.reason === BRANCH_REASONS.restored
  return isDeliberate && parent.id === from.id && from.writtenMs <= parent.timeMs
}

/** The histories that no other has superseded. More than one is an ambiguity that only the operator can resolve. */
export function headsOf(family: Family): Family {
  const superseded = new Set<StoredHistory>()
  for (const history of family) {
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

/**
 * Applies retention to the histories that the cluster left when its directories were copied, once their retention period and `keepMs`
 * have both passed since. It can be repeated after a crash. The next backup collects their runs.
 *
 * The final state of each history stays restorable, because the store cannot distinguish a move from a test copy of a cluster
 * that is stopped or takes only manual backups.
 */
export async function expirePredecessors(
  source: RunSource,
  backups: readonly StoredBackup[],
  id: string,
  nowMs: number,
  keepMs: number,
): Promise<void> {
  const family = await readFamily(source, backups, id)
  if (headsOf(family).some((one) => one.id !== id)) return
  for (const { parent } of ancestryOf(family, id).slice(0, -1)) {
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
