/** Cuts that fail: backups and the archive go on, a snapshot fails, and a restore needs the operator's consent. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { applicationOf } from '../../../../sim/backup/job-rows.ts'
import { SYNC_COMPRESSION } from '../../../../sim/backup/sync-compression.ts'
import { startScenario } from '../../../../sim/cluster/scenario.ts'
import { connectScenarioClient, leaderOf } from '../../../../sim/cluster/scenario-client.ts'
import { createSimObjectStore } from '../../../../sim/object-store/object-store.ts'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import type { StorageError } from '../../../base/errors/errors.ts'
import { makeGroupId } from '../../../base/ids.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import { Archive, listArchivedClusters } from '../../backup/format/archive.ts'
import { listBackups } from '../../backup/format/backup-objects.ts'
import { firstPlan, type RestoreGoal } from '../../backup/restore/plan-restores.ts'
import { planLacksCut } from '../../backup/restore/replay-plan.ts'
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
  const plan = async (goal: Partial<RestoreGoal> = {}) =>
    (await firstPlan(source, await listBackups(source.store), {
      history: clusterId,
      acceptedLoss: 'none',
      ...goal,
    })) ?? assert.fail('no plan')
  return { ...scenario, source, archive: new Archive(source, clusterId), plan }
}

/** The time that the refusal of a restore offers instead. */
async function offeredTimeMs(refused: Promise<unknown>): Promise<number> {
  const { message, hint } = await refused.then(
    () => assert.fail('the restore was planned'),
    (error: StorageError) => error,
  )
  assert.match(message, /refusing to restore .* consistent cut/)
  return Date.parse(/--at (\S+Z)/.exec(hint)?.[1] ?? assert.fail(hint))
}

test('while the coordinator cannot reach a leader, restore points continue without a cut, and a restore refuses them', async () => {
  const scenario = await startSpread()
  const { cluster, archive, plan } = scenario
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
  const { isConsistent, sequence, timeMs } = await latestPoint()
  assert.equal(isConsistent, false)
  for (const goal of [{}, { atMs: timeMs }, { acceptedLoss: 'ofFailedPlans' }] as const)
    assert.equal(await planLacksCut(archive, await plan({ atMs: await offeredTimeMs(plan(goal)) })), false)
  for (const goal of [{ allowsInconsistent: true }, { group: 1 }])
    assert.equal((await plan(goal)).replay?.point, sequence)
  cluster.network.unblock(archiver, leader)
  cluster.network.unblock(leader, archiver)
  await cluster.run(15_000)
  assert.equal((await latestPoint()).isConsistent, true)
  assert.equal(await planLacksCut(archive, await plan()), false)
})

test('a backup without a cut is restored only as the base of a replay, and is soon replaced', async (t) => {
  const scenario = await startSpread()
  const { cluster, settle, plan } = scenario
  const { call } = await connectScenarioClient(scenario, leaderOf(scenario, 0))
  const { name: earlier } = (await plan()).manifest
  const pause = t.mock.method(CutCoordinator.prototype, 'pause', async () => null)
  await call('SET a 1')
  const { db } = applicationOf({ ...cluster, nodes: [leaderOf(scenario, 0)] }, 'operator')
  const { name, isConsistent } = await settle(
    'a backup',
    db.then((one) => one.backup({})),
  )
  assert.equal(isConsistent, false)
  pause.mock.restore()
  const atMs = await offeredTimeMs(plan({ replays: 'never' }))
  assert.equal((await plan({ replays: 'never', atMs })).manifest.name, earlier)
  await cluster.run(2_000)
  const replayed = await plan()
  assert.deepEqual([replayed.manifest.name, replayed.replay === null], [name, false])
  await cluster.run(320_000)
  assert((await plan({ replays: 'never' })).manifest.name > name)
})

test('a snapshot fails if its shards cannot be captured at one cut', async (t) => {
  const { cluster, settle } = await startSpread()
  const db = await settle('a client', applicationOf(cluster, 'operator').db)
  await settle('a table', db.tables.create('notes', { shardBy: 'tenant', schema: { tenant: 'string' } }))
  const pause = t.mock.method(CutCoordinator.prototype, 'pause', async () => null)
  await assert.rejects(
    settle('a snapshot', db.snapshots.create('notes', 'before'), 120_000),
    /consistent cut/,
  )
  pause.mock.restore()
  await settle('the same snapshot', db.snapshots.create('notes', 'before'))
  assert.equal((await settle('the list', db.snapshots.list('notes'))).length, 1)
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
