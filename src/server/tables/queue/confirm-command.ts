/**
 * Sends one command of a round to its Raft group, and answers or repeats each of its frames when the command has ended.
 *
 * Failure model: a refused command has written nothing. Its frames run again, and only a frame that has caused the refusal fails.
 */

import assert from 'node:assert/strict'
import { StorageError, storageError } from '../../../base/errors/errors.ts'
import { sleep } from '../../../env/clock.ts'
import { STALE_LEASE_CHECK } from '../../../state/keys/outbox/outbox-command.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { CONFLICT_REPLY, isFrozen, parseGuardedOutcome } from '../../../state/tables/shard/guarded-write.ts'
import { type FrameReply, isPlannedFor } from '../frames/frame.ts'
import type { AtomicResult } from '../frames/send-atomic.ts'
import { findReceipt } from '../frames/shard-steps.ts'
import type { QueuedFrame } from './queued-frame.ts'
import { type Command, onlyChecksSequences, replyTo, sendCommand } from './round-command.ts'
import type { RoundOwner } from './round-owner.ts'
import type { PendingWrite } from './shard-states.ts'

/**
 * A write fails once it has conflicted for this long and this often. Time alone would not show contention, because a single
 * attempt can wait or run for longer.
 */
const CONFLICT_TIMEOUT_MS = 30_000
const CONFLICTS_MIN = 5
const PAUSE_MS = { min: 2, max: 100 }
/** The errors that one frame of a command can cause. A delete, for example, is accepted when rows are not. */
export const OWN_ERRORS: readonly string[] = ['memoryExhausted', 'diskFull']

/** `pending` has the command's writes, which later rounds assume until it has ended. Never rejects. */
export async function confirmCommand(
  queue: RoundOwner,
  command: Command,
  frames: readonly QueuedFrame[],
  pending: readonly PendingWrite[],
): Promise<void> {
  let result: AtomicResult
  let replies: FrameReply[] | null = null
  try {
    try {
      result = await (onlyChecksSequences(command)
        ? checkSequences(queue, command)
        : sendCommand(queue.sources.router, command))
      const committed = result.kind === 'committed' ? result : null
      replies =
        committed &&
        command.frames.map((one, at) => replyTo(one, command, committed, frames[at]?.refusals ?? 0))
    } finally {
      const isApplied = replies?.every(({ kind }) => kind === 'applied') === true
      for (const write of pending) queue.states.endWrite(write, isApplied)
      queue.advance()
    }
    if (replies === null) await onRefused(queue, command, frames, result)
    else for (let at = 0; at < replies.length; at++) frames[at]?.reply.resolve(replies[at] as FrameReply)
  } catch (error) {
    const isOwn =
      error instanceof StorageError ? OWN_ERRORS.includes(error.name) : error instanceof RequestError
    if (isOwn && frames.length > 1) separate(queue, frames)
    else for (const { reply } of frames) reply.reject(error)
  }
}

/** Confirms the reads of a command that stores nothing with a ReadIndex round, so that it needs no log entry. */
async function checkSequences(queue: RoundOwner, { frames, writes }: Command): Promise<AtomicResult> {
  const { catalog, reader } = queue.sources
  // A replaced table gets no further writes, so only the catalog shows that its rows are out of date.
  const [, ...areCurrent] = await Promise.all([
    catalog.read(),
    ...writes.map(
      async ({ shard, guards: { unchangedSince } }) =>
        unchangedSince === undefined || unchangedSince === (await reader.nextSequence(shard)),
    ),
  ])
  const isPlanned = frames.every(({ frame }) => isPlannedFor(catalog.known, frame))
  if (isPlanned && !areCurrent.includes(false)) return { kind: 'committed', shardReplies: [], replies: [] }
  return { kind: 'shardRefused', reply: CONFLICT_REPLY }
}

