/** The state of a key's record during one execution of a command (transaction.ts). */
import type { ByteString } from '../../base/bytes.ts'
import {
  countedExpiryOfStored,
  EXPIRY_COUNTED,
  flagsOfStored,
  isTombstoneRecord,
  LEAVES_TOMBSTONE,
  NO_EXPIRY,
  recordDueMs,
  recordExpireMs,
  recordOfStored,
  revisionOfStored,
} from './record.ts'

/** A key as the running command sees it; one object per key and execution. */
export type KeyEntry = {
  readonly key: ByteString
  readonly database: number
  readonly slot: number
  readonly recordKey: ByteString
  /** The stored record, even if it has expired. Null for a tombstone. */
  stored: ByteString | null
  /** The record, or null if it is absent or expired. */
  live: ByteString | null
  /** The expiry time of an absent key's tombstone; NO_EXPIRY if there is none. */
  tombstoneExpireMs: number
  leavesTombstone: boolean
  /** The expiry time that the expiry counters (key-counts.ts) include for this key, or NO_EXPIRY. */
  countedExpireMs: number
  /** The revision of the last change before this command; 0 if nothing is stored. */
  readonly revision: number
}

/** `bytes`: the value stored under `recordKey`. The caller clears `live` if the key has expired. */
export function makeKeyEntry(
  key: ByteString,
  database: number,
  slot: number,
  recordKey: ByteString,
  bytes: ByteString | null,
): KeyEntry {
  const record = bytes === null ? null : recordOfStored(bytes)
  const isTombstone = record !== null && isTombstoneRecord(record)
  const stored = isTombstone ? null : record
  return {
    key,
    database,
    slot,
    recordKey,
    stored,
    live: stored,
    tombstoneExpireMs: isTombstone ? recordExpireMs(record) : NO_EXPIRY,
    leavesTombstone: bytes !== null && (flagsOfStored(bytes) & LEAVES_TOMBSTONE) !== 0,
    countedExpireMs: bytes === null ? NO_EXPIRY : countedExpiryOfStored(bytes),
    revision: bytes === null ? 0 : revisionOfStored(bytes),
  }
}

export function trailerFlagsOf({ leavesTombstone, countedExpireMs }: KeyEntry): number {
  return (leavesTombstone ? LEAVES_TOMBSTONE : 0) | (countedExpireMs === NO_EXPIRY ? 0 : EXPIRY_COUNTED)
}

/** The time under which the expiry index lists the key's record or tombstone. */
export function expiryOf(entry: KeyEntry): number {
  return entry.stored === null ? entry.tombstoneExpireMs : recordDueMs(entry.stored)
}
