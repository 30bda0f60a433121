/** Everything a seed decides before the first event: cluster, limits, timeouts, workload, faults. */
import type { DiskOperation } from '../../src/env/disk.ts'
import type { ProcessMemory } from '../../src/env/memory.ts'
import { DEFAULT_GROUP_OPTIONS, type GroupOptions } from '../../src/replica/common/group-options.ts'
import type { FilterScanLimits } from '../../src/replica/state/store-limits.ts'
import type { MachineClock } from '../cluster/sim-node.ts'
import { drawFaultPlan, type FaultPlan, withFault } from '../faults/fault-plan.ts'
import { type BalancingPlan, drawBalancing } from '../workloads/balancing-plan.ts'
import type { CollectionUsersWorkload } from '../workloads/collection-users.ts'
import type { KeyWorkload } from '../workloads/keys/key-client.ts'
import type { SerialWorkload } from '../workloads/serial-client.ts'
import type { SimRandom } from '../world/random.ts'

export type SeedPlan = {
  readonly nodes: number
  /** The number of nodes that start later than the others. */
  readonly lateNodes: number
  readonly lateByMs: number
  /** The number of groups that share the keys. */
  readonly dataGroups: number
  /** The longest pause of an operator who moves slots, and adds and removes groups and nodes. Null: no operator. */
  readonly placementPauseMs: number | null
  /** Null: replicas move only when the operator removes a node. */
  readonly balancing: BalancingPlan | null
  readonly durationMs: number
  readonly heartbeatMs: number
  readonly electionTimeoutMs: number
  readonly clock: MachineClock
  readonly workload: KeyWorkload
  /** Clients that append serial numbers: workloads/serial-client.ts. */
  readonly serialClients: number
  readonly serials: SerialWorkload
  /** Lists and blocking pops: workloads/queue-users.ts. */
  readonly hasQueue: boolean
  /** The log archive, and restores from it: workloads/archive-workload.ts. */
  readonly hasArchive: boolean
  /** Changes of users, logins and open sessions: workloads/access-clients.ts. */
  readonly hasUsers: boolean
  /** Grants on collections that are renamed and dropped: workloads/tenant-clients.ts. Never together with `hasUsers`. */
  readonly hasTenants: boolean
  /** Atomic commits of keys, rows and jobs: workloads/document-clients.ts. */
  readonly hasDocuments: boolean
  /** The `connect()` client and queue workers: library/library-clients.ts. */
  readonly hasLibrary: boolean
  /** The tenants of library/sharded-tables.ts, whose buckets the operator moves. */
  readonly hasShardedTables: boolean
  /** Clients of collections: workloads/collection-users.ts; null: there are none. */
  readonly collections: CollectionUsersWorkload | null
  readonly faults: FaultPlan
  readonly groupOptions: Partial<GroupOptions>
  readonly logSegmentBytes: number
  readonly diskLatencyMsMax: number
  /** The extra fsync latency of each node; 0 for nodes that are not listed. */
  readonly syncLatencyMs: readonly number[]
  readonly engineLatencyMsMax: number
}

/** Limits for a smaller run of the same seed. The events that remain are the same as in the full run. */
export type PlanLimits = {
  readonly strikes?: number
  readonly clients?: number
  readonly durationMs?: number
  /** Overrides whether the seed has collection clients. */
  readonly collections?: boolean
  /** Overrides whether nodes run mixed releases (faults/rolling-upgrade.ts or faults/release-faults.ts). */
  readonly upgrades?: boolean
  /** Overrides whether a clock is occasionally wrong by days or years. */
  readonly leaps?: boolean
  /** Overrides whether a host loses more data while it repairs a loss. */
  readonly losses?: boolean
  /** Overrides whether nodes change their peer addresses and return from old copies of their disks. */
  readonly hosts?: boolean
  /** Overrides whether a cluster of more than three nodes balances itself. */
  readonly balancing?: boolean
  /** Overrides whether clients change users and log in. */
  readonly users?: boolean
  /** Overrides whether a tenant's collections are renamed and dropped. */
  readonly tenants?: boolean
  /** Overrides whether clients replace documents with atomic commits. */
  readonly documents?: boolean
  /** Overrides whether applications use `connect()`. */
  readonly library?: boolean
  /** Overrides whether the log is archived. */
  readonly archive?: boolean
  /** If true, disk wipes replace the faults that the seed would draw. */
  readonly wipes?: boolean
}

