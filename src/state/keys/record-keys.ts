/**
 * The keys of all records, as specified in docs/internals/formats/keyspace.md. Only this file knows prefixes
 * and offsets. The parsers see only this state machine's own records, so a malformed key means a bug or
 * corruption and fails an assertion.
 */

import assert from 'node:assert/strict'
import { FIRST_BUCKET_SLOT, SLOT_END, slotOfShard } from '../../base/buckets.ts'
import type { ByteString } from '../../base/bytes.ts'
import { SLOT_COUNT } from '../../base/ids.ts'
import { type KeyRange, META_PARTITION, META_PREFIX } from '../../base/machine.ts'
import { SHARD_ID_BYTES } from '../../base/shard.ts'
import { DATABASE_COUNT } from './keyspace/databases.ts'
import type { Lane } from './outbox/outbox-command.ts'
import { SCRIPT_SLOT } from './script/script-names.ts'
import { hashKey } from './slot.ts'

/** The first byte of a key record's key, indexed by database. All of these prefixes sort before member records. */
const KEY_PREFIXES = 'dABCDEFGHIJKLMNO'
const MEMBER_PREFIX = 'm'
const EXPIRY_PREFIX = 'x'
const GARBAGE_PREFIX = 'g'
const SESSION_PREFIX = `${META_PREFIX}s`
const REPLY_PREFIX = `${META_PREFIX}r`
const IDLE_PREFIX = `${META_PREFIX}t`
const SHARD_PREFIX = `${META_PREFIX}w`
const OUTBOX_PREFIX = `${META_PREFIX}b`
const SCRIPT_PREFIX = `${META_PREFIX}l`

export const VERSION_COUNTER_KEY: ByteString = `${META_PREFIX}v`

const KEY_COUNT_KEYS = Array.from({ length: DATABASE_COUNT }, (_, database) =>
  database === 0 ? `${META_PREFIX}c` : `${META_PREFIX}c${String.fromCharCode(database)}`,
)
const EXPIRY_COUNTS_KEYS = KEY_COUNT_KEYS.map(
  (_, database) => `${META_PREFIX}e${String.fromCharCode(database)}`,
)
/** A flag in the slot field of an expiry index key, set if a database byte follows. */
const HAS_DATABASE = 0x8000

const MOVE_PREFIX = `${META_PREFIX}i`
export const SLOTS_RESUMED_KEY: ByteString = `${META_PREFIX}o`
export const MOVE_FLOOR_KEY: ByteString = `${META_PREFIX}j`

export const SESSION_ID_BYTES = 16
const KEY_RECORD_HEADER_BYTES = 7
const TWO_TO_32 = 0x1_0000_0000

const SLOT_BYTES: readonly ByteString[] = Array.from({ length: SLOT_COUNT + 1 }, (_, slot) =>
  String.fromCharCode(slot >>> 8, slot & 0xff),
)

/** Encodes a slot number, or the upper bound of a range of key slots or buckets. */
function slotBytes(slot: number): ByteString {
  if (slot >= FIRST_BUCKET_SLOT && slot <= SLOT_END) return String.fromCharCode(slot >>> 8, slot & 0xff)
  const bytes = SLOT_BYTES[slot]
  return bytes ?? assert.fail(`not a slot: ${slot}`)
}

export function u64Bytes(value: number): ByteString {
  if (!(Number.isSafeInteger(value) && value >= 0)) notUnsigned(value)
  const high = Math.floor(value / TWO_TO_32)
  return String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 0xff,
    (high >>> 8) & 0xff,
    high & 0xff,
    (value >>> 24) & 0xff,
    (value >>> 16) & 0xff,
    (value >>> 8) & 0xff,
    value & 0xff,
  )
}

export function u32Bytes(value: number): ByteString {
  if (value >>> 0 !== value) notUnsigned(value)
  return String.fromCharCode(value >>> 24, (value >>> 16) & 0xff, (value >>> 8) & 0xff, value & 0xff)
}

// A separate function: building the message for every number would cost more than encoding the number.
function notUnsigned(value: number): never {
  assert.fail(`unsigned integer out of range for its length: ${value}`)
}

