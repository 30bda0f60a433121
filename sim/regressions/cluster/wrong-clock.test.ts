/**
 * One clock of five is wrong by hours or years. No key may expire because of it, all nodes must serve, and no
 * effect may remain.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply } from '../../../sim/cluster/redis-client.ts'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'
import { CONTROL_GROUP } from '../../../src/base/ids.ts'
import { sleep } from '../../../src/env/clock.ts'
import { startNode } from '../../../src/server/node/node.ts'
import { startScenarioOn } from '../../cluster/scenario.ts'
import { createSimCluster } from '../../cluster/sim-cluster.ts'

const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS
const OK = { kind: 'status', text: 'OK' }

function leadsKeys({ replicas }: SimNode): boolean {
  return replicas.some(({ group, raft }) => group !== CONTROL_GROUP && raft.role === 'leader')
}

async function ask(scenario: Scenario, node: SimNode, ...words: readonly string[]): Promise<ClientReply> {
  const client = await scenario.client(node)
  const reply = await scenario.settle(words.join(' '), client.call(...words))
  client.close()
  return reply
}

/** Two of the nodes have no replica of the data group, and so write through sessions. */
async function begin(): Promise<{ scenario: Scenario; leader: SimNode }> {
  const scenario = await startScenario({ seed: 'wrong clock', nodes: 5 })
  const leader = scenario.cluster.nodes.find(leadsKeys) ?? assert.fail()
  assert.deepEqual(await ask(scenario, leader, 'SET', 'lasting', 'there', 'EX', '3600'), OK)
  return { scenario, leader }
}

async function assertTimeIsRight(scenario: Scenario): Promise<void> {
  for (const node of scenario.cluster.nodes) {
    assert.deepEqual(await ask(scenario, node, 'SET', 'brief', 'there', 'EX', '2'), OK, node.host)
    assert.deepEqual(await ask(scenario, node, 'GET', 'lasting'), { kind: 'bulk', text: 'there' }, node.host)
    assert.deepEqual(await ask(scenario, node, 'GET', 'brief'), { kind: 'bulk', text: 'there' }, node.host)
    await scenario.cluster.run(3_000)
    assert.deepEqual(await ask(scenario, node, 'GET', 'brief'), { kind: 'nil' }, node.host)
  }
}

test("keys expire on time when the leader's clock jumps by a year and back", async () => {
  for (const byMs of [YEAR_MS, -YEAR_MS]) {
    const { scenario, leader } = await begin()
    leader.clock?.jump(byMs)
    await assertTimeIsRight(scenario)
    leader.clock?.jump(-byMs)
    await assertTimeIsRight(scenario)
    assert(leadsKeys(leader), 'it was the leader throughout')
    const logged = scenario.cluster.log.lines.filter(({ message }) => message.includes('clock skew'))
    assert.deepEqual(
      logged.map(({ node, level }) => `${node} ${level}`),
      [`${leader.host} warning`, `${leader.host} info`],
    )
  }
})

test('keys expire on time when a node starts with its clock a year ahead and becomes leader', async () => {
  const { scenario, leader } = await begin()
  const { cluster } = scenario
  for (const node of cluster.nodes) {
    node.crash('nothing', true)
    if (node !== leader) node.changes = { electionTimeoutMs: 1_000 }
    node.start()
  }
  leader.clock?.jump(YEAR_MS)
  const allServe = (): boolean => cluster.nodes.every(({ running }) => running !== null)
  await cluster.runUntil('it leads', () => leadsKeys(leader) && allServe(), 10_000)
  await assertTimeIsRight(scenario)
})

test('when all clocks jump ahead, as after a suspend, a key written then gets its full TTL', async () => {
  const { scenario, leader } = await begin()
  for (const { clock } of scenario.cluster.nodes) clock?.jump(8 * HOUR_MS)
  assert.deepEqual(await ask(scenario, leader, 'SET', 'lasting', 'there', 'EX', '3600'), OK)
  await assertTimeIsRight(scenario)
})

test('a node that starts two hours ahead can still write through a session', async () => {
  const { scenario } = await begin()
  const gateway = scenario.cluster.nodes.find(({ replicas }) => replicas.length === 1) ?? assert.fail()
  gateway.crash('reset', false)
  gateway.start()
  gateway.clock?.jump(2 * HOUR_MS)
  await scenario.cluster.run(2_000)
  assert.deepEqual(await ask(scenario, gateway, 'SET', 'first', 'there'), OK)
})

test('nodes that join a single node take over its clock offset, and keep it after that node fails', async () => {
  const cluster = createSimCluster({ seed: 'grown', nodes: 4 })
  const first = cluster.nodes[0] as SimNode
  const scenario = await startScenarioOn(cluster, async (world, options) => {
    if (options.nodeId !== first.host) return sleep(world.clock, 8_000).then(() => startNode(world, options))
    first.clock?.jump(YEAR_MS)
    world.clock.setTimer(4_000, () => first.clock?.jump(-YEAR_MS))
    return startNode(world, options)
  })
  const atMs = (first.clock?.wallMs() ?? 0) + HOUR_MS
  assert.deepEqual(await ask(scenario, first, 'SET', 'lasting', 'there', 'PXAT', String(atMs)), OK)
  first.crash('reset', true)
  await cluster.run(2_000)
  first.start()
  await cluster.run(2_000)
  await assertTimeIsRight(scenario)
  const offsets = () =>
    cluster.nodes.map(({ running }) => Math.round(Number(running?.status().clockOffsetMs) / YEAR_MS))
  assert.deepEqual(offsets(), [1, 1, 1, 1])
  await ask(scenario, cluster.nodes[3] as SimNode, 'HOLDFAST.PLACEMENT', 'ACCEPTCLOCK')
  await assertTimeIsRight(scenario)
  assert.deepEqual(offsets(), [0, 0, 0, 0])
  for (const node of cluster.nodes)
    assert.deepEqual(await ask(scenario, node, 'PEXPIRETIME', 'lasting'), { kind: 'integer', value: atMs })
})
