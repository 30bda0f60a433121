/** The log archive of simulated clusters: one scenario for each way in which it could lose or repeat a write. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CONTROL_GROUP } from '../../src/base/ids.ts'
import type { ArchiveStatus } from '../../src/server/backup/archive/archive-status.ts'
import { Archive, listArchivedClusters } from '../../src/server/backup/format/archive.ts'
import { archiveObject } from '../../src/server/backup/format/archive-object.ts'
import { listBackups } from '../../src/server/backup/format/backup-objects.ts'
import { newestBackup } from '../../src/server/backup/format/backup-order.ts'
import { manifestsOf } from '../../src/server/backup/format/retention-rules.ts'
import type { RunSource } from '../../src/server/backup/objects/run-reader.ts'
import { planRestore, type RestorePlan } from '../../src/server/backup/restore/replay-plan.ts'
import { listDestructive, listPeriods } from '../../src/server/backup/restore/restorable-periods.ts'
import { restoreNode } from '../../src/server/backup/restore/restore-node.ts'
import { RestoredState } from '../../src/server/backup/restore/restored-state.ts'
import { Standby } from '../../src/server/backup/restore/standby.ts'
import { type ArchiveOptions, NO_SCHEDULE } from '../../src/server/backup/service/backup-options.ts'
import { startNode } from '../../src/server/node/node.ts'
import { SYNC_COMPRESSION } from '../backup/sync-compression.ts'
import { startScenario, startScenarioOn } from '../cluster/scenario.ts'
import { connectScenarioClient, leaderOf, type PlainReply } from '../cluster/scenario-client.ts'
import { createSimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { createMemoryEngineStore } from '../disk/memory-engine.ts'
import { createSimObjectStore } from '../object-store/object-store.ts'
import { createSimClock } from '../world/clock.ts'

const KIB = 1024
const MIB = KIB * KIB
const HOUR_MS = 3_600_000
const OUTAGE = () => ({ kind: 'error', error: 'networkTimeout' }) as const
const CLOCK = { skewMsMax: 0, driftPerMillionMax: 0 }
const NODE = { logSegmentBytes: 64 * KIB, groupOptions: { logBytesMax: KIB, logKeepBytes: KIB / 2 } }

type Setup = {
  nodes?: number
  dataGroups?: number
  intervalMs?: number
  keepMs?: number
  capacityBytes?: number
} & Partial<Pick<ArchiveOptions, 'heldBytesMax' | 'roundBytes'>>

async function begin({
  nodes = 1,
  dataGroups = 1,
  intervalMs = HOUR_MS,
  keepMs = HOUR_MS,
  capacityBytes,
  ...limits
}: Setup = {}) {
  const bucket = createSimObjectStore()
  const archiving = { intervalMs: 1_000, ...limits }
  const backup = {
    to: 'sim://objects',
    intervalMs,
    keepMs,
    verifies: 'new',
    key: null,
    archive: archiving,
  } as const
  const scenario = await startScenario({
    seed: 'archive',
    nodes,
    bucket,
    clock: CLOCK,
    ...(capacityBytes === undefined ? {} : { capacityBytes: () => capacityBytes }),
    node: { ...NODE, dataGroups, backup },
  })
  const { cluster } = scenario
  const source = { store: bucket.connect(), codec: { compression: SYNC_COMPRESSION, key: null } }
  const clock = createSimClock(cluster.scheduler)
  const statuses = () => cluster.nodes.flatMap(({ running }) => running?.status().backup?.archive ?? [])
  const status = (): ArchiveStatus | undefined => statuses().find(({ isArchiver }) => isArchiver)
  const untilCovered = async (): Promise<void> => {
    const sinceMs = clock.wallMs()
    for (let waitedMs = 0; (status()?.restorableUntilMs ?? 0) <= sinceMs; waitedMs += 100) {
      assert(waitedMs < 30_000, `not covered: ${status()?.problem}`)
      await cluster.run(100)
    }
  }
  await untilCovered()
  const clusterId = (await listArchivedClusters(source.store))[0] as string
  const archive = new Archive(source, clusterId)
  const backups = async () => manifestsOf(await listBackups(source.store), clusterId)
  const call = async (...lines: readonly string[]): Promise<PlainReply> =>
    (
      await connectScenarioClient(scenario, cluster.nodes.find(({ running }) => running !== null) as SimNode)
    ).call(...lines)
  /** Restores a new node to `atMs`, and returns its reply to the command. */
  const restored = async (atMs: number, line: string): Promise<PlainReply> => {
    return askRestored(
      source,
      (await planRestore(archive, await backups(), atMs)) ?? assert.fail('no plan'),
      line,
    )
  }
  const increment = async (times: number): Promise<void> => {
    for (let done = 0; done < times; done += 10)
      await call(...Array(10).fill(`SET pad ${'x'.repeat(200)}`), ...Array(10).fill('INCR n'))
  }
  const periods = async () => listPeriods(archive, await backups())
  const world = { scenario, cluster, bucket, source, clock, archive }
  return { ...world, status, untilCovered, call, restored, increment, periods }
}

