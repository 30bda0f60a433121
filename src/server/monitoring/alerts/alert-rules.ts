/**
 * The single definition of every alert. The node evaluates this table itself (alert-evaluator.ts); the rules
 * for Prometheus and docs/reference/monitoring.md are generated from it.
 *
 * An alert requires operator action. `forMs` outlasts conditions that resolve themselves quickly, such as an
 * election or a node restart.
 */
import { CLOCK_SET_BACK } from '../../control/clock-set-back.ts'
import type { AlertRule, AlertValue } from './alert-rule.ts'
import { type AlertThresholds, applyThresholds, showLimit } from './alert-thresholds.ts'
import { BACKUP_RULES } from './backup-rules.ts'
import { RECOVERY_RULES } from './recovery-rules.ts'

const SECOND_MS = 1_000
const MINUTE_MS = 60_000
const GIB = 2 ** 30

/**
 * The alert thresholds for free disk space and inodes, as shares of the file system's capacity. A capacity above `bytesCap`
 * or `inodesCap` counts as that cap.
 */
export const SPACE_LIMITS = {
  low: 0.3,
  critical: 0.1,
  bytesCap: 100 * GIB,
  inodesCap: 1_000_000,
} as const

/** One caller that waits for each of its calls cannot exceed `slowCalls` with calls of over a second. */
export const SATURATION = {
  alert: 'HoldfastNodeSaturated',
  slowCalls: 70,
  action:
    'Run `holdfast top` to see the costliest queries and their clients. Add an index, reduce the load, or add CPU cores or nodes.',
} as const