export function readU16(bytes: ByteString, at: number): number {
  assert(at + 2 <= bytes.length, 'record ends within a u16')
  return (bytes.charCodeAt(at) << 8) | bytes.charCodeAt(at + 1)
}

export function readU32(bytes: ByteString, at: number): number {
  assert(at + 4 <= bytes.length, 'record ends within a u32')
  return uncheckedU32(bytes, at)
}

export function readU64(bytes: ByteString, at: number): number {
  assert(at + 8 <= bytes.length, 'record ends within a u64')
  const value = uncheckedU32(bytes, at) * TWO_TO_32 + uncheckedU32(bytes, at + 4)
  assert(Number.isSafeInteger(value), 'u64 exceeds 2^53')
  return value
}

function uncheckedU32(bytes: ByteString, at: number): number {
  return (
    ((bytes.charCodeAt(at) << 24) |
      (bytes.charCodeAt(at + 1) << 16) |
      (bytes.charCodeAt(at + 2) << 8) |
      bytes.charCodeAt(at + 3)) >>>
    0
  )
}

/** The partition of any record of this state machine. */
export function partitionOf(recordKey: ByteString): number {
  const prefix = recordKey[0]
  if (prefix === META_PREFIX) return META_PARTITION
  if (prefix === EXPIRY_PREFIX) return readU16(recordKey, 9) & ~HAS_DATABASE
  assert(
    isKeyRecord(recordKey) || prefix === MEMBER_PREFIX || prefix === GARBAGE_PREFIX,
    'unknown record kind',
  )
  return readU16(recordKey, 1)
}

export function keyCountKey(database: number): ByteString {
  return KEY_COUNT_KEYS[database] as ByteString
}

export function expiryCountsKey(database: number): ByteString {
  return EXPIRY_COUNTS_KEYS[database] as ByteString
}

export function keyRecordKey(slot: number, hash: number, key: ByteString, database = 0): ByteString {
  const head = String.fromCharCode(
    KEY_PREFIXES.charCodeAt(database),
    slot >>> 8,
    slot & 0xff,
    hash >>> 24,
    (hash >>> 16) & 0xff,
    (hash >>> 8) & 0xff,
    hash & 0xff,
  )
  return head + key
}

/** The user key of a key record. */
export function keyOfKeyRecord(recordKey: ByteString): ByteString {
  assert(isKeyRecord(recordKey) && recordKey.length >= KEY_RECORD_HEADER_BYTES)
  return recordKey.slice(KEY_RECORD_HEADER_BYTES)
}

/** The database of a key record, or -1 for any other record. */
export function databaseOfKeyRecord(recordKey: ByteString): number {
  return KEY_PREFIXES.indexOf(recordKey[0] as string)
}

/** The prefix of all key records in the database of a key record; null for any other record. The high byte of a slot follows it. */
export function databasePrefixOf(recordKey: ByteString): ByteString | null {
  return isKeyRecord(recordKey) ? recordKey.charAt(0) : null
}

/** slot · 2^32 + hash: the key's position in SCAN order. */
export function positionOfKeyRecord(recordKey: ByteString): number {
  assert(isKeyRecord(recordKey) && recordKey.length >= KEY_RECORD_HEADER_BYTES)
  return readU16(recordKey, 1) * TWO_TO_32 + readU32(recordKey, 3)
}

export const SCAN_POSITION_END = SLOT_COUNT * TWO_TO_32

/** The slot of a SCAN position. Returns SLOT_COUNT for the end position. */
export function slotOfScanPosition(position: number): number {
  return Math.floor(position / TWO_TO_32)
}

export function scanPositionOfSlot(slot: number): number {
  assert(slot >= 0 && slot <= SLOT_COUNT)
  return slot * TWO_TO_32
}

export function keyRecordRange(from: number, to: number, limit: number, database = 0): KeyRange {
  assert(from >= 0 && from <= to && to <= SCAN_POSITION_END)
  return { from: keyRecordBound(from, database), to: keyRecordBound(to, database), limit }
}

function keyRecordBound(position: number, database: number): ByteString {
  return (
    KEY_PREFIXES.charAt(database) +
    slotBytes(Math.floor(position / TWO_TO_32)) +
    u32Bytes(position % TWO_TO_32)
  )
}