const KIB = 1024
/** The maximum number of writes with an unknown outcome per key group. With more, the linearizability check takes minutes. */
const UNKNOWN_WRITES_MAX = 24
/** The maximum fsync latency. Startup makes about thirty fsyncs, and must finish within the run's timeouts. */
const SLOW_SYNC_MS_MAX = 200
/**
 * The minimum message and segment size when fsyncs are slow. With smaller sizes, catching up after a burst of faults takes
 * minutes.
 */
const SLOW_SYNC_BYTES_MIN = 64 * KIB
/** The shares of seeds that have each workload. */
const COLLECTIONS_SHARE = 0.25
const QUEUE_SHARE = 0.3
const ARCHIVE_SHARE = 0.25
const USERS_SHARE = 0.3
const TENANTS_SHARE = 0.2
const DOCUMENTS_SHARE = 0.3
const LIBRARY_SHARE = 0.3
const SHARDED_SHARE = 0.5
const RARE_FAULT_SHARE = 0.1
/** The longest run, including healing, which bounds how far clocks can drift apart. */
const RUN_SECONDS_MAX = 150

/**
 * Enables at most one of the user and tenant workloads, because the access oracle assumes that no other workload changes
 * users or roles.
 */
function drawUsers(
  random: SimRandom,
  { users, tenants }: PlanLimits,
): Pick<SeedPlan, 'hasUsers' | 'hasTenants'> {
  const hasUsers = users ?? (tenants !== true && random.fork('users').chance(USERS_SHARE))
  return { hasUsers, hasTenants: !hasUsers && (tenants ?? random.fork('tenants').chance(TENANTS_SHARE)) }
}

export function drawSeedPlan(random: SimRandom, limits: PlanLimits = {}): SeedPlan {
  const nodes = random.pick([1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7])
  const faults = drawFaults(random, limits)
  const isSmall = random.chance(0.6)
  // The `leftBehind` fault needs log compaction. A replica seldom falls two snapshots behind unless fsyncs are slow too.
  const mustCompact = faults.weights.has('leftBehind')
  const clock = drawClock(random.fork('clock'))
  const workload = drawWorkload(random.fork('workload'), faults, clock)
  const timeouts = drawTimeouts(random.fork('timeouts'))
  const dataGroups = random.fork('groups').pick([1, 1, 2, 3])
  const placementPauseMs = random
    .fork('placement')
    .pick(dataGroups === 1 ? [null, null, null, 1_000] : [null, 300, 300, 3_000, 10_000])
  const plan = {
    nodes,
    lateNodes: nodes > 1 && random.chance(0.3) ? random.between(1, nodes - 1) : 0,
    balancing: drawBalancing(random.fork('balancing'), nodes, limits.balancing),
    lateByMs: random.between(100, 20_000),
    dataGroups,
    placementPauseMs,
    durationMs: random.between(60_000, 90_000),
    ...timeouts,
    clock,
    workload,
    serialClients: random.between(1, 2),
    serials: drawSerials(random.fork('serials'), workload, faults),
    hasQueue: random.fork('queue').chance(QUEUE_SHARE),
    hasArchive: limits.archive ?? random.fork('archive').chance(ARCHIVE_SHARE),
    ...drawUsers(random, limits),
    hasDocuments: limits.documents ?? random.fork('documents').chance(DOCUMENTS_SHARE),
    hasLibrary: limits.library ?? random.fork('library').chance(LIBRARY_SHARE),
    hasShardedTables:
      placementPauseMs !== null &&
      limits.library !== false &&
      !faults.weights.has('rollingUpgrade') &&
      random.fork('buckets').chance(SHARDED_SHARE),
    collections: drawCollections(random.fork('collections'), limits.collections),
    faults,
    groupOptions: isSmall || mustCompact ? smallGroupOptions(random.fork('limits'), mustCompact) : {},
    logSegmentBytes: random.pick([16, 64, 256]) * KIB,
    diskLatencyMsMax: random.pick([0.2, 1, 5]),
    syncLatencyMs: random.chance(mustCompact ? 0.5 : 0.15)
      ? drawSyncLatencies(random.fork('syncs'), nodes, timeouts.electionTimeoutMs)
      : [],
    engineLatencyMsMax: random.pick([0.1, 1, 10]),
  }
  const isSlow = plan.syncLatencyMs.some((ms) => ms > 0)
  return {
    ...plan,
    ...(isSlow && withSlowSyncLimits(plan)),
    durationMs: Math.min(plan.durationMs, limits.durationMs ?? plan.durationMs),
    workload: {
      ...plan.workload,
      clients: Math.min(plan.workload.clients, limits.clients ?? plan.workload.clients),
    },
    faults: { ...faults, faultsMax: limits.strikes ?? faults.faultsMax },
  }
}

