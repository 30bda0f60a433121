import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeColumn, makeField } from '../../test/support/tables/arbitrary-rows.ts'
import type { ViewReply, ViewRequest } from '../server/views/view-messages.ts'
import { DataType } from '../state/tables/columns/schema.ts'
import { ReadSlots } from './read-slots.ts'

const choice = { expression: 'name == "é\u{1F600}\uD800"', values: new Map(), partitions: null }
const sizes = { field: 101, queryCount: 1, limit: 3, expansion: 64, fields: [102, 70_000] }
const PLAIN: ViewRequest = {
  kind: 'search',
  choice,
  metric: 'IP',
  queries: Uint8Array.of(1, 2, 3),
  bounds: null,
  groupBy: null,
  ...sizes,
}

test('a small read round-trips through a slot, and a large one is rejected', () => {
  const slots = new ReadSlots()
  const checkCancelled = (): void => {}
  const values = new Map(Object.entries({ low: 0.1, ids: [1, 2n ** 62n], text: '{"int64":"1"}', is: true }))
  const small: readonly ViewRequest[] = [
    PLAIN,
    { kind: 'keys', keys: makeColumn(makeField(100, 'id', DataType.int64), [-1n, 2n ** 62n]), fields: [101] },
    { ...PLAIN, bounds: { radius: 1, rangeFilter: null } },
    { ...PLAIN, queryCount: 3 },
    { ...PLAIN, choice: { ...choice, values: new Map([['low', [Number.NaN]]]) } },
    { ...PLAIN, choice: { ...choice, values, partitions: [] } },
    { ...PLAIN, groupBy: { field: 102, size: 1, isStrict: false } },
    { ...PLAIN, sparse: { offsets: [0, 1], bm25: null } },
    { kind: 'count', choice, expiry: { field: 103, nowMs: 5 } },
    { kind: 'query', choice, fields: [], limit: Number.MAX_SAFE_INTEGER, explain: true },
  ]
  for (const request of small) {
    const read = { shard: 'shard\0\xff', request, sinceSeconds: -Infinity, checkCancelled }
    assert(slots.writeRequest(5, read.shard, request, read.sinceSeconds))
    assert.deepEqual(new ReadSlots(slots.buffer).readRequest(5, checkCancelled), read)
  }
  const others: readonly ViewRequest[] = [
    { ...PLAIN, choice: { ...choice, expression: '値'.repeat(33_000) } },
    { ...PLAIN, queries: new Uint8Array(65_536) },
  ]
  for (const request of others) assert.equal(slots.writeRequest(0, 'shard', request, 0), false)
  assert.equal(slots.writeRequest(4_000, 'shard', PLAIN, 0), false)
})

test('every field of a forwarded read round-trips through a slot', () => {
  const request: ViewRequest = {
    kind: 'forwarded',
    shard: 'shard',
    read: '\0\xff',
    number: 1,
    related: ['shard', 'child'],
    snapshot: { id: 'a', step: 'read', database: 'b', name: 'c', fingerprint: 'd' },
    nowMs: 5,
    clockOffsetMs: 6,
    resultBytesMax: 7,
    client: 8,
    isBrief: true,
  }
  const slots = new ReadSlots()
  assert(slots.writeRequest(0, '', request, 0))
  assert.deepEqual(slots.readRequest(0, () => {}).request, request)
})

test('an answered read round-trips through a slot, with the plan of a slow scan if it has one', () => {
  const slots = new ReadSlots()
  const answered = {
    kind: 'answered',
    result: '\0\xff',
    shapeKey: 'search',
    count: 2,
    rowsExamined: 3,
  } as const
  const plan = { access: 'scan', indexes: [], rowsExamined: 3, unindexed: ['a'], fields: ['a'] } as const
  for (const reply of [{ ...answered, plan }, answered]) {
    assert(slots.writeReply(1, reply))
    assert.deepEqual(slots.readReply(1), reply)
  }
})

test('hits and rows round-trip through a slot and stay valid after its reuse, and oversized results are rejected', () => {
  const slots = new ReadSlots()
  const key = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
  const replyOf = (count: number): ViewReply => {
    const ids = Array.from({ length: count }, (_, row) => BigInt(row + count))
    const rows = { count, columns: new Map([[key.id, makeColumn(key, ids)]]) }
    if (count === 2) return { kind: 'rows', rows }
    return { kind: 'hits', counts: [count], scores: Float32Array.from(ids, Number), rows }
  }
  const replies = [0, 3, 3_000, 2, 1].map(replyOf)
  assert.deepEqual(
    replies
      .map((reply) => slots.writeReply(1, reply) && slots.readReply(1))
      .map((reply) => structuredClone(reply)),
    replies,
  )
  const plan = { access: 'scan', indexes: [], rowsExamined: 2, unindexed: [] } as const
  assert.equal(slots.writeReply(1, { ...replyOf(2), plan }), false)
  assert.equal(slots.writeReply(1, { ...replyOf(3), counts: [1, 2] } as ViewReply), false)
  assert.equal(slots.writeReply(1, replyOf(6_000)), false)
  assert.equal(slots.writeReply(1, { kind: 'refused', message: 'no' }), false)
})

test('grouped counts round-trip through a slot, unless they are too many', () => {
  const slots = new ReadSlots()
  const values = [null, true, 0.5, 2n ** 62n, 'é\u{1F600}']
  const reply: ViewReply = {
    kind: 'groups',
    groups: values.map((value, at) => [value, at]),
    rowsExamined: 10,
  }
  assert(slots.writeReply(3, reply))
  assert.deepEqual(slots.readReply(3), reply)
  const groups = Array.from({ length: 10_000 }, (_, value) => [value, 1] as const)
  assert.equal(slots.writeReply(3, { kind: 'groups', groups }), false)
})
