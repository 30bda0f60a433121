/**
 * Runs one seed: a cluster of complete nodes, its clients, injected faults, and the final checks. Throws a
 * `SeedFailure` with the run's history.
 *
 * During the run, Raft's invariants are checked (raft-checker.ts), replicas at the same applied index must
 * hold the same state, serial appends must take effect once, and no node may throw or fail without an
 * injected cause. Then a majority is healed and must serve alone. Then the whole cluster is healed: every key
 * must be served within `SERVE_MS`, every replica must be healthy, every node must stop without leaks, all
 * replicas must hold the same records, and the run's history must be linearizable.
 *
 * If the plan destroys a majority's data, the cluster need not serve. It must give no wrong answer,
 * and a node that refuses to start must say why.
 */

import assert from 'node:assert/strict'
import type { Address } from '../../src/env/network.ts'
import { compareRecords, compareViews, type ShardRows } from '../checkers/collection-rows.ts'
import { compareEngines } from '../checkers/engine-records.ts'
import { checkDirectories, checkProcesses } from '../checkers/leftovers.ts'
import { checkLogicalTimes } from '../checkers/logical-time.ts'
import { checkServedSlots } from '../checkers/served-slots.ts'
import { expectAllKeysServed, expectAnyKeyServed, type ServedKeys } from '../checkers/service.ts'
import { CommitWatch } from '../cluster/commit-watch.ts'
import { createSimCluster, type SimCluster } from '../cluster/sim-cluster.ts'
import { REDIS_PORT, type SimNode } from '../cluster/sim-node.ts'
import { interruptChains } from '../faults/chain-faults.ts'
import type { FaultKind } from '../faults/fault-plan.ts'
import { Nemesis } from '../faults/nemesis.ts'
import { LIBRARY_PROCEDURES, LIBRARY_VERIFY_MS, type LibraryClients } from '../library/library-clients.ts'
import { movedBuckets, startSeedClients } from '../library/seed-clients.ts'
import { createSimObjectStore, type SimObjectStore } from '../object-store/object-store.ts'
import { AccessClients } from '../workloads/access-clients.ts'
import { ArchiveWorkload } from '../workloads/archive-workload.ts'
import { BULK_KEY, BULK_SHARE, BulkClient } from '../workloads/bulk-client.ts'
import { CollectionUsers } from '../workloads/collection-users.ts'
import { DocumentClients } from '../workloads/document-clients.ts'
import { CACHED_KEY, CACHING_SHARE, CachingClient } from '../workloads/keys/caching-client.ts'
import {
  FIELD_EXPIRY_KEY,
  FIELD_EXPIRY_SHARE,
  FieldExpiryClients,
} from '../workloads/keys/field-expiry-clients.ts'
import {
  KEYS_PER_GROUP,
  KeyClient,
  type KeyClientWorld,
  scatteredName,
  taggedName,
} from '../workloads/keys/key-client.ts'
import { KeyHistory } from '../workloads/keys/key-history.ts'
import {
  LARGE_COMMAND_KEY,
  LARGE_COMMANDS_SHARE,
  LargeCommandClients,
} from '../workloads/keys/large-command-clients.ts'
import { SCRIPT_COUNTER, ScriptClients } from '../workloads/keys/script-clients.ts'
import { TYPE_STEP_KEY, TYPES_SHARE, TypeClients } from '../workloads/keys/type-clients.ts'
import { ValueLimitClient } from '../workloads/keys/value-limit-client.ts'
import { QUEUE_KEY, QueueUsers } from '../workloads/queue-users.ts'
import { SerialClient, serialKey } from '../workloads/serial-client.ts'
import { SlotOperator } from '../workloads/slot-operator.ts'
import { SIM_SNAPSHOTS } from '../workloads/snapshot-user.ts'
import { TenantClients } from '../workloads/tenant-clients.ts'
import { createSimClock } from '../world/clock.ts'
import { createSimRandom } from '../world/random.ts'
import { eventTag } from '../world/scheduler.ts'
import { failOnUnhandledRejection } from '../world/unhandled-rejection.ts'
import { describeNode } from './describe-node.ts'
import { runFullDiskSeed } from './full-disk-seed.ts'
import { NodeTimelines } from './node-timelines.ts'
import { diskLatencyMs, drawSeedPlan, memoryOptions, type PlanLimits, type SeedPlan } from './seed-plan.ts'
import { SeedFailure, type SeedResult } from './seed-result.ts'
import { MOVES_MS, pollUntil, SETTLE_MS, settle } from './settle.ts'