/** Every seventh seed has so little memory that log entries carry a memory limit, and reads and apply fetch in steps. */
export function memoryOptions(seed: number): { readonly memory?: ProcessMemory } {
  const memory = { limitBytes: 2 ** 30, availableBytes: 2 ** 29, isCgroup: true }
  return seed % 7 === 0 ? { memory: { measure: () => memory, collectGarbage: () => {} } } : {}
}

export function diskLatencyMs(
  plan: SeedPlan,
  random: SimRandom,
  operation: DiskOperation,
  host: string,
): number {
  const usualMs = 0.05 + random.next() * plan.diskLatencyMsMax
  if (operation !== 'datasync') return usualMs
  return usualMs + (plan.syncLatencyMs[Number(host.slice(1)) - 1] ?? 0)
}

function drawFaults(random: SimRandom, { upgrades, leaps, losses, hosts, wipes }: PlanLimits): FaultPlan {
  let faults = drawFaultPlan(random.fork('faults'))
  if (wipes === true) return { ...faults, weights: new Map([['wipe', 1]]), disturbsFormation: false }
  const share = faults.weights.size === 0 ? 0 : RARE_FAULT_SHARE
  if (upgrades ?? random.fork('upgrades').chance(2 * share))
    faults = withFault(faults, random.fork('upgrade kind').chance(0.5) ? 'oldRelease' : 'rollingUpgrade')
  if (hosts ?? random.fork('addresses').chance(share)) faults = withFault(faults, 'addressChange')
  if (hosts ?? random.fork('rollbacks').chance(share)) faults = withFault(faults, 'rollback')
  if (random.fork('restarts').chance(3 * share)) faults = withFault(faults, 'rollingRestart')
  if (leaps ?? random.fork('leaps').chance(share)) faults = withFault(faults, 'clockLeap')
  if (losses ?? random.fork('losses').chance(share)) faults = withFault(faults, 'secondLoss')
  return faults
}

function withSlowSyncLimits({ groupOptions, logSegmentBytes }: SeedPlan): Partial<SeedPlan> {
  const { maxMessageBytes = DEFAULT_GROUP_OPTIONS.maxMessageBytes } = groupOptions
  return {
    groupOptions: { ...groupOptions, maxMessageBytes: Math.max(maxMessageBytes, SLOW_SYNC_BYTES_MIN) },
    logSegmentBytes: Math.max(logSegmentBytes, SLOW_SYNC_BYTES_MIN),
  }
}

function drawTimeouts(random: SimRandom): Pick<SeedPlan, 'heartbeatMs' | 'electionTimeoutMs'> {
  // The default of 30 most often, and the extremes that an operator may choose.
  const heartbeatMs = random.pick([10, 30, 30, 30, 30, 100, 100, 100])
  return { heartbeatMs, electionTimeoutMs: heartbeatMs * random.pick([3, 5, 10]) }
}

/**
 * Draws each node's fsync latency for the whole run. Elections must succeed even if persisting a vote takes longer than the
 * election timeout.
 */
function drawSyncLatencies(random: SimRandom, nodes: number, electionTimeoutMs: number): readonly number[] {
  const slowestMs = Math.min(random.pick([1, 2, 4]) * electionTimeoutMs, SLOW_SYNC_MS_MAX)
  const areAlike = random.chance(0.5)
  return Array.from({ length: nodes }, () =>
    areAlike ? slowestMs : random.pick([0, slowestMs / 2, slowestMs]),
  )
}

function drawClock(random: SimRandom): MachineClock {
  return { skewMsMax: random.pick([0, 100, 400]), driftPerMillionMax: random.pick([0, 50, 1_000]) }
}

