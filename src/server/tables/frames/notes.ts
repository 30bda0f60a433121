/**
 * A retry must get the outcome of the attempt that was applied, even though the rows have changed since. A command therefore
 * carries that outcome as a JSON note, which a receipt or a session keeps (docs/internals/formats/tables.md, "Notes").
 */

import { Buffer } from 'node:buffer'
import { type ByteString, bytesToUtf8, utf8ToBytes } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { fromWideJson, toWideJson } from '../../../base/json/wide-json.ts'
import type { MemberOutcome, WriteEffect } from '../../../state/tables/executor/execute-round.ts'
import type { CallAnswer } from '../../../state/tables/executor/procedure-calls.ts'
import { Rejection, type RejectionFields } from '../../../state/tables/executor/rejection.ts'
import { parseShardId } from '../../../state/tables/shard/shard-records.ts'
import { decodeValue, withEncoding } from '../../../state/tables/values/value-codec.ts'
import type { Frame, FrameMember, Receipt } from './frame.ts'

/** A note keeps returned rows up to this size. */
const ROWS_BYTES_MAX = 1024 * 1024

const LOST_RESULT = {
  name: 'HoldfastError',
  code: 'outcomeUnknown',
  message: 'the call was applied, but its reply was lost, and its result is too large to be returned again',
  hint: 'Do not repeat the call before you have checked its effect.',
}
const LOST_ANSWERS = 'the reply to the call was lost, and a schema change has since erased its outcome'

/** `rows` is base64, and comes first, so that `mayHaveReturnedRows` finds it. */
type NotedEffect = { readonly rows?: string; readonly skipped?: readonly number[]; readonly result?: number }
/** A statement is its position in the request, the ID of its table, and its effects. An effect with only a result is that number. */
type NotedStatement = readonly [position: number, tableId: number, ...effects: (NotedEffect | number)[]]
type NotedMember = readonly NotedStatement[] | 'stale' | 'deferred' | RejectionFields

/** The outcome of a member as its note has recorded it. `sources` identifies the statement of each item of `effects`. */
export type RecordedOutcome = MemberOutcome & {
  readonly sources?: readonly { readonly position: number; readonly tableId: number }[]
}

/** The note of a frame that the gateway has returned to its client unexecuted. */
export const SPLIT_NOTE: ByteString = formatNote({ isSplit: true })

function formatNote(note: object): ByteString {
  return utf8ToBytes(toWideJson(note))
}

function base64Of(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64')
}

/** Whether an encoded reply may contain a note with returned rows. */
export function mayHaveReturnedRows(reply: ByteString): boolean {
  return reply.includes('{"rows":"')
}

/** The result and note that one shard records of a frame of the kind `write`. `at` is the position of the shard's operation. */
export function noteOfWrite(outcome: MemberOutcome, at: number): Omit<Receipt, 'time'> {
  if (outcome.kind === 'rejected') return { result: 0, note: formatNote({ rejection: outcome.rejection }) }
  const { result = 0, skipped, rows } = (outcome.kind === 'done' ? outcome.effects[0]?.[at] : undefined) ?? {}
  if (skipped !== undefined) return { result, note: formatNote({ skipped }) }
  const keepsRows = rows !== undefined && rows.length <= ROWS_BYTES_MAX
  return { result, note: keepsRows ? formatNote({ rows: base64Of(rows) }) : '' }
}

/** Reverses `noteOfWrite`. If the note records a rejection, this throws it. */
export function effectOfReceipt({ result, note }: Receipt): WriteEffect {
  const noted = (note === '' ? {} : fromWideJson(bytesToUtf8(note))) as NotedEffect & {
    rejection?: RejectionFields
  }
  if (noted.rejection !== undefined) throw Rejection.from(noted.rejection)
  return parseEffect({ ...noted, result })
}

/**
 * The note of a frame of the library. It is empty if all members have succeeded and have no result. A note that omits rows has
 * `attemptId`, so that two attempts with equal notes always have equal outcomes.
 */
export function noteOfFrame(
  { members, shards }: Frame,
  outcomes: readonly MemberOutcome[],
  attemptId: () => string,
): ByteString {
  if (outcomes[0]?.kind === 'done' && outcomes[0].called) return noteOfAnswers(outcomes[0].called.answers)
  if (outcomes.every((outcome) => outcome.kind === 'done' && outcome.effects.length === 0)) return ''
  let spareBytes = ROWS_BYTES_MAX
  const noteEffect = ({ result, skipped, rows }: WriteEffect): NotedEffect | number => {
    spareBytes -= rows?.length ?? 0
    if (skipped !== undefined) return { skipped, result }
    return rows === undefined || spareBytes < 0 ? result : { rows: base64Of(rows), result }
  }
  const noted = outcomes.map((outcome, member): NotedMember => {
    if (outcome.kind === 'rejected') return outcome.rejection
    if (outcome.kind !== 'done') return outcome.kind
    return outcome.effects.map((effects, at) => {
      const { encoded, statements, positions } = members[member] as FrameMember
      const shard = shards[encoded?.drafts[at] ?? statements[at]?.operations[0]?.draft ?? 0]?.shard ?? ''
      return [positions?.[at] ?? at, parseShardId(shard).collection, ...effects.map(noteEffect)]
    })
  })
  return formatNote(spareBytes < 0 ? { members: noted, attempt: attemptId() } : { members: noted })
}

/** Reverses `noteOfFrame` for a frame of `count` members. Returns null for `SPLIT_NOTE`. */
export function outcomesOfNote(note: ByteString, count: number): readonly RecordedOutcome[] | null {
  if (note === SPLIT_NOTE) return null
  const { members = [] } = (note === '' ? {} : fromWideJson(bytesToUtf8(note))) as { members?: NotedMember[] }
  return Array.from({ length: count }, (_, at): RecordedOutcome => {
    const member = members[at] ?? []
    if (member === 'stale') return { kind: 'stale' }
    if (member === 'deferred') return { kind: 'deferred', reason: 'declined' }
    if ('message' in member) return { kind: 'rejected', rejection: member }
    return {
      kind: 'done',
      sources: member.map(([position, tableId]) => ({ position, tableId })),
      effects: member.map(([, , ...effects]) => effects.map(parseEffect)),
    }
  })
}

/** The note of a frame of procedure calls. A result is stored like returned rows, because it may contain their values. */
export function noteOfAnswers(answers: readonly CallAnswer[]): ByteString {
  const kept = answers.map((answer): CallAnswer => {
    const { result = '', completed } =
      typeof answer === 'string' ? { result: answer, completed: undefined } : answer
    return result.length <= ROWS_BYTES_MAX ? answer : { error: LOST_RESULT, completed }
  })
  return `{"rows":"${withEncoding(kept, (bytes, length) => bytes.toString('base64', 0, length))}"}`
}

/** Reverses `noteOfAnswers`. A long note is in only one of the frame's receipts, and dropping a field erases it. */
export function answersOfNotes(notes: readonly ByteString[]): readonly CallAnswer[] {
  const note = notes.find(mayHaveReturnedRows)
  if (note === undefined)
    throw storageError('outcomeUnknown', { message: LOST_ANSWERS, hint: LOST_RESULT.hint })
  return decodeValue(Buffer.from((JSON.parse(note) as { rows: string }).rows, 'base64')) as CallAnswer[]
}

function parseEffect(noted: NotedEffect | number): WriteEffect {
  if (typeof noted === 'number') return { result: noted }
  const { result = 0, skipped, rows } = noted
  return { result, skipped, rows: rows === undefined ? undefined : Buffer.from(rows, 'base64') }
}
