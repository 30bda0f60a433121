/**
 * The `guardedWrite` step (docs/internals/formats/tables.md, "Guarded writes"): appends all of its
 * record batches or none, unless the request was applied before, its keys are reserved, or what
 * the gateway read has changed. Requires cluster version 2.
 *
 * A commit queue sends only some of the guards. The others are in the logs of earlier releases, which must replay unchanged.
 *
 * Pure. Every read precedes the first write, because the step runs again when a record was not in memory.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import type { ShardRecords } from '../../../base/shard.ts'
import type { HybridTime } from '../common/hybrid-time.ts'
import { CLAIMS_KEY, type Claim, claimedMs, updateClaims } from './claims.ts'
import { coverRanges, findOverlap, GIVEN_KEYS_KEY, type KeyRange, parseRanges } from './given-keys.ts'
import {
  coversAnyKey,
  formatReservation,
  hashFilter,
  type KeyReservation,
  keyFilter,
  parseReservation,
  RESERVATION_KEY,
} from './key-reservation.ts'
import { affectsReads, type Reads } from './predicates.ts'
import { lookUpReceipt, lookUpReceipts, type RequestTag } from './request-receipts.ts'
import { appendBatches, readNumber, readU64, type ShardHead, u64Bytes } from './shard-records.ts'
import { matchesAny, type Watches } from './watches.ts'
import { FenceLevel, parseFence, rowsFence } from './write-fence.ts'
import { CHECKED_BYTES_MAX, keysIn, keysOfBatches, rowsWrittenBetween, shareAnyKey } from './written-keys.ts'

/** Distinguishes a sequence from the row count in the receipt of an attempt that preceded `FEATURE_VERSIONS.sequenceResult`. */
export const SEQUENCE_RESULT_BASE: number = 2 ** 32

/** The record that holds the highest `constraintRevision` that was enforced (write-fence.ts). */
export const CONSTRAINTS_KEY: ByteString = 'k'

/** The record that holds the `round` of the last write that had one. */
export const ROUND_KEY: ByteString = 'q'

export type WriteGuards = {
  /** The field id of the primary key. */
  readonly keyField: number
  /** The write conflicts if a record batch with this sequence or a later one wrote one of its keys. */
  readonly unchangedSince?: number
  /** On a conflict the write reserves its keys; on success it releases them. */
  readonly reserve?: { readonly owner: number; readonly leaseMs: number }
  /** Set once the gateway has waited long enough: the write proceeds even if another writer has reserved its keys. */
  readonly ignoresReservation?: boolean
  /** With `ignoresReservation`, the write still waits for a claim whose lease is longer than this. Earlier releases ignore it. */
  readonly waitedMs?: number
  /** The reply states whether the write bypassed a reservation. Requires `FEATURE_VERSIONS.reservationReport`. */
  readonly reportsReservation?: boolean
  /** `result` is stored with the receipt, and returned to retries. */
  readonly request?: RequestTag & { readonly result: number }
  /** The result is `SEQUENCE_RESULT_BASE` plus the sequence of the first batch. Requires `FEATURE_VERSIONS.sequenceResult`. */
  readonly returnsSequence?: boolean
  /** A duplicate of `request` counts as a conflict, and leaves its receipt unchanged. Requires cluster version 4. */
  readonly mustBeNew?: boolean

  // The following guards require `FEATURE_VERSIONS.transactions`.
  /** The write, even one without batches, also conflicts if a batch since `unchangedSince` matches these. */
  readonly watches?: Watches
  /** An accepted write reserves the keys with these hashes for `reserve.owner`, instead of releasing its keys. */
  readonly holds?: readonly number[] | 'all'
  /** A JSON object that the shard returns, to retries too. */
  readonly note?: ByteString
  /** Replaces `request` in a write that serves several. It conflicts unless all are new. */
  readonly requests?: readonly (RequestTag & { readonly result: number; readonly note: ByteString })[]
  /** The revision of the constraints that the gateway has checked. Default: 0. */
  readonly constraintRevision?: number
  /** The shard refuses rows with a lower `constraintRevision` from now on. With `withDeletes`, which requires `FEATURE_VERSIONS.references`, it also refuses tombstones. */
  readonly enforcesRevision?: boolean | 'withDeletes'
  /** The keys that a client has chosen, and that could also be generated. */
  readonly givenKeys?: readonly KeyRange[]
  /** The write is outdated if these overlap the `givenKeys` of earlier writes. */
  readonly generatedKeys?: readonly KeyRange[]

  // The following guards require `FEATURE_VERSIONS.claims`.
  /** A match of `watches` is a conflict only if the batches also affect these reads. */
  readonly narrowed?: Reads
  /** An accepted write takes this claim, or releases it if it has no reads. */
  readonly claim?: Claim

  // The following guards require `FEATURE_VERSIONS.pipelinedRounds`. With either, the write conflicts unless `unchangedSince`
  // is exactly the shard's next sequence.
  /** The ID of this write. The shard stores it if the write has batches. */
  readonly round?: string
  /** The write has read the rows of the write with this ID, and conflicts unless that is the one that the shard has stored. */
  readonly follows?: string
}