/** The common prefix of all members of one version of an aggregate. */
export function memberPrefix(slot: number, version: number): ByteString {
  return MEMBER_PREFIX + slotBytes(slot) + u64Bytes(version)
}

/** The `memberPrefix` of a member key. Does not check that the key is one. */
export function prefixOfMember(recordKey: ByteString): ByteString {
  return recordKey.slice(0, MEMBER_KEY_HEADER_BYTES - 4)
}

/** Members are ordered by the hash of their field, so that HSCAN's cursor can be a number. */
export function memberKey(prefix: ByteString, field: ByteString): ByteString {
  return prefix + u32Bytes(hashKey(field)) + field
}

const MEMBER_KEY_HEADER_BYTES = 15

export function fieldOfMemberKey(recordKey: ByteString): ByteString {
  assert(recordKey.startsWith(MEMBER_PREFIX) && recordKey.length >= MEMBER_KEY_HEADER_BYTES)
  return recordKey.slice(MEMBER_KEY_HEADER_BYTES)
}

export function pageKey(prefix: ByteString, page: number): ByteString {
  return `${prefix}p${u64Bytes(page)}`
}

/** Whether the key has the form of a tree page key. In rare cases a member key also matches. */
function looksLikePage(key: ByteString): boolean {
  return key.length === 20 && key.startsWith(MEMBER_PREFIX) && key.startsWith('p\0\0', 11)
}

/** Whether a command may look the record up without knowing that it exists: a key or a member, but not a page. */
export function mayBeAbsent(key: ByteString): boolean {
  return key.startsWith(MEMBER_PREFIX) ? !looksLikePage(key) : isKeyRecord(key)
}

/** The page keys up to `distance` numbers away, nearest first. None if the key does not look like that of a page. */
export function* pageKeysAround(key: ByteString, distance: number): Generator<ByteString, void> {
  if (!looksLikePage(key)) return
  const [prefix, page] = [key.slice(0, 11), readU64(key, 12)]
  for (let step = 1; step <= distance; step++) {
    yield pageKey(prefix, page + step)
    if (step <= page) yield pageKey(prefix, page - step)
  }
}

/** The bounds of the records that map the members of a sorted set to their scores. */
export function scoreIndexBounds(prefix: ByteString): {
  readonly prefix: ByteString
  readonly end: ByteString
} {
  return { prefix: `${prefix}i`, end: `${prefix}j` }
}

export const MEMBER_POSITION_END = TWO_TO_32

export function memberRange(slot: number, version: number, limit: number): KeyRange {
  const [from, to] = [memberPrefix(slot, version), memberPrefix(slot, version + 1)]
  return { from, to, limit, partition: slot }
}

const EXPIRY_TREE_OFFSET = 2 ** 52

/** The version under which a hash stores the pages of its field expiry tree, outside the range of its members. */
export function expiryTreeVersion(version: number): number {
  return version + EXPIRY_TREE_OFFSET
}

/** The aggregate version of a member key or member range bound; null for any other key. */
export function versionOfMemberKey(key: ByteString): number | null {
  return key.startsWith(MEMBER_PREFIX) ? readU64(key, 3) % EXPIRY_TREE_OFFSET : null
}

export function expiryIndexKey(
  expireMs: number,
  slot: number,
  key: ByteString,
  database: number,
): ByteString {
  const place =
    database === 0 ? slotBytes(slot) : String.fromCharCode((slot | HAS_DATABASE) >>> 8, slot & 0xff, database)
  return EXPIRY_PREFIX + u64Bytes(expireMs) + place + key
}

/** The index records with `expireMs <= timeMs`, the oldest first. */
export function expiryIndexRange(timeMs: number, limit: number): KeyRange {
  return { from: EXPIRY_PREFIX, to: EXPIRY_PREFIX + u64Bytes(timeMs + 1), limit }
}

/** The range that yields the earliest expiry. */
export function firstExpiryRange(): KeyRange {
  return expiryIndexRange(Number.MAX_SAFE_INTEGER - 1, 1)
}

export function timeOfExpiryIndex(indexKey: ByteString): number {
  assert(indexKey.startsWith(EXPIRY_PREFIX))
  return readU64(indexKey, EXPIRY_PREFIX.length)
}

