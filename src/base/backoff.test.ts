import assert from 'node:assert/strict'
import { test } from 'node:test'
import { backoff } from './backoff.ts'

test('backoff doubles up to its cap and stays there', () => {
  assert.deepEqual(
    [0, 1, 2, 3, 5_000].map((failures) => backoff(100, 500, failures)),
    [100, 200, 400, 500, 500],
  )
  assert.equal(backoff(0, 500, 5_000), 0)
})