async function askRestored(
  source: RunSource,
  { manifest, replay }: RestorePlan,
  line: string,
): Promise<PlainReply> {
  const next = await startScenarioOn(
    createSimCluster({ seed: 'restored', nodes: 1 }),
    async (world, options) => {
      const request = {
        source,
        manifest,
        replay,
        nodeId: options.nodeId,
        logSegmentBytes: NODE.logSegmentBytes,
      }
      await restoreNode(world, { ...request, onProgress: () => undefined })
      return startNode(world, options)
    },
  )
  return (await connectScenarioClient(next, next.cluster.nodes[0] as SimNode)).call(line)
}

const LATEST = Number.POSITIVE_INFINITY

test('an idle cluster uploads nothing', async () => {
  const { cluster, bucket, call, status } = await begin({ nodes: 3 })
  await call('SET k v')
  await cluster.run(12_000)
  const { calls } = bucket
  await cluster.run(20_000)
  assert.equal(bucket.calls, calls)
  assert.equal(status()?.lagMs, 0)
})

test('history lists a FLUSHALL of three groups once, and a restore to just before it has every key', async () => {
  const { cluster, archive, call, restored, untilCovered } = await begin({ nodes: 3, dataGroups: 3 })
  await call(...Array.from({ length: 30 }, (_, key) => `SET key${key} flushall`))
  await cluster.run(2)
  await call('FLUSHALL', 'SELECT 3', 'SET later 1', 'MULTI', 'FLUSHDB', 'EXEC')
  await call('SELECT 2', 'FLUSHDB')
  await untilCovered()
  const commands = (await listDestructive(archive, 10)) ?? []
  assert.equal(commands[0]?.text, 'FLUSHALL')
  assert.equal(commands.at(-1)?.text, 'FLUSHDB of database 2')
  assert.equal(commands.filter(({ text }) => text === 'FLUSHALL').length, 1)
  assert.equal(await restored(commands[0].timeMs - 1, 'DBSIZE'), 30)
  assert.equal(await restored(LATEST, 'DBSIZE'), 0)
})

test('followers retain their logs through a store outage and a restart, so a new archiver leaves no gap', async () => {
  const { scenario, cluster, bucket, clock, increment, restored, status, periods, untilCovered } =
    await begin({
      nodes: 3,
      roundBytes: 4 * KIB,
    })
  bucket.setFaults(OUTAGE)
  await increment(50)
  await cluster.run(5)
  const middleMs = clock.wallMs()
  await cluster.run(3_000)
  assert((status()?.lagMs ?? 0) >= 3_000)
  const archiver = leaderOf(scenario, CONTROL_GROUP)
  for (const node of cluster.nodes.filter((one) => one !== archiver)) {
    node.crash('reset', false)
    node.start()
    await cluster.run(2_000)
  }
  await increment(50)
  await cluster.run(3_000)
  leaderOf(scenario, CONTROL_GROUP).crash('reset', true)
  bucket.setFaults(null)
  await untilCovered()
  assert.equal((await periods()).length, 1)
  assert.equal(await restored(middleMs, 'GET n'), '50')
  assert.equal(await restored(LATEST, 'GET n'), '100')
  await cluster.run(3_000)
  const logs = cluster.nodes.flatMap(({ replicas }) => replicas.map(({ raft }) => raft.logBytes))
  assert(Math.max(...logs) < 8 * KIB, 'archived entries are compacted')
})

