/**
 * The values of key and member records, as specified in docs/internals/formats/keyspace.md.
 *
 * A key's stored value is a record followed by a trailer. Records are read in place in their stored form, so
 * reading a string key allocates only slices. An unknown type, flag or version stops the process: it means
 * corruption that the checksums missed, or data of a newer version.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { readU32, readU64, u32Bytes, u64Bytes } from './record-keys.ts'

export const ValueType = { string: 1, hash: 2, list: 3, set: 4, sortedSet: 5, stream: 6, queue: 7 } as const
export type ValueType = (typeof ValueType)[keyof typeof ValueType]
export type AggregateType = Exclude<ValueType, typeof ValueType.string>
const { string: STRING, hash: HASH, queue: LAST_TYPE } = ValueType

/** A tombstone: the key does not exist, but a client watches it (docs/internals/design/watch.md). */
const TOMBSTONE = 0
const TYPE_MASK = 0x0f
const HAS_EXPIRY = 0x10
const HAS_FIELD_EXPIRY = 0x20
/** The current encoding. Encoding 0 had no trailers and was never released. */
const ENCODING = 0x40

/** The expiry of a key that has none. */
export const NO_EXPIRY = -1

export function recordType(record: ByteString): ValueType {
  const first = record.charCodeAt(0)
  const type = first & TYPE_MASK
  const known = TYPE_MASK | HAS_EXPIRY | (type === HASH ? HAS_FIELD_EXPIRY : 0)
  if ((first & ~known) !== ENCODING || type < STRING || type > LAST_TYPE) unknownFormat(first)
  return type as ValueType
}

// A separate function: building the message for every record would cost more than reading the record.
function unknownFormat(firstByte: number): never {
  assert.fail(`key record of another format, or of an unknown type: first byte ${firstByte}`)
}

export function recordExpireMs(record: ByteString): number {
  return record.charCodeAt(0) & HAS_EXPIRY ? readU64(record, 1) : NO_EXPIRY
}

export function hasFieldExpiry(record: ByteString): boolean {
  return (record.charCodeAt(0) & HAS_FIELD_EXPIRY) !== 0
}

/** The time at which the key ceases to exist: its own expiry, or that of a hash's last field. */
export function recordEndMs(record: ByteString): number {
  if (!hasFieldExpiry(record)) return recordExpireMs(record)
  return earlier(recordExpireMs(record), readU64(record, valueOffset(record) + 20) || NO_EXPIRY)
}

/** The time under which the expiry index lists the key: its own expiry or, if earlier, that of a hash's first field to expire. */
export function recordDueMs(record: ByteString): number {
  if (!hasFieldExpiry(record)) return recordExpireMs(record)
  return earlier(recordExpireMs(record), readU64(record, valueOffset(record) + 12))
}

function earlier(oneMs: number, otherMs: number): number {
  return oneMs === NO_EXPIRY || otherMs === NO_EXPIRY ? Math.max(oneMs, otherMs) : Math.min(oneMs, otherMs)
}

export function makeStringRecord(value: ByteString, expireMs: number): ByteString {
  return expireMs === NO_EXPIRY ? `\x41${value}` : `\x51${u64Bytes(expireMs)}${value}`
}

export function stringValue(record: ByteString): ByteString {
  return record.slice(valueOffset(record))
}

export function stringLength(record: ByteString): number {
  return record.length - valueOffset(record)
}

/** A tombstone, which holds the revision of an absent key until `expireMs`. */
export function makeTombstoneRecord(expireMs: number): ByteString {
  return String.fromCharCode(TOMBSTONE | ENCODING | HAS_EXPIRY) + u64Bytes(expireMs)
}

export function isTombstoneRecord(record: ByteString): boolean {
  return (record.charCodeAt(0) & TYPE_MASK) === TOMBSTONE
}

const TRAILER_BYTES = 8
const TWO_TO_32 = 0x1_0000_0000
export const LEAVES_TOMBSTONE = 0x01
/**
 * A trailer flag: the key's expiry is included in the expiry counters (key-counts.ts). Records from before version 3 do not
 * have it.
 */
export const EXPIRY_COUNTED = 0x02

/**
 * Appends the trailer of a key record. Every command that changes the key assigns a new revision, so equal
 * revisions mean no change. A flag says that the key was watched while absent, so that deleting it must leave
 * a tombstone.
 */
export function withTrailer(record: ByteString, revision: number, flags: number): ByteString {
  const bytes = u64Bytes(revision)
  return record + (flags === 0 ? bytes : String.fromCharCode(flags) + bytes.slice(1))
}

/** The stored value without its trailer. */
export function recordOfStored(stored: ByteString): ByteString {
  return stored.slice(0, -TRAILER_BYTES)
}

