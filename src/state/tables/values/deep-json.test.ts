import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { parseStoredJson, stringifyExactJson } from './exact-json.ts'

const LEVELS = 10_000

test('deep JSON is parsed and serialized as shallow JSON is', () => {
  const awkward = String.raw`{"__proto__":-9007199254740993,"a\\":"\"9007199254740993","9007199254740993":[0.1234567890123456,1e+21]}`
  const shallow = `[${awkward},${stringifyExactJson(fc.sample(fc.jsonValue(), { seed: 1, numRuns: 200 }))}]`
  const text = `${'{"a":['.repeat(LEVELS)}${shallow}${',1]}'.repeat(LEVELS)}`
  let value = parseStoredJson(text)
  assert.equal(stringifyExactJson(value), text)
  for (let level = 0; level < LEVELS; level++) value = (value as { a: unknown[] }).a[0]
  assert.deepEqual(value, parseStoredJson(shallow))
})

test('a value without end is refused', () => {
  const innermost: unknown[] = []
  innermost.push(Array.from({ length: 2 * LEVELS }).reduce((inner) => [inner], innermost))
  const converting = { toJSON: (): unknown => [converting] }
  const generating = (): object => ({
    get next() {
      return generating()
    },
  })
  for (const value of [innermost, converting, generating()])
    assert.throws(() => stringifyExactJson(value), RangeError)
})