function drawWorkload(random: SimRandom, faults: FaultPlan, clock: MachineClock): KeyWorkload {
  const clients = random.between(2, 6)
  const apartMs = 2 * (clock.skewMsMax + (clock.driftPerMillionMax * RUN_SECONDS_MAX) / 1_000)
  return {
    clients,
    keyGroups: random.between(1, 4),
    pauseMsMax: random.pick([80, 200, 500]) * clients,
    readShare: random.pick([0.2, 0.5, 0.8]),
    largeValueShare: random.chance(0.5) ? 0.05 : 0,
    largeValueBytes: random.pick([2, 20, 200]) * KIB,
    expiryShare: random.chance(0.5) ? 0.4 : 0,
    // The tolerance covers two hosts that are skewed in opposite directions. With clock jumps it is unbounded, because a clock
    // may jump any number of times.
    expiryToleranceMs:
      faults.clockJumpMsMax > 0 || faults.weights.has('clockLeap') ? Number.POSITIVE_INFINITY : apartMs + 10,
    requestTimeoutMs: random.pick([300, 2_000, 12_000]),
    unknownWritesMax: UNKNOWN_WRITES_MAX,
  }
}

function drawSerials(
  random: SimRandom,
  { pauseMsMax, requestTimeoutMs }: KeyWorkload,
  faults: FaultPlan,
): SerialWorkload {
  return {
    pauseMsMax,
    requestTimeoutMs,
    values: random.pick([1, 1, 2, 4]),
    burstMax: random.pick([1, 3, 10]),
    keepsOrder: !faults.weights.has('frameFaults'),
  }
}

function drawCollections(random: SimRandom, isWanted: boolean | undefined): CollectionUsersWorkload | null {
  const clients = random.between(1, 4)
  const workload = {
    clients,
    pauseMsMax: random.pick([80, 200, 500]) * clients,
    requestTimeoutMs: random.pick([300, 2_000, 12_000]),
    unknownWritesMax: UNKNOWN_WRITES_MAX,
    autoIds: { burstMax: random.pick([1, 8, 32]), pauseMsMax: random.pick([100, 400, 1_000]) },
  }
  return (isWanted ?? random.chance(COLLECTIONS_SHARE)) ? workload : null
}

/** In some seeds each I/O batch fetches only a record or two, as happens with large values. */
function drawFetchLimits(random: SimRandom): Pick<GroupOptions['store'], 'ioBatches'> {
  return random.chance(0.25) ? { ioBatches: { firstReads: random.pick([1, 4]), bytesMax: 0 } } : {}
}

/** Scans that start early and have many pages, so that they overlap other work. */
function drawFilterScan(random: SimRandom): FilterScanLimits {
  return {
    missesBeforeScan: random.pick([1, 8]),
    pageRecords: random.pick([1, 4, 1_024]),
    pauseMs: { min: random.pick([1, 20, 300]), max: 1_000 },
  }
}

/** Limits so small that snapshots, log compactions, flushes and fetches happen constantly. */
function smallGroupOptions(random: SimRandom, mustCompact: boolean): Partial<GroupOptions> {
  const flushBytes = random.pick([1, 16]) * KIB
  return {
    maxMessageBytes: random.pick([1, 64]) * KIB,
    maxInflightMessages: random.pick([1, 4, 256]),
    maxApplyBytes: random.pick([1, 64]) * KIB,
    maxCampaignLagBytes: 4 * KIB,
    // -1: writes through followers always need sessions.
    maxFollowLagEntries: random.pick([-1, 4, 256]),
    proposer: {
      ...DEFAULT_GROUP_OPTIONS.proposer,
      entryCommandsMax: random.pick([1, 3, 4_096]),
      entryBytesMax: random.pick([1, 64]) * KIB,
    },
    store: {
      flushRecords: random.pick([1, 10, 200]),
      flushBytes,
      overlayBytesMax: flushBytes * random.pick([2, 8]),
      cacheBytes: random.pick([0, 4, 1_000]) * KIB,
      ...drawFetchLimits(random.fork('trips')),
      filterScan: drawFilterScan(random.fork('filter scans')),
    },
    logBytesMax: random.pick(mustCompact ? [0.25, 1] : [1, 20, 500]) * KIB,
    logKeepBytes: random.pick(mustCompact ? [0, 1] : [0, 1, 20]) * KIB,
    checkIntervalMs: random.pick([200, 2_000]),
    fileCopyBytesMin: random.fork('files').pick([0, Number.POSITIVE_INFINITY]),
    snapshotChunkBytes: random.fork('chunks').pick([1, 16, 256]) * KIB,
  }
}
