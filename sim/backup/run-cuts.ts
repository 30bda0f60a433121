/**
 * Takes backups and snapshots of several groups, and archives their logs, while jobs write sharded rows. Leaders fail and
 * clocks differ. Every restore must be a consistent cut, unless it says otherwise, which only a fault may cause.
 */
import assert from 'node:assert/strict'
import type { Database } from '../../src/api/api.ts'
import { CONTROL_GROUP } from '../../src/base/ids.ts'
import { Archive } from '../../src/server/backup/format/archive.ts'
import { listBackups, readManifest } from '../../src/server/backup/format/backup-objects.ts'
import type { RunSource } from '../../src/server/backup/objects/run-reader.ts'
import { planLacksCut, planRestore, type RestorePlan } from '../../src/server/backup/restore/replay-plan.ts'
import { restoreNode } from '../../src/server/backup/restore/restore-node.ts'
import { startNode } from '../../src/server/node/node.ts'
import { type Scenario, startScenario, startScenarioOn } from '../cluster/scenario.ts'
import { leaderOf } from '../cluster/scenario-client.ts'
import { createSimCluster } from '../cluster/sim-cluster.ts'
import { failureOf } from '../library/application.ts'
import { NODE_FAULTS } from '../library/run-library.ts'
import { createSimObjectStore } from '../object-store/object-store.ts'
import { createSimClock } from '../world/clock.ts'
import { createSimRandom, type SimRandom } from '../world/random.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import { applicationOf, checkRestoredTasks, JobRows, TABLE } from './job-rows.ts'
import { SYNC_COMPRESSION } from './sync-compression.ts'

const URL = 'sim://objects'
const SEGMENT_BYTES = 64 * 1024
const HOUR_MS = 3_600_000
const ARCHIVE_MS = 100
const BURST_JOBS = 120
const SLOW_LINK = { minLatencyMs: 25, maxLatencyMs: 30 }
const FAULT_MS_MAX = 1_000
const RECOVERY_MS = 2_000
const SETTLE_MS = 120_000

/** The number of restores of each kind that were checked. */
export type CutCounts = Record<'backups' | 'snapshots' | 'times' | 'points', number>

type Run = Scenario & {
  readonly random: SimRandom
  readonly operator: Promise<Database>
  readonly jobs: JobRows
  readonly source: RunSource
  readonly counts: CutCounts
  /** Wall clock times at which jobs were running. */
  readonly busyTimes: { readonly atMs: number; readonly hasFault: boolean }[]
}

export async function runCuts(seed: number): Promise<CutCounts> {
  const random = createSimRandom(seed).fork('cuts')
  const bucket = createSimObjectStore()
  const archive = { intervalMs: ARCHIVE_MS }
  const engineMsMax = random.pick([0.5, 4])
  const scenario = await startScenario({
    seed,
    nodes: random.pick([1, 3, 3, 3]),
    bucket,
    node: {
      dataGroups: random.pick([2, 4]),
      heartbeatMs: 100,
      electionTimeoutMs: 400,
      snapshots: { store: URL },
      backup: { to: URL, intervalMs: HOUR_MS, keepMs: HOUR_MS, verifies: 'none', key: null, archive },
    },
    clock: { skewMsMax: random.pick([0, 10, 100]), driftPerMillionMax: 0 },
    engineLatencyMs: (latencies) => latencies.next() * engineMsMax,
    remembersFrames: false,
  })
  const { cluster, settle } = scenario
  return failOnUnhandledRejection(cluster.scheduler, async () => {
    const source = { store: bucket.connect(), codec: { compression: SYNC_COMPRESSION, key: null } }
    const counts = { backups: 0, snapshots: 0, times: 0, points: 0 }
    spreadLeaders(scenario, random)
    await cluster.run(RECOVERY_MS)
    const run: Run = {
      ...scenario,
      ...connectClients(scenario, random),
      random,
      source,
      counts,
      busyTimes: [],
    }
    await settle('the clients start', Promise.all([run.operator, run.jobs.start()]))
    await cluster.run(RECOVERY_MS)
    for (const hasFault of [false, true]) {
      await checkBackup(run, hasFault)
      await checkSnapshot(run, hasFault)
    }
    await checkArchive(run)
    for (const { failure } of cluster.nodes) assert.ifError(failure)
    return counts
  })
}

function spreadLeaders({ cluster }: Scenario, random: SimRandom): void {
  const replicas = cluster.nodes.flatMap((node) => node.replicas)
  for (const { id, raft } of replicas)
    if (raft.leader === id) raft.transferLeadership(random.pick(replicas).id)
}

/**
 * Slows the link from the archiver to one peer, so that concurrent requests reach their groups at different times. The operator
 * connects to the archiver, and the jobs to the third node, where they keep their pace.
 */
