/** A simulated node without peers, after it has become idle. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../sim/cluster/scenario.ts'
import { createSimCluster, formCluster } from '../../../sim/cluster/sim-cluster.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'

test('an idle node sets fewer than five timers a second, and still expires keys and times out calls on time', async (t) => {
  const { cluster, client, settle } = await startScenario({ seed: 1, nodes: 1 })
  const [node] = cluster.nodes as [SimNode]
  const connection = await client(node)
  const expiresMs = cluster.scheduler.nowMs + 30_000
  await settle('SET', connection.call('SET', 'k', 'v', 'PX', '30000'))
  await cluster.run(10_000)

  const setTimer = t.mock.method(node.clock ?? assert.fail('the node is down'), 'setTimer')
  await cluster.run(10_000)
  // The simulated disk uses the same clock for its latency.
  const timers = setTimer.mock.calls.filter(({ arguments: [delayMs] }) => delayMs >= 1).length
  // Besides the tick, a few timeouts belong to work that repeats every five seconds.
  assert(timers >= 39 && timers < 50, `${timers} timers`)

  const calledMs = cluster.scheduler.nowMs
  await settle('BLPOP', connection.call('BLPOP', 'none', '3.1'))
  const tookMs = cluster.scheduler.nowMs - calledMs
  assert(tookMs >= 3_099 && tookMs < 3_150, `${tookMs} ms`)

  await cluster.run(expiresMs - cluster.scheduler.nowMs - 10)
  const lastIndex = () => node.replicas.find(({ group }) => group === 1)?.raft.lastIndex
  const before = lastIndex()
  await cluster.runUntil('the node logs the expiry', () => lastIndex() !== before, 300)
})

test('nodes join an idle node within one Raft tick and two membership polls', async () => {
  for (const waitMs of [5_000, 5_100, 5_200]) {
    const cluster = createSimCluster({ seed: 2, nodes: 3 })
    const [first, ...others] = cluster.nodes as [SimNode, ...SimNode[]]
    await formCluster({ ...cluster, nodes: [first] })
    await cluster.run(waitMs)
    for (const node of others) node.start()
    const isFormed = (): boolean =>
      first.replicas.every(({ raft }) => raft.status().membership.voters.length === 3)
    await cluster.runUntil('all nodes vote', isFormed, 250 + 2 * 100)
  }
})
