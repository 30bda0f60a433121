import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Clock } from '../../../env/clock.ts'
import type { ShardDefinition } from '../../views/view-messages.ts'
import { LoadBudget } from './load-budget.ts'

test('a delete restarts a failed load at once, and repeated failures back off', () => {
  let nowMs = 0
  const memory = { limitBytes: 2 ** 29, availableBytes: 2 ** 26, isCgroup: true }
  const budget = new LoadBudget({ monotonicMs: () => nowMs } as Clock, () => memory)
  for (const pauseMs of [0, 5_000, 10_000, 15_000, 15_000]) {
    budget.begin()
    nowMs += 5_000
    budget.fail(2 ** 28, {} as ShardDefinition, false)
    const failedMs = nowMs
    budget.onDeletion()
    while (!budget.isRetryDue) nowMs += 1_000
    assert.equal(nowMs - failedMs, pauseMs)
  }
})
