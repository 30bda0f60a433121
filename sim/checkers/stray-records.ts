/**
 * Records of a group of keys that nothing would ever remove: those of slots that it does not have, and parts of sessions
 * that their expiry would not find. A session lasts a day and a run a minute, so sessions are left; but none for ever.
 */
import type { ByteString } from '../../src/base/bytes.ts'
import { SLOT_COUNT } from '../../src/base/ids.ts'
import { META_PARTITION } from '../../src/base/machine.ts'
import {
  isSessionRecord,
  parseSessionIdleKey,
  partitionOf,
  sessionIdleKeyOf,
  sessionReplyKey,
  slotOfMovingRecord,
} from '../../src/kv/record-keys.ts'
import { parseSession } from '../../src/kv/session-record.ts'
import { rangeOfSlot, type Scope } from '../../src/kv/slots/scope.ts'

/** docs/internals/formats/keyspace.md, "Sessions". */
const REPLY_PREFIX = '\0r'
const IDLE_PREFIX = '\0t'

/** `records`: all of one replica, by the machine's keys. Throws, naming the first that is stray or missing. */
export function checkNoStrayRecords(
  group: number,
  scope: Scope,
  records: ReadonlyMap<ByteString, ByteString>,
): void {
  const complain = (what: string, key: ByteString): never => {
    throw new Error(`group ${group} ${what}: ${JSON.stringify(key)}`)
  }
  const listed = new Set<ByteString>()
  const found: ByteString[] = []
  for (const [key, value] of records) {
    const slot = slotOfRecord(key)
    const state = slot === null || slot === SLOT_COUNT ? 'serving' : rangeOfSlot(scope, slot)?.state
    if (state === undefined) complain(`keeps a record of slot ${slot}, which it does not have`, key)
    // These come and go bit by bit.
    if (state === 'leaving' || state === 'receiving') continue
    if (isSessionRecord(key)) for (const part of partsOfSession(key, value)) listed.add(part)
    else if (key.startsWith(REPLY_PREFIX) || key.startsWith(IDLE_PREFIX)) found.push(key)
  }
  for (const key of found) if (!listed.delete(key)) complain('keeps a record that belongs to no session', key)
  for (const key of listed) complain('lacks a record of a session', key)
}

/** Null: it is about the whole group. `SLOT_COUNT`: of a session of commands without keys. */
function slotOfRecord(key: ByteString): number | null {
  if (key.startsWith(IDLE_PREFIX)) return parseSessionIdleKey(key).slot
  const partition = partitionOf(key)
  return partition === META_PARTITION ? slotOfMovingRecord(key) : partition
}

/** Its entry in the index by which it expires, and the replies that are too long to stand in it. */
function partsOfSession(key: ByteString, value: ByteString): readonly ByteString[] {
  const { indexedMs, runs } = parseSession(value)
  const idleKey = sessionIdleKeyOf(indexedMs, key)
  const { slot, id } = parseSessionIdleKey(idleKey)
  const replies = runs
    .filter(({ reply }) => reply === '')
    .flatMap(({ first, length }) => Array.from({ length }, (_, at) => sessionReplyKey(slot, id, first + at)))
  return [idleKey, ...replies]
}
