/**
 * Builds the write that a commit sends to one shard: its rows, and the guards on its reads. A transaction that keeps
 * conflicting could starve, so its stale attempt also claims what it has read.
 */

import assert from 'node:assert/strict'
import type { ShardOutput } from '../../../collections/executor/program.ts'
import type { WriteGuards } from '../../../collections/shard/guarded-write.ts'
import type { Commit } from '../commit-router.ts'
import { claimFor } from '../conflict-loop.ts'
import { callerRights } from '../service/call.ts'
import type { ShardAttempt } from '../statements/shard-attempt.ts'
import type { ShardWrite } from '../write-batcher.ts'
import type { Priority } from './commit-request.ts'

/**
 * What the commit adds to the write of a shard. `omits` is `keys` for a stale attempt, and `commands` for one that only
 * validates its reads.
 */
export type WriteTerms = {
  readonly shared: Partial<WriteGuards>
  readonly omits: Commit['omits']
  readonly priority: Priority | undefined
}

/** Returns the guarded write, or null if the attempt is outdated and must be planned again. */
export async function commitWriteOf(
  attempt: ShardAttempt,
  output: ShardOutput,
  { shared, omits, priority }: WriteTerms,
): Promise<ShardWrite | null> {
  const write = await attempt.toWrite(output)
  if (write === null) return null
  const { shard, batches, guards } = write
  assert(omits === undefined || batches.length === 0, 'a commit without its commands writes no rows')
  const checked = omits === 'keys' ? { keyField: guards.keyField } : guards
  if (priority === undefined) return { shard, batches, guards: Object.assign(checked, shared) }
  const { owner, ticket, attemptMs } = priority
  const holdsRows = omits === 'keys' && mayDelayWrites(attempt)
  const reads = holdsRows && output.claimed !== null && { reads: output.claimed }
  return {
    shard,
    batches,
    guards: { ...checked, ...shared, claim: { owner, ticket, leaseMs: claimFor(attemptMs), ...reads } },
  }
}

/**
 * Whether the caller may reserve rows while application code runs. That delays other writers, so it requires a write
 * privilege on the table.
 */
function mayDelayWrites({ call, collection: { database, name } }: ShardAttempt): boolean {
  if (call.principal.permissions.isAdmin) return true
  return (['Insert', 'Upsert', 'Delete'] as const).some((privilege) =>
    callerRights(call).allows(privilege, database, name),
  )
}
