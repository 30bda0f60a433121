import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { RecordTable } from './record-table.ts'

const SEED = 20260211
const KEYS = 300

test('behaves like an insertion-ordered map, regardless of hash collisions', () => {
  // With few distinct hashes, probe sequences exceed the probe limit, so that some keys get no slot.
  const hash = fc.constantFrom(0, 1, 7, 15, 0xffff_ffff)
  const write = fc.tuple(fc.integer({ min: 0, max: KEYS - 1 }), fc.option(fc.string({ maxLength: 2 })))
  fc.assert(
    fc.property(
      fc.array(hash, { minLength: KEYS, maxLength: KEYS }),
      fc.array(write, { maxLength: 1_000, size: 'max' }),
      (hashes, writes) => {
        const table = new RecordTable()
        const truth = new Map<string, string | null>()
        for (const [at, value] of writes) {
          table.set(`key ${at}`, hashes[at] as number, value)
          truth.set(`key ${at}`, value)
        }
        assert.equal(table.size, truth.size)
        for (let at = 0; at < KEYS; at++)
          assert.equal(table.get(`key ${at}`, hashes[at] as number), truth.get(`key ${at}`))
        const visited: unknown[] = []
        table.forEach((key, value, hashed) => {
          assert.equal(hashed, hashes[Number(key.slice(4))])
          visited.push([key, value])
        })
        assert.deepEqual(visited, [...truth])
      },
    ),
    { seed: SEED, numRuns: 100 },
  )
})

test('keys with identical hashes cost no more than in a Map', () => {
  const table = new RecordTable()
  const keys = 50_000
  const start = process.cpuUsage().user
  for (let at = 0; at < keys; at++) table.set(`key ${at}`, 42, '')
  for (let at = 0; at < keys; at++) assert.equal(table.get(`key ${at}`, 42), '')
  // Probing all of them linearly would take minutes.
  assert(process.cpuUsage().user - start < 10_000_000)
})
