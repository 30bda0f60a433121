/** Cuts that fail: backups, snapshots and the archive must go on, and say so. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SYNC_COMPRESSION } from '../../../../sim/backup/sync-compression.ts'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../../sim/cluster/scenario-client.ts'
import { createSimObjectStore } from '../../../../sim/object-store/object-store.ts'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import { makeGroupId } from '../../../base/ids.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { Archive, listArchivedClusters } from '../../backup/format/archive.ts'
import { CutCoordinator } from './cut-coordinator.ts'

const URL = 'sim://objects'
const HOUR_MS = 3_600_000
const BACKUP = {
  to: URL,
  intervalMs: HOUR_MS,
  keepMs: HOUR_MS,
  verifies: 'none',
  key: null,
  archive: { intervalMs: 500 },
} as const

/** Three nodes, of which one leads only group 1. */
async function startSpread() {
  const bucket = createSimObjectStore()
  const node = { dataGroups: 2, snapshots: { store: URL }, backup: BACKUP }
  const scenario = await startScenario({ seed: 'cuts', nodes: 3, bucket, node })
  await scenario.cluster.run(20_000)
  assert.notEqual(leaderOf(scenario, 1), leaderOf(scenario, 0))
  assert.notEqual(leaderOf(scenario, 1), leaderOf(scenario, 2))
  const source = { store: bucket.connect(), codec: { compression: SYNC_COMPRESSION, key: null } }
  const [clusterId = ''] = await listArchivedClusters(source.store)
  return { ...scenario, source, archive: new Archive(source, clusterId) }
}

test('while the coordinator cannot reach a leader, restore points continue without a cut', async () => {
  const scenario = await startSpread()
  const { cluster, archive } = scenario
  const latestPoint = async () =>
    archive.header((await archive.header((await archive.bounds())?.last ?? 0)).restorePoint)
  assert.equal((await latestPoint()).isConsistent, true)
  const { call } = await connectScenarioClient(
    scenario,
    cluster.nodes.find((node) => node !== leaderOf(scenario, 0) && node !== leaderOf(scenario, 1)) ??
      assert.fail(),
  )
  const [archiver, leader] = [leaderOf(scenario, 0).host, leaderOf(scenario, 1).host]
  cluster.network.block(archiver, leader)
  cluster.network.block(leader, archiver)
  await call('SET a 1', 'SET b 1')
  await cluster.run(30_000)
  assert.equal((await latestPoint()).isConsistent, false)
  cluster.network.unblock(archiver, leader)
  cluster.network.unblock(leader, archiver)
  await cluster.run(15_000)
  assert.equal((await latestPoint()).isConsistent, true)
})

test('the lease ends a pause, and later positions and pins are outside the cut', async () => {
  const scheduler = createScheduler()
  const [led, leaderless] = [makeGroupId(1), makeGroupId(2)]
  let pauses = 0
  const pauseProposals = () => {
    pauses += 1
    return () => void pauses--
  }
  const group = {
    isLeader: true,
    raft: { term: 2, lastIndex: 7 },
    store: { applied: { timeMs: 0 } },
    pauseProposals,
  }
  const cuts = new CutCoordinator({
    clock: createSimClock(scheduler),
    transport: { handle: () => {}, request: () => assert.fail(), isConnected: () => false },
    groupHere: (id) => (id === led ? (group as unknown as AnyGroup) : null),
    replicasOf: () => [],
  })
  assert.deepEqual([await cuts.pause([led, leaderless], 0), pauses], [null, 0])
  const paused = (await cuts.pause([led], 0)) ?? assert.fail()
  assert.equal(pauses, 1)
  await scheduler.run({ untilMs: scheduler.nowMs + 100 })
  assert.equal(pauses, 0)
  const includes = (term: number, index: number): boolean => paused.includes(led, { term, index })
  assert.deepEqual([includes(2, 7), includes(2, 8), includes(3, 7)], [true, false, false])
  assert.equal(await paused.pin(led, 1, ['shard']), false)
})
