/**
 * SCAN and KEYS, which iterate over the key records in the order (slot, hash, key).
 *
 * A cursor is the start position of the next call; no state is kept between calls
 * (docs/internals/formats/keyspace.md, "SCAN's cursor").
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { KeyRange, KeyValue } from '../../../base/machine.ts'
import { BACKGROUND_BATCH_BYTES_MAX } from '../command-limits.ts'
import { INVALID_CURSOR, NOT_AN_INTEGER, SYNTAX_ERROR } from '../errors.ts'
import { parseInteger } from '../numbers/integers.ts'
import {
  keyOfKeyRecord,
  keyRecordRange,
  partitionOf,
  positionOfKeyRecord,
  SCAN_POSITION_END,
  scanPositionOfSlot,
} from '../record-keys.ts'
import type { ErrorReply, Reply } from '../reply.ts'
import { replyBytes } from '../reply-size.ts'
import type { KvTransaction } from '../transaction.ts'
import { typeName } from '../types/generic/generic.ts'
import { answerRange, LONG_READ_RECORDS } from '../whole-range.ts'
import { matchesEverything, matchesGlob, slotOfPattern } from './glob.ts'

const COUNT_DEFAULT = 10
/** COUNT is a hint; one call reads at most this many records. */
const COUNT_MAX = 5_000
/** A bound on the keys with the same slot and hash, never reached in practice. */
const SAME_HASH_MAX = 16_000_000
/**
 * RANDOMKEY reads pages of records until it finds an unexpired key. These constants limit the page size and the number of
 * pages.
 */
const RANDOM_PAGE_RECORDS = 32
const RANDOM_PAGES_MAX = 16
const RANDOM_PAGE_BYTES = 1024 * 1024
/** A KEYS query over more data than this runs as an incremental scan. */
const KEYS_PAGE_BYTES = 2 * 1024 * 1024
/** A Redis cursor has 64 bits, so a longer text is invalid. */
const CURSOR_DIGITS_MAX = 20
const CURSOR_MAX = 0xffff_ffff_ffff_ffffn

type ScanOptions = {
  readonly count: number
  readonly pattern: ByteString | null
  readonly type: string | null
  readonly withValues: boolean
}

/** `args[1]` is the cursor, and options start at `optionsAt`. Keys at or beyond `end` belong to another group. */
export function scanKeys(
  transaction: KvTransaction,
  args: readonly ByteString[],
  optionsAt: number,
  end: number,
): Reply | undefined {
  assert(end > 0 && end <= SCAN_POSITION_END)
  const cursor = parseCursor(args[1] as ByteString)
  if (cursor === null) return INVALID_CURSOR
  const options = parseScanOptions(args, optionsAt, 'keys')
  if ('kind' in options) return options
  const [first, last] = positionsOf(transaction, options.pattern)
  const [from, to] = [Math.max(cursor, first), Math.min(end, last)]
  const after = end >= last ? 0 : Math.max(end, first)
  if (from >= to) return [String(after), []]
  // Every node scans for queues in the background, and must leave the memory to its clients.
  const isDiscovery = options.type === 'queue' && transaction.walks !== 'none'
  const page = readPositions(
    transaction,
    options.count,
    positionOfKeyRecord,
    (limit) => keyRecordRange(from, to, limit, transaction.database),
    isDiscovery ? BACKGROUND_BATCH_BYTES_MAX : undefined,
  )
  if (page === undefined) return undefined
  const keys = page.records.filter((record) => isWanted(transaction, record, options)).map(keyOf)
  return [String(page.next ?? after), keys]
}

export function allKeys(transaction: KvTransaction, pattern: ByteString): Reply | undefined {
  const count = transaction.keyCount()
  if (count === undefined) return undefined
  const options = {
    count,
    pattern: matchesEverything(pattern) ? null : pattern,
    type: null,
    withValues: false,
  }
  const keys: ByteString[] = []
  const take = (record: KeyValue): number => {
    if (!isWanted(transaction, record, options)) return 0
    const key = keyOf(record)
    keys.push(key)
    return replyBytes(key)
  }
  const [from, to] = positionsOf(transaction, pattern)
  const range = keyRecordRange(from, to, LONG_READ_RECORDS, transaction.database)
  const isQuery = transaction.walks !== 'none'
  if (to - from < SCAN_POSITION_END || (isQuery && count < LONG_READ_RECORDS)) {
    // Keys are not counted per slot. Most slots fit in one page, and need neither an incremental scan nor the transaction limit.
    const { batchBytesMax } = transaction.limits
    const part = transaction.part({
      ...range,
      bytesMax: isQuery ? Math.min(batchBytesMax, KEYS_PAGE_BYTES) : batchBytesMax,
    })
    if (part === undefined) return undefined
    if (part.records.length < range.limit && !part.isTruncated) {
      part.records.forEach(take)
      return keys
    }
  }
  // An incremental scan drops the values after each page.
  return answerRange(transaction, range, isQuery ? LONG_READ_RECORDS : count, take, () => keys)
}

/** The positions [from, to) of the keys that a pattern can match. */
function positionsOf(transaction: KvTransaction, pattern: ByteString | null): readonly [number, number] {
  // Sessions store the reply of a logged command, so all replicas must compute the same cursor.
  const mayNarrow = transaction.walks !== 'none' || transaction.machineVersion >= FEATURE_VERSIONS.patternSlot
  const slot = mayNarrow && pattern !== null ? slotOfPattern(pattern) : null
  return slot === null ? [0, SCAN_POSITION_END] : [scanPositionOfSlot(slot), scanPositionOfSlot(slot + 1)]
}

