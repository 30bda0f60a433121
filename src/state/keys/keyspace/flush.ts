/**
 * FLUSHALL and FLUSHDB. Dropping all data records takes constant time, so FLUSHDB does that when the other databases are
 * empty. Otherwise it deletes key by key, and refuses a database that is too large for one command.
 */

import { isBucketSlot } from '../../../base/buckets.ts'
import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { KeyValue } from '../../../base/machine.ts'
import { SYNTAX_ERROR } from '../errors.ts'
import { isTombstoneRecord, recordExpireMs } from '../record.ts'
import {
  expiryIndexKey,
  keyOfKeyRecord,
  keyRecordRange,
  partitionOf,
  SCAN_POSITION_END,
} from '../record-keys.ts'
import { error, OK, type Reply } from '../reply.ts'
import { NOTHING_YET, writeProgress } from '../slots/move-progress.ts'
import type { KvTransaction } from '../transaction.ts'
import { databasesAt } from './databases.ts'

const FLUSH_KEYS_MAX = 10_000
/** Limits the search for tombstones of watched keys that a flush makes in the selected database and in database 0. */
const TOMBSTONE_SEARCH = { records: 256, bytes: 256 * 1024 }

/**
 * The error for a FLUSHDB that is too large for one command. Nothing was deleted. Outside a transaction, the gateway then
 * deletes the keys in batches.
 */
export const FLUSH_TOO_LARGE = error(
  `ERR while other databases hold keys, FLUSHDB in a transaction or script deletes at most ${FLUSH_KEYS_MAX} keys ` +
    'of 32 MiB together: send it on its own',
)

export function flushAll(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  return hasValidOption(args) ? clear(transaction) : SYNTAX_ERROR
}

export function flushDatabase(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  if (!hasValidOption(args)) return SYNTAX_ERROR
  const others = databasesAt(transaction.machineVersion).filter((other) => other !== transaction.database)
  const counts = others.map((database) => transaction.keyCount(database))
  if (counts.includes(undefined)) return undefined
  return counts.every((count) => count === 0) ? clear(transaction) : deleteEach(transaction)
}

/** The flush is always immediate, so ASYNC and SYNC mean the same. */
function hasValidOption(args: readonly ByteString[]): boolean {
  const option = args[1]?.toLowerCase()
  return args.length === 1 || (args.length === 2 && (option === 'async' || option === 'sync'))
}

function clear(transaction: KvTransaction): Reply | undefined {
  const tombstones = findTombstones(transaction)
  if (transaction.isWaiting) return undefined
  transaction.clearData()
  for (const { database, key, value } of tombstones) {
    const slot = partitionOf(key)
    transaction.write(slot, key, value, null)
    transaction.write(
      slot,
      expiryIndexKey(recordExpireMs(value), slot, keyOfKeyRecord(key), database),
      '',
      null,
    )
  }
  // The flush also deleted the records that incoming migrations of key slots had imported, so reset their progress.
  for (const { state, move, first } of transaction.scope?.ranges ?? [])
    if (state === 'receiving' && !isBucketSlot(first)) writeProgress(transaction, move, NOTHING_YET)
  return OK
}

/**
 * Finds the tombstones to preserve: a flush does not change an absent key, so a WATCH of that key should stay valid. The
 * search is bounded, and a missed tombstone only aborts the watcher's EXEC.
 */
function findTombstones(transaction: KvTransaction): readonly (KeyValue & { readonly database: number })[] {
  if (transaction.machineVersion < FEATURE_VERSIONS.databases) return []
  return [...new Set([0, transaction.database])].flatMap((database) => {
    const range = keyRecordRange(0, SCAN_POSITION_END, TOMBSTONE_SEARCH.records, database)
    const found = transaction.part({ ...range, bytesMax: TOMBSTONE_SEARCH.bytes })?.records ?? []
    return found
      .filter(({ key, value }) => isTombstoneRecord(value) && transaction.isHere(partitionOf(key)))
      .map((record) => ({ ...record, database }))
  })
}

function deleteEach(transaction: KvTransaction): Reply | undefined {
  const count = transaction.keyCount()
  if (count === undefined) return undefined
  if (count > FLUSH_KEYS_MAX) return FLUSH_TOO_LARGE
  // Read twice the key limit, because the range also holds tombstones and the records of migrating slots.
  const range = keyRecordRange(0, SCAN_POSITION_END, 2 * FLUSH_KEYS_MAX, transaction.database)
  const part = transaction.part({ ...range, bytesMax: transaction.limits.batchBytesMax })
  if (part === undefined) return undefined
  if (part.isTruncated || part.records.length === range.limit) return FLUSH_TOO_LARGE
  const served = part.records.filter(({ key }) => transaction.isHere(partitionOf(key)))
  const entries = transaction.openAll(served.map(({ key }) => keyOfKeyRecord(key)))
  if (entries === undefined) return undefined
  for (const entry of entries) transaction.removeRecord(entry)
  return OK
}
