/** The periods that a cluster can be restored to, and the destructive commands in them. */
import type { Archive, Bounds } from '../format/archive.ts'
import type { StoredHeader } from '../format/archive-object.ts'
import type { Manifest } from '../format/manifest.ts'
import { type DestructiveCommand, findDestructive } from './destructive-commands.ts'
import { basesOf, firstNeeded, isBaseOf } from './replay-plan.ts'

/**
 * Identical commands within this interval are reported as one, because a single FLUSHALL reaches the groups at slightly
 * different times.
 */
const SAME_COMMAND_MS = 2_000

export type Period = {
  readonly fromMs: number
  readonly untilMs: number
  /** Why the archive begins with this period, or has a gap before it. */
  readonly reason: string
  /** The oldest backup that the period can be replayed on. */
  readonly base: Manifest
  /** The sequence of the restore point at `fromMs`. */
  readonly firstPoint: number
  /** The range of archive objects that a restore to this period needs. */
  readonly objects: Bounds
}

/** Oldest first. `backups`: those of the archive's cluster, oldest first. No period spans a `damaged` object (ascending). */
export async function listPeriods(
  archive: Archive,
  backups: readonly Manifest[],
  damaged: readonly number[] = [],
): Promise<readonly Period[]> {
  const bounds = await archive.bounds()
  if (bounds === null) return []
  const periods: Period[] = []
  for (let last = bounds.last; last >= bounds.first;) {
    const end = await archive.findLast({ ...bounds, last }, () => true)
    if (end === null) break
    const hole = damaged.findLast((sequence) => sequence <= end.sequence) ?? 0
    const first = Math.max(bounds.first, end.chain.sequence, hole + 1)
    const reason =
      hole < end.chain.sequence ? end.chain.reason : `archive object ${hole} is missing or corrupt`
    const point = end.restorePoint < first ? null : await archive.intactHeader(end.restorePoint)
    const period =
      point === null
        ? null
        : await periodOf(archive, first, point, await basesOf(archive, bounds, point, backups))
    if (period !== null) periods.unshift({ ...period, reason })
    last = first - 1
    while (damaged.includes(last)) last -= 1
  }
  return periods
}

async function periodOf(
  archive: Archive,
  oldest: number,
  end: StoredHeader,
  bases: readonly Manifest[],
): Promise<Omit<Period, 'reason'> | null> {
  const chain = { first: oldest, last: end.sequence }
  for (const backup of bases) {
    const first = await firstNeeded(archive, chain, backup)
    if (first === null) continue
    // The period begins at the first restore point that includes the backup.
    const covered =
      ((await archive.findLast(chain, (one) => !isBaseOf(backup, one)))?.sequence ?? oldest - 1) + 1
    const before = await archive.findLast({ ...chain, first: covered }, (one) => one.restorePoint < covered)
    const start = await archive.header((before?.sequence ?? covered - 1) + 1)
    const objects = { first: first - 1, last: end.sequence }
    return {
      fromMs: Math.max(start.latestMs, backup.madeMs),
      untilMs: Math.max(end.latestMs, backup.madeMs),
      base: backup,
      firstPoint: start.sequence,
      objects,
    }
  }
  return null
}

/**
 * Returns the newest `limit` destructive commands, oldest first, or null if the encryption key for them is missing. Each
 * header links to the previous object with a destructive command, so no other objects are read. `within` defaults to the
 * whole archive. The commands in `damaged` objects are left out.
 */
export async function listDestructive(
  archive: Archive,
  limit: number,
  within?: Bounds,
  damaged: readonly number[] = [],
): Promise<readonly DestructiveCommand[] | null> {
  const bounds = within ?? (await archive.bounds())
  const head = bounds === null ? null : await archive.findLast(bounds, () => true)
  if (bounds === null || head === null) return []
  const found: DestructiveCommand[] = []
  let sequence = head.hasDestructive ? head.sequence : head.previousDestructive
  while (sequence >= bounds.first && mergeTargets(found).length <= limit) {
    if (damaged.includes(sequence)) {
      const before = await archive.findLast({ ...bounds, last: sequence - 1 }, () => true)
      sequence = before?.hasDestructive === true ? before.sequence : (before?.previousDestructive ?? 0)
      continue
    }
    const object = await archive.fetch(sequence)
    // Objects from before a key change are left out.
    if (!archive.canDecode(object.header))
      return archive.canDecode(head) ? mergeTargets(found).slice(-limit) : null
    found.push(...(await archive.decode(object)).flatMap(findDestructive))
    sequence = object.header.previousDestructive
  }
  return mergeTargets(found).slice(-limit)
}

/** Keeps the earliest of the entries that one command wrote to several groups or shards. */
function mergeTargets(commands: readonly DestructiveCommand[]): readonly DestructiveCommand[] {
  const merged: (DestructiveCommand & { readonly targets: Set<string> })[] = []
  for (const one of commands.toSorted((left, right) => left.timeMs - right.timeMs)) {
    const same = merged.find(
      ({ text, timeMs, targets }) =>
        text === one.text && one.timeMs - timeMs < SAME_COMMAND_MS && !targets.has(one.target),
    )
    if (same === undefined) merged.push({ ...one, targets: new Set([one.target]) })
    else same.targets.add(one.target)
  }
  return merged.map(({ targets: _targets, ...command }) => command)
}
