/**
 * Directed scenarios of slots moving between the groups of simulated nodes. `npm run sim` combines them with
 * faults.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClientReply, RedisClient } from '../../../../sim/cluster/redis-client.ts'
import { type Scenario, startScenario } from '../../../../sim/cluster/scenario.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'
import { companionRangesOfSlots } from '../../../state/keys/record-keys.ts'
import { slotOf } from '../../../state/keys/slot.ts'

const KEY = 'bar'
const SLOT = slotOf(KEY)

type MoveScenario = Scenario & {
  /** Moves the slots and waits until all nodes know it. */
  move(client: RedisClient, first: number, last: number, to: number): Promise<void>
}

async function beginScenario(nodes: number): Promise<MoveScenario> {
  const scenario = await startScenario({ seed: 17, nodes, node: { dataGroups: 2 } })
  const { cluster, settle } = scenario
  return {
    ...scenario,
    move: async (client, first, last, to) => {
      const words = ['HOLDFAST.PLACEMENT', 'MOVE', first, last, to].map(String)
      assert.equal((await settle('MOVE', client.call(...words))).kind, 'bulk')
      const isOver = (node: SimNode): boolean => node.running?.status().moves === 0
      await cluster.runUntil('the slots have moved', () => cluster.nodes.every(isOver), 30_000)
    },
  }
}

const text = (value: string): ClientReply => ({ kind: 'bulk', text: value })

test('a client that increments a counter during moves pauses only briefly and loses no increment', async () => {
  const scenario = await beginScenario(3)
  const [first, second] = scenario.cluster.nodes as [SimNode, SimNode, SimNode]
  const [client, operator] = [await scenario.client(first), await scenario.client(second)]
  const { scheduler } = scenario.cluster
  let isOver = false
  let longestMs = 0
  let count = 0
  const counting = (async () => {
    while (!isOver) {
      const beganMs = scheduler.nowMs
      assert.deepEqual(await client.call('INCR', KEY), { kind: 'integer', value: count + 1 })
      count += 1
      longestMs = Math.max(longestMs, scheduler.nowMs - beganMs)
    }
  })()
  counting.catch(() => {})
  for (const to of [2, 1, 2]) await scenario.move(operator, SLOT, SLOT + 100, to)
  isOver = true
  await scenario.settle('the client ends', counting)
  assert.ok(count > 50, `${count}`)
  assert.ok(longestMs <= 100, `one answer took ${longestMs} ms`)
  assert.deepEqual(await scenario.settle('GET', operator.call('GET', KEY)), text(String(count)))
})

test('FLUSHALL during a move removes all earlier keys and no later ones', async () => {
  const scenario = await beginScenario(1)
  const [node] = scenario.cluster.nodes as [SimNode]
  const [client, operator] = [await scenario.client(node), await scenario.client(node)]
  const ask = (...words: readonly string[]): Promise<ClientReply> =>
    scenario.settle(words.join(' '), client.call(...words))
  for (let at = 0; at < 200; at++) await ask('SET', `{${KEY}}${at}`, 'x'.repeat(2_000))
  await ask('SET', 'foo', 'elsewhere')
  const answers = Promise.all([client.call('FLUSHALL'), client.call('SET', `{${KEY}}new`, 'v')])
  await scenario.move(operator, SLOT, SLOT, 2)
  const done = { kind: 'status', text: 'OK' }
  assert.deepEqual(await scenario.settle('FLUSHALL and SET', answers), [done, done])
  assert.deepEqual(await ask('DBSIZE'), { kind: 'integer', value: 1 })
  assert.deepEqual(await ask('GET', `{${KEY}}new`), text('v'))
})

test('deduplication sessions move with their slots, even if the slots hold no keys', async () => {
  const scenario = await beginScenario(4)
  const { nodes } = scenario.cluster
  const hasReplicas = (node: SimNode): boolean =>
    node.running?.status().groups.some(({ gid, local }) => gid === 1 && local !== null) === true
  // A node without a replica sends its writes under a session.
  const client = await scenario.client(nodes.find((node) => !hasReplicas(node)) ?? assert.fail())
  for (const words of [
    ['SET', KEY, 'v'],
    ['DEL', KEY],
  ])
    await scenario.settle(words.join(' '), client.call(...words))
  await scenario.move(client, SLOT, SLOT, 2)
  await scenario.cluster.run(1_000)
  const target = nodes.find(hasReplicas) ?? assert.fail()
  await scenario.settle('the node stops', target.running?.stop() ?? assert.fail())
  const engine = await target.engines.open('group-2')
  const records = await engine.range({ from: 'M', to: 'N', limit: 1_000 })
  const [_outbox, session] = companionRangesOfSlots(SLOT, SLOT, 1)
  assert.ok(records.some(({ key }) => key.includes(session?.from ?? assert.fail())))
})

test('a cancelled move ends with the slots at one of the two groups', async () => {
  const scenario = await beginScenario(3)
  const [node] = scenario.cluster.nodes as [SimNode]
  const client = await scenario.client(node)
  const ask = (...words: readonly string[]): Promise<ClientReply> =>
    scenario.settle(words.join(' '), client.call(...words))
  for (let move = 1; move <= 12; move++) {
    await ask('SET', KEY, String(move))
    const asked = Promise.all([
      client.call('HOLDFAST.PLACEMENT', 'MOVE', String(SLOT), String(SLOT), String((move % 2) + 1)),
      scenario.cluster.run(move * 7).then(() => null),
    ])
    await asked
    await ask('HOLDFAST.PLACEMENT', 'CANCEL', String(move))
    await scenario.cluster.runUntil('the move ends', () => node.running?.status().moves === 0, 30_000)
    assert.deepEqual(await ask('GET', KEY), text(String(move)))
  }
})
