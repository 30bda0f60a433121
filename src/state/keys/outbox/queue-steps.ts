/**
 * The outbox in the slot of a queue: checks commands before their commit, and executes messages.
 *
 * Invariant: exactly the messages of a lane up to its cursor have been executed, once each and in order. A cursor is never
 * deleted, so a relay may be delayed for any time.
 */

import assert from 'node:assert/strict'
import {
  type Context,
  type Done,
  type MachineView,
  META_PARTITION,
  type Steps,
} from '../../../base/machine.ts'
import type { KvLimits } from '../command-limits.ts'
import { cursorKey, readU64, repliesKey, u64Bytes } from '../record-keys.ts'
import { isError, type Reply } from '../reply.ts'
import { KvTransaction } from '../transaction.ts'
import { finish, stepSeed } from '../transactions/execute-transaction.ts'
import { type MissPolicy, StagedRun } from '../transactions/staged-run.ts'
import { guarded, loaded } from '../types/aggregate/control-flow.ts'
import type { Args } from '../types/aggregate/define-command.ts'
import { checkNewJobs } from '../types/queue/jobs.ts'
import { checkLease, completeCommitted } from '../types/queue/leases.ts'
import { JobQueue } from '../types/queue/queue.ts'
import { checkedName } from '../types/queue/queue-arguments.ts'
import { type Delivery, isCompletion, type JobCommand, type Lane, type StepOf } from './outbox-command.ts'

/** A committed message cannot be refused, so this finds the errors that its commands would have. */
export function checkCommands(transaction: KvTransaction, { lanes, commands }: StepOf<'check'>): Reply {
  const queues = new Map<string, JobQueue>()
  const check = guarded((_, command: JobCommand) => {
    const args = command.args as Args
    const name = `${command.database} ${checkedName('the name of a queue', args[1])}`
    const queue =
      queues.get(name) ?? new JobQueue(transaction, loaded(transaction.open(args[1], command.database)))
    queues.set(name, queue)
    return isCompletion(command) ? checkLease(queue, args) : checkNewJobs(transaction, args)
  })
  return [
    lanes.map((lane) => readCursor(transaction, lane)),
    commands.map((command) => check(transaction, command) ?? null),
  ]
}

/** Writes nothing if a command fails, and replies with its error. */
export function* deliverMessages(
  view: MachineView,
  { deliveries }: StepOf<'deliver'>,
  context: Context,
  limits: KvLimits,
  policy: MissPolicy,
): Steps<Done<Reply>> {
  const begin = (): KvTransaction => new KvTransaction(view, context, context.timeMs, limits)
  let outer = begin()
  let skipped = advanceCursors(outer, deliveries)
  while (outer.lastRevision() === undefined || outer.isWaiting) {
    yield outer.need()
    outer = begin()
    skipped = advanceCursors(outer, deliveries)
  }
  const due = deliveries.flatMap((delivery) => (skipped.has(delivery) ? [] : delivery.message.commands))
  const list = {
    commands: due.map(({ args }) => args),
    databases: due.map(({ database }) => database),
    seedOf: (ordinal: number) => stepSeed(context.seed, ordinal),
  }
  const run = new StagedRun(view, list, context, limits, policy)
  run.staged.beginVersionsAfter(outer.lastRevision() ?? assert.fail('the revision counter has been read'))
  const replies: Reply[] = []
  for (const [ordinal, command] of due.entries()) {
    const complete = (step: KvTransaction): Reply | undefined =>
      guarded(completeCommitted)(step, command.args as Args)
    const reply = yield* run.execute(ordinal, isCompletion(command) ? complete : undefined)
    if (isError(reply)) return finish(begin(), reply, null)
    replies.push(reply)
    yield null
  }
  const results = deliveries.map((delivery) => {
    if (skipped.has(delivery)) return skipped.get(delivery) ?? null
    const own = replies.splice(0, delivery.message.commands.length)
    if (delivery.message.keepsReplies)
      outer.write(META_PARTITION, repliesKey(delivery, delivery.sequence), JSON.stringify(own), null)
    return own
  })
  return finish(outer, results, run)
}

/** Returns the results of the messages that must not be executed now. */
function advanceCursors(
  transaction: KvTransaction,
  deliveries: readonly Delivery[],
): ReadonlyMap<Delivery, Reply> {
  const skipped = new Map<Delivery, Reply>()
  const advanced = new Map<number, Delivery>()
  for (const delivery of deliveries) {
    const { bucket, sequence, previous, message } = delivery
    assert(previous < sequence, 'the sequences of a lane increase')
    const cursor = advanced.get(bucket)?.sequence ?? readCursor(transaction, delivery)
    if (sequence <= cursor) {
      const kept = message.keepsReplies && transaction.get(repliesKey(delivery, sequence))
      skipped.set(delivery, kept ? (JSON.parse(kept) as Reply) : null)
    } else if (previous > cursor) skipped.set(delivery, cursor)
    else advanced.set(bucket, delivery)
  }
  for (const last of advanced.values())
    transaction.write(META_PARTITION, cursorKey(last), u64Bytes(last.sequence))
  return skipped
}

export function forgetReplies(
  transaction: KvTransaction,
  { lane, sequences }: StepOf<'forgetReplies'>,
): Reply {
  for (const key of sequences.map((sequence) => repliesKey(lane, sequence)))
    if (transaction.get(key)) transaction.write(META_PARTITION, key, null)
  return null
}

function readCursor(transaction: KvTransaction, lane: Lane): number {
  const stored = transaction.get(cursorKey(lane))
  return stored ? readU64(stored, 0) : 0
}
