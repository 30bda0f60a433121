/** The metrics of `/metrics`, derived from the node status. Their names are stable. */
import { LATENCY_BOUNDS_SECONDS } from '../../base/operation-latencies.ts'
import { STALE_CAUSES } from '../../replica/host/log-conflicts.ts'
import type { Measurements } from '../common/measurements.ts'
import { gauge, type Metric, type Sample, single } from '../common/metrics-text.ts'
import { WATCHED_OPERATIONS } from '../common/open-calls.ts'
import type { StorageState } from '../upkeep/storage-status.ts'
import type { GroupStatus, LocalReplicaStatus, NodeStatus } from './node-status.ts'
import { allMigrations } from './node-status.ts'
import { recoveryMetrics } from './recovery-metrics.ts'

const MS_PER_SECOND = 1_000
const STORAGE_STATES: readonly StorageState[] = ['healthy', 'degraded', 'needs-operator']

export function nodeMetrics(status: NodeStatus): readonly Metric[] {
  return [
    ...processMetrics(status),
    ...groupMetrics(status),
    ...progressMetrics(status),
    ...recoveryMetrics(status),
    ...storageMetrics(status),
    ...clientMetrics(status),
    ...backupMetrics(status),
    ...proofMetrics(status),
    ...archiveMetrics(status),
    rebuildMetric(status),
    single(
      'gauge',
      'holdfast_clock_offset_seconds',
      'How far the clock was set back, until it is corrected or accepted',
      status.clockOffsetMs / 1_000,
    ),
    single(
      'gauge',
      'holdfast_recent_cross_group_calls',
      'Library calls of the last ten minutes that failed because the key slots are split',
      status.crossGroupCalls,
    ),
  ]
}

function rebuildMetric({ rebuild }: NodeStatus): Metric {
  return gauge(
    'holdfast_stale_data_quarantined',
    '1 while stale data that this node replaced is in quarantine, by cause',
    STALE_CAUSES.map((cause) => ({ labels: { cause }, value: bit(rebuild?.cause === cause) })),
  )
}

/** No series if backups are disabled, so that the backup alerts cannot fire. */
function backupMetrics({ backup }: NodeStatus): readonly Metric[] {
  if (backup === null) return []
  const { last, failure } = backup
  return [
    single(
      'gauge',
      'holdfast_backup_failed',
      '1 if the last backup attempt on this node failed',
      bit(failure !== null),
    ),
    single(
      'gauge',
      'holdfast_backup_rival_histories',
      'Related backup histories that compete with that of this cluster',
      backup.rivalHistories?.length ?? 0,
    ),
    single(
      'gauge',
      'holdfast_backup_lost',
      '1 on the control leader while earlier backups are gone from the store',
      bit(backup.loss !== undefined),
    ),
    ...(last === null
      ? []
      : [
          single(
            'gauge',
            'holdfast_backup_made_seconds',
            'Unix time of the last backup on this node',
            last.madeMs / 1_000,
          ),
          single('gauge', 'holdfast_backup_took_seconds', 'Duration of the last backup', last.tookMs / 1_000),
          single(
            'gauge',
            'holdfast_backup_stored_bytes',
            'Bytes written by the last backup',
            last.storedBytes,
          ),
        ]),
  ]
}

/** Only the control leader has these series, once the scheduled location has a backup. */
function proofMetrics({ backup }: NodeStatus): readonly Metric[] {
  if (backup?.proof === undefined) return []
  const { ageMs, isOverdue, isDamaged, damagedBackups, hasRecentDamage, problem } = backup.proof
  const gauge = (name: string, help: string, value: number): Metric => single('gauge', name, help, value)
  return [
    gauge(
      'holdfast_backup_proof_age_seconds',
      'Time within which every object of the newest backup was read',
      ageMs / 1_000,
    ),
    gauge(
      'holdfast_backup_proof_overdue_seconds',
      'The age of the proof if it exceeds backup-keep, else 0',
      isOverdue ? ageMs / 1_000 : 0,
    ),
    gauge(
      'holdfast_backup_newest_damaged',
      '1 if the newest backup, or the archive after it, is damaged',
      bit(isDamaged),
    ),
    gauge(
      'holdfast_backup_store_unreadable',
      '1 if the last check of the stored backups failed',
      bit(problem !== null),
    ),
    gauge('holdfast_backup_damaged_backups', 'Retained backups that cannot be restored', damagedBackups),
    gauge(
      'holdfast_backup_recent_damage',
      '1 if damage was found in a retained backup or the archive within the last day',
      bit(hasRecentDamage),
    ),
  ]
}

