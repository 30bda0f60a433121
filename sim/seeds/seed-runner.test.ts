import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SeedResult } from './seed-result.ts'
import { createRunners, twice } from './seed-runner.ts'

/** A single-node seed, which is the fastest kind. */
const SEED = 14

test('a seed gives the same run in a child process as in this one', async () => {
  const runners = [...createRunners(1), ...createRunners(2)]
  assert.equal(runners.length, 3)
  try {
    const [here, there] = await Promise.all(runners.slice(0, 2).map((runner) => runner.run(SEED)))
    assert.equal(here?.kind, 'passed')
    assert.deepEqual(there, here)
  } finally {
    for (const runner of runners) runner.close()
  }
})

test('a seed that is run twice fails when the traces differ', async () => {
  const hashes = ['a', 'a', 'a', 'b']
  const runner = twice({
    run: async (seed) => ({ kind: 'passed', seed, result: { traceHash: hashes.shift() } as SeedResult }),
    close: () => {},
  })
  assert.equal((await runner.run(1)).kind, 'passed')
  assert.equal((await runner.run(2)).kind, 'failed')
})

test('the number of jobs must be a positive integer', () => {
  assert.throws(() => createRunners(0), /--jobs 0/)
  assert.throws(() => createRunners(1.5), /--jobs 1.5/)
})
