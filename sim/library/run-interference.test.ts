import { test } from 'node:test'
import { runInterference } from './run-interference.ts'

test('transactions end with current results, whatever happens during their callbacks', async () => {
  for (const seed of [1, 2]) await runInterference(seed)
})