/** An unexpired key near a position chosen by the seed; null if none is found nearby. */
export function randomKey(transaction: KvTransaction): Reply | undefined {
  const start = Math.floor((transaction.seed / 0x1_0000_0000) * SCAN_POSITION_END)
  assert(start >= 0 && start < SCAN_POSITION_END)
  const search = (from: number, to: number): ByteString | null | undefined =>
    firstLiveKey(transaction, keyRecordRange(from, to, RANDOM_PAGE_RECORDS, transaction.database))
  const behind = search(start, SCAN_POSITION_END)
  if (behind !== null || start === 0) return behind
  return search(0, start)
}

function firstLiveKey(transaction: KvTransaction, range: KeyRange): ByteString | null | undefined {
  let from = range.from
  for (let page = 0; page < RANDOM_PAGES_MAX; page++) {
    const part = transaction.part({ ...range, from, bytesMax: RANDOM_PAGE_BYTES })
    if (part === undefined) return undefined
    const { records, isTruncated } = part
    const live = records.find(
      (record) => transaction.isVisible(record.value) && transaction.isHere(partitionOf(record.key)),
    )
    if (live !== undefined) return keyOf(live)
    const last = records.at(-1)
    if (last === undefined || (records.length < range.limit && !isTruncated)) return null
    from = `${last.key}\x00`
  }
  return null
}

/**
 * Reads about `count` records, fewer if they are large. Records with the same cursor position are always returned together.
 * `next` is null at the end.
 */
export function readPositions(
  transaction: KvTransaction,
  count: number,
  positionOf: (recordKey: ByteString) => number,
  rangeOf: (limit: number) => KeyRange,
  pageBytes: number = Number.POSITIVE_INFINITY,
): { readonly records: readonly KeyValue[]; readonly next: number | null } | undefined {
  let bytesMax = Math.min(pageBytes, transaction.limits.batchBytesMax)
  for (let limit = count + 1; ; limit *= 2, bytesMax *= 2) {
    assert(limit <= SAME_HASH_MAX, 'too many keys have the same hash')
    const part = transaction.part({ ...rangeOf(limit), bytesMax })
    if (part === undefined) return undefined
    const { records, isTruncated } = part
    if (records.length < limit && !isTruncated) return { records, next: null }
    // The enclosing transaction has deleted every record that was read.
    if (records.length === 0) continue
    // More records with the last position may lie beyond the limit, so leave that position for the next call. If it is the only
    // position found, read again with a larger limit.
    let complete = records.length - 1
    const last = positionOf((records[complete] as KeyValue).key)
    while (complete > 0 && positionOf((records[complete - 1] as KeyValue).key) === last) complete--
    if (complete > 0) return { records: records.slice(0, complete), next: last }
  }
}

function isWanted(transaction: KvTransaction, record: KeyValue, options: ScanOptions): boolean {
  if (options.pattern !== null && !matchesGlob(options.pattern, keyOf(record))) return false
  if (!transaction.isVisible(record.value) || !transaction.isHere(partitionOf(record.key))) return false
  return options.type === null || typeName(record.value) === options.type
}

function keyOf(record: KeyValue): ByteString {
  return keyOfKeyRecord(record.key)
}

/** Accepts what C's strtoul accepts, as Redis does. A cursor beyond the last position means the end. */
export function parseCursor(text: ByteString): number | null {
  const first = text[0]
  const isSigned = first === '-' || first === '+'
  const digits = isSigned ? text.slice(1) : text
  if (isSigned && digits.length === 0) return null
  let significantFrom = 0
  while (digits[significantFrom] === '0') significantFrom++
  const significant = digits.slice(significantFrom)
  for (let index = 0; index < significant.length; index++) {
    const byte = significant.charCodeAt(index)
    if (byte < 0x30 || byte > 0x39) return null
  }
  if (significant.length === 0) return 0
  if (significant.length > CURSOR_DIGITS_MAX || BigInt(significant) > CURSOR_MAX) return null
  if (first === '-') return SCAN_POSITION_END
  return Math.min(Number(significant), SCAN_POSITION_END)
}

export function parseScanOptions(
  args: readonly ByteString[],
  from: number,
  what: 'keys' | 'fields' | 'members',
): ScanOptions | ErrorReply {
  let withValues = true
  let count = COUNT_DEFAULT
  let pattern: ByteString | null = null
  let type: string | null = null
  for (let index = from; index < args.length; index += 2) {
    const option = (args[index] as ByteString).toLowerCase()
    const value = args[index + 1]
    if (option === 'novalues' && what === 'fields') {
      withValues = false
      index--
      continue
    }
    if (value === undefined) return SYNTAX_ERROR
    if (option === 'count') {
      const parsed = parseInteger(value)
      if (parsed === null) return NOT_AN_INTEGER
      if (parsed < 1) return SYNTAX_ERROR
      count = Math.min(Number(parsed), COUNT_MAX)
    } else if (option === 'match') {
      pattern = matchesEverything(value) ? null : value
    } else if (option === 'type' && what === 'keys') {
      type = value.toLowerCase()
    } else {
      return SYNTAX_ERROR
    }
  }
  return { count, pattern, type, withValues }
}
