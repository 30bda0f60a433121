import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeColumn, makeField } from '../../test/support/vector/arbitrary-rows.ts'
import type { ViewReply, ViewRequest } from '../server/vector/collections/view-messages.ts'
import { DataType } from '../vector/schema.ts'
import { SearchSlots } from './search-slots.ts'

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

test('a plain search round-trips through a slot, and any other request is rejected', () => {
  const slots = new SearchSlots()
  assert(slots.writeSearch(5, 'shard\xff', PLAIN, -Infinity))
  const checkCancelled = (): void => {}
  assert.deepEqual(new SearchSlots(slots.buffer).readSearch(5, checkCancelled), {
    shard: 'shard\xff',
    request: PLAIN,
    sinceSeconds: -Infinity,
    checkCancelled,
  })
  const others: readonly ViewRequest[] = [
    { ...PLAIN, choice: { ...choice, values: new Map([['low', 1]]) } },
    { ...PLAIN, choice: { ...choice, partitions: [] } },
    { ...PLAIN, choice: { ...choice, expression: 'x'.repeat(40_000) } },
    { ...PLAIN, queryCount: 3 },
    { ...PLAIN, bounds: { radius: 1, rangeFilter: null } },
    { ...PLAIN, groupBy: { field: 102, size: 1, isStrict: false } },
    { ...PLAIN, sparse: { offsets: [0, 1], bm25: null } },
    { ...PLAIN, expiry: { field: 103, nowMs: 5 } },
    { kind: 'count', choice },
  ]
  for (const request of others) assert.equal(slots.writeSearch(0, 'shard', request, 0), false)
  assert.equal(slots.writeSearch(4_000, 'shard', PLAIN, 0), false)
})

test('hits round-trip through a slot and stay valid after its reuse, and oversized results are rejected', () => {
  const slots = new SearchSlots()
  const key = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
  const replyOf = (count: number): ViewReply => {
    const ids = Array.from({ length: count }, (_, row) => BigInt(row + count))
    const rows = { count, columns: new Map([[key.id, makeColumn(key, ids)]]) }
    return { kind: 'hits', counts: [count], scores: Float32Array.from(ids, Number), rows }
  }
  const replies = [0, 3, 3_000, 1].map(replyOf)
  assert.deepEqual(
    replies.map((reply) => slots.writeHits(1, reply) && slots.readHits(1)),
    replies,
  )
  assert.equal(slots.writeHits(1, replyOf(6_000)), false)
  assert.equal(slots.writeHits(1, { kind: 'refused', message: 'no' }), false)
})