export function keyOfExpiryIndex(indexKey: ByteString): ByteString {
  assert(indexKey.startsWith(EXPIRY_PREFIX) && indexKey.length >= 11)
  return indexKey.slice(databaseOfExpiryIndex(indexKey) === 0 ? 11 : 12)
}

export function databaseOfExpiryIndex(indexKey: ByteString): number {
  return (readU16(indexKey, 9) & HAS_DATABASE) === 0 ? 0 : indexKey.charCodeAt(11)
}

export function garbageKey(slot: number, version: number): ByteString {
  return GARBAGE_PREFIX + slotBytes(slot) + u64Bytes(version)
}

export function garbageRange(limit: number): KeyRange {
  return { from: GARBAGE_PREFIX, to: 'h', limit }
}

/** Marks a page and its descendants as garbage. It sorts right after the garbage record of the whole version. */
export function garbagePageKey(slot: number, version: number, page: number): ByteString {
  return garbageKey(slot, version) + u64Bytes(page)
}

export function garbagePageRange(slot: number, version: number, limit: number): KeyRange {
  return { from: garbagePageKey(slot, version, 0), to: garbageKey(slot, version + 1), limit }
}

type Garbage = { readonly slot: number; readonly version: number; readonly page: number | null }

export function parseGarbageKey(key: ByteString): Garbage {
  assert(key.startsWith(GARBAGE_PREFIX) && (key.length === 11 || key.length === 19))
  return {
    slot: readU16(key, 1),
    version: readU64(key, 3),
    page: key.length === 11 ? null : readU64(key, 11),
  }
}

export function sessionKey(slot: number, id: ByteString): ByteString {
  assert(id.length === SESSION_ID_BYTES, 'a session id has 16 bytes')
  return SESSION_PREFIX + slotBytes(slot) + id
}

export function sessionReplyKey(slot: number, id: ByteString, sequence: number): ByteString {
  assert(id.length === SESSION_ID_BYTES, 'a session id has 16 bytes')
  return REPLY_PREFIX + slotBytes(slot) + id + u64Bytes(sequence)
}

/** The keys of all reply records. */
export const SESSION_REPLY_KEYS = { from: REPLY_PREFIX, to: `${META_PREFIX}s` } as const

export function sessionIdleKey(activeMs: number, slot: number, id: ByteString): ByteString {
  assert(id.length === SESSION_ID_BYTES, 'a session id has 16 bytes')
  return IDLE_PREFIX + u64Bytes(activeMs) + slotBytes(slot) + id
}

/** The idle index range of the sessions last indexed at or before `timeMs`, longest idle first. */
export function sessionIdleRange(timeMs: number, limit: number): KeyRange {
  return { from: IDLE_PREFIX, to: IDLE_PREFIX + u64Bytes(timeMs + 1), limit }
}

export function parseSessionIdleKey(key: ByteString): { readonly slot: number; readonly id: ByteString } {
  assert(key.startsWith(IDLE_PREFIX) && key.length === 12 + SESSION_ID_BYTES)
  return { slot: readU16(key, 10), id: key.slice(12) }
}

/** The idle index key of the session record `key`, indexed at `indexedMs`. */
export function sessionIdleKeyOf(indexedMs: number, key: ByteString): ByteString {
  assert(isDedupRecord(key))
  return sessionIdleKey(indexedMs, readU16(key, 2), key.slice(4))
}

export function isKeyRecord(key: ByteString): boolean {
  return databaseOfKeyRecord(key) !== -1
}

export function isDedupRecord(key: ByteString): boolean {
  return key.startsWith(SESSION_PREFIX)
}

export function moveProgressKey(move: number): ByteString {
  return MOVE_PREFIX + u64Bytes(move)
}

/** The progress records of the moves with a number less than `below`. */
export function moveProgressRange(below: number, limit: number): KeyRange {
  return { from: MOVE_PREFIX, to: moveProgressKey(below), limit }
}

/** Scripts and functions belong to one slot, and move with it. `kind` is one letter. */
export function scriptKey(kind: string, name: ByteString): ByteString {
  return SCRIPT_PREFIX + slotBytes(SCRIPT_SLOT) + kind + name
}

/** The common prefix of all records of a shard. */
export function shardPrefix(shard: ByteString): ByteString {
  assert(shard.length === SHARD_ID_BYTES, 'a shard id has 10 bytes')
  return SHARD_PREFIX + slotBytes(slotOfShard(shard)) + shard
}

