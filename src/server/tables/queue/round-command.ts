/**
 * Turns the frames of a round and their record batches into a command for the log, and the command's reply into a reply for
 * each frame (docs/internals/design/tables/commit-queue.md#commands).
 *
 * The frames without keys share one command, in which each shard stores a receipt for each of them. A frame with keys has a
 * command of its own, because a command has one session, and a failed key command discards all of it.
 *
 * Failure model: rejects with a `StorageError` or a `RequestError`. Nothing was written unless it is `outcomeUnknown`.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { TRANSACTION_BYTES_MAX } from '../../../redis/transactions/client-transaction.ts'
import { constraintsOf } from '../../../state/tables/catalog/constraints.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { EncodedBatch } from '../../../state/tables/columns/record-batch.ts'
import type { MemberOutcome } from '../../../state/tables/executor/execute-round.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { coverRanges } from '../../../state/tables/shard/given-keys.ts'
import {
  isAccepted,
  parseGuardedOutcome,
  type WriteGuards,
} from '../../../state/tables/shard/guarded-write.ts'
import {
  type Frame,
  type FrameKeys,
  type FrameReply,
  type FrameShard,
  hasSucceeded,
} from '../frames/frame.ts'
import { joinCompletions } from '../frames/join-completions.ts'
import { noteOfFrame, noteOfWrite } from '../frames/notes.ts'
import { type AtomicRequest, type AtomicResult, NO_KEYS, sendAtomic } from '../frames/send-atomic.ts'
import { receiptOf, type ShardWrite, stepOf } from '../frames/shard-steps.ts'
import { bytesOfCommand, type ShardRouter } from '../shards/shard-router.ts'
import { outboxPartOf } from './commit-jobs.ts'

/** A shard of a round. Building a command that writes it advances `sequence` and `follows`. */
export type RoundShard = {
  readonly shard: ByteString
  readonly table: Table
  /** The shard's next sequence once the earlier commands are applied. Null if neither they nor this round have read the shard. */
  sequence: number | null
  /** The ID of the last of those commands that has written the shard. */
  follows: string | undefined
}

export type ExecutedFrame = {
  readonly frame: Frame
  /** The round's shard for each shard of the frame. */
  readonly shards: readonly RoundShard[]
  readonly outcomes: readonly MemberOutcome[]
}

export type Command = {
  readonly frames: readonly ExecutedFrame[]
  readonly writes: readonly (ShardWrite & { readonly batches: readonly EncodedBatch[] })[]
  /** The note of the first frame, unless that is of the kind `write`. */
  readonly note: ByteString
  /** A shard reports a frame that it has applied before as a conflict, not as a duplicate. */
  readonly refusesRetries: boolean
}

export type CommandOptions = {
  /** Set if a later command may follow this one before it is applied. */
  readonly id: string | undefined
  readonly newId: () => string
  readonly reservation: Pick<Guards, 'reserve' | 'ignoresReservation'>
}

const REPEATED_NOTE_BYTES_MAX = 4 * 1024

type Guards = { -readonly [Name in keyof WriteGuards]: WriteGuards[Name] }

export function buildCommand(
  frames: readonly ExecutedFrame[],
  written: ReadonlyMap<RoundShard, readonly EncodedBatch[]>,
  { id, newId, reservation }: CommandOptions,
): Command {
  const steps = new Map<RoundShard, Guards>()
  const notes = frames.map(({ frame, outcomes }) =>
    frame.kind === 'write' ? '' : noteOfFrame(frame, outcomes, newId),
  )
  for (let position = 0; position < frames.length; position++) {
    const { frame, shards, outcomes } = frames[position] as ExecutedFrame
    for (let at = 0; at < shards.length; at++) {
      const { reads, isParent, givenKeys, generatedKeys, receipts } = frame.shards[at] as FrameShard
      const shard = shards[at] as RoundShard
      const isWritten = written.has(shard)
      // The receipts in the written shards remain if the table of the first shard is dropped.
      const keepsOutcome =
        frame.kind === 'write' || frame.kind === 'calls' ? receipts.length > 0 : at === 0 || isWritten
      if (!isWritten && reads === null && !keepsOutcome) continue
      const guards = steps.get(shard) ?? commonGuards(shard, reservation)
      steps.set(shard, guards)
      if (shard.sequence !== null && (isWritten || reads !== null)) {
        guards.unchangedSince = shard.sequence
        guards.watches = 'all'
        if (shard.follows !== undefined) guards.follows = shard.follows
        if (isWritten && id !== undefined) guards.round = id
      }
      // A delete that was planned before the reference existed ignores children, so it must not follow this write.
      if (isParent) guards.enforcesRevision = 'withDeletes'
      if (givenKeys.length > 0) guards.givenKeys = coverRanges([...(guards.givenKeys ?? []), ...givenKeys])
      if (generatedKeys.length > 0) guards.generatedKeys = [...(guards.generatedKeys ?? []), ...generatedKeys]
      if (frame.returnsSequence) guards.returnsSequence = true
      if (!keepsOutcome) continue
      const { result, note } =
        frame.kind === 'write'
          ? noteOfWrite(outcomes[0] as MemberOutcome, at)
          : { result: 0, note: noteInShard(frame, notes[position] as ByteString, at) }
      if (frames.length > 1 || receipts.length > 1) {
        for (const receipt of receipts)
          guards.requests = [...(guards.requests ?? []), { result, note, ...receipt }]
        continue
      }
      const receipt = receipts[0]
      if (receipt !== undefined) guards.request = { result, ...receipt }
      if (note !== '' && (receipt !== undefined || (at === 0 && frame.keys !== null))) guards.note = note
    }
  }

  // A shard that recognises a retry skips only its own step, so it must refuse a command that has other parts.
  const isCompound = steps.size > 1 || frames[0]?.frame.keys !== null
  const writes: Command['writes'][number][] = []
  steps.forEach((guards, shard) => {
    const batches = written.get(shard) ?? []
    if (isCompound && guards.request !== undefined) guards.mustBeNew = true
    if (shard.sequence !== null && batches.length > 0) {
      shard.sequence += batches.length
      shard.follows = id
    }
    writes.push({ shard: shard.shard, batches, guards })
  })
  const refusesRetries = writes.some(({ guards }) => (guards.mustBeNew ?? guards.requests) !== undefined)
  return { frames, writes, note: notes[0] ?? '', refusesRetries }
}

