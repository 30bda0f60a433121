/** Builds the result of each member of a frame from the reply of its commit queue, or from the note of an earlier attempt. */

import { storageError } from '../../../base/errors/errors.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import { tableWithId } from '../../../state/tables/catalog/tables.ts'
import { EncodedRows } from '../../../state/tables/columns/rows-codec.ts'
import type { WriteEffect } from '../../../state/tables/executor/execute-round.ts'
import type { Effect } from '../../../state/tables/executor/program.ts'
import { Rejection } from '../../../state/tables/executor/rejection.ts'
import { toBlock } from '../../../state/tables/values/row-block.ts'
import { decodeByteString } from '../../../state/tables/values/value-codec.ts'
import type { Activity } from '../activity/activity.ts'
import { shapeOfOperation, TrackedCall } from '../activity/tracked-call.ts'
import type { Call } from '../call/call.ts'
import type { Frame, FrameMember, FrameReply, KeyCommand, KeyResults } from '../frames/frame.ts'
import { joinCompletions } from '../frames/join-completions.ts'
import { outcomesOfNote, type RecordedOutcome } from '../frames/notes.ts'
import { deliverJobs } from '../queue/commit-jobs.ts'
import { keptCommands } from '../queue/round-command.ts'
import type { ShardAttempt } from '../store/shard-attempt.ts'
import type { CommitRequest, MemberRequest, Placement } from './commit-request.ts'
import { type PlannedStatement, type RowRequest, statementOf } from './resolve-statements.ts'

export type MemberResult =
  /**
   * `outputs` has an item for each statement. It is undefined if the statement has no output. An encoded single write has a
   * second item, the key of its shape.
   */
  | { readonly kind: 'committed'; readonly outputs: readonly unknown[]; readonly replies: readonly Reply[] }
  /** A result that the callback of the transaction has seen has changed. */
  | { readonly kind: 'stale' }
  | { readonly kind: 'failed'; readonly error: Error }
  /** It has had no effect, and the handle must send it alone. */
  | { readonly kind: 'again' }
  | Extract<FrameReply, { readonly kind: 'keysFailed' }>['failure']

/** `placement` tells the handle how to divide its frames. */
export type FrameResult = { readonly results: readonly MemberResult[]; readonly placement?: Placement }

/** The last attempt of a frame. It has planned nothing if an earlier one was applied before a table's name moved. */
export type EndedFrame = {
  readonly reply: Exclude<FrameReply, { readonly kind: 'outdated' | 'staleLease' | 'frozen' }>
  /** The statements of each member. */
  readonly statements: readonly (readonly PlannedStatement[])[]
  readonly commands: readonly KeyCommand[]
  readonly frame: Frame | null
  readonly attempts: readonly ShardAttempt[]
}

export function decodedEffect({ result, skipped, rows }: WriteEffect): Effect {
  return { result, skipped, rows: rows && toBlock(new EncodedRows(rows)) }
}

/**
 * Builds the result of each member from the frame's reply, after delivering the jobs that the frame has left in an outbox. Some
 * failures concern one member but fail the whole frame. The result is then null, and the client sends each member separately.
 */
export async function resultsOf(
  call: Call,
  request: CommitRequest,
  ended: EndedFrame,
  activity: Activity | null,
): Promise<MemberResult[] | null> {
  const { members } = request
  const { reply } = ended
  if (reply.kind === 'split') return null
  if (reply.kind === 'keysFailed') return members.length === 1 ? [reply.failure] : null
  const outcomes: readonly RecordedOutcome[] | null =
    reply.kind === 'applied'
      ? reply.outcomes
      : outcomesOfNote(reply.receipts.find(Boolean)?.note ?? '', members.length)
  if (outcomes === null) return null
  const isOrdered = members[0]?.kind === 'commit'
  const relayed = reply.appended && (await deliverJobs(call, ended.commands, reply.appended, isOrdered))
  const replies = isOrdered ? repliesByMember(ended, outcomes, reply, relayed) : []

  const results = members.map((member, at): MemberResult => {
    const outcome = outcomes[at] as RecordedOutcome
    if (outcome.kind === 'deferred') return { kind: 'again' }
    if (outcome.kind === 'stale') return { kind: 'stale' }
    if (outcome.kind === 'rejected') return { kind: 'failed', error: Rejection.from(outcome.rejection) }
    try {
      return {
        kind: 'committed',
        outputs: outputsOf(call, member, at, outcome, ended),
        replies: replies[at] ?? [],
      }
    } catch (cause) {
      return { kind: 'failed', error: cause as Error }
    }
  })
  account(call, request, ended, outcomes, results, activity)
  return results
}

