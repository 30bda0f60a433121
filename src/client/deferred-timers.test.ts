/** Deferred timers fire at their own times, and short calls share one real timer. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SYSTEM_ENV } from './client-env.ts'
import { DeferredTimers } from './deferred-timers.ts'

test('only a timer that outlives the deferral becomes a real one', ({ mock }) => {
  mock.timers.enable({ apis: ['setTimeout', 'Date'] })
  const clock = { ...SYSTEM_ENV.clock, monotonicMs: () => Date.now() }
  const started = mock.method(clock, 'setTimer').mock
  const timers = new DeferredTimers(clock)
  const firedMs: number[] = []
  const fire = (): number => firedMs.push(Date.now())
  for (let call = 0; call < 100; call++) timers.setTimer(50, fire).cancel()
  assert.equal(started.callCount(), 1)
  const [, , late] = [5, 50, 80].map((delayMs) => timers.setTimer(delayMs, fire))
  for (let nowMs = 0; nowMs < 100; nowMs++) {
    if (nowMs === 60) late?.cancel()
    mock.timers.tick(1)
  }
  assert.deepEqual(firedMs, [5, 50])
})
