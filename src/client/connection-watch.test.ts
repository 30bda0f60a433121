/** When the watch closes a silent connection whose host answers on a new one. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../test/support/replica-helpers.ts'
import { ConnectionWatch } from './connection-watch.ts'
import { resolvePolicy } from './policy.ts'

async function closesAfterMs(
  needsGrace: boolean,
  options: { attemptTimeoutMs?: number } = {},
): Promise<number> {
  const clock = new ManualClock()
  const watch = new ConnectionWatch(clock, resolvePolicy({ hosts: [], ...options }, []), 1)
  const causes: Error[] = []
  watch.add({
    host: { name: 'a', testNewConnection: async () => {} },
    received: () => 0,
    expects: () => 'reply',
    needsGrace: () => needsGrace,
    ping: () => {},
    close: (cause) => causes.push(cause),
  })
  while (causes.length === 0 && clock.monotonic < 60_000) {
    clock.monotonic += 1
    while (clock.runTimer()) for (let turn = 0; turn < 8; turn++) await Promise.resolve()
  }
  return clock.monotonic
}

test('a silent connection outlasts one TCP retransmission, or an explicit attempt timeout', async () => {
  assert.equal(await closesAfterMs(false), 300)
  assert.equal(await closesAfterMs(false, { attemptTimeoutMs: 100 }), 100)
  assert.equal(await closesAfterMs(false, { attemptTimeoutMs: 2_000 }), 2_000)
})

test('a silent connection lasts for the grace period if closing it would fail a call', async () => {
  assert.equal(await closesAfterMs(true), 1_250)
  assert.equal(await closesAfterMs(true, { attemptTimeoutMs: 2_000 }), 2_000)
})
