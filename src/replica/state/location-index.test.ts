import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { hashOf, LocationIndex, NO_LOCATION } from './location-index.ts'

const SEED = 20260121

/** The location of the n-th key is n. */
function withKeys(keys: readonly string[], tableBits: number): LocationIndex {
  return new LocationIndex({ isKeyAt: (location, key) => keys[location] === key }, tableBits)
}

test('finds exactly the inserted keys, regardless of hash collisions', () => {
  const keys = Array.from({ length: 60 }, (_, at) => `key ${at}`)
  // A few adjacent hashes at both ends of the range cause long probe sequences, including ones that wrap around.
  const hash = fc.constantFrom(0, 1, 2, 6, 7, 0xffff_ffff, 0x8000_0000)
  const acts = fc.array(fc.record({ at: fc.integer({ min: 1, max: 59 }), isRemoval: fc.boolean() }), {
    maxLength: 300,
    size: 'max',
  })
  fc.assert(
    fc.property(
      fc.array(hash, { minLength: 60, maxLength: 60 }),
      acts,
      fc.constantFrom(0, 2),
      (hashes, all, bits) => {
        const index = withKeys(keys, bits)
        const inside = new Set<number>()
        for (const { at, isRemoval } of all) {
          const key = keys[at] as string
          const hashed = hashes[at] as number
          if (isRemoval) assert.equal(index.remove(hashed, key), inside.delete(at))
          else if (!inside.has(at)) {
            index.prepare(hashed)
            assert(index.insert(hashed, at))
            inside.add(at)
          }
          for (let other = 1; other < keys.length; other++) {
            const found = index.find(hashes[other] as number, keys[other] as string)
            assert.equal(found, inside.has(other) ? other : NO_LOCATION)
          }
        }
      },
    ),
    { seed: SEED, numRuns: 60 },
  )
})

test('keys with the same hash are rejected beyond a limit, and lookups stay bounded', () => {
  const keys = Array.from({ length: 5_000 }, (_, at) => `key ${at}`)
  let compared = 0
  const index = new LocationIndex(
    {
      isKeyAt: (location, key) => {
        compared += 1
        return keys[location] === key
      },
    },
    4,
  )
  let taken = 0
  for (let at = 1; at < keys.length; at++) {
    index.prepare(42)
    if (index.insert(42, at)) taken += 1
  }
  assert(taken >= 64, `${taken}`)
  assert(index.bytes <= 64 * 1_024, `${index.bytes} bytes`)
  compared = 0
  assert.equal(index.find(42, 'another'), NO_LOCATION)
  assert(compared <= 64, `${compared}`)
})

test('similar keys are distributed evenly over tables and slots', () => {
  const tables = new Uint32Array(256)
  const places = new Uint32Array(256)
  const keys = 256 * 200
  for (let at = 0; at < keys; at++) {
    const hash = hashOf(`d\x12\x34\x00\x00\x00\x16bench:key:${String(at).padStart(12, '0')}`)
    tables[hash >>> 24] = (tables[hash >>> 24] as number) + 1
    places[hash & 0xff] = (places[hash & 0xff] as number) + 1
  }
  for (const count of [...tables, ...places]) assert(count > 120 && count < 280, `${count} instead of 200`)
})

test('chance collisions never cause an insert to be rejected', () => {
  const keys = Array.from({ length: 200_000 }, (_, at) => `d\x12\x34\x00\x00\x00\x16key:${at}`)
  const index = withKeys(keys, 8)
  for (let at = 1; at < keys.length; at++) {
    const hash = hashOf(keys[at] as string)
    index.prepare(hash)
    assert(index.insert(hash, at), `key ${at}`)
  }
})
