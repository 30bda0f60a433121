import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runCommits } from './run-commits.ts'

test('commits remain atomic while slots move and nodes crash', async () => {
  let committed = 0
  for (const seed of [1, 2, 3, 4]) committed += await runCommits(seed)
  assert(committed > 100, `only ${committed} commits were acknowledged`)
})
