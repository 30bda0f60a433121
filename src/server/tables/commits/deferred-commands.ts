/**
 * Decides which commands of a commit go through the outbox: the job commands of each member that names a tenant of a
 * sharded table. All attempts of a request must agree, so the decision ignores which Raft groups hold the bucket and
 * the queue now.
 */

import { FIRST_BUCKET_SLOT, isBucketed } from '../../../base/buckets.ts'
import { hasCrossRouteDependency } from '../../../state/keys/outbox/command-dependencies.ts'
import { isJobCommand } from '../../../state/keys/outbox/outbox-command.ts'
import { slotOf } from '../../../state/keys/slot.ts'
import { bucketOf } from '../../../state/tables/columns/sharding.ts'
import type { Call } from '../call/call.ts'
import type { Deferred, KeyCommand } from '../frames/frame.ts'
import { type AtomicResult, NO_KEYS, sendAtomic } from '../frames/send-atomic.ts'
import type { CommitRequest, MemberRequest } from './commit-request.ts'
import { formerTargets } from './former-targets.ts'
import type { PlannedStatement } from './resolve-statements.ts'

/**
 * Returns the commands that go through the outbox, each with its tenant's bucket. A member that names no tenant writes
 * no sharded row, so its commands go directly to their queues.
 */
export function deferredCommands(
  members: readonly MemberRequest[],
  statements: readonly (readonly PlannedStatement[])[],
  all: readonly KeyCommand[],
): readonly Deferred[] {
  const deferred: Deferred[] = []
  for (let member = 0, end = 0; end < all.length; member++) {
    const first = end
    end += (members[member] as MemberRequest).commands.length
    const named = statements[member]?.find(
      ({ table, shardValues }) => isBucketed(table.id) && shardValues?.length,
    )
    const commands = named === undefined ? [] : all.slice(first, end)
    if (commands.length === 0 || !commands.every(isJobCommand)) continue
    const bucket = FIRST_BUCKET_SLOT + bucketOf(named?.shardValues?.[0] as string)
    commands.forEach((command, at) => deferred.push({ command, position: first + at, bucket }))
  }
  return deferred
}

/**
 * Whether the outbox would reorder commands of a frame that depend on their order. A frame runs its direct commands
 * first, and then the messages of one bucket after another.
 */
export function breaksCallOrder(commands: readonly KeyCommand[], deferred: readonly Deferred[]): boolean {
  if (deferred.length === 0) return false
  const buckets = new Map(deferred.map(({ position, bucket }) => [position, bucket]))
  return hasCrossRouteDependency(commands.map(({ args }, at) => ({ args, route: buckets.get(at) ?? 0 })))
}

/**
 * If a name has just moved from an unsharded table, an earlier attempt may have used the session in its queue's slot. Returns the
 * outcome of that attempt, or null once no such attempt can apply.
 */
export async function fenceDirectAttempts(
  call: Call,
  { members, tag }: CommitRequest,
  { args: [, queue = ''] }: KeyCommand,
): Promise<AtomicResult | null> {
  const rows = tag === null ? [] : members.flatMap((member) => member.rows)
  const formers = rows.flatMap((row) => formerTargets(call, call.catalog.known, row))
  if (formers.every(({ collection: table }) => isBucketed(table))) return null
  const outcome = await sendAtomic(call.router, { ...NO_KEYS, slots: [slotOf(queue)], shards: [], tag })
  return outcome.kind === 'split' ? null : outcome
}
