/**
 * A commit that spans key slots works only while they are in one Raft group, so the gateway reports the slots of
 * commits to `CrossSlotCalls`. The members of a group of commits count separately, because a handle can send them one
 * by one.
 */

import { isBucketed } from '../../../base/buckets.ts'
import { MIGRATION_JOURNAL } from '../../../base/ids.ts'
import { shardId } from '../../../collections/shard/shard-records.ts'
import { commandKeys } from '../../../kv/command-keys.ts'
import type { SlotUse } from '../../control/cross-slot-calls.ts'
import type { Commit } from '../commit-router.ts'
import type { Call } from '../service/call.ts'
import { type CommitRequest, isGroup } from './commit-request.ts'
import type { PlannedStatement } from './resolve-statements.ts'

export function observeCommit(
  { crossSlotCalls }: Call,
  { checks, commands, mode }: CommitRequest,
  statements: readonly PlannedStatement[],
): void {
  if (!crossSlotCalls.isObserving) return
  if (!isGroup(mode)) {
    crossSlotCalls.observe([
      ...statements.flatMap(shardsOf),
      ...checks.map(({ key }) => key),
      ...keysOf(commands),
    ])
    return
  }
  // Report one shard for each table of a member. The members' rows may have been joined into one statement, which no
  // longer shows the shards that each member wrote.
  const shards = new Map(
    statements.flatMap((one) => shardsOf(one).map((use) => [one.request.collection_name, use] as const)),
  )
  for (const { names, commands: own } of mode.listMembers())
    crossSlotCalls.observe([...names.flatMap((name) => shards.get(name) ?? []), ...keysOf(own)])
}

function keysOf(commands: Commit['commands']): readonly SlotUse[] {
  return commands.flatMap(({ info, args }) => commandKeys(info, args))
}

/** Returns the statement's shards that are stored in key slots. A sharded table has none, because it uses buckets. */
function shardsOf({ collection, shards }: PlannedStatement): readonly SlotUse[] {
  if (isBucketed(collection.id)) return []
  // Ignore the migration journal. It need not stay in a table's Raft group, because a migration can relocate it.
  if (collection.name.startsWith(MIGRATION_JOURNAL)) return []
  return shards.map((number) => ({
    collection: collection.name,
    shard: shardId({ collection: collection.id, number }),
  }))
}
