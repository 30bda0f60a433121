/** Nodes that return on other peer addresses find each other (docs/operations/moving-hosts.md). */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PEER_PORT, type SimNode } from '../../../sim/cluster/sim-node.ts'
import { makeNodeId } from '../../../src/base/ids.ts'
import {
  begin,
  diagnose,
  type HostScenario,
  increment,
  statusOf,
  UNCHECKED,
  untilRecovered,
} from './hosts.ts'

/** Restarts all nodes, with those in `moved` on a new peer port and with `listed` as the member list. */
function restartAll({ nodes }: HostScenario, moved: readonly SimNode[], listed: readonly SimNode[]): void {
  for (const node of nodes) node.crash('close', false)
  for (const node of moved) node.changes = { peerPort: PEER_PORT + 1 }
  const members = listed.map(({ peerAddress }) => peerAddress)
  for (const node of nodes) {
    node.changes = { ...node.changes, join: [], members }
    node.start()
  }
}

async function assertServes(scenario: HostScenario): Promise<void> {
  await untilRecovered(scenario)
  for (const [at, node] of scenario.nodes.entries()) assert.equal(await increment(scenario, node), at + 2)
  const addresses = new Map(scenario.nodes.map((node) => [statusOf(node).nodeId, node.peerAddress]))
  for (const node of scenario.nodes)
    for (const { id, address } of statusOf(node).nodes) assert.deepEqual(address, addresses.get(id))
  assert.deepEqual(diagnose(scenario.nodes), [])
}

for (const count of [1, 2, 3]) {
  test(`${count} of three nodes return on new peer addresses`, async () => {
    const scenario = await begin()
    await increment(scenario, scenario.nodes[0])
    restartAll(scenario, scenario.nodes.slice(0, count), scenario.nodes)
    await assertServes(scenario)
  })
}

test('five nodes change addresses, and the member list contains only a learner of the control group', async () => {
  const scenario = await begin({ nodes: 5 })
  await increment(scenario, scenario.nodes[0])
  const learner = statusOf(scenario.nodes[0]).groups[0]?.replicas.find(({ role }) => role === 'learner')
  restartAll(
    scenario,
    scenario.nodes,
    scenario.nodes.filter(({ host }) => host === learner?.nodeId),
  )
  await assertServes(scenario)
})

test('data directories that rotate between the hosts need no member list', async () => {
  const scenario = await begin({ node: { join: [], members: ['n1', 'n2', 'n3'].map(peerAddressOf) } })
  const { nodes } = scenario
  await increment(scenario, nodes[0])
  for (const node of nodes) node.crash('close', false)
  const copies = nodes.map((node) => ({ nodeId: makeNodeId(node.host), copy: node.copyDisk() }))
  for (const [at, node] of nodes.entries()) {
    const { nodeId, copy } = copies[(at + 1) % copies.length] ?? assert.fail()
    node.restoreDisk(copy)
    node.changes = { nodeId, members: [] }
    node.start()
  }
  await assertServes(scenario)
})

test('a node that was down while a peer changed its address twice learns the last one from the catalog', async () => {
  const scenario = await begin()
  const [first, second, third] = scenario.nodes
  await increment(scenario, first)
  third.crash('close', false)
  for (const peerPort of [PEER_PORT + 1, PEER_PORT + 2]) {
    second.crash('close', false)
    second.changes = { peerPort }
    second.start()
    await scenario.cluster.run(3_000)
  }
  third.start()
  await assertServes(scenario)
})

test('without an updated member list, doctor reports the address change instead of a partition', async () => {
  const scenario = await begin()
  restartAll(scenario, scenario.nodes, [])
  await scenario.cluster.run(5_000)
  const findings = diagnose(scenario.nodes).join('\n')
  assert.match(findings, /node n1: not connected to n2, which has moved from n2:7400 to n2:7401\. .*members/)
  assert.doesNotMatch(findings, /partition/)
})

test("another cluster's addresses in the member list are reported, and neither cluster is affected", async () => {
  const scenario = await begin({ nodes: 4 })
  const [first, second, third, stranger = assert.fail()] = scenario.nodes
  await increment(scenario, first)
  stranger.crash('close', false)
  stranger.wipe([])
  stranger.changes = { peerPort: PEER_PORT + 9 }
  stranger.start(UNCHECKED)
  third.crash('close', false)
  third.changes = { join: [], members: [stranger.peerAddress] }
  third.start()
  await scenario.cluster.run(8_000)
  assert.match(diagnose([first, second, third]).join('\n'), /cluster ID mismatch/)
  assert.equal(await increment(scenario, third), 2)
  assert.equal(await increment(scenario, stranger), 1)
})

function peerAddressOf(host: string): { host: string; port: number } {
  return { host, port: PEER_PORT }
}
