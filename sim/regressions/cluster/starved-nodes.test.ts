/** Nodes whose apply keeps stalling. Leadership and readiness change only if another node does better. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findNotReady } from '../../../src/server/monitoring/http/http-routes.ts'
import { startScenario } from '../../cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../cluster/scenario-client.ts'
import type { SimNode } from '../../cluster/sim-node.ts'

const STEP_MS = 250

const isReady = ({ running }: SimNode): boolean =>
  running !== null && findNotReady(running.status()).length === 0
const isBehind = ({ running }: SimNode): boolean => (running?.status().unreadyReplicas?.length ?? 0) > 0

async function begin() {
  const transfers: string[] = []
  const scenario = await startScenario({
    seed: 'starved',
    nodes: 3,
    node: { heartbeatMs: 100, electionTimeoutMs: 250 },
    onLine: (line) => void (line.includes('apply has stalled') && transfers.push(line)),
  })
  const { cluster } = scenario
  await cluster.runUntil('all are ready', () => cluster.nodes.every(isReady), 10_000)
  const client = await connectScenarioClient(scenario, leaderOf(scenario))
  let keys = 0
  /** Each write must first read its key from the engine. */
  const write = async (forMs: number, check: () => void = () => {}): Promise<void> => {
    for (let ranMs = 0; ranMs < forMs; ranMs += STEP_MS) {
      void client.send(`APPEND key${keys++} x`)
      await cluster.run(STEP_MS)
      check()
    }
  }
  return { scenario, cluster, transfers, write }
}

test('leadership stays put while apply stalls on all nodes at different moments', async () => {
  const { cluster, transfers, write } = await begin()
  for (const node of cluster.nodes) node.engineDelayMsMax = 3_000
  await write(30_000)
  assert.deepEqual(transfers, [])
})

test('a leader whose apply stalls alone hands over, and becomes unready', async () => {
  const { scenario, cluster, transfers, write } = await begin()
  const leader = leaderOf(scenario)
  leader.engineHangsUntilMs = cluster.scheduler.nowMs + 20_000
  await write(1_750)
  assert.equal(transfers.length, 1)
  assert.notEqual(leaderOf(scenario), leader)
  await write(5_000)
  assert.deepEqual(
    cluster.nodes.filter((node) => !isReady(node)),
    [leader],
  )
})

test('nodes that have all fallen behind stay ready, until one of them has caught up', async () => {
  const { cluster, write } = await begin()
  const [first, ...others] = cluster.nodes as [SimNode, SimNode, SimNode]
  first.engineHangsUntilMs = cluster.scheduler.nowMs + 12_000
  for (const node of others) node.engineHangsUntilMs = cluster.scheduler.nowMs + 30_000
  const keepsOne = (): void => assert(cluster.nodes.some(isReady), 'a load balancer would drop every node')
  await write(11_000, keepsOne)
  assert.deepEqual(
    cluster.nodes.map((node) => [isBehind(node), isReady(node)]),
    Array(3).fill([true, true]),
  )
  await write(8_000, keepsOne)
  assert.deepEqual(cluster.nodes.map(isReady), [true, false, false])
})
