/**
 * Every alert, once. The node evaluates this table itself (alert-evaluator.ts); the rules for Prometheus and
 * docs/reference/monitoring.md are generated from it.
 *
 * An alert is something a person should act on. What heals by itself within moments (an election, a restart of a
 * node) is outlasted by `forMs`.
 */
import type { AlertRule } from './alert-rule.ts'

const SECOND_MS = 1_000
const MINUTE_MS = 60_000

export const ALERT_RULES: readonly AlertRule[] = [
  {
    name: 'HoldfastHighErrorRate',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_errors_per_minute', without: 'type' },
    fires: 'above',
    threshold: 10,
    clearsAt: 5,
    forMs: 0,
    summary: 'More than 10 errors in a minute',
    meaning: 'Clients are refused, or the node fights with its disk, its network or its peers.',
    action:
      'See which errors they are: `holdfast_errors_total` has their codes, `holdfast explain CODE` says what each wants. The log has a line for those that no client was told.',
  },
  {
    name: 'HoldfastDataCorruption',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_errors_per_hour', where: { type: 'corruption' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'Damaged data was found within the last hour',
    meaning:
      'Bytes on the disk are not those that were written, or a replica differs from the others. Damage is never returned as data, and is repaired from the peers where there are any; but a disk that did it once does it again.',
    action:
      'Read the log line for the file and the place. Check the disk (SMART, kernel log) and the memory, and replace the node on another machine if either is in doubt.',
  },
  {
    name: 'HoldfastRecoveryFailed',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_storage_state', where: { state: 'degraded' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 5 * MINUTE_MS,
    summary: 'Storage has not recovered within 5 minutes',
    meaning:
      'A part of the node takes no writes, or waits for its peers. It tries again by itself, and its groups go on with the other replicas as long as those are a majority.',
    action:
      '`/healthz?format=json` has the cause for each part: make room, mend the disk, or bring the missing peers back. It recovers without a restart; the command `RESUME` tries at once.',
  },
  {
    name: 'HoldfastStorageNeedsOperator',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_storage_state', where: { state: 'needs-operator' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'Storage will not recover by itself',
    meaning:
      'A replica of this node has stopped, or waits for peers that can not help it. One more lost replica may cost the group its majority.',
    action:
      '`/healthz?format=json` has the cause and what to do. Remove it, then send `RESUME`; if that does not help, replace the node by one on an empty data directory.',
  },
  {
    name: 'HoldfastBackupFailed',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_backup_failed' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The newest backup that this node tried to make has failed',
    meaning:
      'The backups there are were left as they are, and grow older. One that is scheduled is tried again after five minutes.',
    action: '`holdfast backup status` has the cause and what to do about it.',
  },
  {
    name: 'HoldfastSnapshotStoreFailing',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_snapshot_store_failures' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 60 * SECOND_MS,
    summary: 'Exporting or deleting collection snapshots keeps failing',
    meaning:
      'No snapshot is lost, but one that is not exported cannot be restored and delays the compaction of its collection. The control leader keeps retrying.',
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
    summary: 'A collection restore has failed',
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
    summary: 'A collection restore has made no progress for two minutes',
    meaning: 'The job fails when `restore-timeout` has passed.',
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
    summary: 'This node knows no leader of a group',
    meaning:
      'Commands for the group wait and then fail. If all nodes say so, a majority of the replicas is gone or can not reach each other; if one does, it is cut off.',
    action:
      'Start the missing nodes and check the network between the peer ports. Nothing acknowledged is lost meanwhile.',
  },
  {
    name: 'HoldfastReplicaUnhealthy',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_group_healthy' },
    fires: 'below',
    threshold: 1,
    clearsAt: 1,
    forMs: 30 * SECOND_MS,
    summary: 'A replica on this node can not use its state',
    meaning: 'It takes no writes, and the group has one failure less to spare.',
    action: '`holdfast status` says why. Most causes end by themselves or with the trouble of the disk.',
  },
  {
    name: 'HoldfastNodeUnreachable',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_node_state', where: { state: 'unreachable' } },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: MINUTE_MS,
    summary: 'This node has no connection to another member',
    meaning: 'The other node is down, frozen or cut off. Its groups have one failure less to spare.',
    action: 'Start it again, or look at the network between the two peer ports.',
  },
  {
    name: 'HoldfastLogStalled',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_waiting_seconds', where: { operation: 'log-append' } },
    fires: 'above',
    threshold: 5,
    clearsAt: 1,
    forMs: 0,
    summary: 'A write of the log has not returned for 5 seconds',
    meaning: 'The disk stands still without an error. Leadership moves away where there is another replica.',
    action: 'Look for other heavy users of the disk, a failing disk, or a storage network that is gone.',
  },
  {
    name: 'HoldfastEngineStalled',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_waiting_seconds', where: { operation: 'engine-flush' } },
    fires: 'above',
    threshold: 30,
    clearsAt: 1,
    forMs: 0,
    summary: 'The engine has not taken a batch for 30 seconds',
    meaning: 'What is committed stays in memory and in the log until both are full; then writes wait.',
    action: 'As for a stalled log: the disk is overloaded or failing.',
  },
  ...spaceRules('Disk', 'holdfast_storage_available_bytes', 'holdfast_storage_size_bytes', {
    what: 'space',
    meaning: 'On a full disk a node refuses writes and hands its leadership over; reads go on.',
    action:
      'Delete data or other files, enlarge the file system, or move the node to a larger one. Writes go on by themselves once there is room.',
  }),
  ...spaceRules('Inodes', 'holdfast_storage_free_inodes', 'holdfast_storage_inodes', {
    what: 'inodes',
    meaning: 'Without inodes no file can be created, whatever the free space: the node refuses writes.',
    action: 'Find the folder with the many small files on this file system; it is hardly one of Holdfast.',
  }),
  {
    name: 'HoldfastReplicaLag',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_group_replica_lag_entries' },
    fires: 'above',
    threshold: 10_000,
    clearsAt: 1_000,
    forMs: MINUTE_MS,
    summary: 'A replica is more than 10,000 entries behind its leader',
    meaning: 'It can not take over, and a snapshot will be sent when the log no longer reaches back so far.',
    action:
      'Check that the node runs; if it does, its disk or its network is slower than the writes that come in.',
  },
  {
    name: 'HoldfastApplyLag',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_group_apply_lag_entries' },
    fires: 'above',
    threshold: 10_000,
    clearsAt: 1_000,
    forMs: MINUTE_MS,
    summary: 'More than 10,000 committed entries wait to be applied here',
    meaning: 'Reads at this node wait. The processor or the engine does not keep up with the writes.',
    action: 'Look at the processor, `holdfast_event_loop_busy_ratio` and the latencies of the engine.',
  },
  {
    name: 'HoldfastEventLoopDelay',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_event_loop_delay_seconds', where: { quantile: '0.99' } },
    fires: 'above',
    threshold: 0.1,
    clearsAt: 0.05,
    forMs: MINUTE_MS,
    summary: 'The main loop turns more than 100 ms late',
    meaning: 'Every command waits as long, and followers begin to doubt the leader.',
    action:
      'Find what takes the processor: other processes, too small a CPU quota, or commands over huge values (`SLOWLOG GET`).',
  },
]

/** Two alerts for one resource that runs out: below 30 % and below 10 %. */
function spaceRules(
  name: string,
  metric: string,
  of: string,
  text: { readonly what: string; readonly meaning: string; readonly action: string },
): readonly AlertRule[] {
  const { what, meaning, action } = text
  const common = {
    value: { kind: 'ratio', metric, of },
    fires: 'below',
    forMs: MINUTE_MS,
    meaning,
    action,
  } as const
  return [
    {
      ...common,
      name: `Holdfast${name}Low`,
      severity: 'warning',
      threshold: 0.3,
      clearsAt: 0.33,
      summary: `Less than 30 % of the ${what} of the data directory's file system is available`,
    },
    {
      ...common,
      name: `Holdfast${name}Critical`,
      severity: 'critical',
      threshold: 0.1,
      clearsAt: 0.12,
      summary: `Less than 10 % of the ${what} of the data directory's file system is available`,
    },
  ]
}
