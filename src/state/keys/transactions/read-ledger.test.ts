import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ReadLedger } from './read-ledger.ts'

test('only committed reads count, so the total does not depend on cache misses', () => {
  const ledger = new ReadLedger({
    get: (key) => (key === 'cold' ? undefined : key.repeat(10)),
    range: () => undefined,
  })
  const range = { from: 'a', to: 'b', limit: 1 }
  ledger.get('a')
  ledger.get('a')
  ledger.commit()
  for (const key of ['a', 'bb', 'cold']) ledger.get(key)
  ledger.range(range)
  assert.equal(ledger.bytes, 30)
  assert.deepEqual(ledger.rollBack(), { kind: 'need', keys: ['cold'], ranges: [range] })
  assert.equal(ledger.bytes, 10)
  ledger.get('bb')
  assert.equal(ledger.bytes, 30)
})
