import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { deflateSync } from 'node:zlib'
import type { Database } from '../api/api.ts'
import { DEFAULT_VALUE_BYTES } from './drill-plan.ts'
import { KeySeries } from './key-series.ts'

const series = new KeySeries('test', DEFAULT_VALUE_BYTES)

test('values are incompressible, and the same whether they are generated alone or in a batch', () => {
  for (const valueBytes of [32, 100, DEFAULT_VALUE_BYTES]) {
    const sized = new KeySeries('test', valueBytes)
    const values = sized.values(5_000_000_000, 20)
    assert.deepEqual(values[7], sized.value(5_000_000_007))
    assert.equal(Buffer.concat(values).length, 20 * valueBytes)
    assert(deflateSync(Buffer.concat(values)).length >= 20 * valueBytes)
    assert.notDeepEqual(sized.value(0), new KeySeries('other', valueBytes).value(0))
  }
})

test('the audit counts missing, wrong and duplicated values', async () => {
  const stored = new Map([
    ['test:0', series.value(0)],
    ['test:2', series.value(3)],
    ['test:3', Buffer.concat([series.value(3), series.value(3)])],
  ])
  const command = async (_name: string, ...keys: string[]) => keys.map((key) => stored.get(key) ?? null)
  const db = { keys: { bytes: { command } } } as unknown as Database
  assert.deepEqual(await series.audit(db, [0]), { lostWrites: 0, doubledWrites: 0 })
  assert.deepEqual(await series.audit(db, [0, 1, 2, 3]), { lostWrites: 2, doubledWrites: 1 })
})
