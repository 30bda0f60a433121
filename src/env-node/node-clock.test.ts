import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeClock } from '../../test/support/conformance/clock-suite.ts'
import { createNodeClock, MAX_TIMER_DELAY_MS } from './node-clock.ts'
import { createTurnQueue } from './turn-queue.ts'

describeClock('node clock', () => ({ clock: createNodeClock(), run: (body) => body() }))

test('a delay that overflows the timers of Node.js is refused', () => {
  const clock = createNodeClock()
  assert.throws(() => clock.setTimer(MAX_TIMER_DELAY_MS + 1, () => undefined))
  clock.setTimer(MAX_TIMER_DELAY_MS, () => undefined).cancel()
})

test('end-of-turn callbacks run in one turn, followed by microtasks and then flushes', async () => {
  const queue = createTurnQueue()
  const order: string[] = []
  await new Promise<void>((resolve) => {
    queue.flushAfterTurn(() => {
      order.push('flush')
      setImmediate(resolve)
    })
    queue.endOfTurn(() => {
      order.push('run')
      void Promise.resolve().then(() => order.push('microtask'))
      queue.endOfTurn(() => order.push('nested'))
    })
    setImmediate(() => order.push('later turn'))
  })
  assert.deepEqual(order.slice(0, 4), ['run', 'nested', 'microtask', 'flush'])
})