/** `outdated`: the write was planned with an older schema or older constraints, or before a client chose its keys. */
export type Refusal = 'conflict' | 'reserved' | 'outdated'

export type GuardedOutcome =
  /** `duplicate`: an earlier transmission of the request was applied, with this result. */
  | {
      readonly kind: 'applied' | 'duplicate'
      readonly time: HybridTime
      readonly result: number
      readonly note?: ByteString
    }
  | { readonly kind: Refusal }
  | { readonly kind: 'dropped' }

const Reply = {
  applied: 'a',
  duplicate: 'd',
  conflict: 'c',
  reserved: 'r',
  fenced: 'f',
  outdated: 'o',
  frozen: 'z',
} as const
const APPLIED_REPLY_BYTES = 17
export const CONFLICT_REPLY: ByteString = Reply.conflict

/** A write without batches only validates reads, leaves a receipt, or reserves or releases keys. */
export function guardedWrite(
  records: ShardRecords,
  head: ShardHead,
  insertedRows: number,
  guards: WriteGuards,
  batches: readonly ByteString[],
): ByteString | undefined {
  const stored = records.get(RESERVATION_KEY)
  const claims = records.get(CLAIMS_KEY)
  const receipt = guards.request === undefined ? null : lookUpReceipt(records, guards.request)
  const enforced = records.get(CONSTRAINTS_KEY)
  const { givenKeys, generatedKeys, requests = [] } = guards
  const receipts = lookUpReceipts(records, requests)
  const given = (givenKeys ?? generatedKeys) === undefined ? null : records.get(GIVEN_KEYS_KEY)
  const lastRound = guards.follows === undefined ? null : records.get(ROUND_KEY)
  if (stored === undefined || claims === undefined || enforced === undefined) return undefined
  if (receipt === undefined || receipts === undefined || given === undefined || lastRound === undefined)
    return undefined
  if (receipt?.isFenced === true) return Reply.fenced
  if (receipts.some(({ result, isFenced }) => result !== null || isFenced)) return Reply.conflict
  const reservation = stored === null ? null : parseReservation(stored)
  const isOwn = reservation !== null && reservation.owner === guards.reserve?.owner
  const foreign = reservation !== null && !isOwn && records.timeMs < reservation.untilMs ? reservation : null
  const earlier = receipt?.result ?? null
  if (earlier !== null && guards.mustBeNew === true) return Reply.conflict
  const isAppending = earlier === null && batches.length > 0
  const { constraintRevision = 0, reserve, holds, watches } = guards
  const fence = parseFence(enforced)
  if (earlier === null && constraintRevision < fence.revision) {
    if (isAppending && fence.level >= FenceLevel.frozen) return Reply.frozen
    if (isAppending && (insertedRows !== 0 || fence.coversDeletes)) return Reply.outdated
    if (watches !== undefined && fence.level === FenceLevel.sealed) return Reply.outdated
  }
  if (earlier === null && !continuesRounds(guards, head, lastRound)) return Reply.conflict
  const ranges = parseRanges(given)
  if (isAppending && generatedKeys?.some((range) => findOverlap(ranges, range))) return Reply.outdated
  const isHolding = earlier === null && reserve !== undefined && holds !== undefined
  const claimMs = isAppending ? claimedMs(records, claims, guards.claim, batches) : 0
  if (claimMs > (guards.waitedMs ?? claimMs)) return Reply.reserved
  const isReserved =
    claimMs > 0 || ((isAppending || isHolding) && foreign !== null && mustWait(foreign, guards, batches))
  if (isReserved && guards.ignoresReservation !== true) return Reply.reserved
  if (isAppending || (earlier === null && watches !== undefined)) {
    const hasConflict = detectConflict(records, head, guards, batches, isOwn)
    if (hasConflict === undefined) return undefined
    if (hasConflict) return Reply.conflict
  }
  if (earlier === null) updateClaims(records, claims, guards.claim)
  if (isHolding) takeReservation(records, reserve, hashFilter(holds))
  else if (stored !== null && foreign === null) records.write(RESERVATION_KEY, null, stored)
  if (isAppending && givenKeys !== undefined) saveGivenKeys(records, [...ranges, ...givenKeys], given)
  if (isAppending && guards.round !== undefined)
    records.write(ROUND_KEY, guards.round, lastRound ?? undefined)
  if (guards.enforcesRevision && constraintRevision > fence.revision)
    records.write(
      CONSTRAINTS_KEY,
      rowsFence(constraintRevision, guards.enforcesRevision === 'withDeletes'),
      enforced,
    )
  const result = earlier ?? resultOf(guards, head)
  const note = (earlier === null ? guards.note : receipt?.note) ?? ''
  receipt?.save(result, note)
  requests.forEach((request, at) => receipts[at]?.save(request.result, request.note))
  const time = isAppending ? appendBatches(records, head, insertedRows, batches) : u64Bytes(head.time)
  const report = isReserved && guards.reportsReservation === true ? Reply.reserved : ''
  return (earlier === null ? Reply.applied : Reply.duplicate) + time + u64Bytes(result) + report + note
}

