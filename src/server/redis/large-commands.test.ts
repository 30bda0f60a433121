/** Large commands in a simulated cluster. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../sim/cluster/scenario-client.ts'

test('every replica applies a large command alike, also after a restart', async () => {
  const story = await startScenario({ seed: 'parts', nodes: 3 })
  const leader = leaderOf(story)
  const { call } = await connectScenarioClient(story, leader)
  const members = Array.from({ length: 3_000 }, (_, at) => `${at} m${at}`)
  assert.equal(await call(`ZADD z ${members.join(' ')}`), members.length)
  leader.crash('close', true)
  leader.start()
  // Long enough for the replicas to compare their state hashes.
  await story.cluster.run(5_000)
  for (const node of story.cluster.nodes)
    assert.equal(await (await connectScenarioClient(story, node)).call('ZSCORE z m2999'), '2999')
})

test('a transaction above 16,384 commands is refused until the cluster version allows it', async () => {
  for (const [holdClusterVersion, expected] of [
    [3, null],
    [null, '20000'],
  ] as const) {
    const story = await startScenario({ seed: 'large', nodes: 1, node: { holdClusterVersion } })
    const { call } = await connectScenarioClient(story, leaderOf(story))
    const reply = await call('MULTI', ...Array.from({ length: 20_000 }, () => 'INCR n'), 'EXEC')
    if (expected === null) assert.match(reply as string, /requires cluster version 4/)
    assert.equal(await call('GET n'), expected)
  }
})

test('a command that takes longer than the request timeout fails no client', async () => {
  let engineMs = 0
  const story = await startScenario({ seed: 'slow', nodes: 1, engineLatencyMs: () => engineMs })
  const { scheduler } = story.cluster
  const [bulk, other] = [
    await connectScenarioClient(story, leaderOf(story)),
    await connectScenarioClient(story, leaderOf(story)),
  ]
  engineMs = 120
  const startMs = scheduler.nowMs
  const deleted = bulk.send(`DEL ${Array.from({ length: 20_000 }, (_, at) => `cold${at}`).join(' ')}`)
  await story.cluster.run(100)
  assert.deepEqual(await story.settle('both', Promise.all([deleted, other.send('INCR n')])), [0, 1])
  assert.ok(scheduler.nowMs - startMs > 11_000, `it took ${scheduler.nowMs - startMs} ms of simulated time`)
})

test('a large HSETEX notifies subscribers once', async () => {
  const story = await startScenario({ seed: 'events', nodes: 1, node: { notifyKeyspaceEvents: 'Kh' } })
  const [writer, listener] = [
    await connectScenarioClient(story, leaderOf(story)),
    await connectScenarioClient(story, leaderOf(story)),
  ]
  await listener.call('SUBSCRIBE __keyspace@0__:h')
  await writer.call(
    `HSETEX h EX 99 FIELDS 2001 ${Array.from({ length: 2_001 }, (_, at) => `f${at} v`).join(' ')}`,
  )
  await story.cluster.run(100)
  assert.deepEqual(
    listener.messages.map((message) => (message as string[])[2]),
    ['hset', 'hexpire'],
  )
})
