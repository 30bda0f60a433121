import assert from 'node:assert/strict'
import { test } from 'node:test'
import { QueueOracle } from './queue-oracle.ts'

/** Job 0 was popped, 1 moved, 2 and 3 acknowledged, 4 refused and 5 unanswered. */
function history() {
  const oracle = new QueueOracle()
  for (const outcome of [
    'acknowledged',
    'acknowledged',
    'acknowledged',
    'acknowledged',
    'refused',
    'unknown',
  ] as const)
    oracle.pushed(oracle.nextJob(), outcome)
  oracle.received(0, 'popped')
  oracle.received(1, 'moved')
  return oracle
}

test('the queue oracle accepts every possible outcome', () => {
  history().check([2, 3], [1])
  history().check([5, 3], [1, 2])
  const unanswered = history()
  unanswered.popUnanswered()
  unanswered.check([3], [1])
})

test('the queue oracle finds lost, doubled, invented and reordered jobs', () => {
  assert.throws(() => history().check([3], [1]), /jobs 2 are lost/)
  assert.throws(() => history().check([0, 2, 3], [1]), /two places/)
  assert.throws(() => history().check([2, 3, 4], [1]), /was refused/)
  assert.throws(() => history().check([3, 2], [1]), /out of order/)
  assert.throws(() => history().check([1, 2, 3], []), /not in the target/)
  assert.throws(() => history().received(1, 'popped'), /delivered twice/)
})
