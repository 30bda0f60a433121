/**
 * Finds what rotted in the node's log while it runs, and repairs it at once: a living replica holds every entry that
 * its log has to hold, so it writes them again, in one piece, into a segment without damage (docs/internals/formats/recovery.md,
 * "Corruption found at run time").
 *
 * Failure model: a crash at any point finds the old log, damaged as it is, or the new one. A replica that can't write at
 * the moment leaves the damage as it is: the next pass finds it again.
 */
import type { GroupId } from '../../base/ids.ts'
import type { CorruptLocation, Pace, SharedLog } from '../../storage/log/shared-log.ts'
import type { AnyGroup } from '../group-factory.ts'

export type LogScrub = {
  readonly corrupt: readonly CorruptLocation[]
  /** Whose records still lie in damaged segments, or for whose repair no segment is removed. */
  readonly waiting: readonly GroupId[]
}

export async function scrubLog(
  log: SharedLog,
  groups: ReadonlyMap<GroupId, AnyGroup>,
  pace: Pace,
): Promise<LogScrub> {
  const { corrupt, groups: hit } = await log.verify(pace)
  const waiting = new Set<GroupId>()
  for (const id of hit) {
    const replica = groups.get(id)
    const isInUse = replica !== undefined && replica.health.kind !== 'renewing'
    if (!isInUse || !(await replica.rewriteLog())) waiting.add(id)
  }
  if (corrupt.length > 0) {
    for (const { id, raft } of groups.values()) if (raft.isRepairing) waiting.add(id)
    // The first may be one that was under way, and had seen the damaged segment in use.
    for (let round = 0; round < 2; round++) await log.collectGarbage()
  }
  return { corrupt, waiting: [...waiting] }
}