/** Does not allocate, because it runs for every key that a command touches. */
export function revisionOfStored(stored: ByteString): number {
  const at = trailerOffset(stored)
  // The trailer's first byte holds its flags.
  return (readU32(stored, at) & 0x00ff_ffff) * TWO_TO_32 + readU32(stored, at + 4)
}

export function flagsOfStored(stored: ByteString): number {
  const flags = stored.charCodeAt(trailerOffset(stored))
  assert((flags & ~(LEAVES_TOMBSTONE | EXPIRY_COUNTED)) === 0, 'trailer of a newer format')
  return flags
}

/** The expiry that the counters include for this stored record, or NO_EXPIRY. */
export function countedExpiryOfStored(stored: ByteString): number {
  return (flagsOfStored(stored) & EXPIRY_COUNTED) === 0 ? NO_EXPIRY : recordExpireMs(stored)
}

function trailerOffset(stored: ByteString): number {
  const at = stored.length - TRAILER_BYTES
  assert(at > 0, 'a key record without a trailer')
  return at
}

/** The version of an aggregate that consists of its key record alone. */
export const NO_MEMBERS = 0

/** The part of a hash's key record that describes its expiring fields. */
export type FieldExpiryRecord = {
  readonly firstMs: number
  /** NO_EXPIRY unless every field has an expiry. */
  readonly lastMs: number
  /** The next page number and the root of the field expiry tree. */
  readonly body: ByteString
}

export type AggregateRecord = {
  readonly version: number
  readonly count: number
  /** Inline fields, or tree roots. */
  readonly body: ByteString
  readonly fieldExpiry: FieldExpiryRecord | null
}

export function canBeEmpty(type: AggregateType): boolean {
  return type === ValueType.stream || type === ValueType.queue
}

export function makeAggregateRecord(
  type: AggregateType,
  collection: AggregateRecord,
  expireMs: number,
): ByteString {
  const { version, count, body, fieldExpiry } = collection
  assert(count > 0 || canBeEmpty(type), 'only a stream or a queue can be empty')
  const value = u64Bytes(version) + u32Bytes(count)
  if (fieldExpiry === null) return makeHeader(type, expireMs) + value + body
  const { firstMs, lastMs, body: tree } = fieldExpiry
  const times = u64Bytes(firstMs) + u64Bytes(lastMs === NO_EXPIRY ? 0 : lastMs)
  return makeHeader(type | HAS_FIELD_EXPIRY, expireMs) + value + times + u32Bytes(tree.length) + tree + body
}

function makeHeader(bits: number, expireMs: number): ByteString {
  return expireMs === NO_EXPIRY
    ? String.fromCharCode(bits | ENCODING)
    : String.fromCharCode(bits | ENCODING | HAS_EXPIRY) + u64Bytes(expireMs)
}

export function parseAggregate(record: ByteString): AggregateRecord {
  const at = valueOffset(record)
  const version = readU64(record, at)
  const count = readU32(record, at + 8)
  if (!hasFieldExpiry(record)) return { version, count, body: record.slice(at + 12), fieldExpiry: null }
  const end = at + 32 + readU32(record, at + 28)
  const fieldExpiry = {
    firstMs: readU64(record, at + 12),
    lastMs: readU64(record, at + 20) || NO_EXPIRY,
    body: record.slice(at + 32, end),
  }
  return { version, count, body: record.slice(end), fieldExpiry }
}

/**
 * The version under which the value's member records are stored. NO_MEMBERS for a string, or for an aggregate without member
 * records.
 */
export function memberVersion(record: ByteString): number {
  return recordType(record) === STRING ? NO_MEMBERS : readU64(record, valueOffset(record))
}

/** The same value with another expiry. */
export function withExpiry(record: ByteString, expireMs: number): ByteString {
  const bits = recordType(record) | (record.charCodeAt(0) & HAS_FIELD_EXPIRY)
  return makeHeader(bits, expireMs) + record.slice(valueOffset(record))
}

export function makeMember(value: ByteString, expireMs: number = NO_EXPIRY): ByteString {
  return expireMs === NO_EXPIRY ? `\x00${value}` : `\x10${u64Bytes(expireMs)}${value}`
}

export function memberValue(member: ByteString): ByteString {
  assert((member.charCodeAt(0) & ~HAS_EXPIRY) === 0, 'member of a newer format')
  return member.slice(valueOffset(member))
}

/** A member record encodes its expiry in the same way as a key record. */
export function memberExpireMs(member: ByteString): number {
  return recordExpireMs(member)
}

function valueOffset(record: ByteString): number {
  return record.charCodeAt(0) & HAS_EXPIRY ? 9 : 1
}
