/**
 * Archives the log during a seed, on a store that fails, loses replies and has outages, and then restores from it.
 *
 * Every restore point that `backup history` advertises is restored. It must have every entry that was committed when its
 * archiving round began, each of its states must equal the replicas' at the same index, and each slot must belong to the
 * group that its catalog names. A few random times between restore points are restored too.
 */

import assert from 'node:assert/strict'
import { CONTROL_GROUP, type GroupId, makeGroupId, type ReplicaId } from '../../src/base/ids.ts'
import { makeLogIndex } from '../../src/base/log-entry.ts'
import type { Clock } from '../../src/env/clock.ts'
import { groupOfEngine, readApplied } from '../../src/replica/lifecycle/open-group.ts'
import { type AppliedRecord, makeEngineKeys } from '../../src/replica/state/engine-records.ts'
import { Archive, listArchivedClusters } from '../../src/server/backup/format/archive.ts'
import type { StoredHeader } from '../../src/server/backup/format/archive-object.ts'
import { listBackups } from '../../src/server/backup/format/backup-objects.ts'
import type { Manifest } from '../../src/server/backup/format/manifest.ts'
import { manifestsOf } from '../../src/server/backup/format/retention-rules.ts'
import { verifyState } from '../../src/server/backup/format/verify-backup.ts'
import type { RunSource } from '../../src/server/backup/objects/run-reader.ts'
import { planRestore } from '../../src/server/backup/restore/replay-plan.ts'
import { listPeriods, type Period } from '../../src/server/backup/restore/restorable-periods.ts'
import { RestoredState } from '../../src/server/backup/restore/restored-state.ts'
import type { BackupOptions } from '../../src/server/backup/service/backup-options.ts'
import { partitionerOf } from '../../src/server/routing/machines.ts'
import { decodeCatalog } from '../../src/state/cluster/catalog.ts'
import { CATALOG_KEY } from '../../src/state/cluster/cluster-machine.ts'
import { formatSlots, scopeOf, servedSlots } from '../../src/state/keys/slots/scope.ts'
import { SYNC_COMPRESSION } from '../backup/sync-compression.ts'
import { digestingStore } from '../checkers/engine-digests.ts'
import { machinesOfRelease, NEWEST_RELEASE } from '../cluster/releases.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import { ARCHIVE_URL } from '../cluster/sim-node.ts'
import { createMemoryEngineStore } from '../disk/memory-engine.ts'
import {
  createSimObjectStore,
  type SimObjectStore,
  type SimStoreFault,
} from '../object-store/object-store.ts'
import { pollUntil } from '../seeds/settle.ts'
import { createSimClock } from '../world/clock.ts'
import { driveUntilSettled } from '../world/drive.ts'
import type { SimRandom } from '../world/random.ts'
import type { Scheduler } from '../world/scheduler.ts'

const KIB = 1024
/** The timeout for the archive to cover every write. It is longer than the archiver's longest pause between backup attempts. */
const COVERED_MS = 90_000
const RANDOM_TIMES = 2
/** The newest backups whose records are compared with their state hashes. */
const CHECKED_BACKUPS = 3

export class ArchiveWorkload {
  readonly options: BackupOptions
  readonly #random: SimRandom
  /** By archive object hash: each group's commit index at the start of the archiving round that wrote the object. */
  readonly #committed = new Map<string, ReadonlyMap<GroupId, number>>()
  #cluster = null as unknown as SimCluster
  #bucket = null as unknown as SimObjectStore
  #clock = null as unknown as Clock
  #isChecking = false
  #outageEndMs = 0

