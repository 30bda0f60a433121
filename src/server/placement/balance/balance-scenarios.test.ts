/** Automatic balancing in a simulated cluster, while a client increments counters and must see no error. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkBalance, expectBalance } from '../../../../sim/checkers/balance.ts'
import { RedisClient } from '../../../../sim/cluster/redis-client.ts'
import { createSimCluster, type SimCluster } from '../../../../sim/cluster/sim-cluster.ts'
import { REDIS_PORT, type SimNode } from '../../../../sim/cluster/sim-node.ts'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { sleep } from '../../../env/clock.ts'
import { examinePerformance, PERFORMANCE_LIMITS } from '../../monitoring/diagnosis/examine-performance.ts'
import type { BalanceOptions } from './balance-options.ts'

const KEYS = ['foo', 'bar', 'baz', 'qux', 'quux', 'a', 'b', 'c']
const DEAD_NODE_MS = 4_000
const STUCK_ALERT = 'HoldfastReplicaMoveStuck'
type Nodes = [SimNode, SimNode, SimNode, SimNode, SimNode]

/** Starts three of the cluster's five nodes. */
async function begin(
  seed: number,
  dataGroups: number,
  changes: Partial<BalanceOptions> = {},
): Promise<SimCluster> {
  const balance = {
    mode: 'full',
    deadNodeMs: DEAD_NODE_MS,
    intervalMs: 500,
    rebuildsMax: 2,
    ...changes,
  } as const
  const node = { dataGroups, balance, heartbeatMs: 100, electionTimeoutMs: 400, scrubIntervalMs: 3_600_000 }
  const alertThresholds = new Map([[STUCK_ALERT, 25_000]])
  const cluster = createSimCluster({
    seed,
    nodes: 5,
    node: { ...node, alertThresholds },
    remembersFrames: false,
  })
  for (const one of cluster.nodes.slice(0, 3)) one.start()
  await cluster.run(2_000)
  return cluster
}

async function until(cluster: SimCluster, what: string, condition: () => boolean): Promise<void> {
  for (let waitedMs = 0; !condition(); waitedMs += 250) {
    const states = cluster.nodes.map(({ running }) => running?.status().balancing)
    assert.ok(waitedMs < 60_000, `${what}: ${JSON.stringify(states)}`)
    await cluster.run(250)
  }
}

function connect(cluster: SimCluster, name: string): RedisClient {
  return new RedisClient(cluster.network.attach(name, createSimClock(cluster.scheduler)))
}

/** Starts a client that increments counters. Returns a function that stops the client and fails if any reply was wrong. */
function count(cluster: SimCluster, { host }: SimNode): () => Promise<void> {
  const client = connect(cluster, `counter-${host}`)
  const clock = createSimClock(cluster.scheduler)
  let isOver = false
  let outcome: unknown = null
  const run = async (): Promise<string> => {
    await client.connect(host, REDIS_PORT)
    for (let value = 1; !isOver; value++) {
      for (const key of KEYS)
        assert.deepEqual(await client.call('INCR', key + host), { kind: 'integer', value })
      await sleep(clock, 100)
    }
    return 'done'
  }
  void run()
    .catch((error: unknown) => error)
    .then((result) => {
      outcome = result
    })
  return async () => {
    isOver = true
    await until(cluster, 'the client ends', () => outcome !== null)
    assert.equal(outcome, 'done')
  }
}

async function place(cluster: SimCluster, { host }: SimNode, ...words: readonly string[]): Promise<void> {
  const client = connect(cluster, `operator-${cluster.scheduler.nowMs}`)
  const reply = client.connect(host, REDIS_PORT).then(() => client.call('HOLDFAST.PLACEMENT', ...words))
  await cluster.run(50)
  assert.equal((await reply).kind, 'bulk')
}

function hasSlowDisk({ running }: SimNode): boolean {
  return running?.status().storage.slowDisk === true
}

/** Delays every call of the node's disk, and waits until the node has noticed. The cluster must be receiving writes. */
async function slowDown(cluster: SimCluster, node: SimNode): Promise<void> {
  node.disk.setFaults(() => ({ kind: 'delay', delayMs: 200 }))
  await until(cluster, 'the disk counts as slow', () => hasSlowDisk(node))
}

function dataGroupsOf({ replicas }: SimNode): number {
  return replicas.length - 1
}

function leaderCounts(nodes: readonly SimNode[]): readonly number[] {
  const led = nodes.map(({ replicas }) =>
    replicas.filter(({ group, raft }) => group > 0 && raft.role === 'leader'),
  )
  return led.map(({ length }) => length).sort((left, right) => left - right)
}

