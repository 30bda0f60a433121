/** `/readyz` and `cluster can-stop` on simulated clusters (docs/operations/restarts.md). */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../sim/cluster/scenario-client.ts'
import type { SimClusterOptions } from '../../../sim/cluster/sim-cluster.ts'
import { PEER_PORT, type SimNode } from '../../../sim/cluster/sim-node.ts'
import { makeNodeId } from '../../../src/base/ids.ts'
import { findStopBlockers } from '../../../src/server/monitoring/diagnosis/stop-blockers.ts'
import { findNotReady } from '../../../src/server/monitoring/http/http-routes.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { BALANCE_DEFAULTS } from '../../../src/server/placement/balance/balance-options.ts'
import { checkReady, voterCommitsOf } from '../../faults/rolling-restart.ts'
import { sendPlacement } from './operator.ts'

const TIMEOUT_MS = 60_000
const SHORT_LOG = { groupOptions: { logBytesMax: 2_000, logKeepBytes: 500 } }

const isReady = ({ running }: SimNode): boolean =>
  running !== null && findNotReady(running.status()).length === 0
const raftOf = (node: SimNode, gid: number) => node.replicas.find(({ group }) => group === gid)?.raft

async function startReady(options: SimClusterOptions): Promise<Scenario> {
  const scenario = await startScenario(options)
  await scenario.cluster.runUntil('all are ready', () => scenario.cluster.nodes.every(isReady), TIMEOUT_MS)
  return scenario
}

async function write(scenario: Scenario, node: SimNode, count: number): Promise<void> {
  const client = await connectScenarioClient(scenario, node)
  for (let key = 0; key < count; key++)
    assert.equal(await client.call(`SET key${key} ${'v'.repeat(500)}`), 'OK')
}

/**
 * Returns the reasons why the node cannot be stopped. Also checks that the other fields of the statuses give the same number
 * of reasons without the nodes' readiness.
 */
async function blockersOf({ cluster }: Scenario, { host }: SimNode): Promise<readonly string[]> {
  const round = (): NodeStatus[] => cluster.nodes.flatMap(({ running }) => running?.status() ?? [])
  const before = round()
  await cluster.run(250)
  const after = round()
  const blockers = findStopBlockers(makeNodeId(host), before, after)
  const allReady = after.map((status) => ({ ...status, unreadyReplicas: [] }))
  assert.equal(findStopBlockers(makeNodeId(host), before, allReady).length, blockers.length)
  return blockers.map(({ group, reason }) => `${group}: ${reason}`)
}

/** Returns the nodes in the order in which they joined. The first three hold the data replicas. */
function inJoinOrder({ cluster }: Scenario): [SimNode, SimNode, SimNode, SimNode] {
  const idOf = (node: SimNode): number => raftOf(node, 0)?.id ?? assert.fail()
  return cluster.nodes.toSorted((left, right) => idOf(left) - idOf(right)) as [
    SimNode,
    SimNode,
    SimNode,
    SimNode,
  ]
}

function wipe({ cluster }: Scenario, node: SimNode): void {
  node.crash('reset', false)
  node.wipe(cluster.nodes.filter((other) => other !== node).map(({ host }) => ({ host, port: PEER_PORT })))
}

function throttle({ cluster }: Scenario, node: SimNode, bytesPerMs = 20): void {
  for (const { host } of cluster.nodes) cluster.network.setLink(host, node.host, { bytesPerMs })
}

test('nodes are wiped in turn, each when the previous one is ready, and no write fails', async () => {
  const scenario = await startReady({ seed: 'wiped', nodes: 3, node: { ...SHORT_LOG, dataGroups: 2 } })
  const { cluster } = scenario
  await write(scenario, leaderOf(scenario), 40)
  for (const node of cluster.nodes) {
    wipe(scenario, node)
    await write(scenario, cluster.nodes.find((other) => other !== node) as SimNode, 1)
    node.start()
    await cluster.runUntil('it is ready', () => isReady(node), TIMEOUT_MS)
    for (const gid of [0, 1, 2]) {
      const raft = raftOf(node, gid) ?? assert.fail(`no replica of group ${gid}`)
      const { voters, votersOutgoing } = raft.membershipAt(raft.commit)
      assert.deepEqual([voters.includes(raft.id), votersOutgoing], [true, []])
    }
  }
})

