/**
 * Reads a range that may be larger than one read should be (KEYS, HGETALL).
 *
 * A query that stands alone is a walk as soon as there is much to read: the host shows it the range in
 * pages, with other work between them. What belongs to an entry of the log, because it writes or stands
 * in a transaction, must run at once: its records are read in as few rounds of the machine contract as
 * possible, normally one, and commands that only read are refused where that would hold up everybody.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import type { Found, KeyRange, KeyValue, WalkSource } from '../base/machine.ts'
import { error, type Reply } from './reply.ts'
import type { KvTransaction, KvWalk } from './transaction.ts'
import { LARGE_COMMANDS_VERSION } from './transaction-limits.ts'

/** From here on a walk; below, one page costs less. */
export const LONG_READ_RECORDS = 2_000
/** Of one answer: it is built in memory as a whole, as in Redis. */
const LONG_READ_RECORDS_MAX = 16_000_000
const LONG_READ_BYTES_MAX = 512 * 1024 * 1024

/** The records that one command of a transaction or script may read without yielding. */
function transactionReadRecordsMax(machineVersion: number): number {
  return machineVersion < LARGE_COMMANDS_VERSION ? 10_000 : 250_000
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

/** Records of one range read. */
const PAGE_RECORDS_MAX = 1_048_576
/** Pages of one command: below the rounds the host allows. */
export const PAGES_MAX = 48

/**
 * All records of a range of about `expectedCount` records (its limit is ours to choose). Null when
 * there are too many for one command.
 */
export function readAll(
  transaction: KvTransaction,
  range: KeyRange,
  expectedCount: number,
  pageRecordsMax: number = PAGE_RECORDS_MAX,
): readonly KeyValue[] | null | undefined {
  // A power of two, so that a count that grows between two rounds seldom asks for another range.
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

/** Whether it is better to look at so many records of a query a few at a time. */
export function isLongRead({ walks }: KvTransaction, records: number): boolean {
  return walks === 'all' || (walks === 'long' && records >= LONG_READ_RECORDS)
}

/**
 * Shows every record of a range of about `expectedCount` records to `take`, which says how many bytes of it it keeps; the
 * reply is what `finish` then makes of them. Of a walk `finish` may return undefined, to be called again.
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
 * For work without reading: the reply is what `finish` makes in one or more calls. Of a query that stands alone
 * each of them has a turn of its own, where `isLong`.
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
    assert(value !== null, 'a range has no records that are not there')
    return take({ key, value })
  })
}

/** A walk that is given up once `take` has kept more than an answer may have. */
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
 * Shows what is stored under each of many record keys to `take`, in their order; it says how many bytes it keeps. Only for what
 * `isLongRead`; the keys are made as they are needed.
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