test('four groups on three nodes spread onto five, and are rebuilt when a node is permanently lost', async (t) => {
  const cluster = await begin(1, 4)
  const [n1, n2, n3, n4, n5] = cluster.nodes as Nodes
  const stops = [count(cluster, n2), count(cluster, n3)]
  n4.start()
  n5.start()
  await expectBalance(cluster, cluster.nodes)
  assert.deepEqual(
    cluster.nodes.map(dataGroupsOf).sort((left, right) => left - right),
    [2, 2, 2, 3, 3],
  )
  assert.deepEqual(leaderCounts(cluster.nodes), [0, 1, 1, 1, 1])
  n1.crash('close', true)
  await cluster.run(DEAD_NODE_MS)
  await expectBalance(cluster, [n2, n3, n4, n5])
  assert.deepEqual([n2, n3, n4, n5].map(dataGroupsOf), [3, 3, 3, 3])
  assert.deepEqual(leaderCounts([n2, n3, n4, n5]), [1, 1, 1, 1])
  assert.deepEqual(
    n5.running?.status().balancing?.unreachable.map(({ nodeId, replicas }) => [nodeId, replicas]),
    [['n1', 0]],
  )
  for (const stop of stops) await stop()
  await t.test('a node that was declared dead receives replicas again when it returns', async () => {
    const stop = count(cluster, n4)
    n1.start()
    await expectBalance(cluster, cluster.nodes)
    await stop()
  })
  assert.doesNotMatch(cluster.log.timeline(10_000), /corrupt/)
})

test('a voter with a permanently slow disk does not block balancing', async () => {
  const cluster = await begin(8, 2)
  const [n1, n2, n3, n4] = cluster.nodes as Nodes
  const stop = count(cluster, n1)
  await slowDown(cluster, n3)
  n4.start()
  await expectBalance(cluster, [n1, n2, n3, n4])
  assert.ok(hasSlowDisk(n3))
  assert.deepEqual(leaderCounts([n3]), [0])
  await stop()
})

test('a new group does not go to the two emptiest nodes if their disks are slow', async () => {
  const cluster = await begin(8, 1, { mode: 'repair' })
  const [, n2, , n4, n5] = cluster.nodes as Nodes
  for (const node of [n4, n5]) node.start()
  await cluster.run(2_000)
  for (const { disk } of [n4, n5]) disk.setFaults(() => ({ kind: 'delay', delayMs: 200 }))
  // These nodes have only control replicas, so only changes to the catalog write to their WALs.
  for (let writes = 0; ![n4, n5].every(hasSlowDisk); writes++) {
    assert.ok(writes < 100, 'the disks do not count as slow')
    await place(cluster, n2, 'BALANCING', writes % 2 === 0 ? 'PAUSE' : 'RESUME')
  }
  await cluster.run(2_000)
  await place(cluster, n2, 'ADDGROUP')
  await until(
    cluster,
    'the group has three replicas',
    () => cluster.nodes.map(dataGroupsOf).reduce((a, b) => a + b) === 6,
  )
  assert.deepEqual(cluster.nodes.map(dataGroupsOf), [2, 2, 2, 0, 0])
})

test('a replica that returns starts above its old term and does not vote while it is empty', async () => {
  const cluster = await begin(2, 2)
  const [n1, n2, n3, n4] = cluster.nodes as Nodes
  n4.start()
  await expectBalance(cluster, [n1, n2, n3, n4])
  const former = [n1, n2, n3].find((node) => dataGroupsOf(node) === 1) as SimNode
  const group = former.replicas.some((one) => one.group === 1) ? 2 : 1
  const held = n4.replicas.find((one) => one.group === group)?.raft.term as number
  assert.ok(former.disk.paths().includes(`replica-${group}.tombstone`))
  n4.crash('close', true)
  await cluster.runUntil('the replicas return to the node', () => dataGroupsOf(former) === 2, 20_000)
  const { raft } = former.replicas.find((one) => one.group === group) ?? assert.fail()
  assert.ok(raft.isRepairing && raft.lastIndex === 0 && raft.term > 1 && raft.term <= held + 1)
  assert.equal(former.running?.status().storage.state, 'healthy')
  former.crash('close', true)
  former.start()
  await expectBalance(cluster, [n1, n2, n3])
  assert.doesNotMatch(cluster.log.timeline(10_000), /corrupt/)
})

