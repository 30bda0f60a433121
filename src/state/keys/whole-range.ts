/**
 * Reads a range that may be too large for one read (KEYS, HGETALL).
 *
 * A large standalone query runs as an incremental scan (`beginWalk`): the host feeds it the range in pages and does other work in
 * between. A command in a log entry (a write, or part of a transaction) must run without yielding. Its
 * records are read in as few fetch rounds as possible, normally one, and a read-only command is refused if it
 * would stall the group.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type { Found, KeyRange, KeyValue, WalkSource } from '../../base/machine.ts'
import { error, type Reply } from './reply.ts'
import type { KvTransaction, KvWalk } from './transaction.ts'

/** A read of at least this many records runs as an incremental scan. For fewer records, a single page is cheaper. */
export const LONG_READ_RECORDS = 2_000
/** The record limit of one reply, which is built in memory as a whole, as in Redis. */
const LONG_READ_RECORDS_MAX = 16_000_000
const LONG_READ_BYTES_MAX = 512 * 1024 * 1024
/** The heap overhead of an element of a reply. */
const ELEMENT_BYTES = 64

/** The maximum number of records that one command of a transaction or script may read without yielding. */
function transactionReadRecordsMax(machineVersion: number): number {
  return machineVersion < FEATURE_VERSIONS.largeCommands ? 10_000 : 250_000
}

const TOO_LONG = error(
  `ERR the answer has more than ${LONG_READ_RECORDS_MAX} elements or ${LONG_READ_BYTES_MAX} bytes: ` +
    'read it in parts, with SCAN or HSCAN',
)

function tooLongInTransaction(recordsMax: number): Reply {
  return error(
    `ERR a command of a transaction reads at most ${recordsMax} keys or fields: ` +
      'send it outside of MULTI, or read in parts with SCAN or HSCAN',
  )
}

/** The maximum number of records in one range read. */
const PAGE_RECORDS_MAX = 1_048_576
/** The page limit of one command, below the host's limit on fetch rounds. */
export const PAGES_MAX = 48

/**
 * Reads all records of a range of about `expectedCount` records, choosing the read limit itself. Null if
 * there are too many for one command.
 */
export function readAll(
  transaction: KvTransaction,
  range: KeyRange,
  expectedCount: number,
  pageRecordsMax: number = PAGE_RECORDS_MAX,
): readonly KeyValue[] | null | undefined {
  // The limit is a power of two, so that a count that grows between fetch rounds rarely changes the requested range.
  let limit = 16
  while (limit <= expectedCount && limit * 2 <= pageRecordsMax) limit *= 2
  const pages: (readonly KeyValue[])[] = []
  let from = range.from
  for (let page = 0; page < PAGES_MAX; page++) {
    const records = transaction.range({ ...range, from, limit })
    if (records === undefined) return undefined
    pages.push(records)
    if (records.length < limit) return pages.length === 1 ? records : pages.flat()
    // The smallest key after the last one.
    from = `${(records[records.length - 1] as KeyValue).key}\x00`
  }
  return null
}

/** Whether a query should read this many records with an incremental scan, which yields between pages. */
export function isLongRead({ walks }: KvTransaction, records: number): boolean {
  return walks === 'all' || (walks === 'long' && records >= LONG_READ_RECORDS)
}

/**
 * Passes every record of a range of about `expectedCount` records to `take`, which returns the bytes that it retains.
 * `finish` then builds the reply. In an incremental scan, `finish` may return undefined to be called again.
 */
export function answerRange(
  transaction: KvTransaction,
  range: KeyRange,
  expectedCount: number,
  take: (record: KeyValue) => number,
  finish: () => Reply | undefined,
): Reply | undefined {
  if (isLongRead(transaction, expectedCount)) {
    return transaction.beginWalk(makeWalk(range, take, finish))
  }
  const recordsMax = transactionReadRecordsMax(transaction.machineVersion)
  if (expectedCount > recordsMax) return tooLongInTransaction(recordsMax)
  const records = readAll(transaction, range, expectedCount)
  if (records === undefined) return undefined
  if (records === null) return tooLongInTransaction(recordsMax)
  for (const record of records) take(record)
  return finishNow(finish)
}

/**
 * For computation without reads: `finish` builds the reply in one or more calls. In a standalone query with
 * `isLong`, each call gets its own event loop turn.
 */
export function answerInParts(
  transaction: KvTransaction,
  isLong: boolean,
  finish: () => Reply | undefined,
): Reply | undefined {
  if (transaction.walks === 'none' || !isLong) return finishNow(finish)
  return transaction.beginWalk({ source: { kind: 'nothing' }, take: () => {}, finish })
}

function finishNow(finish: () => Reply | undefined): Reply {
  let reply = finish()
  while (reply === undefined) reply = finish()
  return reply
}

function makeWalk(
  { from, to }: KeyRange,
  take: (record: KeyValue) => number,
  finish: () => Reply | undefined,
): KvWalk {
  return limited({ kind: 'range', from, to }, finish, ({ key, value }) => {
    assert(value !== null, 'a range returned an absent record')
    return take({ key, value })
  })
}

/** Creates an incremental scan that aborts once `take` has retained more than the reply limit. */
function limited(
  source: WalkSource,
  finish: () => Reply | undefined,
  take: (record: Found) => number,
): KvWalk {
  let elements = 0
  let bytes = 0
  const isTooLong = (): boolean => elements > LONG_READ_RECORDS_MAX || bytes > LONG_READ_BYTES_MAX
  return {
    source,
    heldBytes: () => bytes + elements * ELEMENT_BYTES,
    take: (page) => {
      if (isTooLong()) return
      for (const record of page) {
        const kept = take(record)
        if (kept > 0) elements += 1
        bytes += kept
      }
    },
    finish: () => (isTooLong() ? TOO_LONG : finish()),
  }
}

/**
 * Passes the stored value of each record key to `take`, in order; `take` returns the bytes that it retains.
 * Use only if `isLongRead`. The keys are generated lazily.
 */
export function walkKeys(
  transaction: KvTransaction,
  recordKeys: Iterator<ByteString>,
  take: (stored: ByteString | null) => number,
  finish: () => Reply | undefined,
): undefined {
  return transaction.beginWalk(
    limited({ kind: 'keys', keys: recordKeys }, finish, ({ value }) => take(value)),
  )
}