test('when log retention hits its limit, writes continue, the gap is reported, and a standby gets past it', async () => {
  const world = await begin({ heldBytesMax: 8 * KIB })
  const {
    scenario,
    cluster,
    bucket,
    source,
    clock,
    archive,
    increment,
    restored,
    status,
    periods,
    untilCovered,
  } = world
  await increment(10)
  await untilCovered()
  const state = new RestoredState({ engines: createMemoryEngineStore(), clock }, source, () => undefined)
  const standby = new Standby(source, archive.clusterId, state)
  await scenario.settle('the standby loads', standby.catchUp())
  bucket.setFaults(OUTAGE)
  await increment(200)
  await cluster.run(2_000)
  const gapMs = clock.wallMs()
  bucket.setFaults(null)
  await untilCovered()
  assert.match(status()?.gap?.reason ?? '', /compacted its log/)
  assert.equal((await periods()).length, 2)
  assert.equal(await restored(gapMs, 'GET n'), '10')
  assert.equal(await restored(LATEST, 'GET n'), '210')
  await scenario.settle('the standby catches up', standby.catchUp())
  assert((standby.reachedMs ?? 0) > gapMs)
})

test('a nearly full disk releases the log entries retained for the archive, and writes continue', async () => {
  const { cluster, bucket, call, increment, restored, status, untilCovered } = await begin({
    capacityBytes: 128 * MIB,
  })
  const node = cluster.nodes[0] as SimNode
  const logBytes = (): number => Math.max(...node.replicas.map(({ raft }) => raft.logBytes))
  bucket.setFaults(OUTAGE)
  await increment(200)
  await cluster.run(3_000)
  assert(logBytes() > 40 * KIB, 'the entries are held')
  node.disk.setCapacity(40 * MIB)
  await cluster.run(3_000)
  assert.equal(await call('INCR n'), 201)
  await cluster.run(3_000)
  assert(logBytes() < 8 * KIB, 'the entries are compacted')
  node.disk.setCapacity(128 * MIB)
  bucket.setFaults(null)
  await untilCovered()
  assert.match(status()?.gap?.reason ?? '', /compacted its log/)
  assert.equal(await restored(LATEST, 'GET n'), '201')
})

test('losing the newest archive object is reported as a gap, busy or idle, and a standby gets past it', async () => {
  const { scenario, cluster, bucket, source, clock, archive, call, restored, status, untilCovered } =
    await begin()
  const state = new RestoredState({ engines: createMemoryEngineStore(), clock }, source, () => undefined)
  const standby = new Standby(source, archive.clusterId, state)
  for (const [earlier, isIdle] of [false, true].entries()) {
    await call('INCR n')
    await cluster.run(12_000)
    await scenario.settle('the standby catches up', standby.catchUp())
    bucket.lose(archiveObject(archive.clusterId, (await archive.bounds())?.last ?? 0))
    const lostMs = clock.wallMs()
    if (isIdle) await cluster.run(61_000)
    else await call('INCR n')
    await untilCovered()
    assert.equal(status()?.gaps, earlier + 1)
    assert.equal(status()?.gap?.reason, 'the newest archive object was lost')
    assert.equal(await restored(LATEST, 'GET n'), String(earlier + 2))
    await scenario.settle('the standby crosses the gap', standby.catchUp())
    assert((standby.reachedMs ?? 0) >= lostMs)
  }
})

test('a gap is reported even if the reply to the next upload is lost', async () => {
  const { cluster, bucket, increment, status, untilCovered } = await begin({ heldBytesMax: 8 * KIB })
  bucket.setFaults(OUTAGE)
  await increment(200)
  await cluster.run(2_000)
  bucket.setFaults(({ operation }) => (operation === 'put' ? { kind: 'loseAnswer' } : null))
  await cluster.run(3_000)
  bucket.setFaults(null)
  await untilCovered()
  assert.equal(status()?.gaps, 1)
})

test('the other nodes report the archive lag if the control leader does not archive', async () => {
  const { scenario, cluster, call } = await begin({ nodes: 3 })
  const restart = async (node: SimNode): Promise<void> => {
    node.crash('reset', false)
    node.start()
    await cluster.run(2_000)
  }
  const [unconfigured, other] = cluster.nodes as [SimNode, SimNode]
  unconfigured.changes = { backup: NO_SCHEDULE }
  await restart(unconfigured)
  while (leaderOf(scenario, CONTROL_GROUP) !== unconfigured) await restart(leaderOf(scenario, CONTROL_GROUP))
  await call('SET k v')
  await cluster.run(10_000)
  assert((other.running?.status().backup?.archive?.lagMs ?? 0) >= 8_000)
})