function saveGivenKeys(records: ShardRecords, ranges: readonly KeyRange[], stored: ByteString | null): void {
  const record = JSON.stringify(coverRanges(ranges))
  if (record !== stored) records.write(GIVEN_KEYS_KEY, record, stored)
}

/**
 * A pipelined write predicts its sequence from the batches of the write before it. If that write was refused, another writer
 * may have taken the same sequences, so the sequence alone proves nothing.
 */
function continuesRounds(
  { round, follows, unchangedSince }: WriteGuards,
  { next }: ShardHead,
  lastRound: ByteString | null,
): boolean {
  if (round === undefined && follows === undefined) return true
  return unchangedSince === next && (follows === undefined || follows === lastRound)
}

function resultOf({ returnsSequence, request }: WriteGuards, { next }: ShardHead): number {
  return returnsSequence === true ? SEQUENCE_RESULT_BASE + next : (request?.result ?? 0)
}

function mustWait(reservation: KeyReservation, guards: WriteGuards, batches: readonly ByteString[]): boolean {
  // A shard holds one reservation at a time, so a write that may need its own must wait.
  if (guards.reserve !== undefined) return true
  // A write that is too large to check must wait: whatever its keys, it would fail the reservation owner's conflict check.
  if (batches.reduce((sum, { length }) => sum + length, 0) > CHECKED_BYTES_MAX) return true
  return coversAnyKey(reservation, keysOfBatches(batches, guards.keyField))
}

/** Also takes or extends the reservation, if there is a conflict and the guards ask for one. */
function detectConflict(
  records: ShardRecords,
  { next }: ShardHead,
  { keyField, unchangedSince = next, reserve, watches = [], narrowed = 'all' }: WriteGuards,
  batches: readonly ByteString[],
  holdsReservation: boolean,
): boolean | undefined {
  if (unchangedSince === next) return false
  const changed = rowsWrittenBetween(records, unchangedSince, next)
  if (changed === undefined) return undefined
  // If the keys of the intervening writes are unknown, treat all keys as conflicting, so that a reservation blocks every other
  // write.
  const keys = changed === 'any' ? changed : keysOfBatches(batches, keyField)
  const sharesKey = changed === 'any' || shareAnyKey(keysIn(changed, keyField), keys)
  if (!sharesKey && !(matchesAny(watches, changed) && affectsReads(narrowed, changed))) return false
  // The write's own keys do not suffice if only a watch matched, or if it conflicts although it holds them.
  if (reserve !== undefined)
    takeReservation(records, reserve, keyFilter(holdsReservation || !sharesKey ? 'any' : keys))
  return true
}

function takeReservation(
  records: ShardRecords,
  { owner, leaseMs }: NonNullable<WriteGuards['reserve']>,
  filter: ByteString,
): void {
  records.write(RESERVATION_KEY, formatReservation({ owner, untilMs: records.timeMs + leaseMs, filter }))
}

export function isAccepted(reply: ByteString): boolean {
  return reply.startsWith(Reply.applied) || reply.startsWith(Reply.duplicate)
}

export function isFrozen(reply: ByteString): boolean {
  return reply === Reply.frozen
}

/**
 * Throws `collectionRebuilding` for a frozen shard, and `outcomeUnknown` for a fenced attempt, because the attempt that fenced it
 * decides the outcome.
 */
export function parseGuardedOutcome(reply: ByteString): GuardedOutcome {
  if (reply === Reply.fenced)
    throw storageError('outcomeUnknown', {
      message: 'the table name has moved, and another attempt of this request has superseded this one',
    })
  if (reply === Reply.frozen) throw storageError('collectionRebuilding')
  if (reply === '') return { kind: 'dropped' }
  if (reply === Reply.conflict) return { kind: 'conflict' }
  if (reply === Reply.reserved) return { kind: 'reserved' }
  if (reply === Reply.outdated) return { kind: 'outdated' }
  const note = reply.slice(APPLIED_REPLY_BYTES + Number(reply[APPLIED_REPLY_BYTES] === Reply.reserved))
  const kind = reply.startsWith(Reply.applied) ? 'applied' : 'duplicate'
  const time = readU64(reply, 1)
  const result = readNumber(reply, 9)
  return note === '' ? { kind, time, result } : { kind, time, result, note }
}
