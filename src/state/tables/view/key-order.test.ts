import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { lowestKeys } from './key-order.ts'

test('lowestKeys agrees with a full sort for any number of keys', () => {
  const property = fc.property(
    fc.uniqueArray(fc.bigInt({ min: -1_000n, max: 1_000n }), { maxLength: 300, size: 'max' }),
    fc.integer({ min: 1, max: 20 }),
    (keys, limit) => {
      const values = BigInt64Array.from(keys)
      const column = { kind: 'longs', length: keys.length, validity: null, values } as const
      const sorted = keys.toSorted((left, right) => (left < right ? -1 : 1))
      assert.deepEqual(
        Array.from(lowestKeys(column, limit), (row) => keys[row]),
        sorted.slice(0, limit),
      )
    },
  )
  fc.assert(property, { seed: 20261223, numRuns: 300 })
})
