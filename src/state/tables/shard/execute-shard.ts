/**
 * The replicated commands of a shard (docs/internals/formats/tables.md). They order and store record
 * batches; the view (view/shard-view.ts) derives the live rows from them.
 *
 * Pure. A command on a dropped shard returns an empty reply.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type ByteString, bufferToBytes, bytesToBuffer } from '../../../base/bytes.ts'
import type { ShardExecutor, ShardRecords } from '../../../base/shard.ts'
import { CLAIMS_KEY } from './claims.ts'
import { GIVEN_KEYS_KEY } from './given-keys.ts'
import { CONSTRAINTS_KEY, guardedWrite, isAccepted, ROUND_KEY, type WriteGuards } from './guarded-write.ts'
import { RESERVATION_KEY } from './key-reservation.ts'
import { type MergeOrder, mergeRun } from './merge-run.ts'
import { listReceipts, lookUpReceipt } from './request-receipts.ts'
import {
  appendBatches,
  batchKey,
  EMPTY_HEAD,
  formatHead,
  formatMerges,
  HEAD_KEY,
  MERGES_KEY,
  NO_MERGES,
  parseHead,
  parseMerges,
  readU64,
  type ShardHead,
  type ShardMerges,
  sequenceOfBatch,
  u64Bytes,
} from './shard-records.ts'
import { executeSnapshotStep, isSnapshotStep, PINS_KEY, pinnedBelow, SnapshotStep } from './snapshot-steps.ts'
import { raisedFence } from './write-fence.ts'

/**
 * The steps and their arguments:
 *
 *   write         inserted row count, batches …
 *   guardedWrite  inserted row count, guards, batches …
 *   merge         merge count, first, last, primary key field, 1 to keep tombstones, bitmap of live rows, dropped fields …
 *   want          (requests compaction of all current records)
 *   swept         merge count, sequence
 *   head
 *   givenKeys
 *   fence         request id, catalog version
 *   freeze        constraint revision, fence level
 *   merges
 *   drop          limit
 */
export const ShardStep = {
  write: 'write',
  guardedWrite: 'guardedWrite',
  merge: 'merge',
  want: 'want',
  swept: 'swept',
  head: 'head',
  givenKeys: 'givenKeys',
  fence: 'fence',
  freeze: 'freeze',
  merges: 'merges',
  drop: 'drop',
  ...SnapshotStep,
} as const

/** The maximum records per merge. Decoding and encoding them blocks the event loop for about 3 ms. */
export const RUN_RECORDS_MAX = 256

/** Receipts are small, so `drop` counts this many receipts as one record batch, both in its limit and in its reply. */
const RECEIPTS_PER_BATCH = 32

/** The reply if the shard was dropped. No other reply is empty. */
const DROPPED: ByteString = ''
/** The reply to `drop` while a snapshot pins the shard. */
const PINNED: ByteString = 'pinned'

/** The reply to `fence` if the shard has applied the request. The note of the receipt follows it. */
export const HAS_RECEIPT: ByteString = '1'

export type HeadReply = Omit<ShardHead, 'isDropped'>

