import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Clock } from './clock.ts'
import { IdleTick } from './idle-tick.ts'
import { startPeriodicTask } from './periodic-task.ts'

/** A node that has been quiescent since time 0. */
function fixture(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] })
  const wakeups: number[] = []
  const setTimer: Clock['setTimer'] = (delayMs, run) => {
    const timeout = setTimeout(() => {
      wakeups.push(Date.now())
      run()
    }, delayMs)
    return { cancel: () => clearTimeout(timeout) }
  }
  const polls = new IdleTick({ setTimer, monotonicMs: () => Date.now() } as Clock)
  polls.onQuiescent()
  const runUntil = (endMs: number): void => {
    while (Date.now() < endMs) t.mock.timers.tick(10)
  }
  const poll = (intervalMs: number) => {
    const runs: number[] = []
    return { runs, ...startPeriodicTask({ setTimer, polls }, intervalMs, () => void runs.push(Date.now())) }
  }
  return { polls, wakeups, runUntil, poll }
}

test('the polls of an idle node share one tick, and a long poll is never late', (t) => {
  const { wakeups, runUntil, poll } = fixture(t)
  runUntil(2_030)
  const tasks = [100, 400, 500, 1_000].map(poll)
  runUntil(3_000)
  assert.deepEqual(wakeups, [2_250, 2_500, 2_750, 3_000])
  assert.deepEqual(
    tasks.map(({ runs }) => runs),
    [wakeups, wakeups, [2_500, 3_000], [3_000]],
  )
})

test('activity restores a short interval at once, until the node is idle again', (t) => {
  const { polls, runUntil, poll } = fixture(t)
  runUntil(2_000)
  const [short, long] = [poll(100), poll(1_000)]
  runUntil(2_120)
  polls.onActivity()
  polls.onQuiescent()
  runUntil(4_500)
  assert.deepEqual(short.runs, [...Array.from({ length: 21 }, (_, at) => 2_200 + 100 * at), 4_250, 4_500])
  assert.deepEqual(long.runs, [3_000, 4_000])
})

test('cancelled polls leave no timer behind', (t) => {
  const { polls, wakeups, runUntil, poll } = fixture(t)
  runUntil(2_000)
  const tasks = [100, 1_000].map(poll)
  polls.onActivity()
  for (const task of tasks) task.cancel()
  runUntil(4_000)
  assert.deepEqual(wakeups, [])
})

test('a poll can cancel another of the same tick', (t) => {
  const { polls, runUntil, poll } = fixture(t)
  runUntil(2_000)
  polls.setTimer(100, () => other.cancel())
  const other = poll(100)
  runUntil(3_000)
  assert.deepEqual(other.runs, [])
})