  constructor(random: SimRandom) {
    this.#random = random
    const archive = {
      intervalMs: random.pick([500, 1_000, 3_000]),
      heldBytesMax: random.pick([64, 100_000, 100_000]) * KIB,
      roundBytes: random.pick([32, 16_384]) * KIB,
      onRound: () => {
        const commits = new Map([...this.#cluster.checkers].map(([group, { commit }]) => [group, commit]))
        return ({ hash }: StoredHeader) => void this.#committed.set(hash, commits)
      },
    }
    const keepMs = random.pick([20_000, 3_600_000, 3_600_000])
    // Frequent backups merge their runs and change nodes. Those that verify also keep the standing proof.
    const schedule = random.fork('schedule').pick([
      { intervalMs: 40_000, verifies: 'none' },
      { intervalMs: 5_000, verifies: 'new' },
    ] as const)
    this.options = { to: ARCHIVE_URL, ...schedule, keepMs, key: null, archive }
  }

  createBucket(scheduler: Scheduler): SimObjectStore {
    const random = this.#random.fork('store')
    const faultShare = random.pick([0, 0.01, 0.03])
    this.#clock = createSimClock(scheduler)
    const faults = (): SimStoreFault | null => {
      if (random.chance(faultShare / 5)) this.#outageEndMs = scheduler.nowMs + random.between(1_000, 8_000)
      if (scheduler.nowMs < this.#outageEndMs) return { kind: 'error', error: 'networkTimeout' }
      if (!random.chance(faultShare)) return null
      return random.pick<SimStoreFault>([{ kind: 'loseAnswer' }, { kind: 'delay', delayMs: 2_000 }])
    }
    const latencyMs = (): number => (this.#isChecking ? 0 : random.between(1, 20))
    this.#bucket = createSimObjectStore({ clock: this.#clock, latencyMs, faults })
    return this.#bucket
  }

  watch(cluster: SimCluster): void {
    this.#cluster = cluster
  }

  heal(): void {
    this.#bucket.setFaults(null)
  }

  /** Waits until the archive covers every write, which a healed cluster must achieve by itself. */
  untilCovered(): Promise<void> {
    const isCovered = (): boolean => {
      const statuses = this.#cluster.nodes.map(({ running }) => running?.status().backup)
      // The backup lease of a node that crashed during a backup outlasts the run, so remove it, as an operator would.
      const isLocked = statuses.some((status) => status?.failure?.code === 6012)
      if (isLocked && statuses.every((status) => !status?.running) && this.#bucket.names().includes('job'))
        this.#bucket.lose('job')
      const archiver = statuses.find((status) => status?.archive?.isArchiver)?.archive
      return archiver?.problem === null && archiver.restorableUntilMs !== null && archiver.lagMs === 0
    }
    return pollUntil(this.#cluster, 'the archive covers every write', isCovered, COVERED_MS)
  }

  /** Call after the nodes have stopped. */
  check(): Promise<void> {
    this.#isChecking = true
    return driveUntilSettled(this.#cluster.scheduler, async () => {
      const source = { store: this.#bucket.connect(), codec: { compression: SYNC_COMPRESSION, key: null } }
      const [clusterId, ...others] = await listArchivedClusters(source.store)
      assert(clusterId !== undefined, 'nothing was archived')
      assert.deepEqual(
        others,
        [],
        'the cluster left its history, although it was neither copied nor rolled back',
      )
      const archive = new Archive(source, clusterId)
      const backups = manifestsOf(await listBackups(source.store), clusterId)
      for (const manifest of backups.slice(-CHECKED_BACKUPS))
        for (const group of manifest.groups)
          await verifyState(source, manifest, group, partitionerOf(makeGroupId(group.group)))
      const periods = await listPeriods(archive, backups)
      assert(periods.length > 0, 'the archive has no restorable period')
      for (const period of periods) await this.#checkPoints(source, archive, backups, period)
      for (let count = 0; count < RANDOM_TIMES; count++) {
        const { fromMs, untilMs } = this.#random.pick(periods)
        await this.#checkTime(
          source,
          archive,
          backups,
          fromMs + Math.floor(this.#random.next() * (untilMs - fromMs)),
        )
      }
    })
  }

  /** Advances one restore through all restore points of a gap-free archive period, as a warm standby does. */
  async #checkPoints(
    source: RunSource,
    archive: Archive,
    backups: readonly Manifest[],
    period: Period,
  ): Promise<void> {
    const start = await planRestore(archive, backups, period.fromMs)
    assert(start !== null, 'the start of an advertised period cannot be restored')
    const state = this.#newState(source)
    await state.load(period.base)
    const { first, last } = period.objects
    for (let sequence = period.firstPoint; sequence <= last; sequence++) {
      const header = await archive.header(sequence)
      if (header.restorePoint !== sequence) continue
      const groups = header.groups.map(({ group }) => group)
      await state.replay({
        first: first + 1,
        point: sequence,
        last: sequence,
        untilMs: header.latestMs,
        groups,
      })
      const applied = await checkConsistent(state)
      for (const { group, last: index } of header.groups) {
        assert.equal(applied.get(makeGroupId(group))?.index, index, `point ${sequence} of group ${group}`)
        const committed = this.#committed.get(header.hash)?.get(makeGroupId(group)) ?? 0
        assert(
          index >= committed,
          `point ${sequence} of group ${group} ends at ${index}, but ${committed} was committed`,
        )
      }
    }
    await state.close()
  }

  async #checkTime(
    source: RunSource,
    archive: Archive,
    backups: readonly Manifest[],
    atMs: number,
  ): Promise<void> {
    const plan = await planRestore(archive, backups, atMs)
    assert(plan !== null && plan.reachedMs <= atMs, `the advertised time ${atMs} cannot be restored`)
    const state = this.#newState(source)
    await state.load(plan.manifest)
    if (plan.replay !== null) await state.replay(plan.replay)
    await checkConsistent(state)
    await state.close()
  }

  /**
   * Creates a restored state whose engines report each flushed state to the Raft checker, which compares it with the
   * replicas' states.
   */
  #newState(source: RunSource): RestoredState {
    const engines = digestingStore(createMemoryEngineStore(), (name, index, digest) =>
      this.#cluster.checkers
        .get(groupOfEngine(name) as GroupId)
        ?.applied(RESTORED, makeLogIndex(index), digest),
    )
    const makeMachines = machinesOfRelease(NEWEST_RELEASE, () =>
      assert.fail('the newest release knows every version'),
    )
    return new RestoredState({ engines, clock: this.#clock, makeMachines }, source, () => undefined)
  }
}

/** The replica ID that identifies a restored state in checker failures. */
const RESTORED = 0 as ReplicaId

/** Checks the groups' slots against the restored catalog, and returns each group's applied position. */
async function checkConsistent(
  state: RestoredState,
): Promise<ReadonlyMap<GroupId, { readonly index: number }>> {
  const engines = new Map(await state.flush())
  const records = new Map<GroupId, AppliedRecord>()
  for (const [group, engine] of engines)
    records.set(group, (await readApplied(engine)) ?? assert.fail('no state'))
  const key = makeEngineKeys(records.get(CONTROL_GROUP)?.epochs ?? assert.fail('no control group')).of(
    CATALOG_KEY,
  )
  const [stored] = (await engines.get(CONTROL_GROUP)?.getMany([key])) ?? []
  const catalog = decodeCatalog(stored ?? assert.fail('no catalog'))
  assert.deepEqual(catalog.moves, [], 'a restored catalog has a slot move')
  const bootstrapped = catalog.groups.filter(({ founding }) => founding === null)
  assert.deepEqual([...engines.keys()], [CONTROL_GROUP, ...bootstrapped.map(({ group }) => group)])
  for (const { group, slots } of bootstrapped) {
    const scope = scopeOf(records.get(group)?.scope ?? '')
    if (scope !== null)
      assert.equal(servedSlots(scope), formatSlots(slots), `the slots of restored group ${group}`)
  }
  return new Map([...records].map(([group, { position }]) => [group, position]))
}