test('paused balancing moves nothing, and every node reports the pause', async () => {
  const cluster = await begin(3, 2)
  const [n1, n2, n3, n4] = cluster.nodes as Nodes
  await place(cluster, n1, 'BALANCING', 'PAUSE')
  n4.start()
  n3.crash('close', true)
  await cluster.run(2 * DEAD_NODE_MS)
  assert.equal(dataGroupsOf(n4), 0)
  assert.equal(n4.running?.status().balancing?.state, 'paused')
  await place(cluster, n1, 'BALANCING', 'RESUME')
  await expectBalance(cluster, [n1, n2, n4])
})

test('a removal does not wait for a replacement that died, even with balancing off', async () => {
  const cluster = await begin(4, 1, { mode: 'off', deadNodeMs: 600_000 })
  const [n1, n2, n3, n4, n5] = cluster.nodes as Nodes
  for (const node of [n4, n5]) {
    node.start()
    await cluster.run(1_000)
  }
  // The peers of the crashed node still count it as connected, so it is chosen as the replacement.
  n4.crash('nothing', true)
  await cluster.run(1_500)
  await place(cluster, n1, 'REMOVENODE', 'n3')
  await cluster.run(5_000)
  assert.equal(dataGroupsOf(n5), 0)
  await until(cluster, 'n3 is removed', () => n3.failure !== null)
  checkBalance([n1, n2, n5])
})

test('leaders stay in place while balancing is paused, off or repair-only, and spread by default', async () => {
  for (const mode of ['full', 'repair', 'off'] as const) {
    const cluster = await begin(5, 3, { mode, deadNodeMs: 600_000 })
    const [n1, n2, n3] = cluster.nodes as Nodes
    if (mode === 'full') await place(cluster, n1, 'BALANCING', 'PAUSE')
    n1.crash('close', true)
    await cluster.run(2_000)
    n1.start()
    await cluster.run(8_000)
    assert.deepEqual(leaderCounts([n1]), [0], mode)
    if (mode !== 'full') continue
    await place(cluster, n1, 'BALANCING', 'RESUME')
    await until(cluster, 'the leaders spread', () => leaderCounts([n1, n2, n3]).join() === '1,1,1')
  }
})

test('a stuck replica move is shown by doctor, the dashboard and an alert, until it completes', async () => {
  const cluster = await begin(6, 2, { intervalMs: 3_000, deadNodeMs: 600_000 })
  const [n1, n2, n3, n4] = cluster.nodes as Nodes
  n4.start()
  await cluster.run(2_000)
  n4.disk.setFaults(() => ({ kind: 'stall' }))
  const statuses = () => cluster.nodes.flatMap(({ running }) => running?.status() ?? [])
  const findings = () => examinePerformance(statuses(), PERFORMANCE_LIMITS).map(({ what }) => what)
  const fires = () => statuses().some(({ alerts }) => alerts.some(({ name }) => name === STUCK_ALERT))
  await cluster.run(20_000)
  assert.deepEqual([findings(), fires()], [[], false])
  await cluster.run(20_000)
  assert.match(findings().join('\n'), /^the new replica on n4 has made no progress for 3\d s$/m)
  assert.ok(fires())
  const state = (n1.running ?? assert.fail()).dashboard.state()
  await cluster.run(3_000)
  const [move = assert.fail('no move is shown')] = (await state).replicaMoves
  assert.match(`${move.from} ${move.to}`, /^n[123] n4$/)
  assert.ok(move.stalledMs > 30_000)
  n4.disk.setFaults(null)
  n4.disk.releaseStalls()
  await expectBalance(cluster, [n1, n2, n3, n4])
  assert.ok(statuses().every(({ replicaMoves }) => replicaMoves?.length === 0))
  await until(cluster, 'the alert clears', () => !fires())
})

test('the control leader repeats a request for a report that was lost on an open connection', async () => {
  const cluster = await begin(11, 1)
  const nodes = cluster.nodes.slice(0, 3)
  await expectBalance(cluster, nodes)
  for (let round = 0; round < 20; round++) {
    for (const { frames } of nodes) frames.setFaults({ drop: 0.3, duplicate: 0, overtake: 0, replay: 0 })
    await cluster.run(100)
    for (const { frames } of nodes) frames.setFaults(null)
    await cluster.run(70)
  }
  await cluster.run(6_000)
  assert.deepEqual(
    nodes.map(({ running }) => running?.status().balancing?.state),
    ['balanced', 'balanced', 'balanced'],
  )
})
