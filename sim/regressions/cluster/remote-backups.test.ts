/** A node backs up a group of which it has no replica. Each backup checks the records that arrive against the group's state hash. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { GeneratedSource } from '../../../src/replica/stream/generated-source.ts'
import { partOf } from '../../../src/server/backup/freeze/state-codec.ts'
import { startScenarioOn } from '../../cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../cluster/scenario-client.ts'
import { createSimCluster, type SimClusterOptions } from '../../cluster/sim-cluster.ts'
import { createSimObjectStore } from '../../object-store/object-store.ts'

const MIB = 1024 * 1024
const DATA_BYTES = 4 * MIB
/** One value spans several chunks of the stream. */
const VALUE_SIZES = [2 * MIB, ...new Array<number>(32).fill(64 * 1024)]

async function startReader(node: NonNullable<SimClusterOptions['node']>) {
  const cluster = createSimCluster({
    seed: 1,
    nodes: 4,
    node: { maxValueBytes: DATA_BYTES, ...node },
    bucket: createSimObjectStore(),
    remembersFrames: false,
  })
  const scenario = await startScenarioOn(cluster)
  const writer = await connectScenarioClient(scenario, leaderOf(scenario))
  for (const [at, bytes] of VALUE_SIZES.entries())
    assert.equal(await writer.call(`SET key${at} ${String(at % 10).repeat(bytes)}`), 'OK')
  const holders = cluster.nodes.filter(({ replicas }) => replicas.some(({ group }) => group === 1))
  const reader = cluster.nodes.find((one) => !holders.includes(one)) ?? assert.fail()
  const operator = await connectScenarioClient(scenario, reader)
  const status = () => reader.running?.status().backup ?? assert.fail()
  return {
    cluster,
    holders,
    reader,
    receivedBytes: () =>
      holders.reduce((sum, { host }) => sum + cluster.network.deliveredBytes(host, reader.host), 0),
    begin: () => operator.call('HOLDFAST.BACKUP CREATE TO sim://objects'),
    isRunning: () => status().running !== null,
    /** Returns the backup's duration in seconds. */
    async finish(): Promise<number> {
      for (let second = 0; second < 1_000 && status().running !== null; second++) await cluster.run(1_000)
      assert.equal(status().failure, null)
      return (status().last ?? assert.fail('the backup has not ended')).tookMs / 1_000
    },
    settle: scenario.settle,
  }
}

test('a backup reads a remote group at the copy rate and resumes after lost connections', async () => {
  const bytesPerSecond = MIB / 4
  const { cluster, holders, reader, ...backup } = await startReader({ copyRate: bytesPerSecond })
  const beforeBytes = backup.receivedBytes()
  await backup.begin()
  for (let loss = 0; loss < 2; loss++) {
    await cluster.run(4_000)
    assert(backup.isRunning())
    for (const { host } of holders) cluster.network.reset(host, reader.host)
  }
  const seconds = await backup.finish()
  assert(seconds > (0.8 * DATA_BYTES) / bytesPerSecond && seconds < 30, `${seconds} s`)
  assert(backup.receivedBytes() - beforeBytes < 1.2 * DATA_BYTES)
})

test('the sender frees the window of a group that a backup has read', async (t) => {
  const onReceived = t.mock.method(GeneratedSource.prototype, 'onReceived')
  const backup = await startReader({})
  await backup.begin()
  await backup.finish()
  assert.deepEqual(
    onReceived.mock.calls.map((call) => call.arguments),
    [[partOf(1, 'records')]],
  )
})

test('a backup completes although the copy rate delays it beyond the idle timeout of its source', async () => {
  const backup = await startReader({ copyRate: 10_000, heartbeatMs: 1_000, electionTimeoutMs: 3_000 })
  await backup.begin()
  assert((await backup.finish()) > 300)
})

test('a backup over links of 125 kB/s completes without an election', async () => {
  const { cluster, holders, reader, ...backup } = await startReader({})
  for (const { host } of holders) cluster.network.setLink(host, reader.host, { bandwidthBytesPerMs: 125 })
  const views = () =>
    cluster.nodes.flatMap(({ replicas }) => replicas.map(({ raft }) => `${raft.term} ${raft.role}`))
  const before = views()
  await backup.begin()
  for (let poll = 0; poll < 500 && backup.isRunning(); poll++) {
    await cluster.run(100)
    assert.deepEqual(views(), before)
  }
  assert((await backup.finish()) < (1.2 * DATA_BYTES) / 125_000)
})

test('a node stops without waiting for the copy rate of its backup', async () => {
  const { cluster, reader, ...backup } = await startReader({ copyRate: 10_000 })
  await backup.begin()
  await cluster.run(2_000)
  await backup.settle('the node stops', (reader.running ?? assert.fail()).stop(), 5_000)
})
