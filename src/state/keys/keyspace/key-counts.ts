/**
 * The counters behind DBSIZE and INFO keyspace. Each database has four: its keys, its keys with an expiry, and the sum of
 * those expiry times in two parts, so that the sum stays an exact integer.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import type { KeyCounter } from '../../../base/machine.ts'
import { NO_EXPIRY } from '../record.ts'
import { databaseOfKeyRecord, expiryCountsKey, keyCountKey, readU64, u64Bytes } from '../record-keys.ts'

/** Four counters, or changes to them, per database in order. Missing elements are 0. */
export type KeyCounts = readonly number[]

export type DatabaseCounts = {
  readonly keys: number
  readonly expiring: number
  /** The sum of the expiry times, in Unix milliseconds; approximate above 2^53. */
  readonly expirySumMs: number
}

/** Returns null for an absent record and undefined for one that is not in memory. */
type ReadRecord = (key: ByteString) => ByteString | null | undefined

const PER_DATABASE = 4
const EXPIRY_COUNTERS = 3
const LOW_PART = 2 ** 24
/** The cap on an expiry time in the sum (the year 2527). Later times are clamped to it, which bounds the sum. */
const COUNTED_EXPIRY_MS_MAX = 2 ** 44

export function countKey(counts: number[], database: number, change: number): void {
  add(counts, database * PER_DATABASE, change)
}

export function countExpiry(counts: number[], database: number, expireMs: number, sign: 1 | -1): void {
  if (expireMs === NO_EXPIRY) return
  const counted = Math.min(expireMs, COUNTED_EXPIRY_MS_MAX)
  const at = database * PER_DATABASE
  add(counts, at + 1, sign)
  add(counts, at + 2, sign * Math.floor(counted / LOW_PART))
  add(counts, at + 3, sign * (counted % LOW_PART))
}

export function addCounts(counts: number[], changes: KeyCounts, sign: 1 | -1): void {
  for (const [at, change] of changes.entries()) add(counts, at, sign * change)
}

function add(counts: number[], at: number, change: number): void {
  while (counts.length <= at) counts.push(0)
  counts[at] = (counts[at] as number) + change
}

/** Passes each changed record to `write`. Skips a record that is not in memory: `read` records the miss. */
export function storeCounts(
  changes: KeyCounts,
  read: ReadRecord,
  write: (key: ByteString, value: ByteString) => void,
): void {
  const update = (key: ByteString, first: number, count: number): void => {
    let isChanged = false
    for (let at = first; at < first + count; at++) isChanged ||= (changes[at] ?? 0) !== 0
    if (!isChanged) return
    const stored = read(key)
    if (stored === undefined) return
    let value = ''
    for (let at = 0; at < count; at++) {
      const after: number = counterOf(stored, at) + (changes[first + at] ?? 0)
      assert(after >= 0, 'a key counter would become negative')
      value += u64Bytes(after)
    }
    write(key, value)
  }
  for (let database = 0; database * PER_DATABASE < changes.length; database++) {
    update(keyCountKey(database), database * PER_DATABASE, 1)
    update(expiryCountsKey(database), database * PER_DATABASE + 1, EXPIRY_COUNTERS)
  }
}

/** Undefined if a record is not in memory. */
export function readCounts(read: ReadRecord, database: number): DatabaseCounts | undefined {
  const [keys, expiries] = [read(keyCountKey(database)), read(expiryCountsKey(database))]
  if (keys === undefined || expiries === undefined) return undefined
  return {
    keys: counterOf(keys, 0),
    expiring: counterOf(expiries, 0),
    expirySumMs: counterOf(expiries, 1) * LOW_PART + counterOf(expiries, 2),
  }
}

/** The counter of the keys with a `databasePrefixOf`; null for any other prefix. */
export function keyCounterOf(prefix: ByteString): KeyCounter | null {
  const database = databaseOfKeyRecord(prefix)
  return database === -1 ? null : { key: keyCountKey(database), decode: decodeKeyCount }
}

function decodeKeyCount(stored: ByteString | null): number {
  return counterOf(stored, 0)
}

function counterOf(stored: ByteString | null, index: number): number {
  return stored === null ? 0 : readU64(stored, index * 8)
}
