/**
 * Applies an atomic commit: its checks, its shard steps, its outbox messages and then its commands. If any of them fails, only the session is
 * written (docs/internals/design/tables/atomic-commits.md).
 */

import type { Context, Done, MachineView, Steps } from '../../../base/machine.ts'
import type { ShardExecutor } from '../../../base/shard.ts'
import type { AtomicCommand, WatchedKey } from '../command.ts'
import type { KvLimits } from '../command-limits.ts'
import { appendMessages } from '../outbox/bucket-steps.ts'
import { type ErrorReply, isError, OK, type Reply } from '../reply.ts'
import { SESSION_OVERTAKEN } from '../sessions/ordered-session.ts'
import { beginDedupSession, type DedupVerdict, finishDedupSession } from '../sessions/session.ts'
import { executeShardSteps } from '../shards.ts'
import { KvTransaction } from '../transaction.ts'
import { ABSENT_REVISION, type AtomicOutcome, replyOfOutcome } from './atomic-outcome.ts'
import {
  commandListOf,
  finish,
  isUntouched,
  joinNeeds,
  refuseWatches,
  runCommands,
} from './execute-transaction.ts'
import { type MissPolicy, StagedRun } from './staged-run.ts'

export function* executeAtomic(
  view: MachineView,
  command: AtomicCommand,
  context: Context,
  limits: KvLimits,
  policy: MissPolicy,
  executor: ShardExecutor,
): Steps<Done<Reply>> {
  const { session, atomic } = command
  const run = new StagedRun(view, commandListOf(command, context), context, limits, policy)
  for (;;) {
    const outer = new KvTransaction(view, context, context.timeMs, limits)
    const verdict = session === null ? undefined : beginDedupSession(outer, session, atomic.slot)
    if (verdict?.kind === 'answer') return finish(outer, verdict.reply, null)
    const others = beginOtherSessions(outer, command)
    if (!outer.isWaiting && others.some((other) => other?.kind === 'answer'))
      return finish(outer, SESSION_OVERTAKEN, null)
    const failedChecks = findFailedChecks(outer, command.watches)
    const tooMuch = outer.accept(undefined)
    if (tooMuch !== undefined && !outer.isWaiting) return refuseWatches(outer, verdict, tooMuch)
    const lastRevision = outer.lastRevision()
    if (lastRevision !== undefined) run.staged.beginVersionsAfter(lastRevision)
    // Shards and keys share no records, so the shard steps can run on the original view instead of the staged view.
    const rows = new KvTransaction(view, context, context.timeMs, limits)
    const steps = executeShardSteps(rows, atomic.shards, executor)
    const outbox = atomic.outbox && appendMessages(rows, atomic.outbox)
    if (failedChecks === undefined || steps === undefined || outer.isWaiting || rows.isWaiting) {
      const waiting = [outer, rows].filter(({ isWaiting }) => isWaiting)
      yield waiting.reduce((need, one) => joinNeeds(one.need(), need), run.speculate(0))
      continue
    }
    const rowWrites = rows.finish() ?? []
    let outcome: AtomicOutcome | ErrorReply
    if (failedChecks.length > 0) outcome = { kind: 'checksFailed', positions: failedChecks }
    else if (steps.refusal !== null) outcome = { kind: 'shardRefused', reply: steps.refusal }
    else if (outbox !== undefined && outbox.kind !== 'appended') outcome = outbox
    else {
      run.staged.stage(rowWrites, false)
      outcome = outcomeOf(command, steps.replies, yield* runCommands(run, command))
      if (outbox !== undefined && outcome.kind === 'committed')
        outcome = { ...outcome, appended: outbox.appended }
    }
    const reply = outcome.kind === 'error' ? outcome : replyOfOutcome(outcome)
    const isTagReused = outcome.kind === 'shardRefused' && atomic.reusesTag
    if (verdict?.kind === 'execute' && !isTagReused) finishDedupSession(outer, verdict.session, reply)
    if (outcome.kind !== 'committed') return finish(outer, reply, null)
    for (const other of others) if (other?.kind === 'execute') finishDedupSession(outer, other.session, OK)
    return { ...finish(outer, reply, run), undividedWrites: rowWrites.length }
  }
}

/** A group that has never moved a slot has one watermark for all slots, and needs no other sessions. */
function beginOtherSessions(
  outer: KvTransaction,
  { session, atomic }: AtomicCommand,
): (DedupVerdict | undefined)[] {
  if (session === null || atomic.orderedSlots === undefined || outer.scope === null) return []
  return atomic.orderedSlots.map((slot) => beginDedupSession(outer, session, slot))
}

/** The positions of the checks that fail. Undefined after a cache miss. */
function findFailedChecks(outer: KvTransaction, checks: readonly WatchedKey[]): number[] | undefined {
  const entries = checks.map(({ key, database }) => outer.open(key, database))
  if (!entries.every((entry) => entry !== undefined)) return undefined
  return entries.flatMap((entry, at) => {
    const { revision } = checks[at] as WatchedKey
    const holds = revision === ABSENT_REVISION ? entry.live === null : isUntouched(outer, entry, revision)
    return holds ? [] : [at]
  })
}

/** `ran` holds the commands' replies up to the first error, or a single error if a limit was exceeded. */
function outcomeOf(
  { watches }: AtomicCommand,
  shardReplies: readonly string[],
  ran: Reply,
): AtomicOutcome | ErrorReply {
  if (isError(ran)) return ran
  const replies = ran as readonly Reply[]
  const last = replies.at(-1) ?? null
  if (isError(last)) return { kind: 'commandFailed', position: replies.length - 1, error: last }
  const isEmpty = watches.length + shardReplies.length + replies.length === 0
  return isEmpty ? { kind: 'fenced' } : { kind: 'committed', shardReplies, replies }
}