test('a node that waits for a snapshot is not ready, and no other node can be stopped', async () => {
  const scenario = await startReady({ seed: 'lagging', nodes: 3, node: SHORT_LOG })
  const leader = leaderOf(scenario)
  const [node, other] = scenario.cluster.nodes.filter((one) => one !== leader) as [SimNode, SimNode]
  assert.deepEqual(await blockersOf(scenario, other), [])
  node.crash('reset', false)
  await write(scenario, leader, 100)
  assert.deepEqual(
    await blockersOf(scenario, other),
    [0, 1].map((gid) => `${gid}: ${node.host} does not respond`),
  )
  assert.deepEqual(await blockersOf(scenario, node), [])
  const commit = raftOf(leader, 1)?.commit ?? assert.fail()
  throttle(scenario, node, 5)
  node.start()
  await scenario.cluster.run(600)
  assert.match((await blockersOf(scenario, other)).join(), new RegExp(`1: ${node.host}`))
  assert((raftOf(node, 1)?.appliedIndex ?? 0) < commit, 'the sample came before the snapshot')
  await scenario.cluster.runUntil('it is ready', () => isReady(node), TIMEOUT_MS)
  assert((raftOf(node, 1)?.appliedIndex ?? 0) >= commit)
  assert.deepEqual(await blockersOf(scenario, other), [])
})

test('a wiped node under load receives one snapshot, then the entries that were written meanwhile', async () => {
  const groupOptions = {
    logBytesMax: 8_000,
    logKeepBytes: 2_000,
    maxInflightMessages: 2,
    maxMessageBytes: 1_000,
  }
  let snapshots = 0
  const onLine = (line: string): void => {
    if (/sending a snapshot.*group\W+1\b/.test(line)) snapshots += 1
  }
  const scenario = await startReady({ seed: 'backlog', nodes: 3, node: { groupOptions }, onLine })
  const { cluster } = scenario
  const leader = leaderOf(scenario)
  const node = cluster.nodes.find((one) => one !== leader) as SimNode
  await write(scenario, leader, 150)
  const client = await connectScenarioClient(scenario, leader)
  wipe(scenario, node)
  throttle(scenario, node)
  snapshots = 0
  node.start()
  for (let step = 0; !isReady(node); step++) {
    assert(step < 300, `not ready after ${snapshots} snapshots`)
    void client.send(`SET busy ${'v'.repeat(500)}`)
    await cluster.run(100)
  }
  assert.equal(snapshots, 1)
})

test('readiness holds under writes with a slow follower and through a leader change', async () => {
  const scenario = await startReady({ seed: 'steady', nodes: 3 })
  const { cluster } = scenario
  const leader = leaderOf(scenario)
  const [slow, other] = cluster.nodes.filter((one) => one !== leader) as [SimNode, SimNode]
  slow.disk.setFaults(({ operation }) => (operation === 'datasync' ? { kind: 'delay', delayMs: 700 } : null))
  const client = await connectScenarioClient(scenario, other)
  for (let step = 0; step < 200; step++) {
    if (step === 100) leader.running?.stop().catch(assert.ifError)
    void client.send('INCR counter')
    await cluster.run(50)
    assert.deepEqual([isReady(slow), isReady(other)], [true, true], `step ${step}`)
  }
})

test('without a control quorum, nodes that serve keys stay ready, also after a restart', async () => {
  const scenario = await startReady({ seed: 'control', nodes: 4 })
  const { cluster } = scenario
  const [first, second, , fourth] = inJoinOrder(scenario)
  // The control replicas drop every message, and the data replicas are unaffected.
  for (const node of cluster.nodes) Object.assign(raftOf(node, 0) ?? assert.fail(), { step: () => {} })
  for (let step = 0; step < 80; step++) {
    await cluster.run(100)
    assert(cluster.nodes.every(isReady), `step ${step}`)
  }
  assert(cluster.nodes.every((node) => raftOf(node, 0)?.leader === null))
  for (const node of cluster.nodes) await write(scenario, node, 1)
  assert.deepEqual(await blockersOf(scenario, first), ['0: it has no leader'])
  second.crash('close', false)
  second.start()
  await cluster.runUntil('it is ready', () => isReady(second), TIMEOUT_MS)
  await write(scenario, second, 1)
  // The fourth node holds no data replica, so only its connections show that it is isolated.
  for (const node of [first, fourth])
    cluster.network.partition([
      [node.host],
      cluster.nodes.filter((one) => one !== node).map(({ host }) => host),
    ])
  await cluster.runUntil(
    'isolated nodes are not ready',
    () => !isReady(first) && !isReady(fourth),
    TIMEOUT_MS,
  )
})

