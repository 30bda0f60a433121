import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeLogIndex } from '../../base/log-entry.ts'
import { type HoldOwner, LogHolds } from './log-holds.ts'

test('each place keeps the entries after the lowest index of the holds that apply to it', () => {
  const holds = new LogHolds()
  const needed = new Map<HoldOwner, number>()
  for (const owner of ['archive', 'snapshot', 'catchUp', 'repair'] as const) {
    holds.register(owner, () => {
      const index = needed.get(owner)
      return index === undefined ? null : makeLogIndex(index)
    })
  }
  const kept = () => [holds.requiredInMemoryAfter, holds.wantedInMemoryAfter, holds.wantedInHistoryAfter]
  assert.deepEqual(kept(), [null, null, null])
  needed.set('archive', 1)
  assert.deepEqual(kept(), [1, null, null])
  needed.set('snapshot', 30)
  assert.deepEqual(kept(), [1, 30, 30])
  needed.set('catchUp', 20)
  assert.deepEqual(kept(), [1, 30, 20])
  needed.set('repair', 0)
  assert.deepEqual(kept(), [1, 30, 0])
  needed.clear()
  assert.deepEqual(kept(), [null, null, null])
})
