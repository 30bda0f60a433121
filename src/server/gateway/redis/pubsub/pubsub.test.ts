import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../../../sim/cluster/scenario-client.ts'
import type { SimNode } from '../../../../../sim/cluster/sim-node.ts'
import {
  connectStubbed,
  createStubServer,
} from '../../../../../test/compatibility/differential/stub-connection.ts'
import { REDIS_COMMANDS } from '../../../../redis/redis-commands.ts'

/** Four nodes, so one has no replica of the data group. */
async function begin() {
  const scenario = await startScenario({ seed: 'pubsub', nodes: 4 })
  const { nodes } = scenario.cluster
  const outsider = nodes.find(({ replicas }) => replicas.every(({ group }) => group !== 1)) as SimNode
  const follower = nodes.find((node) => node !== outsider && node !== leaderOf(scenario)) as SimNode
  return { scenario, outsider, follower, connect: (node: SimNode) => connectScenarioClient(scenario, node) }
}

test('a message reaches plain, pattern and shard subscribers on other nodes, in order', async () => {
  const { scenario, outsider, follower, connect } = await begin()
  const [plain, pattern, publisher] = [
    await connect(outsider),
    await connect(follower),
    await connect(leaderOf(scenario)),
  ]
  assert.deepEqual(await plain.call('SUBSCRIBE news', 'SSUBSCRIBE news'), ['ssubscribe', 'news', 1])
  await pattern.call('PSUBSCRIBE n*')
  assert.equal(await publisher.call('PUBLISH news 1', 'PUBLISH news 2'), 2)
  assert.equal(await publisher.call('SPUBLISH news 3'), 1)
  assert.deepEqual(await publisher.call('PUBSUB NUMSUB news other'), ['news', 1, 'other', 0])
  assert.deepEqual(await publisher.call('PUBSUB CHANNELS'), ['news'])
  assert.equal(await publisher.call('PUBSUB NUMPAT'), 1)
  assert.deepEqual(plain.messages, [
    ['message', 'news', '1'],
    ['message', 'news', '2'],
    ['smessage', 'news', '3'],
  ])
  assert.deepEqual(pattern.messages, [
    ['pmessage', 'n*', 'news', '1'],
    ['pmessage', 'n*', 'news', '2'],
  ])
  outsider.crash('reset', false)
  assert.equal(await publisher.call('PUBLISH news 4'), 1)
})

test('messages bypass a broken link, and arrive once and in order when it heals', async () => {
  const { scenario, outsider, follower, connect } = await begin()
  const { cluster } = scenario
  const [subscriber, publisher] = [await connect(outsider), await connect(follower)]
  await subscriber.call('SUBSCRIBE news')
  const sent: string[][] = []
  // The connection survives the first fault and delivers its copies late. The second fault closes it.
  for (const forMs of [600, 4_500]) {
    cluster.network.partition([[outsider.host], [follower.host]])
    for (
      const endMs = cluster.scheduler.nowMs + forMs;
      cluster.scheduler.nowMs < endMs;
      await cluster.run(100)
    ) {
      assert.equal(await publisher.call(`PUBLISH news ${sent.length}`), 1)
      sent.push(['message', 'news', String(sent.length)])
    }
    cluster.network.heal()
    await cluster.run(500)
  }
  assert.deepEqual(subscriber.messages, sent)
})

test('committed events arrive once on every node, also across a leader crash', async () => {
  const { scenario, outsider, follower, connect } = await begin()
  const writer = await connect(follower)
  await writer.call('CONFIG SET notify-keyspace-events E$x')
  const subscribers = [await connect(outsider), await connect(follower)]
  for (const subscriber of subscribers) await subscriber.call('PSUBSCRIBE *')
  await writer.call('SELECT 2', 'MULTI', 'SET a 1', 'PUBLISH done a', 'EXEC')
  assert.equal(await writer.call('WATCH a', 'DEL a', 'MULTI', 'PUBLISH done aborted', 'EXEC'), null)
  leaderOf(scenario).crash('reset', true)
  await writer.call('SET b 1 PX 50')
  await scenario.cluster.run(2_000)
  for (const { messages } of subscribers)
    assert.deepEqual(
      messages.map((message) => (message as string[]).slice(2).join(' ')),
      ['__keyevent@2__:set a', 'done a', '__keyevent@2__:set b', '__keyevent@2__:expired b'],
    )
})

test('a subscriber that does not read is disconnected at the limit, and the others are not', () => {
  const server = createStubServer(REDIS_COMMANDS)
  const [slow, quick] = [0, 1].map(() => connectStubbed(server, () => assert.fail('no data command')))
  assert(slow !== undefined && quick !== undefined)
  for (const client of [slow, quick]) client.receive('SUBSCRIBE news\r\n')
  slow.bufferedBytes = 17 * 1024 * 1024
  const message = { channel: 'news', payload: 'x'.repeat(1024 * 1024), isSharded: false }
  for (let sent = 0; sent < 20; sent++) {
    server.subscriptions.deliver(message)
    for (const client of [slow, quick]) client.endTurn()
  }
  assert.deepEqual([slow.events.at(-1), quick.events], ['destroy', []])
  assert.equal(server.subscriptions.count('channel', 'news'), 1)
  assert.equal(server.counters.slowSubscribersClosed, 1)
})
