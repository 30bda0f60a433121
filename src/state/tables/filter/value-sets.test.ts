/** Checks the sets against the built-in `Set`, and with members chosen to collide. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import fc from 'fast-check'
import { findText, findWide, makeTextSet, makeWideSet, type WideSet, wideHash } from './value-sets.ts'

function find(set: WideSet, value: bigint): number {
  const [low = 0, high = 0] = new Int32Array(BigInt64Array.of(value).buffer)
  return findWide(set, low, high)
}

test('a set finds exactly its members, each with a distinct ordinal', () => {
  fc.assert(
    fc.property(
      fc.array(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n })),
      fc.bigInt(0n, 50n),
      (some, span) => {
        const members = [
          ...some,
          ...some.map((value) => BigInt.asIntN(64, value + 1n)),
          ...Array.from({ length: Number(span) }, (_, value) => BigInt(value)),
        ]
        const set = makeWideSet(BigInt64Array.from(members))
        const different = new Set(members)
        assert.equal(set.size, different.size)
        const ordinals = new Set([...different].map((value) => find(set, value)))
        assert.deepEqual(
          [...ordinals].toSorted((left, right) => left - right),
          [...ordinals.keys()].map((_, index) => index),
        )
        for (const value of members) {
          const other = BigInt.asIntN(64, value ^ (1n << 40n))
          assert.equal(find(set, other) >= 0, different.has(other))
        }
      },
    ),
    { seed: 20_261_220, numRuns: 300 },
  )
})

test('members chosen to collide do not make a lookup slow', () => {
  // All of these hash to the same slot with the first salt.
  const members: bigint[] = []
  for (let low = 0; members.length < 1000; low++) {
    if ((wideHash(low, 0, 0) & 2047) === 5) members.push(BigInt(low))
  }
  const set = makeWideSet(BigInt64Array.from(members))
  assert.notEqual(set.salt, 0)
  for (const [ordinal, member] of members.entries()) assert.equal(find(set, member), ordinal)
})

test('strings are looked up by their bytes', () => {
  const texts = [
    '',
    'a',
    'é',
    '😀',
    'ab',
    'a',
    'x'.repeat(1000),
    ...Array.from({ length: 500 }, (_, index) => `k${index}`),
  ]
  const set = makeTextSet(texts)
  assert.equal(set.size, texts.length - 1)
  const lookUp = (text: string): number => {
    const bytes = Buffer.from(`<${text}>`)
    return findText(set, bytes, 1, bytes.length - 1)
  }
  for (const text of texts) assert(lookUp(text) >= 0, text)
  for (const text of ['b', 'e', 'k500', 'x'.repeat(999)]) assert.equal(lookUp(text), -1, text)
})