export const executeShardStep: ShardExecutor = (records, args, isQuery) => {
  const stored = records.get(HEAD_KEY)
  if (stored === undefined) return undefined
  const head = stored === null ? EMPTY_HEAD : parseHead(stored)
  const step = args[0]
  if (step === ShardStep.head) return head.isDropped ? DROPPED : (stored ?? formatHead(head))
  if (step === ShardStep.givenKeys) {
    const ranges = records.get(GIVEN_KEYS_KEY)
    return head.isDropped ? DROPPED : ranges === null ? '[]' : ranges
  }
  if (step === ShardStep.write) {
    assert(!isQuery, 'a query must not write')
    assert(args.length > 2, 'a write needs at least one record batch')
    return head.isDropped ? DROPPED : appendBatches(records, head, Number(args[1]), args.slice(2))
  }
  if (step === ShardStep.guardedWrite) {
    if (isQuery) assert.fail('a query must not write')
    const guards = args[2] ?? assert.fail('a guarded write has guards')
    const reply = head.isDropped
      ? DROPPED
      : guardedWrite(records, head, Number(args[1]), JSON.parse(guards) as WriteGuards, args.slice(3))
    if (reply !== undefined && !isAccepted(reply)) records.refuse()
    return reply
  }
  const rest = args.slice(1)
  if (isSnapshotStep(step)) return executeSnapshotStep(records, head, args, isQuery)
  const found = records.get(MERGES_KEY)
  if (found === undefined) return undefined
  const merges = parseMerges(found)
  if (step === ShardStep.merges) return head.isDropped ? DROPPED : formatMerges(merges)
  assert(!isQuery, `a query must not write: ${step}`)
  if (step === ShardStep.drop) return drop(records, head, found !== null, Number(rest[0]))
  if (head.isDropped) return DROPPED
  if (step === ShardStep.fence) return fence(records, rest)
  if (step === ShardStep.freeze) return freeze(records, head, rest)
  if (step === ShardStep.want) return writeMerges(records, { ...merges, wanted: head.next })
  // Only merges change existing records. Reject the step if the merge count has changed, because the records that the leader read
  // may have changed too.
  if (merges.count !== Number(rest[0])) return formatMerges(NO_MERGES)
  if (step === ShardStep.merge) return merge(records, merges, rest)
  assert(step === ShardStep.swept, `unknown shard step: ${step}`)
  return writeMerges(records, { ...merges, swept: Math.max(merges.swept, Number(rest[1])) })
}

function fence(records: ShardRecords, [id = '', version]: readonly ByteString[]): ByteString | undefined {
  const receipt = lookUpReceipt(records, { id, delivery: null, catalogVersion: Number(version) })
  if (receipt === undefined) return undefined
  if (receipt.result !== null) return HAS_RECEIPT + receipt.note
  receipt.fence()
  return '0'
}

function freeze(
  records: ShardRecords,
  head: ShardHead,
  [revision, level]: readonly ByteString[],
): ByteString | undefined {
  const stored = records.get(CONSTRAINTS_KEY)
  if (stored === undefined) return undefined
  const raised = raisedFence(stored, { revision: Number(revision), level: Number(level) })
  if (raised !== null) records.write(CONSTRAINTS_KEY, raised, stored)
  return formatHead(head)
}

function merge(
  records: ShardRecords,
  merges: ShardMerges,
  args: readonly ByteString[],
): ByteString | undefined {
  const [, first, last, keyField, keepsDeletions, living, ...droppedFields] = args
  assert(living !== undefined, 'a merge needs the bitmap of live rows')
  const pins = records.get(PINS_KEY)
  if (pins === undefined) return undefined
  // Reject a merge of pinned records: it keeps only the rows that are live now, so it could remove rows of a snapshot.
  if (Number(first) < pinnedBelow(pins)) return formatMerges(NO_MERGES)
  const run = records.range(batchKey(Number(first)), batchKey(Number(last) + 1), RUN_RECORDS_MAX + 1)
  if (run === undefined) return undefined
  assert(run.length <= RUN_RECORDS_MAX, 'too many records for one merge')
  const order: MergeOrder = {
    keyField: Number(keyField),
    keepsDeletions: keepsDeletions === '1',
    living: bytesToBuffer(living),
    droppedFields: droppedFields.map(Number),
  }
  const sequenced = run.map(({ key, value }) => ({ sequence: sequenceOfBatch(key) as number, record: value }))
  for (const { sequence, record } of mergeRun(sequenced, order)) records.write(batchKey(sequence), record)
  return writeMerges(records, { ...merges, count: merges.count + 1 })
}

function writeMerges(records: ShardRecords, merges: ShardMerges): ByteString {
  const record = formatMerges(merges)
  records.write(MERGES_KEY, record)
  return record
}

