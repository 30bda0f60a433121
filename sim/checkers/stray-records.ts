/**
 * Finds leaked records in a data group: records of slots that the group does not own, and parts of write deduplication
 * sessions that expiry would never delete. Sessions last a day and a run lasts a minute, so sessions may remain, but each
 * must be able to expire.
 */
import type { ByteString } from '../../src/base/bytes.ts'
import { SLOT_COUNT } from '../../src/base/ids.ts'
import { META_PARTITION } from '../../src/base/machine.ts'
import {
  isDedupRecord,
  parseSessionIdleKey,
  partitionOf,
  sessionIdleKeyOf,
  sessionReplyKey,
  slotOfMovingRecord,
} from '../../src/state/keys/record-keys.ts'
import { parseDedupSession } from '../../src/state/keys/sessions/session-record.ts'
import { rangeOfSlot, type Scope } from '../../src/state/keys/slots/scope.ts'

/** The key prefixes of session records: see docs/internals/formats/keyspace.md, "Sessions". */
const REPLY_PREFIX = '\0r'
const IDLE_PREFIX = '\0t'

/** `records` are all records of one replica, by state machine key. Throws on the first stray or missing one. */
export function checkNoStrayRecords(
  group: number,
  scope: Scope,
  records: ReadonlyMap<ByteString, ByteString>,
): void {
  const report = (what: string, key: ByteString): never => {
    throw new Error(`group ${group} ${what}: ${JSON.stringify(key)}`)
  }
  const listed = new Set<ByteString>()
  const found: ByteString[] = []
  for (const [key, value] of records) {
    const slot = slotOfRecord(key)
    const state =
      slot === null || slot === SLOT_COUNT || scope.serves[slot] === 1
        ? 'serving'
        : rangeOfSlot(scope, slot)?.state
    if (state === undefined) report(`keeps a record of slot ${slot}, which it does not own`, key)
    // Skip a slot that is moving, because its records are copied and deleted incrementally.
    if (state === 'leaving' || state === 'receiving') continue
    if (isDedupRecord(key)) for (const part of partsOfSession(key, value)) listed.add(part)
    else if (key.startsWith(REPLY_PREFIX) || key.startsWith(IDLE_PREFIX)) found.push(key)
  }
  for (const key of found) if (!listed.delete(key)) report('keeps a record that belongs to no session', key)
  for (const key of listed) report('lacks a record of a session', key)
}

/** Null for a group-wide record, and `SLOT_COUNT` for a session of keyless commands. */
function slotOfRecord(key: ByteString): number | null {
  if (key.startsWith(IDLE_PREFIX)) return parseSessionIdleKey(key).slot
  const partition = partitionOf(key)
  return partition === META_PARTITION ? slotOfMovingRecord(key) : partition
}

/** The keys of a session's expiry index entry, and of the replies that are too long to store inline. */
function partsOfSession(key: ByteString, value: ByteString): readonly ByteString[] {
  const { indexedMs, runs } = parseDedupSession(value)
  const idleKey = sessionIdleKeyOf(indexedMs, key)
  const { slot, id } = parseSessionIdleKey(idleKey)
  const replies = runs
    .filter(({ reply }) => reply === '')
    .flatMap(({ first, length }) => Array.from({ length }, (_, at) => sessionReplyKey(slot, id, first + at)))
  return [idleKey, ...replies]
}
