/** Failure scenarios on complete simulated nodes, as seen by a client and an operator. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply } from '../../../sim/cluster/redis-client.ts'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import { PEER_PORT, REDIS_PORT, type SimNode } from '../../../sim/cluster/sim-node.ts'
import { createSimClock } from '../../../sim/world/clock.ts'
import { StorageError } from '../../base/errors/errors.ts'
import { CLUSTER_VERSION_MAX } from '../../base/format-versions.ts'
import { CONTROL_GROUP, makeNodeId } from '../../base/ids.ts'
import { isVoter } from '../../raft/membership.ts'
import { ClusterClock } from '../../replica/transport/cluster-clock.ts'
import { Transport } from '../../replica/transport/transport.ts'
import type { NodeFacts } from '../../state/cluster/catalog.ts'
import { joinCluster } from '../control/join-request.ts'
import type { NodeStatus } from '../monitoring/node-status.ts'

const SEED = 1

type ClusterScenario = Scenario & {
  leader(group?: number): SimNode
  followers(group?: number): SimNode[]
}

async function beginScenario(nodes: number): Promise<ClusterScenario> {
  const scenario = await startScenario({ seed: SEED, nodes })
  const { cluster } = scenario
  const isLeading = (node: SimNode, gid: number): boolean =>
    node.running?.status().groups.find((group) => group.gid === gid)?.local?.role === 'leader'
  return {
    ...scenario,
    leader: (gid = 1) =>
      cluster.nodes.find((node) => isLeading(node, gid)) ?? assert.fail(`group ${gid} has no leader`),
    followers: (gid = 1) => cluster.nodes.filter((node) => node.isUp && !isLeading(node, gid)),
  }
}

const count = (value: number): ClientReply => ({ kind: 'integer', value })
const statusOf = (node: SimNode): NodeStatus => (node.running ?? assert.fail(`${node.host} is down`)).status()
const votersOf = (node: SimNode, gid: number): readonly number[] =>
  (statusOf(node).groups.find((group) => group.gid === gid)?.replicas ?? [])
    .filter(({ role }) => role === 'voter')
    .map(({ replicaId }) => replicaId)

test('every node serves reads and writes, even one without a data replica', async () => {
  const scenario = await beginScenario(4)
  let expected = 0
  for (const node of scenario.cluster.nodes) {
    const client = await scenario.client(node)
    for (let again = 0; again < 3; again++) {
      expected += 1
      assert.deepEqual(await scenario.settle('INCR', client.call('INCR', 'n')), count(expected))
      const read = await scenario.settle('GET', client.call('GET', 'n'))
      assert.deepEqual(read, { kind: 'bulk', text: String(expected) })
    }
  }
})

test('while there is no leader a command waits, and is answered as soon as there is one', async () => {
  const scenario = await beginScenario(3)
  const [gateway] = scenario.followers() as [SimNode]
  const client = await scenario.client(gateway)
  scenario.leader().crash('nothing', true)
  const beforeMs = scenario.cluster.scheduler.nowMs
  assert.deepEqual(await scenario.settle('INCR', client.call('INCR', 'n')), count(1))
  const tookMs = scenario.cluster.scheduler.nowMs - beforeMs
  assert.ok(tookMs > 50 && tookMs < 1_500, `${tookMs} ms`)
})

test('a write through a partitioned follower times out with an error that says nothing was changed', async () => {
  const scenario = await beginScenario(3)
  const [alone] = scenario.followers() as [SimNode]
  const client = await scenario.client(alone)
  await isolate(scenario, alone)
  await scenario.cluster.run(1_000)
  const beforeMs = scenario.cluster.scheduler.nowMs
  const reply = await scenario.settle('SET', client.call('SET', 'k', 'v'))
  assert.ok(reply.kind === 'error')
  assert.match(reply.text, /^CLUSTERDOWN 8002 noLeader: .*nothing was changed/)
  const tookMs = scenario.cluster.scheduler.nowMs - beforeMs
  // The deadline follows the node's own clock, which may run slightly fast.
  assert.ok(tookMs >= 9_990 && tookMs < 10_200, `${tookMs} ms`)
})

test('a partitioned node and its peers raise alerts until the partition heals', async () => {
  const scenario = await beginScenario(3)
  const [alone, other] = scenario.followers() as [SimNode, SimNode]
  const client = await scenario.client(alone)
  const alertsOf = (node: SimNode): readonly string[] =>
    (node.running?.status().alerts ?? []).map(({ name, labels }) =>
      [name, ...Object.values(labels)].join(' '),
    )
  await scenario.cluster.run(60_000)
  assert.deepEqual([alertsOf(alone), alertsOf(other)], [[], []])
  await isolate(scenario, alone)
  const replies = Array.from({ length: 12 }, () => client.call('SET', 'k', 'v'))
  await scenario.cluster.run(40_000)
  assert.ok((await Promise.all(replies)).every(({ kind }) => kind === 'error'))
  assert.deepEqual(alertsOf(alone), ['HoldfastHighErrorRate', 'HoldfastNoLeader 0', 'HoldfastNoLeader 1'])
  await scenario.cluster.run(60_000)
  assert.deepEqual(alertsOf(other), [`HoldfastNodeUnreachable ${alone.running?.nodeId} unreachable`])
  scenario.cluster.network.heal()
  await scenario.cluster.run(70_000)
  assert.deepEqual([alertsOf(alone), alertsOf(other)], [[], []])
})

test('a partitioned leader reports an unknown outcome for a write that takes no effect', async () => {
  const scenario = await beginScenario(3)
  const alone = scenario.leader()
  const client = await scenario.client(alone)
  await isolate(scenario, alone)
  const reply = await scenario.settle('SET', client.call('SET', 'k', 'v'))
  assert.ok(reply.kind === 'error')
  assert.match(reply.text, /^ERR 8004 outcomeUnknown: /)
  scenario.cluster.network.heal()
  const other = await scenario.client(scenario.cluster.nodes.find((node) => node !== alone) as SimNode)
  assert.deepEqual(await scenario.settle('GET', other.call('GET', 'k')), { kind: 'nil' })
})

test('a write whose leader dies between executing and answering takes effect once', async () => {
  for (const delayMs of [0, 1, 2, 3, 5, 8]) {
    const scenario = await beginScenario(3)
    const leader = scenario.leader()
    const [gateway, other] = scenario.followers() as [SimNode, SimNode]
    const client = await scenario.client(gateway)
    assert.deepEqual(await scenario.settle('INCR', client.call('INCR', 'n')), count(1))
    // The gateway's request arrives, but the response is lost.
    scenario.cluster.network.block(leader.host, gateway.host)
    const answer = client.call('INCR', 'n')
    await scenario.cluster.run(delayMs)
    leader.crash('nothing', true)
    scenario.cluster.network.heal()
    assert.deepEqual(await scenario.settle('INCR', answer), count(2), `${delayMs} ms`)
    const witness = await scenario.client(other)
    const read = await scenario.settle('GET', witness.call('GET', 'n'))
    assert.deepEqual(read, { kind: 'bulk', text: '2' }, `${delayMs} ms`)
  }
})

test('pipelined writes through a gateway keep their order when the leader crashes', async () => {
  for (const delayMs of [1, 2, 4, 6]) {
    const scenario = await beginScenario(3)
    const leader = scenario.leader()
    const [gateway] = scenario.followers() as [SimNode]
    const network = scenario.cluster.network.attach('pipeline', createSimClock(scenario.cluster.scheduler))
    const connection = network.connect({ host: gateway.host, port: REDIS_PORT }, { timeoutMs: 1_000 })
    let answers = ''
    connection.handle({
      onOpen: () => {},
      onData: (chunk) => {
        answers += String(chunk)
      },
      onClose: () => {},
    })
    const total = 300
    const burst = 25
    let crashed = false
    for (let from = 0; from < total; from += burst) {
      let text = ''
      for (let at = from; at < from + burst; at++) {
        const word = `${at},`
        text += `*3\r\n$6\r\nAPPEND\r\n$1\r\nk\r\n$${word.length}\r\n${word}\r\n`
      }
      connection.write(text)
      await scenario.cluster.run(1)
      if (!crashed && from >= total / 3) {
        crashed = true
        await scenario.cluster.run(delayMs)
        leader.crash('reset', true)
      }
    }
    const isAnswered = (): boolean => answers.split('\r\n').length > total
    await scenario.cluster.runUntil('the pipeline is answered', isAnswered, 20_000)
    assert.ok(!answers.includes('-'), answers)
    const client = await scenario.client(gateway)
    const read = await scenario.settle('GET', client.call('GET', 'k'))
    const expected = Array.from({ length: total }, (_, at) => `${at},`).join('')
    assert.deepEqual(read, { kind: 'bulk', text: expected }, `${delayMs} ms`)
  }
})

test('a stopping leader transfers leadership at once, without errors for clients of other nodes', async () => {
  const scenario = await beginScenario(3)
  const leader = scenario.leader()
  const [gateway] = scenario.followers() as [SimNode]
  const client = await scenario.client(gateway)
  const own = await scenario.client(leader)
  const replies: ClientReply[] = []
  let slowestMs = 0
  let isOver = false
  const work = (async () => {
    while (!isOver) {
      const beforeMs = scenario.cluster.scheduler.nowMs
      replies.push(await client.call('INCR', 'n'))
      slowestMs = Math.max(slowestMs, scenario.cluster.scheduler.nowMs - beforeMs)
    }
  })()
  await scenario.cluster.run(200)
  const lastOfOwn = own.call('INCR', 'own')
  const beforeMs = scenario.cluster.scheduler.nowMs
  await scenario.settle('stop', leader.running?.stop() ?? assert.fail())
  const stopMs = scenario.cluster.scheduler.nowMs - beforeMs
  assert.deepEqual(
    await scenario.settle('the client of the stopping node', lastOfOwn),
    count(1),
    'the pending request is answered',
  )
  assert.ok(!own.isConnected, 'the node then disconnects its clients')
  await scenario.cluster.run(500)
  isOver = true
  await scenario.settle('the client ends', work)
  assert.deepEqual(
    replies,
    replies.map((_, at) => count(at + 1)),
  )
  assert.ok(stopMs < 200, `the stop took ${stopMs} ms`)
  assert.ok(slowestMs < 50, `the slowest answer took ${slowestMs} ms`)
})

test('a stop finishes in time with a write in flight and all other nodes down', async () => {
  const scenario = await beginScenario(3)
  const leader = scenario.leader()
  const client = await scenario.client(leader)
  for (const other of scenario.followers()) other.crash('nothing', true)
  const answer = client.call('INCR', 'n')
  const beforeMs = scenario.cluster.scheduler.nowMs
  await scenario.settle('stop', leader.running?.stop() ?? assert.fail())
  assert.ok(scenario.cluster.scheduler.nowMs - beforeMs < 4_500)
  const reply = await scenario.settle('the open write', answer)
  assert.ok(reply.kind === 'lost' || reply.kind === 'error', reply.kind)
})

test('a node that repeats its join request stays the same member', async () => {
  const scenario = await beginScenario(2)
  const [first, second] = scenario.cluster.nodes as [SimNode, SimNode]
  second.crash('reset', true)
  second.start()
  await scenario.cluster.runUntil('the node has restarted', () => second.running !== null, 10_000)
  await scenario.cluster.run(1_000)
  assert.deepEqual(
    statusOf(first).nodes.map(({ id }) => id),
    ['n1', 'n2'],
  )
  assert.deepEqual(votersOf(first, 0), [1, 2])
})

test('a wiped node rejoins under its name as a new replica, and the old replica is removed', async () => {
  const scenario = await beginScenario(3)
  const [first, , third] = scenario.cluster.nodes as [SimNode, SimNode, SimNode]
  const client = await scenario.client(first)
  await scenario.settle('SET', client.call('SET', 'k', 'v'))
  const before = votersOf(first, 1)
  third.crash('reset', true)
  third.wipe([{ host: 'n1', port: PEER_PORT }])
  third.start()
  const isReplaced = (): boolean =>
    [0, 1].every((gid) => {
      const voters = votersOf(first, gid)
      return voters.length === 3 && voters.some((voter) => !before.includes(voter))
    })
  await scenario.cluster.runUntil('the new replica votes', isReplaced, 30_000)
  assert.equal(statusOf(first).nodes.filter(({ id }) => id === 'n3').length, 1)
  assert.deepEqual(votersOf(first, 1).filter((voter) => before.includes(voter)).length, 2)
  const other = await scenario.client(third)
  assert.deepEqual(await scenario.settle('GET', other.call('GET', 'k')), { kind: 'bulk', text: 'v' })
})

test('a node that restarts on other ports is found again', async () => {
  const scenario = await beginScenario(3)
  const [first, second, third] = scenario.cluster.nodes as [SimNode, SimNode, SimNode]
  third.crash('reset', true)
  third.changes = { peerPort: 7_777, redisPort: 7_778 }
  third.start()
  await scenario.cluster.runUntil('the node serves', () => third.running !== null, 10_000)
  await scenario.cluster.run(1_000)
  for (const node of [first, second]) {
    const known = statusOf(node).nodes.find(({ id }) => id === 'n3')
    assert.deepEqual([known?.address.port, known?.redis?.port, known?.state], [7_777, 7_778, 'serving'])
  }
  second.crash('reset', true)
  const client = await scenario.client(first)
  assert.deepEqual(
    await scenario.settle('INCR', client.call('INCR', 'n')),
    count(1),
    'the restarted node counts as a voter',
  )
})

test('a node that was replaced under its name stops with a reason, also after a restart', async () => {
  const scenario = await beginScenario(4)
  const { nodes, network } = scenario.cluster
  const votes = ({ replicas }: SimNode): boolean =>
    replicas.some(({ group, raft }) => group === CONTROL_GROUP && isVoter(raft.status().membership, raft.id))
  const successor = nodes.find((node) => !votes(node)) ?? assert.fail('all nodes vote')
  const third = nodes.findLast(votes) ?? assert.fail('there are no voters')
  successor.crash('reset', true)
  successor.changes = { nodeId: makeNodeId(third.host) }
  successor.wipe([{ host: 'n1', port: PEER_PORT }])
  successor.start()
  await scenario.cluster.run(5_000)
  assert.deepEqual([successor.running, third.failure], [null, null], 'a live node is not replaced')
  // A partitioned node counts as dead.
  const others = nodes.filter((node) => node !== third)
  for (const { host } of others) network.block(host, third.host)
  for (const { host } of others) network.block(third.host, host)
  await scenario.cluster.runUntil('the successor serves', () => successor.running !== null, 30_000)
  for (const { host } of others) network.unblock(host, third.host)
  for (const { host } of others) network.unblock(third.host, host)
  await scenario.cluster.runUntil(
    'the node learns that it was replaced',
    () => third.failure !== null,
    20_000,
  )
  assertRemoved(third.failure)
  third.crash('reset', false)
  await scenario.cluster.run(5_000)
  third.start()
  const isOver = (): boolean => third.startFailure !== null || third.failure !== null
  await scenario.cluster.runUntil('the restarted node learns that it was replaced', isOver, 30_000)
  assertRemoved(third.startFailure ?? third.failure)
})

test('a node replaced before its replica had any data learns of its removal at its next start', async () => {
  const scenario = await beginScenario(3)
  const [first, second, third] = scenario.cluster.nodes as [SimNode, SimNode, SimNode]
  third.crash('reset', true)
  third.wipe([{ host: 'n1', port: PEER_PORT }])
  third.start()
  await scenario.cluster.runUntil('the node has joined', () => third.replicas.length > 0, 20_000)
  for (const { host } of [first, second]) scenario.cluster.network.block(host, 'n3')
  // Long enough to persist its identity, but too short for any group to promote it.
  await scenario.cluster.run(20)
  third.crash('reset', true)
  for (const { host } of [first, second]) scenario.cluster.network.unblock(host, 'n3')
  await joinLate(scenario, 'n3', 'd'.repeat(32))
  await scenario.cluster.run(1_000)
  third.start()
  await scenario.cluster.runUntil(
    'the node learns that it was replaced',
    () => third.startFailure !== null,
    30_000,
  )
  assertRemoved(third.startFailure)
})

test('a one-second event loop stall on a follower causes no election', async () => {
  const scenario = await beginScenario(3)
  const termOf = (node: SimNode): number => Math.max(...statusOf(node).groups.map(({ term }) => term))
  const before = scenario.cluster.nodes.map(termOf)
  const [frozen] = scenario.followers() as [SimNode]
  for (let again = 0; again < 5; again++) {
    frozen.clock?.freeze()
    await scenario.cluster.run(1_000)
    frozen.clock?.thaw()
    await scenario.cluster.run(300)
  }
  assert.deepEqual(scenario.cluster.nodes.map(termOf), before)
})

test('a client that is idle beyond CONFIG timeout is closed, and an active one is not', async () => {
  const scenario = await beginScenario(1)
  const [node] = scenario.cluster.nodes as [SimNode]
  const silent = await scenario.client(node)
  const liveClient = await scenario.client(node)
  await scenario.settle('CONFIG', liveClient.call('CONFIG', 'SET', 'timeout', '3'))
  for (let second = 0; second < 8; second++) {
    assert.deepEqual(await scenario.settle('INCR', liveClient.call('INCR', 'n')), count(second + 1))
    await scenario.cluster.run(1_000)
  }
  assert.deepEqual([silent.isConnected, liveClient.isConnected], [false, true])
})

test('INFO reports the port and the key count', async () => {
  const scenario = await beginScenario(1)
  const client = await scenario.client(scenario.cluster.nodes[0] as SimNode)
  for (const key of ['a', 'b', 'c']) await scenario.settle('SET', client.call('SET', key, 'v'))
  const info = await scenario.settle('INFO', client.call('INFO'))
  assert.ok(info.kind === 'bulk')
  assert.match(info.text, /^tcp_port:6379\r$/m)
  assert.match(info.text, /^db0:keys=3,expires=0,avg_ttl=0\r$/m)
})

function assertRemoved(error: unknown): void {
  assert.ok(error instanceof StorageError, String(error))
  assert.equal(error.name, 'joinRefused')
  assert.match(error.message, /does not belong to the cluster/)
  assert.match(error.hint, /--join and an empty data directory/)
}

/** Delivers a delayed join request from the node's previous data directory, with the address that it still has. */
async function joinLate(scenario: Scenario, nodeId: string, joinToken: string): Promise<void> {
  const { scheduler, network, log, random } = scenario.cluster
  const clock = createSimClock(scheduler)
  const address = { host: 'late', port: PEER_PORT }
  const logger = log.logger(address.host)
  const transport = new Transport(
    { network: network.attach(address.host, clock), clock: new ClusterClock(clock, logger), random, logger },
    { clusterId: '', replicaId: null, nodeId: makeNodeId(nodeId), incarnation: 1, address },
    {
      onRaftMessages: () => {},
      onNotice: () => {},
      onPeerClosed: () => {},
      onPeerRestarted: () => {},
      onUnreachable: () => {},
      onReceiving: () => {},
      onPeerAddress: () => {},
    },
  )
  const node: NodeFacts = {
    nodeId: makeNodeId(nodeId),
    joinToken,
    versions: { min: 1, max: CLUSTER_VERSION_MAX },
    peer: { host: nodeId, port: PEER_PORT },
    redis: { host: nodeId, port: REDIS_PORT },
    http: null,
    processId: 1,
  }
  const joined = joinCluster(
    { transport, clock, logger: log.logger(address.host) },
    { facts: node, isStopping: false },
    { addresses: () => [{ host: 'n1', port: PEER_PORT }], findBlocker: async () => 'no answer' },
  )
  await scenario.settle('the late request is carried out', joined)
  await transport.stop()
}

