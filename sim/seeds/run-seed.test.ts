import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runSeed } from './run-seed.ts'

/** Full seeds take a minute of virtual time, and run separately with `npm run sim`. */
const SHORT = { durationMs: 6_000 }
const SEEDS = [2_001, 2_002, 2_003]

test('a seed is deterministic, and its clients are served', async () => {
  for (const collections of [false, true]) {
    for (const seed of SEEDS) {
      const first = await runSeed(seed, { ...SHORT, collections })
      assert(first.answered > 0, 'no client was served')
      assert.equal(first.rows > 0, collections, 'the collection clients, if any, are served')
      assert.deepEqual(await runSeed(seed, { ...SHORT, collections }), first)
    }
  }
})
