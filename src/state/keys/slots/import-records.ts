/**
 * Imports the records of slots that arrive from another group, and removes those of slots that have left.
 * Both work on raw records, not on the commands that wrote them. The expiry and idle session indexes are
 * derived from the records and are not sent.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import { type KeyRange, META_PARTITION } from '../../../base/machine.ts'
import { databasesAt } from '../keyspace/databases.ts'
import { countExpiry, countKey } from '../keyspace/key-counts.ts'
import { readBatch } from '../read-batch.ts'
import {
  countedExpiryOfStored,
  isTombstoneRecord,
  NO_EXPIRY,
  recordDueMs,
  recordOfStored,
} from '../record.ts'
import {
  companionRangesOfSlots,
  databaseOfKeyRecord,
  dataRangesOfSlots,
  expiryIndexKey,
  isDedupRecord,
  isKeyRecord,
  keyOfKeyRecord,
  partitionOf,
  sessionIdleKeyOf,
} from '../record-keys.ts'
import type { Reply } from '../reply.ts'
import { parseDedupSession } from '../sessions/session-record.ts'
import type { KvTransaction } from '../transaction.ts'
import { progressOf, writeProgress } from './move-progress.ts'
import { DISOWNED } from './recover-group.ts'
import { changeSlots, rangeOfMove } from './scope.ts'
import { type ImportRecords, Refusal } from './slot-command.ts'

/**
 * An import step reads at most this many more existing records than it imports. Any further records in its range need
 * another step.
 */
const SURPLUS_MAX = 256

/** Returns undefined if a record that it needs is not in memory. */
export function importRecords(transaction: KvTransaction, command: ImportRecords): Reply | undefined {
  const { move, epoch, sequence, bounds, records } = command
  const progress = progressOf(transaction, move)
  if (progress === undefined) return undefined
  const range = transaction.scope === null ? null : rangeOfMove(transaction.scope, move)
  if (range?.state !== 'receiving' || progress === null) return Refusal.wrongState
  if (epoch !== progress.epoch || sequence > progress.sequence + 1) return Refusal.wrongEpoch
  // A duplicate of an import that was already applied.
  if (sequence <= progress.sequence) return 'ok'
  const limit = records.length + SURPLUS_MAX
  const found =
    bounds === null
      ? readExistingKeys(transaction, records)
      : readExistingRange(transaction, { ...bounds, limit, bytesMax: existingBytesMax(transaction, records) })
  if (found === undefined) return undefined
  const { before, isAll } = found
  const counts = [...progress.counts]
  for (const { key, value } of records) {
    // Replacing a record requires its old value. Records that were not read are handled when the import is
    // repeated.
    if (found.isKnown(key)) putRaw(transaction, key, before.get(key) ?? null, value, counts)
    before.delete(key)
  }
  // Delete the remaining records, which do not exist in the source group.
  if (bounds !== null) for (const [key, value] of before) putRaw(transaction, key, value, null, counts)
  writeProgress(transaction, move, { ...progress, sequence: isAll ? sequence : progress.sequence, counts })
  return isAll ? 'ok' : Refusal.again
}

/** The existing records, as many as fit in the read budget and at least one. */
type Before = {
  readonly before: Map<ByteString, ByteString>
  readonly isKnown: (key: ByteString) => boolean
  readonly isAll: boolean
}

/** The limit exceeds the size of the imported records, so that a repeated import reads past those that it has already written. */
function existingBytesMax(
  { machineVersion, limits }: KvTransaction,
  records: ImportRecords['records'],
): number {
  if (machineVersion < FEATURE_VERSIONS.smallBatches) return limits.readBytesMax
  return records.reduce(
    (sum, { key, value }) => sum + key.length + (value?.length ?? 0),
    limits.batchBytesMax,
  )
}

function readExistingRange(transaction: KvTransaction, range: KeyRange): Before | undefined {
  const part = transaction.part(range)
  if (part === undefined) return undefined
  const { records, isTruncated } = part
  const isAll = !isTruncated && records.length < range.limit
  const last = records.at(-1)?.key ?? ''
  return {
    before: new Map(records.map(({ key, value }) => [key, value])),
    isKnown: (key) => isAll || key <= last,
    isAll,
  }
}

