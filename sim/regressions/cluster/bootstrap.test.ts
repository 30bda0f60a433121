/** A cluster is bootstrapped exactly once (docs/internals/design/bootstrap.md). */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import { createSimCluster, formCluster, type SimCluster } from '../../../sim/cluster/sim-cluster.ts'
import { PEER_PORT, type SimNode, type SimProgram } from '../../../sim/cluster/sim-node.ts'
import { startNode } from '../../../src/server/node/node.ts'
import type { NodeOptions } from '../../../src/server/node/node-options.ts'

const MEMBERS = ['n1', 'n2', 'n3'].map((host) => ({ host, port: PEER_PORT }))
const WITH_JOIN = { formerPeerWaitMs: 600 }
const WITH_MEMBERS = { ...WITH_JOIN, join: [], members: MEMBERS }

type Three = readonly [SimNode, SimNode, SimNode]

async function formWithKey(node: Partial<NodeOptions>): Promise<Scenario & { readonly nodes: Three }> {
  const scenario = await startScenario({ seed: 'bootstrap', nodes: 3, node })
  const nodes = scenario.cluster.nodes as Three
  await scenario.settle('SET', (await scenario.client(nodes[0])).call('SET', 'k', 'v'))
  return { ...scenario, nodes }
}

function createEmpty(): { readonly cluster: SimCluster; readonly nodes: Three; readonly lines: string[] } {
  const lines: string[] = []
  const cluster = createSimCluster({
    seed: 'empty',
    nodes: 3,
    node: WITH_MEMBERS,
    onLine: (line) => lines.push(line),
  })
  return { cluster, nodes: cluster.nodes as Three, lines }
}

function wipeAndRestart(node: SimNode): void {
  node.crash('reset', true)
  node.wipe(node.host === 'n1' ? [] : MEMBERS.slice(0, 1))
  node.start()
}

async function assertRejoins(scenario: Scenario, node: SimNode, replicaId: number): Promise<void> {
  const votes = (): boolean =>
    node.replicas.length === 2 &&
    node.replicas.every(
      ({ id, raft }) => raft.status().membership.voters.includes(id) && !raft.status().membershipPending,
    )
  await scenario.cluster.runUntil(`${node.host} votes`, votes, 30_000)
  assert.equal(node.replicas[0]?.id, replicaId)
  assert.deepEqual(await scenario.settle('GET', (await scenario.client(node)).call('GET', 'k')), {
    kind: 'bulk',
    text: 'v',
  })
  assert.equal(node.running?.status().nodes.length, 3)
}

function foreignPeersOf(node: SimNode): readonly string[] | undefined {
  return node.running
    ?.status()
    .foreignPeers?.map(({ nodeId }) => nodeId)
    .sort()
}

for (const [name, options] of Object.entries({ members: WITH_MEMBERS, join: WITH_JOIN })) {
  test(`${name}: each node in turn is wiped and rejoins under a new replica ID`, async () => {
    const scenario = await formWithKey(options)
    for (const [at, node] of scenario.nodes.entries()) {
      wipeAndRestart(node)
      await assertRejoins(scenario, node, 4 + at)
    }
  })
}

test('members: a wiped node waits while its peers are down', async () => {
  const scenario = await formWithKey(WITH_MEMBERS)
  const [first, ...others] = scenario.nodes
  for (const node of others) node.crash('nothing', true)
  wipeAndRestart(first)
  await scenario.cluster.run(60_000)
  assert.equal(first.replicas.length, 0)
  for (const node of others) node.start()
  await assertRejoins(scenario, first, 4)
})

test('members: a wiped majority does not bootstrap, whether or not the survivor runs', async () => {
  const { cluster, nodes } = await formWithKey(WITH_MEMBERS)
  const [first, second, survivor] = nodes
  wipeAndRestart(first)
  wipeAndRestart(second)
  await cluster.run(10_000)
  survivor.crash('reset', false)
  await cluster.run(40_000)
  assert.deepEqual([first.replicas, second.replicas], [[], []])
})

test('members: the order of the list does not matter', async () => {
  const { cluster, nodes } = createEmpty()
  nodes[2].changes = { members: MEMBERS.toReversed() }
  await formCluster(cluster)
  assert.equal(new Set(nodes.map((node) => node.running?.status().clusterId)).size, 1)
})

test('members: nodes with different lists do not bootstrap, and log the reason', async () => {
  const { cluster, nodes, lines } = createEmpty()
  nodes[1].changes = { members: MEMBERS.slice(1) }
  for (const node of nodes) node.start()
  await cluster.run(10_000)
  assert.deepEqual(
    nodes.flatMap(({ replicas }) => replicas),
    [],
  )
  assert.match(lines.join('\n'), /member lists differ: n2:7400 has n2:7400,n3:7400/)
})

test('members: a power loss during bootstrap leaves one cluster', async () => {
  for (let delayMs = 0; delayMs < 24; delayMs += 3) {
    const { cluster, nodes, lines } = createEmpty()
    for (const node of nodes) node.start()
    await cluster.runUntil('n1 decides', () => lines.some((line) => line.includes('bootstrapping')), 10_000)
    await cluster.run(delayMs)
    for (const node of nodes) node.crash('nothing', true)
    await formCluster(cluster)
    assert.equal(new Set(nodes.map((node) => node.running?.status().clusterId)).size, 1)
  }
})

test('join: a wiped first node that a peer has contacted does not bootstrap after a restart', async () => {
  const { cluster, nodes } = await formWithKey(WITH_JOIN)
  const [first, second, third] = nodes
  third.crash('reset', false)
  wipeAndRestart(first)
  await cluster.run(2_000)
  for (const node of [first, second]) node.crash('reset', true)
  first.start()
  await cluster.run(2_000)
  assert.match(String(first.startFailure), /has not finished joining/)
})

test('nodes of different clusters keep serving and report each other', async () => {
  const cluster = createSimCluster({ seed: 'two clusters', nodes: 2, node: { join: [] } })
  // Run without the Raft checker, which would reject a second cluster.
  const unchecked: SimProgram = ({ makeRaft: _checked, ...world }, options) => startNode(world, options)
  for (const node of cluster.nodes) node.start(unchecked)
  await cluster.run(1_000)
  for (const node of cluster.nodes) {
    node.crash('reset', false)
    node.changes = WITH_MEMBERS
    node.start(unchecked)
  }
  await cluster.run(7_000)
  assert.deepEqual(cluster.nodes.map(foreignPeersOf), [['n2'], ['n1']])
  assert.deepEqual(
    cluster.nodes.map(({ failure }) => failure),
    [null, null],
  )
})

test('the bootstrap node restarts with a join option that names its own cluster', async () => {
  for (const nodes of [1, 3]) {
    const { cluster } = await startScenario({ seed: 'own join', nodes })
    const first = cluster.nodes[0] ?? assert.fail()
    const join = [cluster.nodes.at(-1)?.running?.endpoints.peer ?? assert.fail()]
    first.crash('reset', false)
    first.changes = { join }
    first.start()
    await cluster.runUntil('it starts', () => first.running !== null || first.startFailure !== null, 10_000)
    assert.equal(first.running?.status().nodes.length, nodes)
  }
})
