import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ArrayWrite, arrayViolation } from './array-oracle.ts'

test('detects lost, repeated and unrequested changes, and accepts a write with an unknown outcome, applied or not', () => {
  const writes: readonly ArrayWrite[] = [
    { operation: 'append', item: 3, outcome: 'done' },
    { operation: 'append', item: 4, outcome: 'unknown' },
    { operation: 'append', item: 5, outcome: 'refused' },
    { operation: 'remove', item: 1, outcome: 'done' },
  ]
  const check = (...after: number[]): string | null => arrayViolation([1, 2], writes, after)
  assert.deepEqual([check(2, 3), check(2, 4, 3)], [null, null])
  assert.equal(check(2, 4), 'the write of item 3 was lost')
  assert.equal(check(1, 2, 3), 'the write of item 1 was lost')
  assert.equal(check(2, 3, 3), 'an item was appended twice')
  assert.equal(check(2, 3, 5), 'item 5 changed without a write')
  assert.equal(check(3), 'item 2 changed without a write')
})