/** No series without `archive-interval`. */
function archiveMetrics({ backup }: NodeStatus): readonly Metric[] {
  const archive = backup?.archive
  if (archive === undefined) return []
  const { lagMs, unarchivedBytes, objects, storedBytes, gaps } = archive
  return [
    single(
      'gauge',
      'holdfast_archive_lag_seconds',
      'Age of the oldest write that cannot be restored from the archive',
      lagMs / 1_000,
    ),
    single(
      'gauge',
      'holdfast_archive_pending_bytes',
      'Log entries on this node that are not archived yet',
      unarchivedBytes,
    ),
    single('counter', 'holdfast_archive_objects_total', 'Archive objects written by this node', objects),
    single(
      'counter',
      'holdfast_archive_stored_bytes_total',
      'Bytes written to the archive by this node',
      storedBytes,
    ),
    single('counter', 'holdfast_archive_gaps_total', 'Gaps in the archive that this node recorded', gaps),
    single(
      'gauge',
      'holdfast_archive_recent_gap',
      '1 if this node recorded a gap within the last hour',
      bit(archive.hasRecentGap),
    ),
  ]
}

/** The metrics from the node's counters and timers, which are not part of its status. */
export function measuredMetrics({ errors, openCalls, procedures }: Measurements): readonly Metric[] {
  const recent = errors.recent()
  return [
    ...procedureMetrics(procedures),
    {
      name: 'holdfast_errors_total',
      kind: 'counter',
      help: 'Errors since startup; see `holdfast explain CODE`',
      samples: errors.all().map(({ name, code, type, count }) => ({
        labels: { type, code: String(code), name },
        value: count,
      })),
    },
    gauge(
      'holdfast_errors_per_minute',
      'Errors handled within the last minute, by type, except `collectionRebuilding`',
      recent.map(({ type, perMinute }) => ({ labels: { type }, value: perMinute })),
    ),
    gauge(
      'holdfast_errors_per_hour',
      'Errors handled within the last hour, by type, except `collectionRebuilding`',
      recent.map(({ type, perHour }) => ({ labels: { type }, value: perHour })),
    ),
    gauge(
      'holdfast_waiting_seconds',
      'Age of the oldest pending call; 0 if none',
      WATCHED_OPERATIONS.map((operation) => ({
        labels: { operation },
        value: openCalls.oldestMs(operation) / MS_PER_SECOND,
      })),
    ),
  ]
}

export function latencyMetric({ latencies }: Measurements): Metric {
  return {
    name: 'holdfast_operation_duration_seconds',
    kind: 'histogram',
    help: 'Operation latency by outcome: success, refused (client error), abandoned, an error type, or unknown',
    bounds: LATENCY_BOUNDS_SECONDS,
    samples: latencies.all().map(({ operation, status, histogram }) => ({
      labels: { operation, status },
      cumulative: histogram.cumulative(),
      sum: histogram.sumMs / MS_PER_SECOND,
    })),
  }
}

function processMetrics(status: NodeStatus): readonly Metric[] {
  const { version, nodeId, nodes } = status
  return [
    gauge('holdfast_build_info', 'Always 1; the labels identify the build', [
      { labels: { version, node: nodeId }, value: 1 },
    ]),
    single(
      'gauge',
      'holdfast_uptime_seconds',
      'Time since the node started',
      status.uptimeMs / MS_PER_SECOND,
    ),
    gauge(
      'holdfast_node_state',
      'Always 1; the labels give the state of each node as seen by this node',
      nodes.map(({ id, state }) => ({ labels: { node: id, state }, value: 1 })),
    ),
  ]
}

