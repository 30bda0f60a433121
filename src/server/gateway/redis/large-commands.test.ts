/** Large commands in a simulated cluster. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../../sim/cluster/scenario-client.ts'
import { DEFAULT_GROUP_OPTIONS } from '../../../replica/common/group-options.ts'
import { FILTER_SCAN_LIMITS } from '../../../replica/state/store-limits.ts'

test('every replica reaches the same state after a large command, also after a restart', async () => {
  const scenario = await startScenario({ seed: 'parts', nodes: 3 })
  const leader = leaderOf(scenario)
  const { call } = await connectScenarioClient(scenario, leader)
  const members = Array.from({ length: 3_000 }, (_, at) => `${at} m${at}`)
  assert.equal(await call(`ZADD z ${members.join(' ')}`), members.length)
  leader.crash('close', true)
  leader.start()
  // Long enough for the replicas to compare their state hashes.
  await scenario.cluster.run(5_000)
  for (const node of scenario.cluster.nodes)
    assert.equal(await (await connectScenarioClient(scenario, node)).call('ZSCORE z m2999'), '2999')
})

test('a transaction can have more than 16,384 commands', async () => {
  const scenario = await startScenario({ seed: 'large', nodes: 1 })
  const { call } = await connectScenarioClient(scenario, leaderOf(scenario))
  await call('MULTI', ...Array.from({ length: 20_000 }, () => 'INCR n'), 'EXEC')
  assert.equal(await call('GET n'), '20000')
})

test('a command that runs longer than the request timeout causes no client errors', async () => {
  let engineMs = 0
  // Without a filter of the keys, the command looks up each of its absent keys in the slow engine.
  const filterScan = { ...FILTER_SCAN_LIMITS, missesBeforeScan: Number.POSITIVE_INFINITY }
  const scenario = await startScenario({
    seed: 'slow',
    nodes: 1,
    node: { groupOptions: { store: { ...DEFAULT_GROUP_OPTIONS.store, filterScan } } },
    engineLatencyMs: () => engineMs,
  })
  const { scheduler } = scenario.cluster
  const [bulk, other] = [
    await connectScenarioClient(scenario, leaderOf(scenario)),
    await connectScenarioClient(scenario, leaderOf(scenario)),
  ]
  engineMs = 120
  const startMs = scheduler.nowMs
  const deleted = bulk.send(`DEL ${Array.from({ length: 20_000 }, (_, at) => `cold${at}`).join(' ')}`)
  await scenario.cluster.run(100)
  assert.deepEqual(await scenario.settle('both', Promise.all([deleted, other.send('INCR n')])), [0, 1])
  assert.ok(scheduler.nowMs - startMs > 11_000, `it took ${scheduler.nowMs - startMs} ms of simulated time`)
})

test('a large HSETEX notifies subscribers once', async () => {
  const scenario = await startScenario({ seed: 'events', nodes: 1, node: { notifyKeyspaceEvents: 'Kh' } })
  const [writer, listener] = [
    await connectScenarioClient(scenario, leaderOf(scenario)),
    await connectScenarioClient(scenario, leaderOf(scenario)),
  ]
  await listener.call('SUBSCRIBE __keyspace@0__:h')
  await writer.call(
    `HSETEX h EX 99 FIELDS 2001 ${Array.from({ length: 2_001 }, (_, at) => `f${at} v`).join(' ')}`,
  )
  await scenario.cluster.run(100)
  assert.deepEqual(
    listener.messages.map((message) => (message as string[])[2]),
    ['hset', 'hexpire'],
  )
})
