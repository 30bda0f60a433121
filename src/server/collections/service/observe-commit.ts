/** Reports the slots of a commit to `CrossSlotCalls`. The members of a group count separately, because a handle can send them so. */
import { isBucketed } from '../../../base/buckets.ts'
import { MIGRATION_JOURNAL } from '../../../base/ids.ts'
import { shardId } from '../../../collections/shard/shard-records.ts'
import { commandKeys } from '../../../kv/command-keys.ts'
import type { SlotUse } from '../../control/cross-slot-calls.ts'
import type { Commit } from '../commit-router.ts'
import type { Call } from './call.ts'
import type { Statement } from './commit-plan.ts'

/** The commands and the collection names of one commit or transaction in a group. */
export type MemberTargets = {
  readonly commands: Commit['commands']
  readonly names: readonly string[]
  /** In a commit, the rows or keys of the change to each name. */
  readonly rows?: readonly (readonly unknown[])[]
}

type Observed = Pick<Commit, 'checks' | 'commands'> & {
  readonly listMembers?: (() => readonly MemberTargets[]) | undefined
}

export function observeCommit(
  { crossSlotCalls }: Call,
  { checks, commands, listMembers }: Observed,
  statements: readonly Statement[],
): void {
  if (!crossSlotCalls.isObserving) return
  if (listMembers === undefined) {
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
  for (const { names, commands: own } of listMembers())
    crossSlotCalls.observe([...names.flatMap((name) => shards.get(name) ?? []), ...keysOf(own)])
}

function keysOf(commands: Commit['commands']): readonly SlotUse[] {
  return commands.flatMap(({ info, args }) => commandKeys(info, args))
}

function shardsOf({ collection, shards }: Statement): readonly SlotUse[] {
  if (isBucketed(collection.id)) return []
  // A migration moves its journal to the group of the table when it has to.
  if (collection.name.startsWith(MIGRATION_JOURNAL)) return []
  return shards.map((number) => ({
    collection: collection.name,
    shard: shardId({ collection: collection.id, number }),
  }))
}
