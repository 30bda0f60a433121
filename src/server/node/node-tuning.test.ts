/** The options for the snapshot threshold and the retry policy take effect in a simulated node. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { DEFAULT_RETRY_POLICY } from '../routing/retry-policy.ts'

const KIB = 1024

test('the snapshot threshold bounds the Raft log', async () => {
  const logBytes: number[] = []
  for (const snapshotThresholdBytes of [64 * KIB, null]) {
    const scenario = await startScenario({ seed: 1, nodes: 1, node: { snapshotThresholdBytes } })
    const [node] = scenario.cluster.nodes as [SimNode]
    const client = await scenario.client(node)
    for (let at = 0; at < 50; at++)
      await scenario.settle('SET', client.call('SET', 'k', 'v'.repeat(10 * KIB)))
    await scenario.cluster.run(1_000)
    logBytes.push(node.replicas.find(({ group }) => group === 1)?.raft.logBytes ?? Number.NaN)
  }
  const [bounded, unbounded] = logBytes as [number, number]
  assert.ok(bounded <= 80 * KIB && unbounded >= 500 * KIB, logBytes.join())
})

test('a request without a quorum fails at the configured timeout', async () => {
  const retryPolicy = { ...DEFAULT_RETRY_POLICY, requestTimeoutMs: 700 }
  const { cluster, client, settle } = await startScenario({ seed: 2, nodes: 3, node: { retryPolicy } })
  const [survivor, ...others] = cluster.nodes as [SimNode, ...SimNode[]]
  const connection = await client(survivor)
  for (const node of others) node.crash('close', false)
  await cluster.run(1_000)
  const sinceMs = cluster.scheduler.nowMs
  assert.equal((await settle('SET', connection.call('SET', 'k', 'v'))).kind, 'error')
  const tookMs = cluster.scheduler.nowMs - sinceMs
  assert.ok(tookMs >= 690 && tookMs < 800, `${tookMs} ms`)
})