function readExistingKeys(transaction: KvTransaction, records: ImportRecords['records']): Before | undefined {
  const batch = readBatch(transaction, records, ({ key }) => {
    const value = transaction.get(key)
    return value === undefined ? undefined : { key, value }
  })
  if (batch === undefined) return undefined
  const read = new Set(batch.found.map(({ key }) => key))
  return {
    before: new Map(batch.found.flatMap(({ key, value }) => (value === null ? [] : [[key, value]]))),
    isKnown: (key) => read.has(key),
    isAll: batch.isAll,
  }
}

/**
 * Removes about `limit` records of slots that have moved to another group, and drops those slots from the scope once their
 * last record is removed. Returns the number removed, or `limit` if more work may remain.
 */
export function clearSlots(transaction: KvTransaction, limit: number): number | undefined {
  const { scope } = transaction
  const leaving = scope?.ranges.find(({ state }) => state === 'leaving')
  if (scope === null || leaving === undefined) return 0
  const { first, last } = leaving
  const databases = databasesAt(transaction.machineVersion)
  const data = dataRangesOfSlots(first, last, limit, databases)
  const ranges = [...data, ...companionRangesOfSlots(first, last, limit)]
  const bytesMax = transaction.limits.batchBytesMax
  const batch = readBatch(transaction, ranges, (range) => transaction.part({ ...range, bytesMax }))
  if (batch === undefined) return undefined
  const { found, isAll } = batch
  const records = found.flatMap((part) => part.records)
  const counts: number[] = []
  for (const { key, value } of records.slice(0, limit)) putRaw(transaction, key, value, null, counts)
  // The release of a move has already subtracted its keys.
  if (leaving.move === DISOWNED) transaction.adjustCounts(counts, 1)
  if (records.length > limit) return limit
  if (!isAll || found.some((part) => part.isTruncated || part.records.length === limit)) return limit
  transaction.changeScope(changeSlots(scope.ranges, first, last, null))
  // Reply with `limit` so that the leader calls again, because other ranges may also be in the `leaving` state.
  return limit
}

/** Adds the resulting change of the key counters to `counts`. */
function putRaw(
  transaction: KvTransaction,
  key: ByteString,
  before: ByteString | null,
  after: ByteString | null,
  counts: number[],
): void {
  if (before === after) return
  transaction.write(partitionOf(key), key, after, before)
  if (isKeyRecord(key)) {
    moveIndex(transaction, partitionOf(key), expiryIndexOf(key, before), expiryIndexOf(key, after))
    if (before !== null) count(counts, key, before, -1)
    if (after !== null) count(counts, key, after, 1)
  } else if (isDedupRecord(key))
    moveIndex(transaction, META_PARTITION, idleIndexOf(key, before), idleIndexOf(key, after))
}

function moveIndex(
  transaction: KvTransaction,
  partition: number,
  before: ByteString | null,
  after: ByteString | null,
): void {
  if (before === after) return
  if (before !== null) transaction.write(partition, before, null, '')
  if (after !== null) transaction.write(partition, after, '', null)
}

function expiryIndexOf(key: ByteString, stored: ByteString | null): ByteString | null {
  if (stored === null) return null
  const expireMs = recordDueMs(stored)
  return expireMs === NO_EXPIRY
    ? null
    : expiryIndexKey(expireMs, partitionOf(key), keyOfKeyRecord(key), databaseOfKeyRecord(key))
}

function idleIndexOf(key: ByteString, stored: ByteString | null): ByteString | null {
  return stored === null ? null : sessionIdleKeyOf(parseDedupSession(stored).indexedMs, key)
}

function count(counts: number[], key: ByteString, stored: ByteString, sign: 1 | -1): void {
  const record = recordOfStored(stored)
  assert(record.length > 0)
  if (isTombstoneRecord(record)) return
  countKey(counts, databaseOfKeyRecord(key), sign)
  countExpiry(counts, databaseOfKeyRecord(key), countedExpiryOfStored(stored), sign)
}
