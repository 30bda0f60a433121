import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../sim/cluster/scenario.ts'

test('a shutdown that interrupts the announcement of addresses logs no warning', async () => {
  const { cluster, settle } = await startScenario({
    seed: 1,
    nodes: 1,
    diskLatencyMs: (_random, operation) => (operation === 'datasync' ? 30 : 0),
  })
  const node = cluster.nodes[0]!
  for (let uptimeMs = 0; uptimeMs <= 200; uptimeMs += 20) {
    node.crash('nothing', true)
    node.start()
    await cluster.runUntil('the node serves', () => node.running !== null, 30_000)
    await cluster.run(uptimeMs)
    await settle('the node stops', node.running!.stop())
  }
  assert.doesNotMatch(JSON.stringify(cluster.log.lines), /announc/)
})