/** A frame of procedure calls has receipts in many shards, so only the first of them stores a long note. */
function noteInShard({ kind }: Frame, note: ByteString, at: number): ByteString {
  return kind === 'calls' && at > 0 && note.length > REPEATED_NOTE_BYTES_MAX ? '' : note
}

function commonGuards({ table }: RoundShard, reservation: CommandOptions['reservation']): Guards {
  const guards: Guards = { keyField: tableLayoutOf(table).key.id, ...reservation }
  const { revision } = constraintsOf(table)
  if (revision > 0) guards.constraintRevision = revision
  return guards
}

/** Whether the command would store nothing, and only checks that the sequences which it has read are still current. */
export function onlyChecksSequences({ frames, writes }: Command): boolean {
  return (
    frames.every(({ frame }) => frame.keys === null) &&
    writes.every(
      ({ batches, guards }) =>
        batches.length === 0 &&
        (guards.request ?? guards.requests ?? guards.follows ?? guards.reserve ?? guards.returnsSequence) ===
          undefined,
    )
  )
}

/** Submits the command before it returns, so that consecutive commands reach the log in order. */
export async function sendCommand(router: ShardRouter, { frames, writes }: Command): Promise<AtomicResult> {
  const { frame, outcomes } = frames[0] as ExecutedFrame
  const shards = writes.map(stepOf)
  const only = shards[0]
  if (only !== undefined && shards.length === 1 && frame.keys === null) {
    const reply = await router.ask(only.shard, only.args, true)
    return isAccepted(reply)
      ? { kind: 'committed', shardReplies: [reply], replies: [] }
      : { kind: 'shardRefused', reply }
  }
  const request = { ...keysOfCommand(frame, outcomes), shards }
  requireWithinLimit(frame, request)
  return sendAtomic(router, request)
}

/** The checks and commands of the members that have succeeded. A member that has failed keeps its checks, which it may have read. */
export function keysOfCommand(
  { kind, members, keys }: Pick<Frame, 'kind' | 'members' | 'keys'>,
  outcomes: readonly MemberOutcome[],
): Omit<AtomicRequest, 'shards'> {
  if (keys === null) return NO_KEYS
  const isChecked = (member: number): boolean => ['done', 'rejected'].includes(outcomes[member]?.kind ?? '')
  const commands = keptCommands(members, keys, outcomes)
  const jobs = keys.jobs.filter(({ command: { member } }) =>
    hasSucceeded(members[member] as Frame['members'][0], outcomes[member]),
  )
  return {
    slots: keys.slots,
    checks: keys.checks.filter((one) => isChecked(one[0])).map((one) => one[1]),
    commands: members.length > 1 ? joinCompletions(commands).commands : commands,
    tag: keys.tag,
    ordersAllSlots: kind === 'ordered' && members.length > 1,
    outbox: outboxPartOf(jobs, kind === 'ordered'),
  }
}

export function keptCommands(
  members: Frame['members'],
  { commands }: FrameKeys,
  outcomes: readonly MemberOutcome[],
): FrameKeys['commands'] {
  return commands.filter(({ member }) =>
    hasSucceeded(members[member] as Frame['members'][0], outcomes[member]),
  )
}

export function requireWithinLimit(
  { kind }: Pick<Frame, 'kind'>,
  { checks, commands, shards }: AtomicRequest,
): void {
  if (bytesOfCommand(checks, [...commands, ...shards]) <= TRANSACTION_BYTES_MAX) return
  throw kind === 'write'
    ? new RequestError(
        'parameterTooLarge',
        `the write and the rows that its references change exceed ${TRANSACTION_BYTES_MAX} bytes, so it changed nothing; split it, or delete or update the children first`,
      )
    : new RequestError('parameterInvalid', {
        message: `an atomic commit has at most ${TRANSACTION_BYTES_MAX} bytes; split it`,
        reason: { kind: 'requestTooLarge' },
      })
}

/** The reply for one frame of a command that the group has accepted. */
export function replyTo(
  { frame, outcomes }: ExecutedFrame,
  { writes, note }: Command,
  { shardReplies, replies, appended }: Extract<AtomicResult, { readonly kind: 'committed' }>,
  refusals: number,
): FrameReply {
  const results = frame.shards.map(({ shard }) => {
    const reply = shardReplies[writes.findIndex((write) => write.shard === shard)]
    return reply === undefined ? null : parseGuardedOutcome(reply)
  })
  const receipts = results.map((result) => result && receiptOf(result))
  // A session answers a retry with the stored reply of the first attempt, which shows only in its note.
  const isRepeated =
    frame.keys === null ? results.some((one) => one?.kind === 'duplicate') : receipts[0]?.note !== note
  return isRepeated
    ? { kind: 'repeated', receipts, replies, appended }
    : { kind: 'applied', outcomes, receipts, replies, appended, refusals }
}
