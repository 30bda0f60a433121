/** Adds and removes simulated nodes and groups while a client increments counters. `npm run sim` combines these scenarios. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply, RedisClient } from '../../../sim/cluster/redis-client.ts'
import { type Scenario, startScenario } from '../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../sim/cluster/sim-node.ts'

const KEYS = ['foo', 'bar', 'baz', 'qux', 'quux']

type Growing = Scenario & {
  /** Runs HOLDFAST.PLACEMENT, which must succeed. */
  ask(client: RedisClient, ...words: readonly (string | number)[]): Promise<Placement>
  /** Waits until no placement change or move is pending. */
  settled(client: RedisClient): Promise<void>
  /** Increments all keys in turn until stopped, and fails on a wrong reply. */
  count(client: RedisClient): { stop(): Promise<number> }
}

type Placement = {
  readonly nodes: readonly { readonly nodeId: string; readonly leaving: readonly number[] | null }[]
  readonly groups: readonly { readonly group: number }[]
  readonly changes: readonly string[]
  readonly moves: readonly unknown[]
}

async function beginScenario(seed: number, nodes: number, dataGroups: number): Promise<Growing> {
  const scenario = await startScenario({ seed, nodes, node: { dataGroups } })
  const ask: Growing['ask'] = async (client, ...words) => {
    const reply = await scenario.settle(
      words.join(' '),
      client.call('HOLDFAST.PLACEMENT', ...words.map(String)),
    )
    assert.ok(reply.kind === 'bulk', JSON.stringify(reply))
    return JSON.parse(reply.text) as Placement
  }
  return {
    ...scenario,
    ask,
    settled: async (client) => {
      const endMs = scenario.cluster.scheduler.nowMs + 60_000
      for (;;) {
        const { changes, moves } = await ask(client, 'SHOW')
        if (changes.length === 0 && moves.length === 0) return
        assert.ok(scenario.cluster.scheduler.nowMs < endMs, changes.join())
        await scenario.cluster.run(100)
      }
    },
    count: (client) => {
      let isOver = false
      const counting = (async () => {
        for (let round = 1; ; round++) {
          for (const key of KEYS)
            assert.deepEqual(await client.call('INCR', key), { kind: 'integer', value: round }, key)
          if (isOver) return round
        }
      })()
      counting.catch(() => {})
      return {
        stop: () => {
          isOver = true
          return scenario.settle('the client ends', counting)
        },
      }
    },
  }
}

function votersOf(node: SimNode): readonly string[] {
  const groups = node.running?.status().groups ?? []
  const voters = groups.map(({ replicas }) =>
    replicas
      .filter(({ role }) => role === 'voter')
      .map(({ nodeId }) => nodeId)
      .sort()
      .join(),
  )
  return [...new Set(voters)]
}

function groupsOf(node: SimNode): readonly number[] {
  // In ascending order.
  return (node.running?.status().groups ?? []).map(({ gid }) => gid)
}

test('removing a leading node replaces its replicas without client errors, and it stops', async () => {
  const scenario = await beginScenario(21, 4, 2)
  const [n1, n2] = scenario.cluster.nodes as [SimNode, SimNode]
  const [client, operator] = [await scenario.client(n2), await scenario.client(n2)]
  const counting = scenario.count(client)
  const asked = await scenario.ask(operator, 'REMOVENODE', 'n1')
  assert.deepEqual(asked.nodes[0]?.leaving, [0, 1, 2])
  await scenario.cluster.runUntil('the other nodes vote', () => votersOf(n2).join(' ') === 'n2,n3,n4', 10_000)
  await scenario.cluster.runUntil('the node learns that it was removed', () => n1.failure !== null, 10_000)
  assert.match(String(n1.failure), /does not belong to the cluster any more/)
  n1.crash('close', false)
  assert.ok((await counting.stop()) > 20)
  const { nodes } = await scenario.ask(operator, 'SHOW')
  assert.deepEqual(nodes.map(({ nodeId }) => nodeId).sort(), ['n2', 'n3', 'n4'])
})

test('a dead node is replaced by one of another name, after which another node may fail', async () => {
  const scenario = await beginScenario(22, 4, 1)
  const [n1, n2, n3, n4] = scenario.cluster.nodes as [SimNode, SimNode, SimNode, SimNode]
  const [client, operator] = [await scenario.client(n4), await scenario.client(n4)]
  const counting = scenario.count(client)
  n2.crash('nothing', true)
  await scenario.ask(operator, 'REMOVENODE', 'n2')
  await scenario.cluster.runUntil('n4 votes', () => votersOf(n4).join(' ') === 'n1,n3,n4', 20_000)
  // The joint configuration already lists n4, but still needs a majority of the old voters.
  await scenario.settled(operator)
  n3.crash('nothing', true)
  const before = scenario.cluster.scheduler.nowMs
  await scenario.cluster.run(5_000)
  assert.ok((await counting.stop()) > 20)
  assert.ok(n1.isUp && scenario.cluster.scheduler.nowMs - before < 10_000)
})

