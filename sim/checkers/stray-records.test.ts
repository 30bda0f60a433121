import assert from 'node:assert/strict'
import { test } from 'node:test'
import { slotOf } from '../../src/kv/slot.ts'
import { scopeFoundedWith } from '../../src/kv/slots/scope.ts'
import { createKvClient } from '../../test/support/kv-client.ts'
import { checkNoStrayRecords } from './stray-records.ts'

const SLOT = slotOf('key')
const OWNER = scopeFoundedWith([[SLOT, SLOT]])

/** Of a key that expires, and of a session with a long reply; only those whose keys match. */
function recordsLike(wanted: RegExp): ReadonlyMap<string, string> {
  const client = createKvClient()
  const session = { id: 'i'.repeat(16), startedMs: client.timeMs, sequence: 1, lowestUnacknowledged: 1 }
  client.call('set', 'key', 'v'.repeat(1_000))
  client.log(['getex', 'key', 'ex', '100'], session)
  return new Map(client.host.records().flatMap(({ key, value }) => (wanted.test(key) ? [[key, value]] : [])))
}

test('what a machine writes is not stray', () => {
  checkNoStrayRecords(1, OWNER, recordsLike(/^/))
})

test('each kind of record is found where its slot is not', () => {
  for (const kind of [/^d/, /^x/, /^\0s/, /^\0r/, /^\0t/])
    assert.throws(
      () => checkNoStrayRecords(1, scopeFoundedWith([]), recordsLike(kind)),
      /does not have/,
      String(kind),
    )
})

test('a session and its parts are there together, or not at all', () => {
  for (const alone of [/^\0r/, /^\0t/])
    assert.throws(() => checkNoStrayRecords(1, OWNER, recordsLike(alone)), /belongs to no session/)
  for (const incomplete of [/^\0[sr]/, /^\0[st]/])
    assert.throws(() => checkNoStrayRecords(1, OWNER, recordsLike(incomplete)), /lacks a record/)
})
