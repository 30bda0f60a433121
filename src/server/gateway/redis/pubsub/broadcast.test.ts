/** How long a publisher waits for the count of another member. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../../../../test/support/replica-helpers.ts'
import type { GatewayPeers } from '../gateway-peers.ts'
import { Broadcast } from './broadcast.ts'

/** Sends one batch per delay to a member that acknowledges it after that delay. Returns the counts, and the publisher's wait. */
async function publish(delaysMs: number[], sinceKeepaliveMs = Number.POSITIVE_INFINITY): Promise<unknown> {
  const clock = new ManualClock()
  const peers = {
    handle: () => {},
    members: () => [2],
    others: () => [2],
    isResponsive: () => true,
    sinceKeepaliveMs: () => sinceKeepaliveMs,
    call: () => new Promise((resolve) => clock.setTimer(delaysMs.shift() ?? 0, () => resolve([1]))),
  } as unknown as GatewayPeers
  const broadcast = new Broadcast({ clock, peers, incarnation: () => 1, electionTimeoutMs: 150 }, () => 0)
  const results: unknown[] = []
  const batches = Array.from({ length: delaysMs.length }, () => broadcast.send([['news', 'm']]))
  void Promise.all(batches).then((counts) => results.push({ counts: counts.flat(), waitMs: clock.monotonic }))
  while (results.length === 0) {
    clock.monotonic += 1
    while (clock.runTimer()) for (let turn = 0; turn < 16; turn++) await Promise.resolve()
  }
  return results[0]
}

test('a publisher waits one election timeout for a silent member', async () => {
  assert.deepEqual(await publish([900]), { counts: [[]], waitMs: 150 })
})

test('a publisher waits for a member that sends keepalives, or still acknowledges earlier batches', async () => {
  assert.deepEqual(await publish([900], 0), { counts: [[1]], waitMs: 900 })
  assert.deepEqual(await publish([100, 200, 300]), { counts: [[1], [1], [1]], waitMs: 300 })
})