test("a node stays ready while it receives a replica, and the group's voters cannot be stopped meanwhile", async () => {
  const scenario = await startReady({ seed: 'incoming', nodes: 4, node: SHORT_LOG })
  const { cluster } = scenario
  const [first, , dead, spare] = inJoinOrder(scenario)
  await write(scenario, first, 100)
  dead.crash('reset', false)
  await cluster.run(1_000)
  throttle(scenario, spare)
  await sendPlacement(cluster, ['REMOVENODE', dead.host])
  const isIncoming = (): boolean => spare.running?.status().unreadyReplicas?.[0]?.isIncoming === true
  await cluster.runUntil('the replica is assigned', isIncoming, TIMEOUT_MS)
  assert.match((await blockersOf(scenario, first)).join(), /1: /)
  const isFilled = (): boolean => {
    assert(isReady(spare))
    return !isIncoming()
  }
  await cluster.runUntil('the replica votes', isFilled, TIMEOUT_MS)
  await cluster.run(2_000)
  assert.deepEqual(await blockersOf(scenario, first), [])
})

test('a node whose replica moved while it was down is ready, and does not read from the stale replica', async () => {
  const balance = { ...BALANCE_DEFAULTS, deadNodeMs: 2_000 }
  const scenario = await startReady({ seed: 'moved', nodes: 4, node: { balance } })
  const { cluster } = scenario
  const [first, , node, spare] = inJoinOrder(scenario)
  const id = raftOf(node, 1)?.id ?? assert.fail()
  const commits = new Map([...voterCommitsOf(cluster, node)].map(([group, commit]) => [group, commit + 1]))
  assert.throws(
    () => checkReady(cluster, node, node.running?.status() ?? assert.fail(), commits),
    /has applied/,
  )
  node.crash('reset', false)
  await cluster.runUntil(
    'the replica has moved',
    () => raftOf(spare, 1) !== undefined && !raftOf(first, 1)?.status().membership.voters.includes(id),
    TIMEOUT_MS,
  )
  await cluster.run(2_000)
  await write(scenario, first, 1)
  node.start()
  await cluster.runUntil('it is ready', () => isReady(node), TIMEOUT_MS)
  checkReady(cluster, node, node.running?.status() ?? assert.fail(), commits)
  assert.equal(await (await connectScenarioClient(scenario, node)).call('STRLEN key0'), 500)
})

test('a node of a cluster of one or two is ready, and cannot be stopped', async () => {
  for (const nodes of [1, 2]) {
    const scenario = await startReady({ seed: 'small', nodes })
    assert.match(
      (await blockersOf(scenario, leaderOf(scenario))).join(),
      new RegExp(`1: it has ${nodes} of the 3 voters`),
    )
  }
})

test('without a control quorum, stored users are served for 10 s, and the node password throughout', async () => {
  const scenario = await startReady({ seed: 'users', nodes: 3, node: { password: 'node-secret' } })
  const { cluster } = scenario
  const connect = () => connectScenarioClient(scenario, leaderOf(scenario))
  const [operator, user] = [await connect(), await connect()]
  assert.equal(await operator.call('AUTH node-secret', 'ACL SETUSER app on nopass +@all ~*'), 'OK')
  assert.equal(await user.call('AUTH app any'), 'OK')
  const replicas = cluster.nodes.map((node) => raftOf(node, 0) ?? assert.fail())
  const steps = replicas.map((raft) => raft.step.bind(raft))
  for (const raft of replicas) Object.assign(raft, { step: () => {} })
  await cluster.run(8_000)
  assert.equal(await user.call('INCR k'), 1)
  await cluster.run(2_001)
  assert.match((await user.call('INCR k')) as string, /^TRYAGAIN .*usersUnavailable/)
  assert.deepEqual([await operator.call('INCR k'), cluster.nodes.every(isReady)], [2, true])
  for (const [at, raft] of replicas.entries()) Object.assign(raft, { step: steps[at] })
  await cluster.run(3_000)
  assert.equal(await user.call('INCR k'), 3)
})

test('a ready node that lags by more than 5 s becomes unready, and is ready again once it has caught up', async () => {
  const scenario = await startReady({ seed: 'behind', nodes: 3 })
  const { cluster } = scenario
  const leaders = [leaderOf(scenario), leaderOf(scenario, 0)]
  const slow = cluster.nodes.find((one) => !leaders.includes(one)) as SimNode
  slow.disk.setFaults(({ operation }) =>
    operation === 'datasync' ? { kind: 'delay', delayMs: 7_000 } : null,
  )
  await write(scenario, leaderOf(scenario), 1)
  await cluster.run(3_500)
  assert(isReady(slow))
  await cluster.run(1_700)
  assert(!isReady(slow))
  slow.disk.setFaults(() => null)
  await cluster.runUntil('it is ready', () => isReady(slow), TIMEOUT_MS)
})