export type SeedOptions = PlanLimits & {
  /** The number of log lines to include in a failure report. */
  readonly timelineLines?: number
  /** Receives each log line as it is written. */
  readonly onLine?: (line: string) => void
}

/** One seed in this many also runs the full-disk simulation (full-disk-seed.ts). */
const FULL_DISK_SEEDS = 20
const FORM_MS = 30_000
/** The time within which a healed cluster must serve, in addition to the time for elections. */
const SERVE_MS = 10_000
const SERVE_ELECTIONS = 20
/** How long a cluster is observed after it has lost a majority. */
const MAJORITY_LOST_MS = 15_000
/** The fraction of the run after which a majority loses its data, if the plan says so. */
const MAJORITY_LOSS_AT = 0.6
/** The faults that replay earlier frames. */
const REPEATING_KINDS: readonly FaultKind[] = ['frameFaults', 'replayConnection', 'foreignPeer']
const CLIENTS_END_MS = 15_000
/** Without a control quorum, a row write and its resend each wait 10 s for their refusal. */
const CLIENTS_END_WITHOUT_QUORUM_MS = CLIENTS_END_MS + 10_000
/** Node removals stop this long before the faults do, so that a removed node can be replaced in time. */
const REMOVAL_MS = 20_000
/** How long to wait for dropped collections to be deleted. A task that polls every few seconds deletes them incrementally. */
const DROPPED_MS = 7_000
/** The share of seeds with script clients. */
const SCRIPTS_SHARE = 0.5
const OBSERVE_MS = 50
const OBSERVE = eventTag('observe')
const LATE = eventTag('late-node')

export async function runSeed(seed: number, options: SeedOptions = {}): Promise<SeedResult> {
  const random = createSimRandom(seed)
  const plan = drawSeedPlan(random.fork('plan'), options)
  const bucket = createSimObjectStore()
  const archive = plan.hasArchive ? new ArchiveWorkload(random.fork('archive')) : null
  const cluster = createSimCluster({
    bucket,
    ...(archive !== null && { archiveBucket: (scheduler) => archive.createBucket(scheduler) }),
    seed,
    nodes: plan.nodes,
    node: {
      dataGroups: plan.dataGroups,
      ...(plan.balancing === null ? {} : { balance: plan.balancing.options }),
      snapshots: SIM_SNAPSHOTS,
      ...memoryOptions(seed),
      ...(archive !== null && { backup: archive.options }),
      logSegmentBytes: plan.logSegmentBytes,
      groupOptions: plan.groupOptions,
      heartbeatMs: plan.heartbeatMs,
      electionTimeoutMs: plan.electionTimeoutMs,
    },
    clock: plan.clock,
    diskLatencyMs: (source, operation, host) => diskLatencyMs(plan, source, operation, host),
    engineLatencyMs: (source) => source.next() * plan.engineLatencyMsMax,
    hasIndexes: plan.collections !== null,
    procedures: LIBRARY_PROCEDURES,
    remembersFrames: REPEATING_KINDS.some((kind) => plan.faults.weights.has(kind)),
    ...(options.onLine === undefined ? {} : { onLine: options.onLine }),
  })
  const run = new SeedRun(seed, plan, cluster, bucket, archive)
  archive?.watch(cluster)
  try {
    const result = await failOnUnhandledRejection(cluster.scheduler, () => run.run())
    // The full-disk run has another cluster, whose commands must not trigger faults in this one.
    run.end()
    if (seed % FULL_DISK_SEEDS === 0 && options.durationMs === undefined) await fillDisks(seed, options)
    return result
  } catch (error) {
    const failed = { ...run.size, timeline: run.timeline(options.timelineLines ?? 60) }
    throw new SeedFailure(seed, cluster.scheduler.nowMs, failed, error)
  } finally {
    run.end()
  }
}

function fillDisks(seed: number, options: SeedOptions): Promise<void> {
  const { documents = seed % (2 * FULL_DISK_SEEDS) === 0 } = options
  return runFullDiskSeed(seed, { ...options, documents }).catch((cause: unknown) => {
    throw new Error('the full-disk run of this seed failed; --trace shows its log', { cause })
  })
}