test('an upload whose reply is lost is read back, not repeated', async () => {
  const { bucket, increment, restored, periods, untilCovered, cluster } = await begin()
  bucket.setFaults(({ operation }) => (operation === 'put' ? { kind: 'loseAnswer' } : null))
  for (let round = 0; round < 3; round++) {
    await increment(10)
    await cluster.run(1_000)
  }
  bucket.setFaults(null)
  await untilCovered()
  assert.equal((await periods()).length, 1)
  assert.equal(await restored(LATEST, 'GET n'), '30')
})

test('retention deletes old objects, and keeps the whole retention period restorable', async () => {
  const keepMs = 12_000
  const { cluster, archive, clock, call, restored, periods } = await begin({ intervalMs: 5_000, keepMs })
  const timesMs: number[] = []
  for (let count = 1; count <= 45; count++) {
    await call('INCR n')
    await cluster.run(1_000)
    timesMs.push(clock.wallMs() - 500)
  }
  assert(((await archive.bounds())?.first ?? 0) > 10)
  const [period, ...others] = await periods()
  assert(period !== undefined && others.length === 0 && period.fromMs <= clock.wallMs() - keepMs)
  const oldest = timesMs.findIndex((timeMs) => timeMs >= period.fromMs)
  assert.equal(await restored(timesMs[oldest] as number, 'GET n'), String(oldest + 1))
})

test('a group that is added, and receives slots, is archived from its first entry', async () => {
  const { cluster, call, restored, periods, untilCovered } = await begin()
  await call(...Array.from({ length: 30 }, (_, key) => `SET key${key} v`))
  assert.doesNotMatch(String(await call('HOLDFAST.PLACEMENT ADDGROUP')), /ERR/)
  await cluster.run(2_000)
  await call('HOLDFAST.PLACEMENT REBALANCE')
  await cluster.run(10_000)
  await call(...Array.from({ length: 30 }, (_, key) => `SET later${key} v`))
  await untilCovered()
  assert.equal(cluster.nodes[0]?.replicas.length, 3)
  assert.equal((await periods()).length, 1)
  assert.equal(await restored(LATEST, 'DBSIZE'), 60)
})

for (const [errorMs, wrongMs] of [
  [HOUR_MS / 2, 0],
  [2 * HOUR_MS, 2_500],
  [-20_000, 0],
  [-2 * HOUR_MS, 2_500],
] as const) {
  test(`a restore reaches the times around ${wrongMs} ms in which the only clock was wrong by ${errorMs} ms`, async () => {
    const { scenario, cluster, source, archive, clock, call } = await begin({ keepMs: 9 * HOUR_MS })
    const node = cluster.nodes[0] as SimNode
    const increment = async (): Promise<number> => {
      await call('INCR n')
      await cluster.run(2_000)
      const atMs = clock.wallMs()
      await cluster.run(3_000)
      return atMs
    }
    const beforeMs = await increment()
    node.clock?.jump(errorMs)
    await call('INCR n')
    const duringMs = clock.wallMs() + 1
    await cluster.run(wrongMs)
    if (wrongMs > 0) await scenario.settle('a backup', node.running?.backup(null, false) ?? assert.fail())
    node.clock?.jump(-errorMs)
    const afterMs = await increment()
    await increment()
    const backups = async () => manifestsOf(await listBackups(source.store), archive.clusterId)
    const restore = async (atMs: number) => {
      const plan = (await planRestore(archive, await backups(), atMs)) ?? assert.fail('no plan')
      assert(plan.reachedMs <= clock.wallMs())
      return [await askRestored(source, plan, 'GET n'), plan.reachedMs === atMs]
    }
    assert.deepEqual(await restore(beforeMs), ['1', true])
    assert.notDeepEqual(await restore(duringMs), ['1', true])
    assert.deepEqual(await restore(afterMs), ['3', true])
    assert.deepEqual(await restore(LATEST), ['4', false])
    const last = await scenario.settle('a backup', node.running?.backup(null, false) ?? assert.fail())
    assert.equal(newestBackup(await backups(), LATEST)?.name, last.name)
  })
}