const RULE_TABLE: readonly AlertRule[] = [
  {
    name: 'HoldfastHighErrorRate',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_errors_per_minute', without: 'type' },
    fires: 'above',
    threshold: 10,
    clearsAt: 5,
    forMs: 0,
    unit: 'count',
    summary: 'More than {} errors in a minute',
    meaning: 'Client requests are failing, or the node has disk, network or peer errors.',
    action:
      'Find the codes in `holdfast_errors_total` and run `holdfast explain CODE`. Background errors are in the log.',
  },
  {
    name: SATURATION.alert,
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_slow_calls_per_minute' },
    fires: 'above',
    threshold: SATURATION.slowCalls,
    clearsAt: SATURATION.slowCalls / 2,
    forMs: 2 * MINUTE_MS,
    unit: 'count',
    summary: 'More than {} row calls were slow or timed out in a minute',
    meaning:
      'The node receives more work than it can finish, so clients wait or time out. Its log and webhook name the costliest query.',
    action: SATURATION.action,
  },
  {
    name: 'HoldfastDataCorruption',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_errors_per_hour', where: { type: 'corruption' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    unit: 'count',
    summary: 'Data corruption was detected within the last hour',
    meaning:
      'Stored data failed a checksum, or a replica diverged. Corrupt data is never returned and is repaired from peers if possible, but the disk may be failing.',
    action:
      'Find the file and offset in the log. Check the disk (SMART, kernel log) and the memory, and replace the host if either is suspect.',
  },
  {
    name: 'HoldfastCommittedWritesLost',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_stale_data_quarantined', where: { cause: 'contradiction' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The cluster lost writes that this node had committed',
    meaning:
      'A quorum formed without those writes, usually because another node started from an old copy of its disk. This node quarantined its data, which still holds them, and rejoined.',
    action:
      'Find the data with `holdfast quarantine list` and recover the writes that you need from it. `holdfast quarantine delete` deletes it and clears the alert.',
  },
  {
    name: 'HoldfastNodeRolledBack',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_stale_data_quarantined', where: { cause: 'rollback' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'This node started from an old copy of its data directory',
    meaning: 'The node quarantined the copy and rejoined as a new replica. The copy still takes disk space.',
    action:
      'Do not restore disk snapshots of single members. `holdfast quarantine delete` deletes the copy and clears the alert.',
  },
  {
    name: 'HoldfastRecoveryFailed',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_storage_state', where: { state: 'degraded' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 5 * MINUTE_MS,
    unless: 'holdfast_storage_repair_progressing',
    unit: 'delay',
    summary: 'Storage has not recovered within {}',
    meaning:
      'A storage component rejects writes or is waiting for peers; a repair that makes progress does not count. The node keeps retrying, and its groups stay available while the other replicas have a quorum.',
    action:
      'See `/healthz?format=json` for the cause, then free space, repair the disk or start the missing peers. No restart is needed; `RESUME` retries immediately.',
  },
  {
    name: 'HoldfastStorageNeedsOperator',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_storage_state', where: { state: 'needs-operator' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'Storage recovery needs an operator',
    meaning: 'A replica has stopped, or its peers cannot repair it. Another failure may cause quorum loss.',
    action:
      'Fix the cause shown by `/healthz?format=json`, then send `RESUME`. If that fails, replace the node, using an empty data directory.',
  },
  {
    name: 'HoldfastPasswordMissing',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_password_missing' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The node has users but no password, so a client that does not log in is an administrator',
    meaning: 'Any client that reaches this node can bypass the permissions of the users, and change them.',
    action:
      'Restart the node with `password-file`. Until then, `CONFIG SET requirepass` protects new connections.',
  },
  {
    name: CLOCK_SET_BACK.alert,
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_clock_offset_seconds' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: "The host's clock was set back",
    meaning:
      'The clock is wrong now, or was ahead before. The value is the offset in seconds. TTLs, delays and leases keep their remaining time.',
    action: CLOCK_SET_BACK.action,
  },
  ...BACKUP_RULES,
  {
    name: 'HoldfastSnapshotStoreFailing',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_snapshot_store_failures' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 60 * SECOND_MS,
    unit: 'delay',
    summary: 'Exporting or deleting table snapshots keeps failing',
    meaning:
      'No snapshot is lost, but one that is not exported cannot be restored and delays the compaction of its table. The control leader keeps retrying.',
    action:
      '`holdfast snapshot list` shows why an export fails, and `holdfast snapshot gc` why deletion does.',
  },
  {
    name: 'HoldfastRestoreFailed',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_restore_recent_failures' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'A table restore has failed',
    meaning:
      'Its target was removed. The alert clears after 15 minutes, or when a restore to the same target completes.',
    action: '`holdfast snapshot jobs` shows the reason. Fix it and start the restore again.',
  },
  {
    name: 'HoldfastRestoreStuck',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_restore_stalled_seconds' },
    fires: 'above',
    threshold: 120,
    clearsAt: 120,
    forMs: 0,
    unit: 'duration',
    summary: 'A table restore has made no progress for {}',
    meaning: 'The job will fail if it does not complete within `restore-timeout`.',
    action:
      'Check `holdfast snapshot jobs`, the object store, and that `holdfast status` shows a leader for every group.',
  },
  {
    name: 'HoldfastNoLeader',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_group_has_leader' },
    fires: 'below',
    threshold: 1,
    clearsAt: 1,
    forMs: 15 * SECOND_MS,
    unit: 'delay',
    summary: 'A group has no known leader',
    meaning:
      'Commands that need this replica time out. If all nodes report this, the group has no quorum; if only one does, the others may be serving.',
    action:
      'Run `holdfast doctor`. Start any node that is down, and check the network between the peer ports. Nothing acknowledged is lost meanwhile.',
  },
  {
    name: 'HoldfastCommitStalled',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_group_commit_stalled_seconds' },
    fires: 'above',
    threshold: 15,
    clearsAt: 15,
    forMs: 0,
    unit: 'duration',
    summary: 'A group with pending entries has committed nothing for {}',
    meaning:
      'If all replicas report this, writes to the group time out. If only one does, the others may be serving.',
    action:
      'Run `holdfast doctor`. A majority of the replicas must be running, reach each other and complete WAL writes.',
  },
  {
    name: 'HoldfastCrossGroupCalls',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_recent_cross_group_calls' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    unit: 'count',
    summary: 'Library calls fail because their data is in several groups',
    meaning:
      'The calls fail with `crossGroup` or `CROSSSLOT` and write nothing. Jobs that make them wait, and use no attempt.',
    action:
      'Move all key slots to one group with `holdfast cluster move 0-16383 GROUP`. `holdfast doctor` names the group.',
  },
  {
    name: 'HoldfastSlotMoveStuck',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_slot_move_stalled_seconds' },
    fires: 'above',
    threshold: 120,
    clearsAt: 120,
    forMs: 0,
    unit: 'duration',
    summary: 'A slot migration has made no progress for {}',
    meaning:
      'No data is lost, and the node keeps retrying. Slots that were already frozen for the handover are unavailable until it completes.',
    action:
      '`holdfast doctor` names the move. Check that its target group has a leader and free disk space, or cancel the move.',
  },
  {
    name: 'HoldfastReplicaMoveStuck',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_replica_move_stalled_seconds' },
    fires: 'above',
    threshold: 120,
    clearsAt: 120,
    forMs: 0,
    unit: 'duration',
    summary: 'A replica move has made no progress for {}',
    meaning:
      'The new replica does not vote yet. Balancing, the rebuild of a dead node or a node removal waits for it.',
    action:
      '`holdfast doctor` names the target node. Check its disk and its connection to the leader of the group.',
  },
  ...RECOVERY_RULES,
  {
    name: 'HoldfastReplicaUnhealthy',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_group_healthy' },
    fires: 'below',
    threshold: 1,
    clearsAt: 1,
    forMs: 30 * SECOND_MS,
    unit: 'delay',
    summary: 'A replica on this node is unhealthy',
    meaning: 'It rejects writes, and the group tolerates one failure fewer.',
    action:
      'Run `holdfast status` for the cause, and for the progress of a repair. After a disk error, the replica recovers when the disk does.',
  },
  {
    name: 'HoldfastNodeUnreachable',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_node_state', where: { state: 'unreachable' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: MINUTE_MS,
    unit: 'delay',
    summary: 'This node has no connection to another member',
    meaning:
      'The other node may be down, paused or partitioned. Any group in which it votes tolerates one failure fewer.',
    action: 'Start it if it is down. Otherwise check connectivity between the peer ports.',
  },
  {
    name: 'HoldfastSlowDisk',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_storage_slow_disk' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The disk of this node is hung or much slower than those of its peers',
    meaning:
      'The node gives up all leadership until its disk recovers. It still votes, so writes will wait for this disk if another node fails.',
    action:
      'Check for I/O contention, an IOPS limit or a failing disk. Replace the node if the disk does not recover.',
  },
  {
    name: 'HoldfastLogStalled',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_waiting_seconds', where: { operation: 'log-append' } },
    fires: 'above',
    threshold: 5,
    clearsAt: 1,
    forMs: 0,
    unit: 'duration',
    summary: 'A WAL write has been pending for {}',
    meaning: 'The disk is stalled. Leadership moves to another replica if there is one.',
    action: 'Check for I/O contention, a failing disk or a storage network outage.',
  },
  {
    name: 'HoldfastEngineStalled',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_waiting_seconds', where: { operation: 'engine-flush' } },
    fires: 'above',
    threshold: 30,
    clearsAt: 1,
    forMs: 0,
    unit: 'duration',
    summary: 'An engine write has been pending for {}',
    meaning:
      'Committed entries accumulate in memory and in the WAL. Writes will block if the stall continues.',
    action: 'Check for an overloaded or failing disk.',
  },
  {
    name: 'HoldfastCollectionMemoryHigh',
    severity: 'warning',
    value: {
      kind: 'ratio',
      metric: 'holdfast_collection_memory_bytes',
      of: 'holdfast_collection_memory_limit_bytes',
    },
    fires: 'above',
    threshold: 0.9,
    clearsAt: 0.8,
    forMs: 0,
    unit: 'percent',
    summary: 'Loaded tables use more than {} of their memory budget',
    meaning: 'At the budget, the node will reject new rows; keys, reads and deletes will continue.',
    action: 'Delete rows, release a table, keep vectors on disk, or give the container or host more memory.',
  },
  {
    name: 'HoldfastOpenFilesHigh',
    severity: 'warning',
    value: { kind: 'ratio', metric: 'process_open_fds', of: 'holdfast_client_limit_fds' },
    fires: 'above',
    threshold: 0.9,
    clearsAt: 0.8,
    forMs: 0,
    unit: 'percent',
    summary: 'Open files exceed {} of the number at which new clients are refused',
    meaning:
      'The node keeps the last file descriptors for storage, peers and probes. Connected clients are still served.',
    action:
      'Close idle connections, or raise the limit on open files (ulimit -n, LimitNOFILE, or prlimit without a restart).',
  },
  ...spaceRules('Disk', 'holdfast_storage_available_bytes', 'holdfast_storage_size_bytes', {
    what: 'space',
    cap: { total: SPACE_LIMITS.bytesCap, show: (bytes) => `${bytes / GIB} GiB` },
    meaning:
      'The node accepts writes as long as space is available. If it runs out, the node will reject writes that add data until space is freed; reads will continue.',
    action: 'Delete data or other files, enlarge the file system, or move the node to a larger one.',
  }),
  ...spaceRules('Inodes', 'holdfast_storage_free_inodes', 'holdfast_storage_inodes', {
    what: 'inodes',
    cap: { total: SPACE_LIMITS.inodesCap, show: (count) => showLimit('count', count) },
    meaning: 'The node accepts writes as long as inodes are free. If they run out, it will reject writes.',
    action:
      'Find the directory with many small files on this file system; it is unlikely to belong to Holdfast.',
  }),
  {
    name: 'HoldfastReplicaLag',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_group_replica_lag_entries' },
    fires: 'above',
    threshold: 10_000,
    clearsAt: 1_000,
    forMs: MINUTE_MS,
    unit: 'count',
    summary: 'A replica is more than {} entries behind its leader',
    meaning:
      'It cannot become leader until it catches up, and will need a copy if it falls behind the log history.',
    action:
      'If `holdfast status` shows its recovery progressing, wait. Otherwise check that the node is running and that its disk and network keep up with the write rate.',
  },
  {
    name: 'HoldfastApplyLag',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_group_apply_lag_entries' },
    fires: 'above',
    threshold: 10_000,
    clearsAt: 1_000,
    forMs: MINUTE_MS,
    unit: 'count',
    summary: 'More than {} committed entries are not yet applied on this node',
    meaning:
      'Reads on this node are delayed, because the CPU or the engine cannot keep up with writes, or the replica is being repaired.',
    action: 'Check CPU usage, `holdfast_event_loop_busy_ratio` and engine latency.',
  },
  {
    name: 'HoldfastEventLoopDelay',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_event_loop_delay_seconds', where: { quantile: '0.99' } },
    fires: 'above',
    threshold: 0.1,
    clearsAt: 0.05,
    forMs: MINUTE_MS,
    unit: 'duration',
    summary: 'Event loop delay exceeds {}',
    meaning: 'Commands that arrive during a delay wait until it ends.',
    action: 'Check for CPU contention, a low CPU quota, or commands on large values (`SLOWLOG GET`).',
  },
  {
    name: 'HoldfastQueueBacklog',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_queue_oldest_waiting_seconds' },
    fires: 'above',
    threshold: 900,
    clearsAt: 450,
    forMs: MINUTE_MS,
    unit: 'duration',
    summary: 'A job has waited for a worker for more than {}',
    meaning: 'The queue is paused or has no worker, or its workers or limits cannot keep up. No job is lost.',
    action:
      'Run `holdfast queues list`. If the queue completes no jobs, resume it or start a worker; otherwise add workers, or raise their `concurrency` or the limits.',
  },
  {
    name: 'HoldfastOutboxStalled',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_outbox_oldest_message_seconds' },
    fires: 'above',
    threshold: 60,
    clearsAt: 30,
    forMs: MINUTE_MS,
    unit: 'duration',
    summary: 'A job has been in the outbox of a sharded table for more than {}',
    meaning:
      'Its transaction has committed, but the job cannot reach its queue. No job is lost, and the node keeps retrying.',
    action:
      "Find the cause in the log entry `outbox relay failed`. Restore the quorum or the disk space of the queue's group. After WRONGTYPE, delete or rename the key that has the queue's name.",
  },
  {
    name: 'HoldfastScheduleFailing',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_queue_failing_schedules' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 5 * MINUTE_MS,
    unit: 'count',
    summary: 'The latest run of a cron schedule has failed',
    meaning: 'Runs never overlap, so later ticks wait while the job is being retried.',
    action:
      'Run `holdfast queues show QUEUE` for the error. Fix the handler, and then retry or remove the job.',
  },
]

export const ALERT_RULES: readonly AlertRule[] = alertRules(new Map())

export function alertRules(thresholds: AlertThresholds): readonly AlertRule[] {
  return applyThresholds(RULE_TABLE, thresholds)
}

/** A warning and a critical alert for one resource that runs out. */
function spaceRules(
  name: string,
  metric: string,
  of: string,
  resource: Pick<AlertRule, 'meaning' | 'action'> &
    Required<Pick<Extract<AlertValue, { kind: 'ratio' }>, 'cap'>> & { readonly what: string },
): readonly AlertRule[] {
  const { what, cap, meaning, action } = resource
  const common = {
    value: { kind: 'ratio', metric, of, cap },
    fires: 'below',
    unit: 'percent',
    forMs: MINUTE_MS,
    summary: `Less than {} of the ${what} of the data directory's file system is available`,
    meaning,
    action,
  } as const
  return [
    {
      ...common,
      name: `Holdfast${name}Low`,
      severity: 'warning',
      threshold: SPACE_LIMITS.low,
      clearsAt: 0.33,
    },
    {
      ...common,
      name: `Holdfast${name}Critical`,
      severity: 'critical',
      threshold: SPACE_LIMITS.critical,
      clearsAt: 0.12,
    },
  ]
}
