/** The key counts of a node's data groups, for INFO and status. */
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type { Group } from '../../replica/group/group.ts'
import type { KvCommand } from '../../state/keys/command.ts'
import { databasesAt } from '../../state/keys/keyspace/databases.ts'
import { type DatabaseCounts, readCounts } from '../../state/keys/keyspace/key-counts.ts'
import type { Reply } from '../../state/keys/reply.ts'

type Groups = Iterable<Pick<Group<KvCommand, Reply>, 'store'>>

/** By database. Null if a group must first read its counters from the engine. */
export function countByDatabase(groups: Groups, clockOffsetMs = 0): readonly DatabaseCounts[] | null {
  const sums = databasesAt(FEATURE_VERSIONS.databases).map(() => ({ keys: 0, expiring: 0, expirySumMs: 0 }))
  for (const { store } of groups) {
    for (const [database, sum] of sums.entries()) {
      const counts = readCounts((key) => store.get(key), database)
      if (counts === undefined) return null
      sum.keys += counts.keys
      sum.expiring += counts.expiring
      sum.expirySumMs += counts.expirySumMs - counts.expiring * clockOffsetMs
    }
  }
  return sums
}

export function countKeys(groups: Groups): number | null {
  return countByDatabase(groups)?.reduce((sum, { keys }) => sum + keys, 0) ?? null
}

/** Loads counts that are not cached, as after a restart, so that status and INFO can report them without I/O. */
export function prefetchKeyCount(group: Group<KvCommand, Reply>, onDone: () => void): void {
  if (group.health.kind !== 'healthy' || countKeys([group]) !== null) onDone()
  else
    group.peek(
      { kind: 'client', args: ['holdfast.keyspace'], session: null },
      { reply: onDone, fail: onDone },
    )
}