async function onRefused(
  queue: RoundOwner,
  command: Command,
  frames: readonly QueuedFrame[],
  result: AtomicResult,
): Promise<void> {
  assert(result.kind !== 'committed')
  const answer = (reply: FrameReply): void =>
    frames.length > 1 ? separate(queue, frames) : frames[0]?.reply.resolve(reply)
  if (result.kind === 'split') return answer(result)
  if (result.kind !== 'shardRefused') return answer({ kind: 'keysFailed', failure: result })
  if (result.reply === STALE_LEASE_CHECK) return answer({ kind: 'staleLease' })
  if (isFrozen(result.reply)) return answer({ kind: 'frozen' })
  const { kind } = parseGuardedOutcome(result.reply)
  if (kind !== 'conflict' && kind !== 'reserved') return answer({ kind: 'outdated' })

  // A session does not store a refusal, and these two can end. A delayed duplicate of the command could then still apply.
  const isChained = command.writes.some(({ guards }) => guards.follows !== undefined)
  for (const { frame, sending } of frames)
    sending.mayHaveApplied ||= Boolean(frame.keys?.tag) && (isChained || kind === 'reserved')
  // The command before a chained one is the usual cause of its refusal. That needs no pause and no lookup, and ends the chain.
  if (kind === 'conflict' && isChained) {
    for (const queued of frames) queued.isUnchained = true
    return queue.repeat(frames)
  }
  const { clock, random } = queue.sources
  if (kind === 'reserved')
    await sleep(clock, PAUSE_MS.min + random.next() * Math.min(PAUSE_MS.max, frames[0]?.waitedMs ?? 0))
  await Promise.all(
    frames.map((queued) =>
      afterConflict(queue, queued, kind === 'conflict' && command.refusesRetries).catch(queued.reply.reject),
    ),
  )
}

/** Answers a frame from the receipts of an earlier attempt, or else runs it again. */
async function afterConflict(queue: RoundOwner, queued: QueuedFrame, mayBeRetry: boolean): Promise<void> {
  const { reply } = queued
  if (mayBeRetry && (await answerFromReceipts(queue, queued))) return
  // The gateway forwards its next attempt to the new leader.
  if (queue.hasRemoteLeader) return reply.resolve({ kind: 'outdated' })
  const nowMs = queue.sources.clock.monotonicMs()
  queued.firstRefusalMs ??= nowMs
  queued.refusals += 1
  limitConflicts(queued.refusals, nowMs - queued.firstRefusalMs)
  queued.isStrict = true
  queue.repeat([queued])
}

/**
 * Fails a frame whose execution has thrown. If the stored rows are the cause, such as a row that has become too large, an earlier
 * attempt of the same request may have written them. The frame then gets that attempt's result instead. Never rejects.
 */
export async function rejectUnlessApplied(
  queue: RoundOwner,
  queued: QueuedFrame,
  error: unknown,
): Promise<void> {
  const { frame, reply } = queued
  try {
    const hasReceipts = frame.keys === null || frame.kind === 'calls'
    if (error instanceof RequestError && hasReceipts && (await answerFromReceipts(queue, queued))) return
    reply.reject(error)
  } catch (cause) {
    reply.reject(cause)
  }
}

/** Returns false if no shard has a receipt of the frame's request. */
async function answerFromReceipts({ sources }: RoundOwner, { frame, reply }: QueuedFrame): Promise<boolean> {
  const receipts = await Promise.all(
    frame.shards.map((one) => findReceipt(sources.router, one.shard, one.receipts)),
  )
  const isApplied = receipts.some((receipt) => receipt !== null)
  if (isApplied) reply.resolve({ kind: 'repeated', receipts, replies: [] })
  return isApplied
}

/** Gives each frame a command of its own, so that only the one at fault fails. */
function separate(queue: RoundOwner, frames: readonly QueuedFrame[]): void {
  for (const queued of frames) queued.isSeparate = true
  queue.repeat(frames)
}

/** Throws `overloaded` if a write with this many conflicts must give up. */
export function limitConflicts(count: number, sinceFirstMs: number): void {
  if (count < CONFLICTS_MIN || sinceFirstMs < CONFLICT_TIMEOUT_MS) return
  throw storageError('overloaded', {
    message: `the write conflicted with concurrent writes to the same rows for ${CONFLICT_TIMEOUT_MS / 1_000} s`,
    hint: 'Retry, or reduce the number of clients that write these rows at the same time.',
  })
}
