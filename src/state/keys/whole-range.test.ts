import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type KeyRange, type KeyValue, partOf, type RangePart } from '../../base/machine.ts'
import { KV_MACHINE_VERSION } from './machine.ts'
import { KvTransaction } from './transaction.ts'
import { PAGES_MAX, readAll } from './whole-range.ts'

const PAGE_RECORDS = 16
const LIMITS = { maxValueBytes: 1, readBytesMax: 1_000_000, batchBytesMax: 1_000 }
const RANGE = { from: 'a', to: 'b', limit: 1 }

/** Serves ranges over `recordCount` records once they have been requested, and counts the fetch rounds. */
function readWithRounds(recordCount: number, expectedCount: number) {
  const records: KeyValue[] = Array.from({ length: recordCount }, (_, index) => ({
    key: `a${String(index).padStart(6, '0')}${'\0'.repeat(index % 3)}`,
    value: String(index),
  }))
  const known = new Map<string, RangePart>()
  const nameOf = (range: KeyRange) => JSON.stringify(range)
  const view = { get: () => null, range: (range: KeyRange) => known.get(nameOf(range)) }
  for (let rounds = 0; ; rounds++) {
    const context = { timeMs: 0, seed: 0, machineVersion: KV_MACHINE_VERSION, scope: '' }
    const transaction = new KvTransaction(view, context, 0, LIMITS)
    const found = readAll(transaction, RANGE, expectedCount, PAGE_RECORDS)
    if (found !== undefined) return { found, rounds, records }
    for (const range of transaction.need().ranges) {
      const inRange = records.filter(({ key }) => key >= range.from && key < range.to)
      known.set(nameOf(range), partOf(inRange, range))
    }
  }
}

test('every record of a range is read exactly once, regardless of the expected count', () => {
  for (const recordCount of [0, 1, 15, 16, 17, 31, 32, 33, 200]) {
    for (const expectedCount of [0, 16, 1_000]) {
      const { found, rounds, records } = readWithRounds(recordCount, expectedCount)
      assert.deepEqual(found, records)
      assert.equal(rounds, Math.floor(recordCount / PAGE_RECORDS) + 1)
    }
  }
})

test('a range with too many pages is rejected instead of exceeding the limit on fetch rounds', () => {
  assert.equal(readWithRounds(PAGES_MAX * PAGE_RECORDS, 0).found, null)
  assert.notEqual(readWithRounds(PAGES_MAX * PAGE_RECORDS - 1, 0).found, null)
})