function groupMetrics({ groups, moves, nodeId }: NodeStatus): readonly Metric[] {
  const all = (read: (group: GroupStatus) => number): readonly Sample[] =>
    groups.map((group) => ({ labels: { group: String(group.gid) }, value: read(group) }))
  const local = (read: (replica: LocalReplicaStatus) => number): readonly Sample[] =>
    groups.flatMap(({ gid, local: replica }) =>
      replica === null ? [] : [{ labels: { group: String(gid) }, value: read(replica) }],
    )
  return [
    gauge(
      'holdfast_group_term',
      'Raft term',
      all(({ term }) => term),
    ),
    gauge(
      'holdfast_group_commit_index',
      'Last entry known to be committed',
      all(({ commit }) => commit),
    ),
    gauge(
      'holdfast_group_has_leader',
      '1 if this node knows a leader',
      all(({ leader }) => bit(leader !== null)),
    ),
    gauge(
      'holdfast_group_is_leader',
      '1 if this node is the leader',
      all(({ leader }) => bit(leader === nodeId)),
    ),
    gauge('holdfast_group_slots', 'Hash slots the group owns', all(countSlots)),
    single('gauge', 'holdfast_slot_moves', 'Slot ranges migrating to another group', moves),
    gauge(
      'holdfast_group_applied_index',
      'Local applied index',
      local(({ applied }) => applied),
    ),
    gauge(
      'holdfast_group_apply_lag_entries',
      'Committed entries not yet applied locally',
      local(({ applyLag }) => applyLag),
    ),
    gauge(
      'holdfast_group_log_entries',
      'Entries in the local log',
      local(({ logEntries }) => logEntries),
    ),
    gauge(
      'holdfast_group_state_bytes',
      'Size of the local engine, and roughly of a Raft snapshot',
      local(({ stateBytes }) => stateBytes),
    ),
    gauge(
      'holdfast_group_healthy',
      '1 if the local replica votes and applies',
      local(({ healthy }) => bit(healthy)),
    ),
    gauge(
      'holdfast_group_replica_lag_entries',
      'Committed entries not acknowledged by the replica; reported by the leader',
      lags(groups),
    ),
  ]
}

function progressMetrics(status: NodeStatus): readonly Metric[] {
  const { groups, nodes, replicaMoves } = status
  const migrations = allMigrations(status)
  return [
    gauge(
      'holdfast_group_commit_stalled_seconds',
      'Time that entries have waited while the commit index did not advance',
      groups.map(({ gid, local }) => ({
        labels: { group: String(gid) },
        value: (local?.commitStalledMs ?? 0) / MS_PER_SECOND,
      })),
    ),
    single(
      'gauge',
      'holdfast_slot_move_stalled_seconds',
      'Longest time without progress among the slot migrations that this node drives',
      migrations.reduce((max, { progress }) => Math.max(max, progress?.stalledMs ?? 0), 0) / MS_PER_SECOND,
    ),
    single(
      'gauge',
      'holdfast_replica_move_stalled_seconds',
      'Longest time without progress among the incoming replicas of the groups that this node leads',
      replicaMoves.reduce((max, { stalledMs }) => Math.max(max, stalledMs), 0) / MS_PER_SECOND,
    ),
    gauge(
      'holdfast_peer_round_trip_seconds',
      'Median round trip of recent pings to a connected peer',
      nodes.flatMap(({ id, roundTrip }) =>
        roundTrip ? [{ labels: { node: id }, value: roundTrip.medianMs / MS_PER_SECOND }] : [],
      ),
    ),
  ]
}

function lags(groups: readonly GroupStatus[]): readonly Sample[] {
  return groups.flatMap(({ gid, replicas }) =>
    replicas.flatMap(({ nodeId, lag }) =>
      lag === null ? [] : [{ labels: { group: String(gid), node: nodeId }, value: lag }],
    ),
  )
}

function memoryMetrics(storage: NodeStatus['storage']): readonly Metric[] {
  return [
    single(
      'gauge',
      'holdfast_collection_memory_bytes',
      'Memory of loaded collections and the reserve for their indexes',
      storage.collectionMemory?.usedBytes ?? 0,
    ),
    single(
      'gauge',
      'holdfast_collection_memory_limit_bytes',
      'Collection memory at which new rows are rejected',
      storage.collectionMemory?.budgetBytes ?? 0,
    ),
    single(
      'gauge',
      'holdfast_working_memory_leased_bytes',
      'Working memory that running calls hold',
      storage.workingMemory?.leasedBytes ?? 0,
    ),
    single(
      'gauge',
      'holdfast_working_memory_waiting_bytes',
      'Working memory that waiting calls have asked for',
      storage.workingMemory?.waitingBytes ?? 0,
    ),
    single(
      'gauge',
      'holdfast_working_memory_limit_bytes',
      'Working memory at which further large calls wait',
      storage.workingMemory?.limitBytes ?? 0,
    ),
  ]
}

