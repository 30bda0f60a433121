import assert from 'node:assert/strict'
import { test } from 'node:test'
import { slotOf } from '../../src/state/keys/slot.ts'
import { bootstrapScope } from '../../src/state/keys/slots/scope.ts'
import { createKvClient } from '../../test/support/kv-client.ts'
import { checkNoStrayRecords } from './stray-records.ts'

const SLOT = slotOf('key')
const OWNER = bootstrapScope([[SLOT, SLOT]])

/** The records of an expiring key and of a session with a long reply, filtered by key. */
function recordsLike(wanted: RegExp): ReadonlyMap<string, string> {
  const client = createKvClient()
  const session = { id: 'i'.repeat(16), startedMs: client.timeMs, sequence: 1, lowestUnacknowledged: 1 }
  client.call('set', 'key', 'v'.repeat(1_000))
  client.log(['getex', 'key', 'ex', '100'], session)
  return new Map(client.host.records().flatMap(({ key, value }) => (wanted.test(key) ? [[key, value]] : [])))
}

test('records that the state machine writes are not stray', () => {
  checkNoStrayRecords(1, OWNER, recordsLike(/^/))
})

test('every kind of record is reported in a group that does not own its slot', () => {
  for (const kind of [/^d/, /^x/, /^\0s/, /^\0r/, /^\0t/])
    assert.throws(
      () => checkNoStrayRecords(1, bootstrapScope([]), recordsLike(kind)),
      /does not own/,
      String(kind),
    )
})

test("a session's records must all be present, or all absent", () => {
  for (const alone of [/^\0r/, /^\0t/])
    assert.throws(() => checkNoStrayRecords(1, OWNER, recordsLike(alone)), /belongs to no session/)
  for (const incomplete of [/^\0[sr]/, /^\0[st]/])
    assert.throws(() => checkNoStrayRecords(1, OWNER, recordsLike(incomplete)), /lacks a record/)
})