async function isolate(scenario: Scenario, node: SimNode): Promise<void> {
  for (const other of scenario.cluster.nodes) {
    if (other === node) continue
    scenario.cluster.network.block(node.host, other.host)
    scenario.cluster.network.block(other.host, node.host)
  }
}

test('a node whose control engine is corrupt at startup serves once the engine is replaced', async () => {
  const scenario = await beginScenario(3)
  const { cluster } = scenario
  const [victim] = scenario.followers(0)
  assert(victim !== undefined)
  // Wait until no more entries are written, not even state checks, so that no apply can wake the node.
  await cluster.run(10_000)
  victim.corruptEngines(1)
  victim.crash('reset', false)
  victim.start()
  await cluster.runUntil('the node serves', () => victim.running !== null, 10_000)
  await cluster.runUntil('the replica is healthy', () => statusOf(victim).storage.state === 'healthy', 10_000)
})

test('a partitioned node serves stale reads to READONLY clients, without expired keys', async () => {
  const scenario = await beginScenario(3)
  const [alone] = scenario.followers() as [SimNode]
  const client = await scenario.client(alone)
  const ask = (...words: readonly string[]): Promise<ClientReply> =>
    scenario.settle(words.join(' '), client.call(...words))
  const isIsolated = async (...words: readonly string[]): Promise<void> => {
    const reply = await ask(...words)
    assert.match(reply.kind === 'error' ? reply.text : '', /^CLUSTERDOWN /, words.join(' '))
  }
  await ask('SET', 'lasting', 'old')
  await ask('SET', 'brief', 'old', 'PX', '5000')
  await ask('GET', 'lasting')
  await isolate(scenario, alone)
  const elsewhere = await scenario.client(scenario.leader())
  await scenario.settle('SET', elsewhere.call('SET', 'lasting', 'new'))

  await isIsolated('GET', 'lasting')
  await ask('READONLY')
  assert.match(JSON.stringify(await ask('CLIENT', 'INFO')), / flags=r /)
  assert.deepEqual(await ask('GET', 'lasting'), { kind: 'bulk', text: 'old' })
  assert.deepEqual(await ask('GET', 'brief'), { kind: 'nil' })
  assert.deepEqual(await ask('KEYS', '*'), { kind: 'array', items: [{ kind: 'bulk', text: 'lasting' }] })
  await isIsolated('SET', 'lasting', 'x')
  await isIsolated('WATCH', 'lasting')
  await ask('READWRITE')
  await isIsolated('GET', 'lasting')
})
