/** Client tracking on a simulated cluster: each way in which a change can reach a node, or fail to. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Scenario, startScenario } from '../../../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../../../sim/cluster/scenario-client.ts'
import type { SimNode } from '../../../../../sim/cluster/sim-node.ts'
import { CHANGE_PROOFS } from '../../../../redis/tracking/own-writes.ts'
import { slotOf } from '../../../../state/keys/slot.ts'
import { GatewayPeers } from '../gateway-peers.ts'

const ALL = '(all)'

/** `take` lets time pass and returns the keys invalidated since its last call. */
async function connectTracking(scenario: Scenario, node: SimNode, options = '') {
  const [client, subscriber] = [
    await connectScenarioClient(scenario, node),
    await connectScenarioClient(scenario, node),
  ]
  const id = (await subscriber.call('CLIENT ID')) as number
  await subscriber.call('SUBSCRIBE __redis__:invalidate')
  assert.equal(await client.call(`CLIENT TRACKING ON REDIRECT ${id} ${options}`.trim()), 'OK')
  const take = async (afterMs = 100): Promise<readonly string[]> => {
    await scenario.cluster.run(afterMs)
    return subscriber.messages.splice(0).flatMap((message) => (message as (string[] | null)[])[2] ?? [ALL])
  }
  await take()
  return { call: client.call, take }
}

/** Four nodes, so one has no replica of the data group. */
async function begin() {
  const scenario = await startScenario({ seed: 'tracking', nodes: 4 })
  const { nodes } = scenario.cluster
  const outsider = nodes.find(({ replicas }) => replicas.every(({ group }) => group !== 1)) as SimNode
  const leader = leaderOf(scenario)
  const follower = nodes.find((node) => node !== outsider && node !== leader) as SimNode
  return { scenario, outsider, follower, leader, writer: await connectScenarioClient(scenario, leader) }
}

test('writes, expiry and flushes send invalidations on every kind of node, and nothing else does', async () => {
  const { scenario, outsider, follower, leader, writer } = await begin()
  await writer.call(`HSET large ${Array.from({ length: 600 }, (_, at) => `f${at} v`).join(' ')}`)
  for (const node of [leader, follower, outsider]) {
    const { call, take } = await connectTracking(scenario, node)
    await writer.call('SET volatile 1 PX 1000', 'HSET fields a 1 b 2', 'HPEXPIRE fields 2000 FIELDS 1 a')
    await take()
    await call('MGET plain queued volatile untouched', 'HGET large f1', 'HGET fields a')
    await writer.call('SET plain 1', 'SET plain 2', 'SET unread 1', 'MULTI', 'INCR queued', 'EXEC')
    await writer.call(`HSET large f1 ${node.host}`)
    assert.deepEqual(await take(), ['plain', 'queued', 'large'], node.host)
    assert.deepEqual(await take(5_000), ['volatile', 'fields'], node.host)
  }
  const { take } = await connectTracking(scenario, outsider, 'BCAST PREFIX user:')
  await writer.call('MSET user:1 a other b')
  assert.deepEqual(await take(), ['user:1'])
  const local = await connectTracking(scenario, follower)
  await writer.call('FLUSHALL')
  assert.deepEqual([await take(), await local.take()], [[ALL], [ALL]])
  assert.match((await writer.call('INFO stats')) as string, /expired_keys:3\r/)
})

test('a partitioned node invalidates everything within three seconds, and then recovers', async () => {
  const { scenario, outsider, follower, writer } = await begin()
  const { network, nodes } = scenario.cluster
  for (const node of [follower, outsider]) {
    const { call, take } = await connectTracking(scenario, node)
    await call('MGET key unchanged')
    network.partition([[node.host], nodes.filter((other) => other !== node).map(({ host }) => host)])
    await writer.call('INCR key')
    assert.deepEqual(await take(3_000), ['key', 'unchanged'], node.host)
    network.heal()
    await take(40_000)
    await call('GET key')
    await writer.call('INCR key')
    assert.deepEqual(await take(5_000), ['key'], node.host)
  }
})

test('a node without a replica misses no change when its source crashes', async () => {
  const { scenario, outsider } = await begin()
  const { call, take } = await connectTracking(scenario, outsider)
  const writer = await connectScenarioClient(scenario, outsider)
  for (const node of scenario.cluster.nodes.filter((each) => each !== outsider)) {
    await call('GET key')
    node.crash('reset', false)
    await writer.call('INCR key')
    assert.deepEqual(await take(3_000), ['key'], node.host)
    node.start()
    await take(5_000)
  }
})

test('a gateway that falls behind the journal invalidates everything', async () => {
  const { scenario, outsider, writer } = await begin()
  const { call, take } = await connectTracking(scenario, outsider)
  await call('MGET key unchanged')
  const keys = Array.from({ length: 50 }, (_, at) => `${at}${'x'.repeat(100_000)} v`)
  await writer.call(`MSET key 1 ${keys.join(' ')}`)
  assert.deepEqual(await take(1_000), ['key', 'unchanged'])
})