function repliesByMember(
  { commands, frame }: EndedFrame,
  outcomes: readonly RecordedOutcome[],
  { replies }: KeyResults,
  relayed: ReadonlyMap<number, Reply> | undefined,
): Reply[][] {
  const kept = frame?.keys ? keptCommands(frame.members, frame.keys, outcomes) : []
  const own = outcomes.length > 1 ? joinCompletions(kept).divide(replies) : replies
  const direct = new Map(kept.map((command, at) => [command, own[at]]))
  const byMember = outcomes.map((): Reply[] => [])
  for (const [at, command] of commands.entries())
    byMember[command.member]?.push(relayed?.get(at) ?? direct.get(command) ?? null)
  return byMember
}

function outputsOf(
  call: Call,
  { kind, rows }: MemberRequest,
  member: number,
  { effects, sources, outputs: encoded }: RecordedOutcome & { readonly kind: 'done' },
  { statements, frame }: EndedFrame,
): unknown[] {
  if (kind === 'transaction') return []
  if (encoded !== undefined) return decodeByteString(encoded) as unknown[]
  // A statement that names no row has no effect.
  const outputs = rows.map(({ emptyOutput }) => emptyOutput)
  for (const [at, own] of effects.entries()) {
    const position = sources?.[at]?.position ?? frame?.members[member]?.positions?.[at] ?? at
    const request = rows[position]
    if (request?.output === undefined) continue
    let planned = statements[member]?.[position]
    // An earlier attempt may have written the table to which the name referred then.
    const id = sources?.[at]?.tableId
    if (id !== undefined && id !== planned?.table.id) {
      const written = tableWithId(call.catalog.known, id)
      if (written !== null) planned = statementOf(call, written, request)
      // The count or the IDs of one shard mean the same in any table. Returned rows need the schema of the dropped one.
      else if (own.length > 1 || planned?.shards.length !== 1 || request.compared !== undefined)
        refuseDropped()
    }
    const { table, plan } = planned as PlannedStatement
    outputs[position] = request.output(table, plan.summarize(own.map(decodedEffect)))
  }
  return outputs
}

function refuseDropped(): never {
  throw storageError('outcomeUnknown', {
    message: 'the write was applied, but its reply was lost, and its table has been dropped since',
    hint: 'Do not repeat the write.',
  })
}

/** The commits and transactions count as the frame's call, and so does a single write that is alone. Any other counts as a call of its own. */
function account(
  call: Call,
  request: CommitRequest,
  { frame, statements, attempts }: EndedFrame,
  outcomes: readonly RecordedOutcome[],
  results: readonly MemberResult[],
  activity: Activity | null,
): void {
  const { tracked } = call
  const { members, decode } = request
  for (let at = 0; at < members.length; at++) {
    const { kind } = members[at] as MemberRequest
    const outcome = outcomes[at] as RecordedOutcome
    const result = results[at] as MemberResult
    const planned = statements[at]?.[0]
    // A stale transaction is a conflict, although its call succeeds.
    if (result.kind === 'stale') tracked?.commit?.staleMembers.push(at)
    const examined = 'examined' in outcome ? outcome.examined : undefined
    if (kind !== 'write') tracked?.onExamined(attempts, examined)
    else if (planned !== undefined && result.kind !== 'again') {
      const own = frame?.kind === 'write' ? tracked : undefined
      const write = own ?? new TrackedCall(0, planned.request.method, call, planned.table, call.startedMs)
      if (own === undefined) trackWrite(write, request, statements, (frame as Frame).members, at)
      if (decode !== undefined && result.kind === 'committed')
        write.onAnswered(planned.table, { shapeKey: result.outputs[1] as string, count: 0, rowsExamined: 0 })
      write.onExamined(attempts, examined)
      if (own === undefined)
        activity?.record(write, call.clock.monotonicMs(), result.kind === 'failed' ? result : undefined)
    }
  }
}

/** Tells the activity report the shards and the shape of the single write at position `at`. It decodes an encoded one only on demand. */
export function trackWrite(
  write: TrackedCall,
  { decode }: CommitRequest,
  statements: EndedFrame['statements'],
  members: readonly FrameMember[],
  at: number,
): void {
  const { call, table, shards } = (statements[at] as PlannedStatement[])[0] as PlannedStatement
  if (decode === undefined) {
    write.onWrite(table, shards)
    return write.onProgram([], members[at] as FrameMember)
  }
  const number = shards[0] as number
  write.onForwarded(table, number, () => {
    try {
      const { plan } = statementOf(call, table, decode()[at]?.[0] as RowRequest)
      return shapeOfOperation(plan.operationIn({ table, number, draft: 0 }))
    } catch {
      // The write itself reports the error.
      return undefined
    }
  })
}
