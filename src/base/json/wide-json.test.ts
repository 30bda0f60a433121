import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { fromWideJson, toWideJson } from './wide-json.ts'

test('any value round-trips, including objects with an int64 key', () => {
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 4 },
      fc.constantFrom('abc', '5', 5, true, null, 2n ** 63n),
      fc.array(tie('value'), { maxLength: 2 }),
      fc.dictionary(fc.constantFrom('int64', 'other'), tie('value'), { maxKeys: 2, noNullPrototype: true }),
    ),
  }))
  fc.assert(
    fc.property(value, (one) => assert.deepEqual(fromWideJson(toWideJson(one)), one)),
    { examples: [[{ int64: 'abc' }], [{ int64: ['5'] }], [{ int64: { int64: 5n } }]], numRuns: 1_000 },
  )
})

test('64-bit integers keep their stored encoding', () => {
  assert.equal(toWideJson({ a: 2n ** 60n }), '{"a":{"int64":"1152921504606846976"}}')
  assert.deepEqual(fromWideJson('{"a":{"int64":"5"}}'), { a: 5n })
})
