import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MemoryBudget, type MemoryHolder, TRACKED_BYTES_MIN } from './memory-budget.ts'

const MIB = 1024 * 1024

type Holder = MemoryHolder & { bytes: number; isReclaimed: boolean }

/** Adds a holder of `bytes` to the budget, of which `pinnedBytes` cannot be freed. */
function hold(budget: MemoryBudget, bytes: number, pinnedBytes: number = 0): Holder {
  const holder: Holder = {
    bytes,
    isReclaimed: false,
    heldBytes: () => holder.bytes,
    reclaimableBytes: () => holder.bytes - pinnedBytes,
    reclaim: () => {
      holder.isReclaimed = true
      holder.bytes = pinnedBytes
    },
  }
  budget.update(holder)
  return holder
}

const reclaimedOf = (holders: readonly Holder[]): boolean[] => holders.map(({ isReclaimed }) => isReclaimed)

test('small holders are not counted, pressure starts above half, and a release is idempotent', () => {
  const budget = new MemoryBudget(10 * MIB)
  hold(budget, TRACKED_BYTES_MIN - 1)
  const half = hold(budget, 5 * MIB)
  assert.deepEqual([budget.usedBytes, budget.isUnderPressure], [5 * MIB, false])
  hold(budget, TRACKED_BYTES_MIN)
  assert.ok(budget.isUnderPressure)
  budget.release(half)
  budget.release(half)
  assert.equal(budget.usedBytes, TRACKED_BYTES_MIN)
})

test('the largest holders are reclaimed until the rest fits', () => {
  const budget = new MemoryBudget(10 * MIB)
  const holders = [1, 4, 3, 2].map((size) => hold(budget, size * MIB))
  assert.deepEqual(reclaimedOf(holders), [false, false, false, false])
  hold(budget, 5 * MIB, 5 * MIB)
  assert.deepEqual(reclaimedOf(holders), [false, true, true, false])
  assert.equal(budget.usedBytes, 8 * MIB)
})

test('among equal holders the newest is reclaimed', () => {
  const budget = new MemoryBudget(10 * MIB)
  assert.deepEqual(reclaimedOf([4, 4, 4].map((size) => hold(budget, size * MIB))), [false, false, true])
})

test('executing requests are not reclaimed, even above the budget', () => {
  const budget = new MemoryBudget(10 * MIB)
  const holders = [hold(budget, 11 * MIB, 11 * MIB), hold(budget, 2 * MIB, MIB)]
  assert.deepEqual(reclaimedOf(holders), [false, true])
  assert.equal(budget.usedBytes, 12 * MIB)
})

test('a buffer that was sent since its last update is not reclaimed', () => {
  const budget = new MemoryBudget(10 * MIB)
  const sent = hold(budget, 9 * MIB)
  sent.bytes = MIB
  assert.deepEqual(reclaimedOf([sent, hold(budget, 8 * MIB)]), [false, false])
  assert.equal(budget.usedBytes, 9 * MIB)
})

test('the budget tries only once to reclaim a holder that frees nothing', () => {
  const budget = new MemoryBudget(MIB)
  let calls = 0
  budget.update({ heldBytes: () => 2 * MIB, reclaimableBytes: () => 2 * MIB, reclaim: () => calls++ })
  assert.equal(calls, 1)
})
