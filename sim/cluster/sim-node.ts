/**
 * One host of the simulated cluster. Its disk outlives the successive processes that run on it. Each process
 * is the product's unmodified node (`server/node/node.ts`).
 */

import assert from 'node:assert/strict'
import { READ_PLANNER } from '../../src/api/operations/reads/plan-read.ts'
import { serveCalls } from '../../src/api/wire/serve-calls.ts'
import type { GroupId, ReplicaId } from '../../src/base/ids.ts'
import { makeNodeId } from '../../src/base/ids.ts'
import { makeLogIndex } from '../../src/base/log-entry.ts'
import type { Clock } from '../../src/env/clock.ts'
import { sleep } from '../../src/env/clock.ts'
import type { DiskOperation } from '../../src/env/disk.ts'
import { EngineFault, type EngineStore } from '../../src/env/engine.ts'
import type { Logger } from '../../src/env/logger.ts'
import type { Address } from '../../src/env/network.ts'
import type { ObjectStore } from '../../src/env/object-store.ts'
import { createRaft } from '../../src/raft/create-raft.ts'
import type { Raft } from '../../src/raft/raft.ts'
import { groupEngineName, groupOfDroppedEngine } from '../../src/replica/lifecycle/open-group.ts'
import { LANGUAGE_PACKAGES } from '../../src/runtime/language-packages.ts'
import { subStore } from '../../src/server/backup/objects/store-prefix.ts'
import { startNode } from '../../src/server/node/node.ts'
import type { NodeOptions, RunningNode, World } from '../../src/server/node/node-options.ts'
import { createLocalViews, type TableViews } from '../../src/server/views/table-views.ts'
import { ViewHost } from '../../src/server/views/view-host.ts'
import { setLanguageLoaders } from '../../src/state/tables/text/language-libraries.ts'
import { createSimHasher } from '../access/sim-hasher.ts'
import { SYNC_COMPRESSION } from '../backup/sync-compression.ts'
import { isBug, watchLogger } from '../checkers/broken-assertions.ts'
import { digestingStore, type OnState } from '../checkers/engine-digests.ts'
import { FilterAnswers } from '../checkers/filter-answers.ts'
import { createSimDisk, type SimDisk } from '../disk/disk.ts'
import { SimEngineSpace } from '../disk/engine-space.ts'
import { createMemoryEngineStore, type EngineCall, type MemoryEngineStore } from '../disk/memory-engine.ts'
import type { DeathNotice, SimNetwork } from '../network/network.ts'
import { FrameFaultInjector } from '../network/network-frames.ts'
import type { SimObjectStore } from '../object-store/object-store.ts'
import type { RaftChecker } from '../raft/raft-checker.ts'
import { createSimClock, type SimClock } from '../world/clock.ts'
import type { SimLog } from '../world/logger.ts'
import type { SimRandom } from '../world/random.ts'
import { eventTag, type Scheduler } from '../world/scheduler.ts'
import { machinesOfRelease, NEWEST_RELEASE } from './releases.ts'
import { SimIndexes } from './sim-indexes.ts'
import { SimLua } from './sim-lua.ts'
import { addProcedures } from './sim-procedures.ts'
import { slowEngineStore } from './slow-engine.ts'
import { watchRaft } from './watched-raft.ts'
import {
  CallWatch,
  type CrashPoint,
  watchClock,
  watchDisk,
  watchEngines,
  watchNetwork,
  watchStore,
} from './watched-world.ts'

setLanguageLoaders(LANGUAGE_PACKAGES)

const REPORT_FAILURE = eventTag('finding')
export const REDIS_PORT = 6379
export const PEER_PORT = 7400
export const DRAIN_TIMEOUT_MS = 3_000
export const ARCHIVE_URL = 'sim://archive'

/** The bounds on wall clock skew and drift, which are drawn at each start. */
export type MachineClock = { readonly skewMsMax: number; readonly driftPerMillionMax: number }

export type SimNodeWorld = {
  readonly scheduler: Scheduler
  readonly network: SimNetwork
  readonly random: SimRandom
  readonly log: SimLog
  /** Returns the Raft checker of a group, which all nodes share. */
  readonly checkerOf: (group: GroupId) => RaftChecker
  readonly options: Partial<NodeOptions>
  readonly clock: MachineClock
  readonly diskLatencyMs: (random: SimRandom, operation: DiskOperation, host: string) => number
  readonly engineLatencyMs: (random: SimRandom) => number
  /** Whether sent frames are recorded, so that faults can replay them: see network-frames.ts. */
  readonly remembersFrames: boolean
  readonly hasIndexes: boolean
  readonly procedures: object | undefined
  /** Null: disks are unlimited, and engines take no space. */
  readonly capacityBytes: ((host: string) => number) | null
  /** The object store for backups. Null disables them. */
  readonly bucket: SimObjectStore | null
  /** The object store at `ARCHIVE_URL`. If null, that URL resolves to `bucket`, as all other URLs do. */
  readonly archiveBucket: SimObjectStore | null
}