test('a slot move invalidates all keys, and tracking continues in the new group', async () => {
  const scenario = await startScenario({ seed: 'tracking', nodes: 3, node: { dataGroups: 2 } })
  const { call, take } = await connectTracking(scenario, scenario.cluster.nodes[0] as SimNode)
  const writer = await connectScenarioClient(scenario, scenario.cluster.nodes[1] as SimNode)
  await writer.call('SET b 1', 'HOLDFAST.PLACEMENT ADDGROUP')
  await take(10_000)
  await call('GET b')
  await call('GET unchanged')
  assert.match(
    (await writer.call(`HOLDFAST.PLACEMENT MOVE ${slotOf('b')} ${slotOf('b')} 3`)) as string,
    /^\{/,
  )
  assert.deepEqual(await take(10_000), ['b', 'unchanged'])
  await call('GET b')
  await writer.call('SET b 2')
  assert.deepEqual(await take(5_000), ['b'])
})

test("NOLOOP hides a client's own writes and never another client's", async () => {
  const { scenario, outsider, writer } = await begin()
  const { call, take } = await connectTracking(scenario, outsider, 'BCAST NOLOOP')
  const changes = (
    'SET k 1,SET k 1,GETSET k 1,SETEX k 99 1,PSETEX k 99000 1,MSET k 1 i 1,INCR k,DECR k,INCRBY k 0,DECRBY k 0,' +
    'DEL k,SETNX k 1,UNLINK k,MSETNX k 1,DEL k,HSET k f 1,HSET k f 1,HMSET k f 1,HINCRBY k f 0,HSETNX k g 1,' +
    'HDEL k f g,SADD k m,SREM k m,ZADD k 1 m,ZREM k m,LPUSH k e,RPUSH k e'
  ).split(',')
  const names = new Set(changes.map((line) => line.split(' ')[0]?.toLowerCase()))
  assert.deepEqual(names, new Set(CHANGE_PROOFS.keys()))
  for (const line of [...changes, 'SET k 1 NX', 'INCR k', 'SET j 1 XX', 'DEL j']) {
    await call(line)
    assert.deepEqual(await take(10), [], line)
  }
  await writer.call('MSET k 2 j 2')
  assert.deepEqual(await take(), ['k', 'j'])
})

test('a Raft snapshot invalidates the keys whose changes it skips', async () => {
  const groupOptions = { logBytesMax: 2_000, logKeepBytes: 500, checkIntervalMs: 20 }
  const scenario = await startScenario({ seed: 'tracking', nodes: 3, node: { groupOptions } })
  const { network, nodes } = scenario.cluster
  const leader = leaderOf(scenario)
  const follower = nodes.find((node) => node !== leader) as SimNode
  const writer = await connectScenarioClient(scenario, leader)
  const { call, take } = await connectTracking(scenario, follower)
  const raftOf = ({ replicas }: SimNode) => replicas.find(({ group }) => group === 1)?.raft ?? assert.fail()
  await call('MGET key unchanged')
  network.partition([[follower.host], nodes.filter((node) => node !== follower).map(({ host }) => host)])
  const startMs = scenario.cluster.scheduler.nowMs
  await writer.call('SET key new')
  for (let round = 0; raftOf(leader).status().firstIndex <= raftOf(follower).status().commit + 5; round++) {
    await writer.call(`SET filler ${'x'.repeat(3_000)}`)
    assert.deepEqual(await take(20), [], `round ${round}`)
  }
  // Drops the entries that are still in transit.
  network.reset(leader.host, follower.host)
  network.heal()
  await scenario.cluster.runUntil(
    'the snapshot',
    () => raftOf(follower).status().commit >= raftOf(leader).status().firstIndex,
    5_000,
  )
  assert.deepEqual(await take(50), ['key', 'unchanged'])
  assert(scenario.cluster.scheduler.nowMs - startMs < 1_500, 'the lag check has not run yet')
  assert.equal(await call('GET key'), 'new')
})

test('a cached value expires within three seconds when all replicas run an older release', async (t) => {
  // An older release refuses `changes`, like any unknown gateway call.
  const refused = t.mock.method(GatewayPeers.prototype, 'call', () => Promise.resolve(undefined))
  const { scenario, outsider, writer } = await begin()
  const { call, take } = await connectTracking(scenario, outsider)
  for (const value of [1, 2, 3]) {
    assert.equal(await call('GET key'), value === 1 ? null : String(value - 1))
    await writer.call('INCR key')
    assert.deepEqual(await take(3_000), ['key'])
  }
  assert(refused.mock.calls.some(({ arguments: [, method] }) => method === 'changes'))
})