class SeedRun {
  readonly #seed: number
  readonly #plan: SeedPlan
  readonly #cluster: SimCluster
  readonly #bucket: SimObjectStore
  readonly #archive: ArchiveWorkload | null
  readonly #nemesis: Nemesis
  readonly #histories: readonly KeyHistory[]
  readonly #clients: KeyClient[] = []
  readonly #serials: SerialClient[] = []
  readonly #limitClients: ValueLimitClient[] = []
  #scripts: ScriptClients | null = null
  #bulk: BulkClient | null = null
  #access: AccessClients | null = null
  readonly #verifiedClients: (
    | QueueUsers
    | CachingClient
    | LargeCommandClients
    | FieldExpiryClients
    | DocumentClients
  )[] = []
  #tenants: TenantClients | null = null
  #library: LibraryClients | null = null
  #operator: SlotOperator | null = null
  #types: TypeClients | null = null
  #collections: CollectionUsers | null = null
  /** The keys whose slots the operator moves most often. */
  readonly #movedKeys: string[] = []
  readonly #timelines: NodeTimelines
  readonly #commits = new CommitWatch()
  #undecided = ''
  #wasMajorityChecked = false

  constructor(
    seed: number,
    plan: SeedPlan,
    cluster: SimCluster,
    bucket: SimObjectStore,
    archive: ArchiveWorkload | null,
  ) {
    this.#archive = archive
    this.#bucket = bucket
    this.#seed = seed
    this.#plan = plan
    this.#cluster = cluster
    this.#nemesis = new Nemesis(cluster, plan.faults, cluster.random.fork('nemesis'))
    interruptChains(this.#nemesis, this.#commits)
    this.#timelines = new NodeTimelines(cluster)
    this.#observe()
    this.#histories = Array.from(
      { length: plan.workload.keyGroups },
      () => new KeyHistory(KEYS_PER_GROUP, () => cluster.scheduler.nowMs),
    )
  }

  get size(): { readonly strikes: number; readonly clients: number; readonly durationMs: number } {
    const { workload, durationMs } = this.#plan
    return { strikes: this.#nemesis.strikes, clients: workload.clients, durationMs }
  }

  get #keys(): ServedKeys {
    const { dataGroups, placementPauseMs, syncLatencyMs } = this.#plan
    const hasOneGroup = dataGroups === 1 && placementPauseMs === null
    return { histories: this.#histories, keyName: hasOneGroup ? scatteredName : taggedName, syncLatencyMs }
  }

  async run(): Promise<SeedResult> {
    const { faults, durationMs } = this.#plan
    this.#startNodes()
    if (faults.disturbsFormation) this.#nemesis.begin()
    else await this.#formed()
    this.#startClients()
    await this.#cluster.run(faults.disturbsFormation ? 0 : 500)
    if (!faults.disturbsFormation) {
      this.#nemesis.allowDataLoss()
      this.#nemesis.begin()
    }
    if (faults.losesMajority) await this.#runAfterMajorityLoss()
    else {
      await this.#cluster.run(durationMs)
      await this.#serveWithMajority()
      await this.#recover()
    }
    this.#checkHistories()
    this.#scripts?.checkReplies()
    return this.#result()
  }

  end(): void {
    this.#commits.stop()
  }

  async #runAfterMajorityLoss(): Promise<void> {
    const { durationMs } = this.#plan
    await this.#cluster.run(durationMs * MAJORITY_LOSS_AT)
    this.#nemesis.destroyMajority()
    await this.#cluster.run(durationMs * (1 - MAJORITY_LOSS_AT))
    this.#nemesis.heal()
    await this.#cluster.run(MAJORITY_LOST_MS)
    await this.#endClients(CLIENTS_END_WITHOUT_QUORUM_MS)
  }

  /** Heals a random majority. The other hosts stay dead, partitioned, frozen or full. */
  async #serveWithMajority(): Promise<void> {
    // Skip this check while a membership change is pending, because it could make one of the unhealed hosts a voter.
    const isChanging = this.#cluster.nodes.some(({ running }) => (running?.status().changes.length ?? 0) > 0)
    const core = isChanging || this.#plan.balancing !== null ? null : this.#nemesis.chooseCore()
    if (core === null) return
    this.#wasMajorityChecked = true
    this.#nemesis.healOnly(core)
    const served = expectAnyKeyServed(this.#cluster, core, this.#keys, 'core')
    await this.#until(`${core.map((node) => node.host).join()} serve alone`, this.#serveMs, served)
  }

  async #recover(): Promise<void> {
    this.#nemesis.heal()
    this.#archive?.heal()
    await this.#endClients()
    const isRecovered = (): boolean => this.#nemesis.isOver && this.#isFormed()
    await pollUntil(this.#cluster, 'the cluster recovers', isRecovered, FORM_MS)
    const { nodes } = this.#cluster
    const served = expectAllKeysServed(this.#cluster, nodes, this.#keys, 'last')
    await this.#until('every key is served by every node', this.#serveMs, served)
    const servers = nodes.map((node) => ({ host: node.host, port: REDIS_PORT }))
    const reads = this.#serials.map((client, at) => client.readAll(servers[at % servers.length] as Address))
    reads.push(...this.#verifiedClients.map((clients) => clients.verify(servers[0] as Address)))
    await this.#until('every serial number and job is read', this.#serveMs, Promise.all(reads))
    await this.#until('the library calls end', LIBRARY_VERIFY_MS, this.#library?.verify() ?? null)
    await this.#until('the script ledger is read', this.#serveMs, this.#scripts?.checkLedger() ?? null)
    await this.#until('every node checks logins', this.#serveMs, this.#access?.verify() ?? null)
    await this.#until('every node returns all rows', this.#serveMs, this.#collections?.readAll(nodes) ?? null)
    await this.#until('the keys of every type are read', this.#serveMs, this.#types?.verify() ?? null)
    await this.#until(
      'the snapshot store is emptied',
      MOVES_MS,
      this.#collections?.snapshots.cleanUp(this.#bucket) ?? null,
    )
    await settle(this.#cluster, this.#plan)
    // Wait again if a node is not running: a removal finishes shortly before the removed node's process exits and rejoins (seed
    // 542805).
    if (nodes.some(({ running, failure }) => running === null || failure !== null))
      await settle(this.#cluster, this.#plan)
    if ((await this.#rowsInMemory()) !== null) await this.#cluster.run(DROPPED_MS)
    // Read the rows again for the comparison with the disks: a write whose client timed out may have been applied since.
    const rows = await this.#rowsInMemory()
    const groups = new Set(nodes.flatMap(({ replicas }) => replicas.map(({ group }) => group)))
    await this.#archive?.untilCovered()
    await this.#stopNodes()
    const held = await compareEngines(this.#cluster)
    checkLogicalTimes(held, this.#cluster.scheduler.nowMs)
    checkServedSlots(held, groups, this.#plan.dataGroups)
    await checkDirectories(this.#cluster)
    if (rows !== null) compareRecords(nodes, held, rows)
    await this.#archive?.check()
  }

  /** Waits until all shards are loaded, and checks that every node has the same rows of each. */
  async #rowsInMemory(): Promise<ShardRows | null> {
    if (this.#collections === null) return null
    const endMs = this.#cluster.scheduler.nowMs + SETTLE_MS
    for (;;) {
      const rows = await compareViews(this.#cluster.nodes)
      if (typeof rows !== 'string') return rows
      if (this.#cluster.scheduler.nowMs >= endMs) throw new Error(rows)
      await this.#cluster.run(OBSERVE_MS)
    }
  }

  get #serveMs(): number {
    return SERVE_MS + SERVE_ELECTIONS * this.#plan.electionTimeoutMs
  }

  timeline(lines: number): string {
    const calls = this.#histories.map((history, group) => `-- keys of group ${group}\n${history.timeline(8)}`)
    return [
      JSON.stringify(this.#plan, (_name, value: unknown) => (value instanceof Map ? [...value] : value)),
      ...calls,
      ...(this.#collections === null ? [] : [this.#collections.timeline(40)]),
      `-- log`,
      this.#cluster.log.timeline(lines),
      this.#timelines.format(),
      `-- nodes`,
      ...this.#cluster.nodes.flatMap(describeNode),
      this.#undecided,
    ].join('\n')
  }

  #observe(): void {
    this.#timelines.observe()
    this.#cluster.scheduler.after(OBSERVE_MS, OBSERVE, () => this.#observe())
  }

  #startNodes(): void {
    const { nodes, scheduler } = this.#cluster
    const { lateNodes, lateByMs } = this.#plan
    nodes.forEach((node, at) => {
      const zone = this.#plan.balancing?.zones[at]
      if (zone !== undefined) node.changes = { ...node.changes, zone }
      if (at < nodes.length - lateNodes) node.start()
      else scheduler.after(lateByMs, LATE, () => node.isUp || node.start())
    })
  }

  #startClients(): void {
    const { scheduler, network, nodes, random } = this.#cluster
    const { workload } = this.#plan
    const world = {
      place: (name: string) => {
        const clock = createSimClock(scheduler)
        return { clock, network: network.attach(name, clock) }
      },
      servers: nodes.map((node) => ({ host: node.host, port: REDIS_PORT })),
      ...this.#keys,
      firstGroup: 0,
    }
    for (let number = 1; number <= workload.clients; number++) {
      this.#clients.push(new KeyClient(number, world, workload, random.fork(`client-${number}`)))
    }
    if (random.fork('types').chance(TYPES_SHARE)) {
      this.#types = new TypeClients(this.#cluster, this.#plan.groupOptions.store?.ioBatches !== undefined)
      this.#movedKeys.push(TYPE_STEP_KEY)
    }
    if (this.#plan.faults.weights.has('rollingUpgrade'))
      this.#limitClients.push(new ValueLimitClient(this.#cluster))
    if (random.fork('scripts').chance(SCRIPTS_SHARE)) {
      this.#scripts = new ScriptClients(this.#cluster)
      this.#movedKeys.push(SCRIPT_COUNTER)
    }
    if (random.fork('bulk').chance(BULK_SHARE)) {
      this.#bulk = new BulkClient(this.#cluster, this.#plan.serials.keepsOrder)
      this.#movedKeys.push(BULK_KEY)
    }
    if (this.#plan.hasUsers) this.#access = new AccessClients(this.#cluster)
    if (this.#plan.hasTenants) this.#tenants = new TenantClients(this.#cluster)
    if (this.#plan.hasQueue) {
      this.#verifiedClients.push(new QueueUsers(world, random.fork('queue')))
      this.#movedKeys.push(QUEUE_KEY)
    }
    if (random.fork('has-cache').chance(CACHING_SHARE)) {
      this.#verifiedClients.push(new CachingClient(world, random.fork('cache')))
      this.#movedKeys.push(CACHED_KEY)
    }
    // Skip the large commands if the store fetches one record at a time, because each would then take minutes.
    if (
      this.#plan.groupOptions.store?.ioBatches === undefined &&
      random.fork('large').chance(LARGE_COMMANDS_SHARE)
    ) {
      this.#verifiedClients.push(new LargeCommandClients(world, random.fork('large-commands')))
      this.#movedKeys.push(LARGE_COMMAND_KEY)
    }
    if (random.fork('fields').chance(FIELD_EXPIRY_SHARE)) {
      const hasSmallFetches = this.#plan.groupOptions.store?.ioBatches !== undefined
      this.#verifiedClients.push(new FieldExpiryClients(world, random.fork('field-expiry'), hasSmallFetches))
      this.#movedKeys.push(FIELD_EXPIRY_KEY)
    }
    if (this.#plan.hasDocuments)
      this.#verifiedClients.push(new DocumentClients(this.#cluster, (key) => this.#movedKeys.push(key)))
    this.#library = startSeedClients(this.#nemesis, this.#plan, (key) => this.#movedKeys.push(key))
    this.#operator = this.#makeOperator(world)
    this.#collections = this.#makeCollectionUsers()
    for (let number = 1; number <= this.#plan.serialClients; number++) {
      const name = `s${number}`
      this.#serials.push(new SerialClient(name, world, this.#plan.serials, random.fork(`serials-${name}`)))
    }
  }

  #makeOperator(world: KeyClientWorld): SlotOperator | null {
    const { placementPauseMs, durationMs, workload, serialClients } = this.#plan
    if (placementPauseMs === null) return null
    const keys = this.#movedKeys
    for (let group = 0; group < workload.keyGroups; group++) keys.push(taggedName(group, 0))
    for (let number = 1; number <= serialClients; number++) keys.push(serialKey(`s${number}:0`))
    const causeUnknownOutcomes = (): void => this.#nemesis.injectNow('halfDeafLeader')
    const placement = {
      pauseMsMax: placementPauseMs,
      keys,
      causeUnknownOutcomes,
      removalsUntilMs: durationMs - REMOVAL_MS,
      buckets: movedBuckets(this.#plan),
      expectRemoval: (host: string) => this.#nemesis.expectRemoval(this.#nodeAt(host)),
    }
    return new SlotOperator(world, placement, this.#cluster.random.fork('operator'))
  }

  #makeCollectionUsers(): CollectionUsers | null {
    const { collections } = this.#plan
    if (collections === null) return null
    const { scheduler, nodes, random } = this.#cluster
    const world = {
      clock: () => createSimClock(scheduler),
      nodes,
      nowMs: () => scheduler.nowMs,
      onShard: (shard: string) => this.#movedKeys.push(shard),
    }
    return new CollectionUsers(world, collections, random.fork('collections'))
  }

  #nodeAt(host: string): SimNode {
    const node = this.#cluster.nodes.find((one) => one.host === host)
    assert(node !== undefined)
    return node
  }

  async #endClients(timeoutMs = CLIENTS_END_MS): Promise<void> {
    const clients = [
      ...(this.#scripts === null ? [] : [this.#scripts]),
      ...(this.#bulk === null ? [] : [this.#bulk]),
      ...(this.#access === null ? [] : [this.#access]),
      ...(this.#tenants === null ? [] : [this.#tenants]),
      ...this.#clients,
      ...this.#serials,
      ...this.#verifiedClients,
      ...this.#limitClients,
      ...(this.#operator === null ? [] : [this.#operator]),
      ...(this.#collections === null ? [] : [this.#collections]),
      ...(this.#types === null ? [] : [this.#types]),
    ]
    this.#library?.stop()
    for (const client of clients) client.stop()
    await this.#until('every client ends', timeoutMs, Promise.all(clients.map((client) => client.done)))
  }

  #formed(): Promise<void> {
    return pollUntil(this.#cluster, 'the cluster forms', () => this.#isFormed(), FORM_MS)
  }

  #isFormed(): boolean {
    const { nodes } = this.#cluster
    const voters = Math.min(3, nodes.length)
    return nodes.every((node) => {
      const groups = node.running?.status().groups ?? []
      return (
        groups.every((group) => {
          const count = group.replicas.filter((replica) => replica.role === 'voter').length
          return group.leader !== null && count === voters
        }) && groups.length >= 1
      )
    })
  }

  async #stopNodes(): Promise<void> {
    const { nodes } = this.#cluster
    const stops = nodes.map(async (node) => {
      if (node.running === null) throw new Error(`${node.host} does not serve`)
      await node.running.stop()
    })
    await this.#until('every node stops', FORM_MS, Promise.all(stops))
    await this.#cluster.run(1_000)
    checkProcesses(this.#cluster)
  }

  #checkHistories(): void {
    this.#collections?.check()
    for (const [group, history] of this.#histories.entries()) {
      const verdict = history.check()
      if (verdict === 'linearizable') continue
      this.#undecided = `-- all calls of group ${group}\n${history.timeline(5_000)}`
      throw new Error(`key group ${group} fails the linearizability check: ${verdict}`)
    }
  }

  async #until(what: string, limitMs: number, done: Promise<unknown> | null): Promise<void> {
    if (done === null) return
    let end: { readonly error: unknown } | 'done' | null = null
    done.then(
      () => {
        end = 'done'
      },
      (error: unknown) => {
        end = { error }
      },
    )
    await this.#cluster.runUntil(what, () => end !== null, limitMs)
    const reached = end as { readonly error: unknown } | 'done' | null
    if (reached !== null && reached !== 'done') throw reached.error
  }

  #result(): SeedResult {
    const { scheduler, checkers } = this.#cluster
    const sum = (of: (history: KeyHistory) => number): number =>
      this.#histories.reduce((total, history) => total + of(history), 0)
    return {
      seed: this.#seed,
      virtualMs: scheduler.nowMs,
      events: scheduler.eventCount,
      answered: sum((history) => history.answered),
      unknown: sum((history) => history.unknown),
      serials: this.#serials.reduce((total, client) => total + client.acknowledged, 0),
      rows: this.#collections?.answered ?? 0,
      commits: { ...this.#commits.counts },
      wasMajorityChecked: this.#wasMajorityChecked,
      strikes: this.#nemesis.strikes,
      elections: [...checkers.values()].reduce((total, checker) => total + checker.elections, 0),
      faults: this.#nemesis.counts,
      traceHash: scheduler.traceHash(),
    }
  }
}
