import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient } from '../../../../sim/cluster/scenario-client.ts'
import type { SimNode } from '../../../../sim/cluster/sim-node.ts'

async function begin(nodes: number, node = {}) {
  const scenario = await startScenario({ seed: 'databases', nodes, node })
  const connect = () => connectScenarioClient(scenario, scenario.cluster.nodes.at(-1) as SimNode)
  return { scenario, one: await connect(), other: await connect() }
}

test('the selected database persists through pipelines, MULTI and WATCH on a follower', async () => {
  const { one, other } = await begin(3)
  assert.equal(await one.call('SELECT 1', 'SET k one', 'SELECT 2', 'SET k two', 'SELECT 1', 'GET k'), 'one')
  assert.deepEqual(await one.call('MULTI', 'GET k', 'SELECT 2', 'GET k', 'EXEC'), ['one', 'OK', 'two'])
  await one.call('WATCH k', 'SELECT 3')
  await other.call('SELECT 3', 'SET k three')
  assert.deepEqual(await one.call('MULTI', 'GET k', 'EXEC'), ['three'])
  await one.call('SELECT 2', 'WATCH k', 'SELECT 3')
  await other.call('SELECT 2', 'DEL k')
  assert.equal(await one.call('MULTI', 'GET k', 'EXEC'), null)
  assert.equal(await one.call('RESET', 'GET k'), null)
  assert.equal(await one.call('SELECT 16'), 'ERR DB index is out of range')
})

test('keys, expiries and their counts follow a slot migration in every database', async () => {
  const { scenario, one } = await begin(1, { dataGroups: 2 })
  for (const database of [0, 5]) await one.call(`SELECT ${database}`, 'SET b 1 EX 1000', 'SET c 1')
  await one.call('SELECT 6', 'WATCH b')
  await one.call('HOLDFAST.PLACEMENT MOVE 0 8191 2')
  await scenario.cluster.run(3_000)
  assert.deepEqual(
    scenario.cluster.nodes[0]?.running?.status().groups.map(({ slots }) => slots),
    [[], [], [[0, 16_383]]],
  )
  assert.deepEqual(await one.call('MULTI', 'EXISTS b', 'EXEC'), [0])
  assert.deepEqual(await one.call('SELECT 5', 'MGET b c'), ['1', '1'])
  assert.match(
    String(await one.call('INFO keyspace')),
    /db0:keys=2,expires=1,avg_ttl=99\d{4}\r\ndb5:keys=2,expires=1,/,
  )
})

test('FLUSHDB of a large database completes before the next command and does not affect other databases', async () => {
  const { one } = await begin(1)
  await one.call(
    'SET kept 1',
    'SELECT 1',
    `MSET ${Array.from({ length: 10_500 }, (_, at) => `k${at} v`).join(' ')}`,
  )
  assert.deepEqual(await one.call('FLUSHDB', 'SET after 1', 'KEYS *'), ['after'])
  assert.equal(await one.call('SELECT 0', 'GET kept'), '1')
})
