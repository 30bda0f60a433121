import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Clock } from './clock.ts'
import { startPeriodicTask } from './periodic-task.ts'

function manualClock() {
  const pending = new Set<() => void>()
  const setTimer: Clock['setTimer'] = (_delayMs, run) => {
    pending.add(run)
    return { cancel: () => void pending.delete(run) }
  }
  const fire = () => {
    for (const run of [...pending]) if (pending.delete(run)) run()
  }
  return { clock: { setTimer } as Clock, pending, fire }
}

test('a periodic task repeats until it cancels itself', () => {
  const { clock, fire } = manualClock()
  let runs = 0
  const task = startPeriodicTask(clock, 10, () => {
    if (++runs === 3) task.cancel()
  })
  assert.equal(runs, 0)
  for (let round = 0; round < 5; round++) fire()
  assert.equal(runs, 3)
})

test('an asynchronous task is rescheduled when its run ends, unless it was cancelled meanwhile', async () => {
  for (const isCancelled of [false, true]) {
    const { clock, pending, fire } = manualClock()
    const run = Promise.withResolvers<void>()
    const task = startPeriodicTask(clock, 10, () => run.promise)
    fire()
    assert.equal(pending.size, 0)
    if (isCancelled) task.cancel()
    run.resolve()
    await run.promise
    assert.equal(pending.size, isCancelled ? 0 : 1)
  }
})