/** The records of all shards. */
export const SHARD_RECORDS: Pick<KeyRange, 'from' | 'to'> = { from: SHARD_PREFIX, to: `${META_PREFIX}x` }

/** The length of the key's `shardPrefix`, or null if the record belongs to no shard. */
export function shardPrefixLengthOf(key: ByteString): number | null {
  return key.startsWith(SHARD_PREFIX) ? SHARD_PREFIX.length + 2 + SHARD_ID_BYTES : null
}

function outboxPrefix(slot: number, kind: string): ByteString {
  return OUTBOX_PREFIX + slotBytes(slot) + kind
}

export function laneKey({ bucket, queueSlot }: Lane): ByteString {
  return outboxPrefix(bucket, 'h') + slotBytes(queueSlot)
}

export function messageKey({ bucket, queueSlot }: Lane, sequence: number): ByteString {
  return outboxPrefix(bucket, 'm') + slotBytes(queueSlot) + u64Bytes(sequence)
}

/** The messages of a lane after a sequence, followed by those of the bucket's later lanes. */
export function messageRange(lane: Lane, after: number, limit: number): KeyRange {
  return { from: messageKey(lane, after + 1), to: outboxPrefix(lane.bucket, 'n'), limit }
}

export function parseMessageKey(key: ByteString): readonly [queueSlot: number, sequence: number] {
  return [readU16(key, 5), readU64(key, 7)]
}

export function receiptKey(bucket: number, job: ByteString): ByteString {
  return outboxPrefix(bucket, 'j') + job
}

export function cursorKey({ bucket, queueSlot }: Lane): ByteString {
  return outboxPrefix(queueSlot, 'c') + slotBytes(bucket)
}

export function repliesKey({ bucket, queueSlot }: Lane, sequence: number): ByteString {
  return outboxPrefix(queueSlot, 'r') + slotBytes(bucket) + u64Bytes(sequence)
}

const VALUE_PREFIXES = [MEMBER_PREFIX, GARBAGE_PREFIX] as const
const SESSION_PREFIXES = [SESSION_PREFIX, REPLY_PREFIX] as const
/** The prefixes of metadata that migrates with its slot. */
const COMPANION_PREFIXES = [OUTBOX_PREFIX, ...SESSION_PREFIXES, SHARD_PREFIX, SCRIPT_PREFIX]
/** The prefixes that are followed by a slot number. They cover all records that migrate with a slot, except derived ones. */
const SLOT_PREFIXES = [...KEY_PREFIXES.split(''), ...VALUE_PREFIXES, ...COMPANION_PREFIXES]

/** The user data of the slots from `first` to `last`. The slots' state hash covers these ranges. */
export function dataRangesOfSlots(
  first: number,
  last: number,
  limit: number,
  databases: readonly number[],
): readonly KeyRange[] {
  const keyPrefixes = databases.map((database) => KEY_PREFIXES.charAt(database))
  return rangesOfSlots([...keyPrefixes, ...VALUE_PREFIXES], first, last, limit)
}

/** The deduplication sessions, shards, scripts and outbox records of these slots. The slots' state hash does not cover them. */
export function companionRangesOfSlots(first: number, last: number, limit: number): readonly KeyRange[] {
  return rangesOfSlots(COMPANION_PREFIXES, first, last, limit)
}

function rangesOfSlots(
  prefixes: readonly ByteString[],
  first: number,
  last: number,
  limit: number,
): readonly KeyRange[] {
  return prefixes.map((prefix) => ({
    from: prefix + slotBytes(first),
    to: prefix + slotBytes(last + 1),
    limit,
  }))
}

/** The slot of a record that migrates with its slot; null for any other record. */
export function slotOfMovingRecord(key: ByteString): number | null {
  const prefix = SLOT_PREFIXES.find((candidate) => key.startsWith(candidate))
  return prefix === undefined ? null : readU16(key, prefix.length)
}

/** The last job ID of a slot. It is a member record, so that it migrates with the slot; no aggregate has members of version 0. */
export function jobCounterKey(slot: number): ByteString {
  return `${memberPrefix(slot, 0)}j`
}
