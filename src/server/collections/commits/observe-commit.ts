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
  // The rows of several members may have been joined, so a collection counts with only one of its shards.
  const shards = new Map(
    statements.flatMap((one) => shardsOf(one).map((use) => [one.request.collection_name, use] as const)),
  )
  for (const { names, commands: own } of mode.listMembers())
    crossSlotCalls.observe([...names.flatMap((name) => shards.get(name) ?? []), ...keysOf(own)])
}

function keysOf(commands: Commit['commands']): readonly SlotUse[] {
  return commands.flatMap(({ info, args }) => commandKeys(info, args))
}

function shardsOf({ collection, shards }: PlannedStatement): readonly SlotUse[] {
  if (isBucketed(collection.id)) return []
  // A migration moves its journal to the group of the table when it has to.
  if (collection.name.startsWith(MIGRATION_JOURNAL)) return []
  return shards.map((number) => ({
    collection: collection.name,
    shard: shardId({ collection: collection.id, number }),
  }))
}
