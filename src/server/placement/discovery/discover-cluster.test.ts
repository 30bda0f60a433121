import assert from 'node:assert/strict'
import { test } from 'node:test'
import { discoverCluster } from './discover-cluster.ts'

test('an event loop stall does not shorten the wait for former peers', async () => {
  const STALL_MS = 5_000
  let nowMs = 0
  const clock = {
    monotonicMs: () => nowMs,
    setTimer: (delayMs: number, fire: () => void): void => {
      nowMs += delayMs + (nowMs === 0 ? STALL_MS : 0)
      queueMicrotask(fire)
    },
  }
  const node = { transport: { foreignPeers: [] }, identity: { origin: 'created' }, formerPeers: [] }
  const world = { clock, engines: { list: async () => [] } }
  const options = { join: [], formerPeerWaitMs: 600 }
  assert.equal(await discoverCluster(node as never, world as never, options as never), null)
  assert.equal(nowMs - STALL_MS, options.formerPeerWaitMs)
})