/** The entry point of a process; usually `startNode`. */
export type SimProgram = typeof startNode

export type DiskCopy = { readonly disk: SimDisk; readonly engines: MemoryEngineStore }

const SCRYPT_MS = 80
const ENGINE_WRITES: ReadonlySet<EngineCall> = new Set(['write', 'persist'])

type Watched = { readonly group: GroupId; readonly id: ReplicaId; readonly raft: Raft }

export class SimNode {
  readonly host: string
  readonly #world: SimNodeWorld
  readonly #random: SimRandom
  #disk: SimDisk
  #engines: MemoryEngineStore
  #join: readonly Address[]
  #clock: SimClock | null = null
  #running: RunningNode | null = null
  /** The collection views of the current or last process. */
  views: TableViews = createLocalViews()
  /** Replaces the cluster's procedure module from the node's next start on. False gives it none. */
  procedures: object | false | undefined
  #lostListeners: ((cause: unknown) => void)[] = []
  #watched: Watched[] = []
  #incarnation = 0
  /** The start time of the current or last process. */
  startedMs = 0
  #disks = 0
  #engineFault: EngineFault | null = null
  #failingCalls: ReadonlySet<EngineCall> = ENGINE_WRITES
  /** The share of reads from `#corruptEngines` that hit corruption. It persists until the engines are replaced. */
  #corruptionShare = 0
  readonly #corruptEngines = new Set<string>()
  /** The index files on this host's disk. Null if all searches are exhaustive. */
  #indexes: SimIndexes | null
  #watch = new CallWatch()
  #onRestoredReplica: (() => void) | null = null
  readonly frames: FrameFaultInjector
  readonly filters: FilterAnswers = new FilterAnswers((error) => this.#report(error))
  /** The maximum extra latency of each engine call. */
  engineDelayMsMax = 0
  /** No engine call completes before this time of the scheduler. */
  engineHangsUntilMs = 0
  /** Option overrides for this host, read at the next start. */
  changes: Partial<NodeOptions> = {}
  /** The release to run at the next start (releases.ts). Null runs the unmodified product. */
  release: number | null = null
  /** The current or last process runs a release that does not know every future version. */
  isOutdated = false
  /** The cluster has continued without this host, so its replicas have another past, which the Raft checkers must not see. */
  isDeclaredLost = false
  /** The error that aborted the start of the current incarnation, if any. */
  startFailure: Error | null = null
  /** The fatal error that the running process reported, if any. */
  failure: Error | null = null
  /** The number of engine calls that `failEngine` has made fail. */
  failedEngineCalls = 0

  constructor(host: string, join: readonly Address[], world: SimNodeWorld) {
    this.host = host
    this.#world = world
    this.#join = join
    this.#random = world.random.fork(host)
    const frameRandom = this.#random.fork('frames')
    this.frames = new FrameFaultInjector(world.scheduler, frameRandom, PEER_PORT, world.remembersFrames)
    this.#disk = this.#makeDisk()
    this.#engines = this.#makeEngines()
    this.#indexes = world.hasIndexes ? new SimIndexes() : null
  }

  get disk(): SimDisk {
    return this.#disk
  }

  get engines(): MemoryEngineStore {
    return this.#engines
  }

  /** The names of the index files. */
  get indexes(): readonly string[] {
    return this.#indexes?.names ?? []
  }

  get simIndexes(): SimIndexes {
    return this.#indexes ?? assert.fail('the cluster has no indexes')
  }

  get electionTimeoutMs(): number {
    return this.#options().electionTimeoutMs
  }

  /** The peer address for the next start. */
  get peerAddress(): Address {
    return { host: this.host, port: this.#options().peerPort }
  }

  /** Whether the nemesis has rolled this host's disk back to an old copy. */
  get isRolledBack(): boolean {
    return this.#onRestoredReplica !== null
  }

  get isUp(): boolean {
    return this.#clock !== null
  }

  /** Simulates a crash of the views' thread. */
  async loseViews(cause: Error): Promise<void> {
    for (const { shard } of await this.views.status()) this.views.close(shard)
    for (const listener of this.#lostListeners) listener(cause)
  }

  /** Null while the node is down or not yet serving. */
  get running(): RunningNode | null {
    return this.#running
  }

  get clock(): SimClock | null {
    return this.#clock
  }

  get replicas(): readonly Watched[] {
    return this.#watched
  }

  /** The call tracker of the current or last process. */
  get calls(): CallWatch {
    return this.#watch
  }

  /** Kills the current process if it reaches `point`. */
  crashAt(point: CrashPoint): void {
    assert(this.#clock !== null, `${this.host} is down`)
    this.#watch.crashAt(point)
  }

  start(program: SimProgram = startNode): void {
    assert(this.#clock === null, `${this.host} is already running`)
    this.#incarnation += 1
    this.startedMs = this.#world.scheduler.nowMs
    const incarnation = this.#incarnation
    const random = this.#random.fork(`incarnation-${incarnation}`)
    const { skewMsMax, driftPerMillionMax } = this.#world.clock
    const clock = createSimClock(this.#world.scheduler, {
      driftPerMillion: random.between(-driftPerMillionMax, driftPerMillionMax),
      skewMs: random.between(-skewMsMax, skewMsMax),
    })
    const engineLatency = random.fork('engine-latency')
    this.#clock = clock
    this.startFailure = null
    this.failure = null
    this.#engineFault = null
    this.isOutdated = this.release !== null && this.release < NEWEST_RELEASE
    const isPresent = (): boolean => this.#incarnation === incarnation && this.#clock !== null
    const watch = new CallWatch()
    this.#watch = watch
    // Ignore whatever a process does during the turn in which it was killed.
    const checkError = (cause: unknown): void => {
      if (isPresent() && isBug(cause)) this.#report(new Error(`${this.host} hit a bug`, { cause }))
    }
    const logger = watchLogger(this.#world.log.logger(this.host), checkError)
    this.#startViews(clock, random, logger)
    const engineSpace = this.#world.capacityBytes === null ? null : new SimEngineSpace(this.#disk)
    const engines = this.#checkedEngines(engineSpace)
    const network = this.frames.wrap(this.#world.network.attach(this.host, clock))
    const world = {
      clock: watchClock(clock, watch),
      random,
      disk: watchDisk(this.#disk.disk(), watch),
      network: watchNetwork(network, watch),
      engines: watchEngines(
        slowEngineStore(engines, clock, () => this.#engineLatencyMs(engineLatency)),
        watch,
      ),
      logger,
      views: this.views,
      ...(this.#indexes && { indexStorage: this.#indexes.storage(clock, random.fork('index copies')) }),
      lua: new SimLua(clock),
      passwordHasher: createSimHasher(random, () => sleep(clock, SCRYPT_MS)),
      ...(engineSpace === null ? {} : { engineSpace }),
      makeRaft: this.#makeRaft,
      observeFilters: this.filters.observe,
      ...backupWorld(this.#world, watch),
      ...this.#releaseWorld(),
    }
    program(world, this.#options()).then(
      (node) => {
        if (!isPresent()) return
        this.#running = node
        node.serveCalls(serveCalls(node, (url) => url))
        void node.failed.then((error) => {
          checkError(error)
          if (isPresent()) this.failure = error
        })
      },
      (error: unknown) => {
        checkError(error)
        if (isPresent()) this.startFailure = error instanceof Error ? error : new Error(String(error))
      },
    )
  }

  #startViews(clock: SimClock, random: SimRandom, logger: Logger): void {
    const indexed = this.#indexes?.views(clock, random.fork('indexes'), logger)
    const host =
      indexed?.host ??
      Object.assign(new ViewHost(), {
        planner: READ_PLANNER,
        lastViewId: random.fork('view IDs').u32() * 2 ** 20,
      })
    this.views = indexed?.views ?? createLocalViews(null, host)
    const procedures = this.procedures ?? this.#world.procedures
    if (procedures) addProcedures(this.views, host, procedures, clock, random.fork('procedures'))
    this.#lostListeners = []
    this.views.onLost = (listener) => void this.#lostListeners.push(listener)
  }

  /** Kills the process. With `losesPower`, unsynced writes are lost too. */
  crash(notice: DeathNotice, losesPower: boolean): void {
    assert(this.#clock !== null, `${this.host} is already down`)
    this.#watch.died()
    this.#clock.kill()
    this.#clock = null
    this.#running = null
    this.#world.network.kill(this.host, notice)
    if (losesPower) this.#disk.crash()
    else this.#disk.kill()
    this.#engines.crash()
    for (const { group, id } of this.#watched) this.#world.checkerOf(group).crashed(id)
    this.#watched = []
  }

  /** Makes the engine's `calls` fail with `errno`, until this is called with null. */
  failEngine(errno: string | null, calls: ReadonlySet<EngineCall> = ENGINE_WRITES): void {
    this.#failingCalls = calls
    this.#engineFault =
      errno === null ? null : new EngineFault('io', 'engine', `simulated disk error ${errno}`, { errno })
  }

  /** Corrupts the tables of the existing engines. Reads detect the corruption, and never return it as data. */
  corruptEngines(share: number): void {
    this.#corruptionShare = share
    for (const { group } of this.#watched) this.#corruptEngines.add(`group-${group}`)
  }

  get hasCorruptEngines(): boolean {
    return this.#corruptEngines.size > 0
  }

  /** Replaces the host with an empty one of the same name, which joins the cluster as a new replica. */
  wipe(join: readonly Address[]): void {
    assert(this.#clock === null, `${this.host} is still running`)
    this.#join = join
    this.isDeclaredLost = false
    this.#onRestoredReplica = null
    this.frames.forgetSent()
    this.#disk = this.#makeDisk()
    this.#engines = this.#makeEngines()
    if (this.#indexes !== null) this.#indexes = new SimIndexes()
  }

  copyDisk(): DiskCopy {
    const engines = createMemoryEngineStore()
    engines.copyFrom(this.#engines)
    return { disk: this.#disk.fork(this.#random.fork('disk-copy')), engines }
  }

  /** `onReplica` runs before a process opens a replica on the restored disk. */
  restoreDisk({ disk, engines }: DiskCopy, onReplica: (() => void) | null = null): void {
    this.wipe(this.#join)
    this.#disk = disk.fork(this.#random.fork(`restored-${this.#disks}`), this.#processClock())
    this.#disk.setFaults(null)
    this.#disk.setCapacity(this.#world.capacityBytes?.(this.host) ?? Number.POSITIVE_INFINITY)
    this.#engines.copyFrom(engines)
    this.#onRestoredReplica = onReplica
  }

  /** Deletes the applied state, which the node can rebuild from its log or from a peer. */
  loseEngines(): void {
    assert(this.#clock === null, `${this.host} is still running`)
    this.#engines = this.#makeEngines()
  }

  #releaseWorld(): Pick<World, 'makeMachines'> {
    const { release } = this
    if (release === null) return {}
    const onUnknown = (version: number): void =>
      this.#report(
        new Error(`${this.host} supports versions up to ${release}, but used a state of version ${version}`),
      )
    return { makeMachines: machinesOfRelease(release, onUnknown) }
  }

  #checkedEngines(space: SimEngineSpace | null): EngineStore {
    const onState: OnState = (name, index, digest) => this.#onState(name, index, digest)
    const engines = digestingStore(this.#engines, onState, this.filters.onEngineOpened)
    return space?.wrap(engines) ?? engines
  }

  #onState(name: string, index: number, digest: number): void {
    const watched = this.#watched.find(({ group }) => name === `group-${group}`)
    // A snapshot is being installed into an engine whose replica does not exist yet.
    if (watched === undefined) return
    this.filters.onFlushed(watched.group)
    try {
      this.#world.checkerOf(watched.group).applied(watched.id, makeLogIndex(index), digest)
    } catch (error) {
      this.#report(error)
    }
  }

  /**
   * Throws `error` from a separate event. Thrown inline, a checker failure would be mistaken for a failure of the engine or
   * replica.
   */
  #report(error: unknown): void {
    this.#world.scheduler.after(0, REPORT_FAILURE, () => {
      throw error
    })
  }

  #engineLatencyMs(random: SimRandom): number {
    const hangMs = this.engineHangsUntilMs - this.#world.scheduler.nowMs
    const usualMs = Math.max(hangMs, this.#world.engineLatencyMs(random))
    return this.engineDelayMsMax === 0 ? usualMs : usualMs + random.next() * this.engineDelayMsMax
  }

  #makeDisk(): SimDisk {
    this.#disks += 1
    const latency = this.#random.fork(`disk-latency-${this.#disks}`)
    return createSimDisk({
      random: this.#random.fork(`disk-${this.#disks}`),
      clock: this.#processClock(),
      capacityBytes: this.#world.capacityBytes?.(this.host) ?? Number.POSITIVE_INFINITY,
      latencyMs: ({ operation }) => this.#world.diskLatencyMs(latency, operation, this.host),
    })
  }

  #makeEngines(): MemoryEngineStore {
    this.#corruptEngines.clear()
    const corrupt = this.#random.fork(`engine-rot-${this.#disks}`)
    return createMemoryEngineStore({
      random: this.#random.fork(`engine-${this.#disks}`),
      faultFor: (call, name) => {
        if (this.#engineFault !== null && this.#failingCalls.has(call)) {
          this.failedEngineCalls += 1
          return this.#engineFault
        }
        if (call === 'quarantine') this.#corruptEngines.delete(name)
        if (call === 'destroy') this.#onDestroyed(name)
        const isReading = call === 'getMany' || call === 'range' || call === 'verify'
        const isMet = call === 'verify' || corrupt.chance(this.#corruptionShare)
        if (!isReading || !this.#corruptEngines.has(name) || !isMet) return null
        return new EngineFault('corruption', name, 'simulated block checksum mismatch')
      },
    })
  }

  /** Stops tracking a removed group when its engine is destroyed, which is the last step of the group's cleanup. */
  #onDestroyed(name: string): void {
    const group = groupOfDroppedEngine(name)
    if (group !== null) this.#corruptEngines.delete(groupEngineName(group))
    const watched = this.#watched.find((one) => one.group === group)
    if (watched === undefined) return
    this.#world.checkerOf(watched.group).crashed(watched.id)
    this.#watched = this.#watched.filter((one) => one !== watched)
  }

  /**
   * A clock that delegates to the current process's clock. The disk outlives processes, and uses this so that pending I/O
   * ends with the process that issued it.
   */
  #processClock(): Clock {
    const clock = (): SimClock => {
      assert(this.#clock !== null, 'a crashed process accessed the disk')
      return this.#clock
    }
    return {
      wallMs: () => clock().wallMs(),
      monotonicMs: () => clock().monotonicMs(),
      setTimer: (delayMs, run) => clock().setTimer(delayMs, run),
      endOfTurn: (run) => clock().endOfTurn(run),
    }
  }

  readonly #makeRaft = (
    group: GroupId,
    options: Parameters<typeof createRaft>[0],
    state: Parameters<typeof createRaft>[1],
  ) => {
    const raft = createRaft(options, state)
    if (this.#watch.isAlive) this.#onRestoredReplica?.()
    // Ignore whatever a process does during the turn in which it was killed.
    if (!this.#watch.isAlive || this.isDeclaredLost) return raft
    const checker = this.#world.checkerOf(group)
    // Report a reopened replica to the checker as a crash, because it keeps only the state that survives a restart.
    if (this.#watched.some((one) => one.group === group)) checker.crashed(options.id)
    this.#watched = [...this.#watched.filter((one) => one.group !== group), { group, id: options.id, raft }]
    try {
      return watchRaft(raft, state, checker, this.#watch)
    } catch (error) {
      this.#report(error)
      throw error
    }
  }

  #options(): NodeOptions {
    return {
      nodeId: makeNodeId(this.host),
      host: '0.0.0.0',
      advertiseHost: this.host,
      redisPort: REDIS_PORT,
      peerPort: PEER_PORT,
      httpAddress: null,
      processId: this.#incarnation,
      join: this.#join,
      roles: ['control', 'data', 'gateway'],
      dataGroups: 1,
      password: null,
      // The workloads create users, but their clients do not log in.
      allowsNoPassword: true,
      heartbeatMs: 30,
      electionTimeoutMs: 150,
      maxValueBytes: 1024 * 1024,
      maxMemoryBytes: 64 * 1024 * 1024,
      maxConnections: 1_000,
      minFreeBytes: 256 * 1024 * 1024,
      resumeIntervalMs: 5_000,
      resumeAttemptsMax: 0,
      scrubIntervalMs: 5_000,
      scrubBytesPerSecond: 8 * 1024 * 1024,
      logSegmentBytes: 256 * 1024,
      drainTimeoutMs: DRAIN_TIMEOUT_MS,
      ...this.#world.options,
      ...this.changes,
    }
  }
}

function backupWorld({ bucket, archiveBucket }: SimNodeWorld, watch: CallWatch): Pick<World, 'backups'> {
  if (bucket === null) return {}
  const open = async (url: string): Promise<ObjectStore> => {
    const store = watchStore(((url === ARCHIVE_URL && archiveBucket) || bucket).connect(), watch)
    const directory = /^sim:\/\/[^/]+\/(.+)$/.exec(url)?.[1]
    return directory === undefined ? store : subStore(store, directory)
  }
  return { backups: { stores: { open }, compression: SYNC_COMPRESSION } }
}
