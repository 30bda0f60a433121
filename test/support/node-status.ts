/** The status of a healthy node, for tests of its consumers and for the pages that list the metrics. */

import { createSimClock } from '../../sim/world/clock.ts'
import { createSimLog } from '../../sim/world/logger.ts'
import { createSimRandom } from '../../sim/world/random.ts'
import { createScheduler } from '../../sim/world/scheduler.ts'
import { CLUSTER_VERSION_MAX, CLUSTER_VERSION_MIN } from '../../src/base/format-versions.ts'
import { makeGroupId, makeNodeId, makeReplicaId } from '../../src/base/ids.ts'
import { makeLogIndex, makeTerm } from '../../src/base/log-entry.ts'
import { snapshotMetrics } from '../../src/server/backup/snapshots/snapshot-metrics.ts'
import { createMeasurements, type Measurements } from '../../src/server/common/measurements.ts'
import { missingPasswordMetric } from '../../src/server/control/access/missing-password.ts'
import { NodeMonitor } from '../../src/server/monitoring/node-monitor.ts'
import type {
  GroupStatus,
  LocalReplicaStatus,
  NodeStatus,
  NodeStatusSource,
} from '../../src/server/monitoring/node-status.ts'
import { queueMetrics } from '../../src/server/monitoring/queue-monitor.ts'
import type { ReplicaRecoveryStatus } from '../../src/server/monitoring/recovery-progress.ts'
import { outboxMetric } from '../../src/server/tables/outbox/outbox-sweeper.ts'
import { NO_SNAPSHOTS } from '../../src/state/tables/snapshot/snapshot-state.ts'

export const N1 = makeNodeId('n1')

export const LOCAL: LocalReplicaStatus = {
  role: 'leader',
  applied: makeLogIndex(41),
  applyLag: 1,
  logEntries: 40,
  stateBytes: 0,
  commitStalledMs: 0,
  healthy: true,
  reason: null,
}

export const GROUP: GroupStatus = {
  gid: makeGroupId(1),
  term: makeTerm(3),
  leader: N1,
  replicas: [{ nodeId: N1, replicaId: makeReplicaId(1), role: 'voter', lag: 0 }],
  commit: makeLogIndex(42),
  slots: [
    [0, 9],
    [20, 20],
  ],
  local: LOCAL,
}

export const RECOVERY: ReplicaRecoveryStatus = {
  group: makeGroupId(1),
  node: makeNodeId('n2'),
  source: N1,
  phase: 'copy',
  doneBytes: 2 ** 30,
  remainingBytes: 3 * 2 ** 30,
  bytesPerSecond: 2 ** 24,
  remainingMs: 192_000,
  stalledMs: 0,
  obstacle: null,
}

export const STATUS: NodeStatus = {
  version: '0.1.0',
  clusterId: '0'.repeat(32),
  nodeId: N1,
  uptimeMs: 61_000,
  searchKernel: 'portable',
  logsDebug: false,
  eventLoopDelayMs: 0,
  foreignPeers: [],
  unreadyReplicas: [],
  migrations: [],
  replicaMoves: [],
  recoveries: [],
  copyRate: { bytesPerSecond: null, source: 'option' },
  crossGroupCalls: 0,
  clockOffsetMs: 0,
  collections: { total: 0, loaded: 0 },
  upgrade: {
    clusterVersion: CLUSTER_VERSION_MAX,
    supported: { min: CLUSTER_VERSION_MIN, max: CLUSTER_VERSION_MAX },
    hold: null,
    blockers: [],
    maxValueBytes: 2 ** 26,
  },
  balancing: { state: 'balanced', detail: null, mode: 'full', unreachable: [] },
  nodes: [
    {
      id: N1,
      pid: 7,
      address: { host: '127.0.0.1', port: 7400 },
      redis: { host: '127.0.0.1', port: 6379 },
      http: null,
      roles: ['control', 'data', 'gateway'],
      state: 'serving',
      roundTrip: null,
    },
  ],
  moves: 0,
  changes: [],
  groups: [GROUP],
  groupsElsewhere: [],
  storage: {
    state: 'healthy',
    reason: null,
    troubles: [],
    logBytes: 5,
    logHistoryBytes: 0,
    freeBytes: 6,
    availableBytes: 6,
    totalBytes: 7,
    freeInodes: 8,
    totalInodes: 9,
    syncs: 8,
    syncLatency: null,
    slowDisk: false,
    scrub: { part: null, bytes: 0, lastPassMs: null, found: 0, findings: [] },
  },
  clients: { connections: 1, commands: 2, errors: 3, refusedConnections: 4, slowCallsPerMinute: 0 },
  alerts: [],
  backup: {
    proof: {
      backup: '20261217T175827.041Z-1a2b3c4d',
      provenMs: 1_797_530_307_000,
      ageMs: 3_000,
      isOverdue: false,
      isDamaged: false,
      damagedBackups: 0,
      damage: null,
      hasRecentDamage: false,
      problem: null,
    },
    archive: {
      intervalMs: 5_000,
      isArchiver: true,
      restorableUntilMs: 1_797_530_309_000,
      lagMs: 0,
      problem: null,
      gap: null,
      hasRecentGap: false,
      gaps: 0,
      objects: 12,
      storedBytes: 34_567,
      unarchivedBytes: 890,
    },
    running: null,
    last: {
      attempt: 1,
      location: 's3://bucket/prefix',
      name: '20261217T175827.041Z-1a2b3c4d',
      madeMs: 1_797_530_307_000,
      tookMs: 2_500,
      isFull: false,
      records: 10,
      storedBytes: 11,
      removed: [],
      problem: null,
    },
    failure: null,
    schedule: { location: 's3://bucket/prefix', intervalMs: 3_600_000 },
  },
}

/** A status source for the HTTP routes, backed by a status that the test supplies. */
export function nodeWith(
  status: NodeStatus,
  change: (measurements: Measurements) => void = () => {},
): NodeStatusSource {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  const world = { clock, random: createSimRandom(1), logger: createSimLog(scheduler).logger(status.nodeId) }
  const measurements = createMeasurements(clock)
  change(measurements)
  const monitor = new NodeMonitor(
    world,
    {},
    measurements,
    status.nodeId,
    () => status,
    () => [
      ...snapshotMetrics(NO_SNAPSHOTS, { stalledMs: 0, isGcFailing: false }, 0),
      ...queueMetrics([
        {
          name: 'mail',
          db: 0,
          waiting: 1,
          delayed: 0,
          active: 0,
          failed: 0,
          completed: 0,
          oldestWaitingMs: 1,
          timeouts: 0,
        },
      ]),
      outboxMetric(0),
      missingPasswordMetric(false),
    ],
  )
  return { status: () => status, metrics: () => monitor.metrics(), health: () => monitor.health() }
}