function connectClients(scenario: Scenario, random: SimRandom): Pick<Run, 'operator' | 'jobs'> {
  const { cluster } = scenario
  const archiver = leaderOf(scenario, CONTROL_GROUP)
  const [distant, gateway = archiver] = random.shuffle(cluster.nodes.filter((node) => node !== archiver))
  if (distant !== undefined && random.chance(0.6))
    cluster.network.setLink(archiver.host, distant.host, SLOW_LINK)
  return {
    operator: applicationOf({ ...cluster, nodes: [archiver] }, 'operator').db,
    jobs: new JobRows({ ...cluster, nodes: [gateway] }),
  }
}

/** Calls `capture` during a burst of jobs. Returns null if a fault failed it. */
async function duringBurst<Result>(
  run: Run,
  hasFault: boolean,
  capture: () => Promise<Result>,
): Promise<{ readonly result: Result; readonly beganMs: number } | null> {
  const { cluster, random, jobs, settle } = run
  const burst = jobs.add(BURST_JOBS)
  await cluster.run(random.between(20, 60))
  const beganMs = cluster.scheduler.nowMs
  run.busyTimes.push({
    atMs: createSimClock(cluster.scheduler).wallMs() + random.below(ARCHIVE_MS),
    hasFault,
  })
  const captured = capture().then(
    (result) => ({ result, beganMs }),
    (error: unknown) => {
      if (!hasFault) throw error
      failureOf(error)
      return null
    },
  )
  if (hasFault) {
    await cluster.run(random.next() * 20)
    await random.pick(NODE_FAULTS)(run, random.next() * FAULT_MS_MAX)
  }
  const [outcome] = await settle('the burst ends', Promise.all([captured, burst]), SETTLE_MS)
  await cluster.run(hasFault ? RECOVERY_MS : 3 * ARCHIVE_MS)
  return outcome
}

async function checkBackup(run: Run, hasFault: boolean): Promise<void> {
  const db = await run.operator
  const backup = await duringBurst(run, hasFault, () => db.backup({}))
  if (backup?.result.isConsistent !== true)
    return assert(hasFault, 'a backup of a healthy cluster got no cut')
  const { manifest } = await readManifest(run.source.store, backup.result.name)
  await checkRestore(run, 'a backup', { manifest, replay: null }, backup.beganMs)
  run.counts.backups += 1
}

async function checkSnapshot(run: Run, hasFault: boolean): Promise<void> {
  const { jobs, settle } = run
  const db = await run.operator
  const name = `copy_${run.busyTimes.length}`
  const snapshot = await duringBurst(run, hasFault, () => db.snapshots.create(TABLE, name))
  if (snapshot === null) return
  // The client does not retry a restore, so a read must first replace a connection that the fault broke.
  await settle('the snapshot is found', db.snapshots.describe(TABLE, name), SETTLE_MS)
  await settle('a restore', db.snapshots.restore({ table: TABLE, snapshot: name }, name), SETTLE_MS)
  await settle('a read', jobs.checkTable('a snapshot', db, name, snapshot.beganMs))
  run.counts.snapshots += 1
}

/** Restores each busy time, and the restore point before it, where a standby would be promoted. */
async function checkArchive(run: Run): Promise<void> {
  const backups = (await listBackups(run.source.store)).flatMap(({ manifest }) => manifest ?? [])
  const archive = new Archive(run.source, backups[0]?.clusterId ?? assert.fail('no backup'))
  for (const { atMs, hasFault } of run.busyTimes) {
    // Without the later backups, the plan must replay the archive.
    const plan = await planRestore(archive, backups.slice(0, 1), atMs)
    assert(plan?.replay, 'the archive cannot be replayed')
    if (await planLacksCut(archive, plan)) {
      assert(hasFault, 'a restore point of a healthy cluster got no cut')
      continue
    }
    const { manifest, replay } = plan
    await checkRestore(run, 'a restore point', { manifest, replay: { ...replay, last: replay.point } })
    run.counts.points += 1
    if (replay.last === replay.point) continue
    await checkRestore(run, 'a point in time', plan)
    run.counts.times += 1
  }
}

async function checkRestore(
  { source, jobs }: Run,
  what: string,
  plan: Omit<RestorePlan, 'reachedMs'>,
  sinceMs = 0,
): Promise<void> {
  const cluster = createSimCluster({ seed: 'restored', nodes: 1, remembersFrames: false })
  const { settle } = await startScenarioOn(cluster, async (world, options) => {
    await restoreNode(world, {
      ...plan,
      source,
      nodeId: options.nodeId,
      onProgress: () => undefined,
      logSegmentBytes: SEGMENT_BYTES,
    })
    return startNode(world, options)
  })
  const { db } = applicationOf(cluster, 'checker')
  await settle(
    'the check',
    db.then((restored) => jobs.checkDatabase(what, restored, sinceMs)),
  )
  await settle('the restored jobs end', checkRestoredTasks(cluster), SETTLE_MS)
}