function drop(
  records: ShardRecords,
  head: ShardHead,
  hasMerges: boolean,
  limit: number,
): ByteString | undefined {
  const pins = records.get(PINS_KEY)
  if (pins === undefined) return undefined
  if (pinnedBelow(pins) > 0) return PINNED
  const { batchBytesMax } = records
  const batches = records.range(batchKey(0), batchKey(head.next), limit, batchBytesMax)
  const receipts = listReceipts(records, limit * RECEIPTS_PER_BATCH)
  const reservation = records.get(RESERVATION_KEY)
  const claims = records.get(CLAIMS_KEY)
  const revision = records.get(CONSTRAINTS_KEY)
  const given = records.get(GIVEN_KEYS_KEY)
  const round = records.get(ROUND_KEY)
  if (
    batches === undefined ||
    receipts === undefined ||
    reservation === undefined ||
    claims === undefined ||
    revision === undefined ||
    given === undefined ||
    round === undefined
  )
    return undefined
  if (given !== null) records.write(GIVEN_KEYS_KEY, null, given)
  if (round !== null) records.write(ROUND_KEY, null, round)
  if (claims !== null) records.write(CLAIMS_KEY, null, claims)
  if (revision !== null) records.write(CONSTRAINTS_KEY, null, revision)
  for (const { key, value } of [...batches, ...receipts]) records.write(key, null, value)
  if (reservation !== null) records.write(RESERVATION_KEY, null, reservation)
  if (pins !== null) records.write(PINS_KEY, null, pins)
  if (hasMerges) records.write(MERGES_KEY, null)
  if (!head.isDropped) records.write(HEAD_KEY, formatHead({ ...head, isDropped: true }))
  // Reply with `limit` if the byte limit may have ended the read, so that the caller continues. That limit also counts the keys' prefix.
  const bytes = batches.reduce((sum, { value }) => sum + value.length, 0)
  const count = batchBytesMax !== undefined && bytes > batchBytesMax / 2 ? limit : batches.length
  return u64Bytes(BigInt(Math.max(count, Math.floor(receipts.length / RECEIPTS_PER_BATCH))))
}

export type MergeRequest = MergeOrder & {
  /** The shard's merge count when the records were read. */
  readonly merges: number
  readonly first: number
  readonly last: number
}

export function formatMerge(request: MergeRequest): readonly ByteString[] {
  const { merges, first, last, keyField, keepsDeletions, living, droppedFields = [] } = request
  const numbers = [merges, first, last, keyField, keepsDeletions ? 1 : 0].map(String)
  const bits = Buffer.from(living.buffer, living.byteOffset, living.length)
  return [ShardStep.merge, ...numbers, bufferToBytes(bits), ...droppedFields.map(String)]
}

/**
 * False if the merge had no effect: another one ran after the records were read, or the shard was dropped.
 */
export function hasMerged(reply: ByteString): boolean {
  return reply !== DROPPED && parseMerges(reply).count > 0
}

/** `merges` is the shard's merge count when the last records were read. */
export function formatSwept(merges: number, sequence: number): readonly ByteString[] {
  return [ShardStep.swept, String(merges), String(sequence)]
}

/** The merge state after any merge-related step. Null if the shard was dropped. */
export function parseMergesReply(reply: ByteString): ShardMerges | null {
  return reply === DROPPED ? null : parseMerges(reply)
}

/** Null: the shard was dropped. */
export function parseHeadReply(reply: ByteString): HeadReply | null {
  return reply === DROPPED ? null : parseHead(reply)
}

/** The number of records removed; a number below the limit means that none remain. Null if a snapshot still pins the shard. */
export function parseDropped(reply: ByteString): number | null {
  return reply === PINNED ? null : Number(readU64(reply, 0))
}

/** Whether the step is one of the metadata reads that a call makes while it holds a memory lease. They read no record batch. */
export function isMetadataRead([step]: readonly ByteString[]): boolean {
  return step === ShardStep.head || step === ShardStep.givenKeys || step === ShardStep.merges
}

/** Whether the step inserts rows. Tombstones do not count: a full disk must accept them. */
export function makesShardGrow(args: readonly ByteString[]): boolean {
  if (args[0] === ShardStep.import) return true
  return (args[0] === ShardStep.write || args[0] === ShardStep.guardedWrite) && args[1] !== '0'
}
