/**
 * Finds and repairs WAL corruption on a running node. A running replica holds its whole log in memory, so it rewrites
 * the log as one record in an intact segment (docs/internals/formats/recovery.md, "Corruption found at run time").
 *
 * Failure model: a crash at any point leaves either the old, corrupt log or the new one. If a replica cannot write at
 * present, the corruption remains and the next pass finds it again.
 */
import type { GroupId } from '../../base/ids.ts'
import type { CorruptLocation, Pace, SharedLog } from '../../storage/log/shared-log.ts'
import type { AnyGroup } from '../group/group-factory.ts'

export type LogScrub = {
  readonly corrupt: readonly CorruptLocation[]
  /** Groups that still have records in corrupt segments, or whose repair prevents segment removal. */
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
    // Collect twice, because the first call may join a running garbage collection that still saw the corrupt segment as in use.
    for (let round = 0; round < 2; round++) await log.collectGarbage()
  }
  return { corrupt, waiting: [...waiting] }
}
