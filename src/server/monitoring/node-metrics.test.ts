/** The metrics that an operator watches in an outage follow the state of a simulated node. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { renderMetrics } from '../common/metrics-text.ts'

test('the commit index and the snapshot size grow with the data', async () => {
  const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
  const scenario = await startScenario({ seed: 1, nodes: 1, node, capacityBytes: () => 2 ** 30 })
  const [only] = scenario.cluster.nodes as [SimNode]
  const read = (name: string): number => {
    const text = renderMetrics(only.running?.metrics() ?? [])
    return Number(new RegExp(`^holdfast_group_${name}\\{group="1"\\} (.+)$`, 'm').exec(text)?.[1])
  }
  const [commit, bytes] = [read('commit_index'), read('state_bytes')]
  const client = await scenario.client(only)
  for (let key = 0; key < 20; key++)
    await scenario.settle('SET', client.call('SET', `k${key}`, 'v'.repeat(5_000)))
  // The size counts flushed data, and a shutdown flushes.
  await scenario.settle('stop', (only.running ?? assert.fail()).stop())
  only.crash('close', false)
  only.start()
  await scenario.cluster.run(3_000)
  assert.equal(read('has_leader'), 1)
  assert.ok(read('commit_index') >= commit + 20)
  assert.ok(read('state_bytes') >= bytes + 100_000, String(read('state_bytes')))
})