function storageMetrics({ storage }: NodeStatus): readonly Metric[] {
  return [
    gauge(
      'holdfast_storage_state',
      '1 for the current storage state',
      STORAGE_STATES.map((state) => ({ labels: { state }, value: bit(state === storage.state) })),
    ),
    single(
      'gauge',
      'holdfast_storage_slow_disk',
      '1 while the disk is hung or much slower than those of the peers',
      bit(storage.slowDisk),
    ),
    ...memoryMetrics(storage),
    single('gauge', 'holdfast_storage_log_bytes', 'Size of the write-ahead log', storage.logBytes),
    single('gauge', 'holdfast_storage_free_bytes', 'Free space of the data directory', storage.freeBytes),
    single(
      'gauge',
      'holdfast_storage_available_bytes',
      'Free space beyond the space budget, plus the log history; at 0, writes that add data are rejected',
      storage.availableBytes,
    ),
    single(
      'gauge',
      'holdfast_storage_size_bytes',
      'Size of the file system of the data directory',
      storage.totalBytes,
    ),
    single(
      'gauge',
      'holdfast_storage_free_inodes',
      'Free inodes of the data file system',
      storage.freeInodes,
    ),
    single('gauge', 'holdfast_storage_inodes', 'Total inodes of the data file system', storage.totalInodes),
    single('counter', 'holdfast_scrub_bytes_total', 'Bytes scrubbed', storage.scrub.bytes),
    single('counter', 'holdfast_scrub_damages_total', 'Corruptions found by scrubbing', storage.scrub.found),
    single(
      'gauge',
      'holdfast_scrub_last_pass_timestamp_seconds',
      'Unix time since which all data has been scrubbed; 0 if never',
      (storage.scrub.lastPassMs ?? 0) / 1_000,
    ),
    single('counter', 'holdfast_storage_syncs_total', 'Number of WAL syncs', storage.syncs),
  ]
}

function procedureMetrics({ byName }: Measurements['procedures']): readonly Metric[] {
  return [
    {
      name: 'holdfast_procedure_calls_total',
      kind: 'counter',
      help: 'Procedure calls of the clients of this node. The outcome is `success`, `error` if the call threw or violated a constraint, or `stopped` if it broke a limit',
      samples: [...byName].flatMap(([procedure, { calls }]) =>
        Object.entries(calls).map(([outcome, value]) => ({ labels: { procedure, outcome }, value })),
      ),
    },
    {
      name: 'holdfast_procedure_seconds_total',
      kind: 'counter',
      help: 'Time for which those calls ran on the leader, and delayed the other writes of their tables',
      samples: [...byName].map(([procedure, { workMs }]) => ({
        labels: { procedure },
        value: workMs / 1_000,
      })),
    },
  ]
}

function clientMetrics({ clients }: NodeStatus): readonly Metric[] {
  return [
    single('gauge', 'holdfast_client_connections', 'Open client connections', clients.connections),
    single('counter', 'holdfast_client_commands_total', 'Commands processed', clients.commands),
    single('counter', 'holdfast_client_errors_total', 'Commands that returned an error', clients.errors),
    single(
      'counter',
      'holdfast_client_refused_connections_total',
      'Connections rejected at the connection limit',
      clients.refusedConnections,
    ),
    single(
      'gauge',
      'holdfast_slow_calls_per_minute',
      'Row calls of the last minute that took over 1 s, were abandoned after 250 ms, or failed with overloaded',
      clients.slowCallsPerMinute,
    ),
  ]
}

export function countSlots({ slots }: Pick<GroupStatus, 'slots'>): number {
  return slots.reduce((sum, [from, to]) => sum + to - from + 1, 0)
}

function bit(value: boolean): number {
  return value ? 1 : 0
}
