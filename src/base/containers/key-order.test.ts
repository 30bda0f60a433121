import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { KeyOrder } from './key-order.ts'

const SEED = 20261223

test('ranks match a sorted list, however many keys are added between queries', () => {
  const key = fc.string({ maxLength: 3 })
  const batches = fc.array(fc.array(key, { size: 'max', maxLength: 100 }), { maxLength: 12 })
  fc.assert(
    fc.property(batches, key, (added, wanted) => {
      const keys: string[] = []
      const order = new KeyOrder(keys)
      for (const batch of added) {
        for (const one of batch) if (!keys.includes(one)) keys.push(one)
        const sorted = keys.toSorted((left, right) => (left < right ? -1 : 1))
        assert.equal(order.rankOf(wanted), sorted.filter((one) => one < wanted).length)
        assert.deepEqual(
          sorted.map((_, rank) => keys[order.placeOf(rank)]),
          sorted,
        )
      }
    }),
    { seed: SEED, numRuns: 300 },
  )
})
