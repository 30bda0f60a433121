import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeColumn, makeField } from '../../test/support/vector/arbitrary-rows.ts'
import type { ViewReply, ViewRequest } from '../server/vector/collections/view-messages.ts'
import { DataType } from '../vector/schema.ts'
import { packReply, packRequest, unpackReply, unpackRequest } from './packed-searches.ts'

test('a plain search is packed, and every search arrives unchanged', () => {
  const choice = { expression: 'id > 1', values: new Map(), partitions: [4] }
  const sizes = { field: 101, queryCount: 2, limit: 3, expansion: 64, fields: [102] }
  const queries = Uint8Array.of(1, 2)
  const plain: ViewRequest = {
    kind: 'search',
    choice,
    metric: 'IP',
    queries,
    bounds: null,
    groupBy: null,
    ...sizes,
  }
  assert(Array.isArray(packRequest(plain)))
  const requests: readonly ViewRequest[] = [
    plain,
    { ...plain, choice: { ...choice, values: new Map([['low', 1]]) } },
    { ...plain, bounds: { radius: 1, rangeFilter: null } },
    { ...plain, groupBy: { field: 102, size: 1, isStrict: false } },
    { ...plain, sparse: { offsets: [0, 1, 2], bm25: null } },
    { ...plain, expiry: { field: 103, nowMs: 5 } },
  ]
  for (const request of requests)
    assert.deepEqual(unpackRequest(structuredClone(packRequest(request))), request)
})

test('results arrive unchanged, and only small ones are packed', () => {
  const key = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
  for (const count of [0, 3, 3_000]) {
    const ids = Array.from({ length: count }, (_, row) => BigInt(row))
    const rows = { count, columns: new Map([[key.id, makeColumn(key, ids)]]) }
    const reply: ViewReply = { kind: 'hits', counts: [count], scores: Float32Array.from(ids, Number), rows }
    assert.equal(Array.isArray(packReply(reply)), count < 3_000)
    assert.deepEqual(unpackReply(structuredClone(packReply(reply))), reply)
  }
})