test('groups are added and removed under client load, and removed groups leave no engine', async () => {
  const scenario = await beginScenario(23, 3, 1)
  const { cluster } = scenario
  const [first, second] = cluster.nodes as [SimNode, SimNode]
  const [client, operator] = [await scenario.client(first), await scenario.client(first)]
  const counting = scenario.count(client)
  for (const added of [2, 3]) {
    const { groups } = await scenario.ask(operator, 'ADDGROUP')
    assert.equal(groups.at(-1)?.group, added)
    await scenario.settled(operator)
    await scenario.ask(operator, 'REBALANCE')
    await scenario.settled(operator)
  }
  assert.ok(cluster.nodes.every((node) => groupsOf(node).length === 4))
  for (const removed of [1, 2]) await scenario.ask(operator, 'REMOVEGROUP', removed)
  while ((await scenario.ask(operator, 'SHOW')).moves.length > 0) await cluster.run(100)
  const rounds = await counting.stop()
  await scenario.settled(operator)
  await cluster.run(1_000)
  for (const node of cluster.nodes) assert.deepEqual(await node.engines.list(), ['group-0', 'group-3'])

  // Two edge cases follow: keyspace-wide commands go straight to the only remaining group, and a restarted node replays catalogs
  // that list the removed groups.
  const ask = (to: RedisClient, ...words: readonly string[]): Promise<ClientReply> =>
    scenario.settle(words.join(' '), to.call(...words), 2_000)
  assert.deepEqual(await ask(client, 'DBSIZE'), { kind: 'integer', value: KEYS.length })
  second.crash('close', true)
  second.start()
  await cluster.runUntil('the node serves again', () => second.running !== null, 10_000)
  const other = await scenario.client(second)
  for (const key of KEYS)
    assert.deepEqual(await ask(other, 'GET', key), { kind: 'bulk', text: String(rounds) })
})

test('a new group is placed on empty nodes, serves all clients and moves when they leave', async () => {
  const scenario = await beginScenario(26, 6, 1)
  const { cluster } = scenario
  const [first, , , fourth, fifth, sixth] = cluster.nodes as readonly SimNode[]
  assert.ok(first !== undefined && fourth !== undefined && fifth !== undefined && sixth !== undefined)
  const [client, operator] = [await scenario.client(first), await scenario.client(first)]
  const counting = scenario.count(client)
  for (const change of ['ADDGROUP', 'REBALANCE']) {
    await scenario.ask(operator, change)
    await scenario.settled(operator)
  }
  const spread = cluster.nodes.map((node) => groupsOf(node).join()).sort()
  assert.deepEqual(spread, ['0,1', '0,1', '0,1', '0,2', '0,2', '0,2'])
  const other = await scenario.client(sixth)
  const size = await scenario.settle('DBSIZE', other.call('DBSIZE'))
  assert.deepEqual(size, { kind: 'integer', value: KEYS.length })
  for (const gone of [fourth, fifth, sixth]) {
    await scenario.ask(operator, 'REMOVENODE', gone.host)
    await cluster.runUntil('the node learns that it was removed', () => gone.failure !== null, 30_000)
    gone.crash('close', false)
  }
  await scenario.settled(operator)
  assert.ok((await counting.stop()) > 50)
  assert.deepEqual(groupsOf(first), [0, 1, 2])
})

test('a new group is created on a live node, and requests do not wait for an empty group', async () => {
  const scenario = await beginScenario(24, 3, 1)
  const { cluster } = scenario
  const [first, second] = cluster.nodes as [SimNode, SimNode]
  first.crash('nothing', true)
  const client = await scenario.client(second)
  await scenario.settle('SET', client.call('SET', 'foo', '1'))
  await scenario.ask(client, 'ADDGROUP')
  const size = await scenario.settle('DBSIZE', client.call('DBSIZE'), 1_000)
  assert.deepEqual(size, { kind: 'integer', value: 1 })
  // The group gets slots only once it has a third replica.
  await cluster.run(3_000)
  assert.deepEqual((await scenario.ask(client, 'SHOW')).changes, ['group 2 is being created'])
  first.start()
  await scenario.settled(client)
})

test("a node's removal completes even if a group that depended on it is removed first", async () => {
  const scenario = await beginScenario(25, 4, 2)
  const { nodes } = scenario.cluster
  const spare = nodes.find((node) => groupsOf(node).length === 1) ?? assert.fail('every node has keys')
  const [gone, , gateway] = nodes.filter((node) => node !== spare) as [SimNode, SimNode, SimNode]
  const client = await scenario.client(gateway)
  spare.crash('nothing', true)
  await scenario.ask(client, 'REMOVENODE', gone.host)
  await scenario.ask(client, 'REMOVEGROUP', 2)
  await scenario.cluster.run(30_000)
  const { changes } = await scenario.ask(client, 'SHOW')
  assert.match(
    changes.join(),
    new RegExp(`node ${gone.host} is being removed: groups .*1 still depend on it`),
  )
  spare.start()
  await scenario.settled(client)
})
