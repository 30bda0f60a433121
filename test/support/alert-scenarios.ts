/**
 * For every alert, a scenario in which it fires and resolves. It is run against the node's own evaluator and against
 * Prometheus, which must agree.
 *
 * The metric has its `good` value for two minutes, `bad` for eight, `nearlyGood` for two, and `good` again for two.
 */
import assert from 'node:assert/strict'
import type { Labels, Metric } from '../../src/server/common/metrics-text.ts'

export type AlertScenario = {
  readonly alert: string
  readonly metric: string
  readonly labels: Labels
  readonly good: number
  readonly bad: number
  /** A value that neither fires the alert nor resolves it. */
  readonly nearlyGood?: number
  /** Other series, which stay constant. */
  readonly others?: readonly Series[]
  /** The alert's labels, if they differ from those of the series. */
  readonly alertLabels?: Labels
}

export type Series = { readonly metric: string; readonly labels: Labels; readonly value: number }

export const STEP_SECONDS = 15
const MINUTE_STEPS = 60 / STEP_SECONDS
export const BAD_FROM = 2 * MINUTE_STEPS
export const NEARLY_GOOD_FROM = 10 * MINUTE_STEPS
export const GOOD_FROM = 12 * MINUTE_STEPS
export const STEPS = 14 * MINUTE_STEPS

const group = { group: '1' }
const otherGroup = { group: '2' }

export const ALERT_SCENARIOS: readonly AlertScenario[] = [
  {
    alert: 'HoldfastHighErrorRate',
    metric: 'holdfast_errors_per_minute',
    labels: { type: 'temporary' },
    good: 0,
    bad: 7,
    nearlyGood: 3,
    // Neither type exceeds the threshold, but their sum does.
    others: [{ metric: 'holdfast_errors_per_minute', labels: { type: 'network' }, value: 4 }],
    alertLabels: {},
  },
  {
    alert: 'HoldfastDataCorruption',
    metric: 'holdfast_errors_per_hour',
    labels: { type: 'corruption' },
    good: 0,
    bad: 1,
    others: [{ metric: 'holdfast_errors_per_hour', labels: { type: 'network' }, value: 500 }],
  },
  {
    alert: 'HoldfastCommittedWritesLost',
    metric: 'holdfast_stale_data_quarantined',
    labels: { cause: 'contradiction' },
    good: 0,
    bad: 1,
  },
  {
    alert: 'HoldfastNodeRolledBack',
    metric: 'holdfast_stale_data_quarantined',
    labels: { cause: 'rollback' },
    good: 0,
    bad: 1,
  },
  {
    alert: 'HoldfastRecoveryFailed',
    metric: 'holdfast_storage_state',
    labels: { state: 'degraded' },
    good: 0,
    bad: 1,
  },
  {
    alert: 'HoldfastRecoveryFailed',
    // Storage stays degraded, and the alert follows the progress of its repair.
    metric: 'holdfast_storage_repair_progressing',
    labels: {},
    good: 1,
    bad: 0,
    others: [{ metric: 'holdfast_storage_state', labels: { state: 'degraded' }, value: 1 }],
    alertLabels: { state: 'degraded' },
  },
  ...Object.entries({
    'disk-full': 'HoldfastRecoveryDiskFull',
    'history-lost': 'HoldfastRecoveryHistoryLost',
    outpaced: 'HoldfastRecoveryOutpaced',
    stalled: 'HoldfastRecoveryStalled',
  }).map(([obstacle, alert]) => ({
    alert,
    metric: 'holdfast_recovery_blocked',
    labels: { ...group, node: 'n2', obstacle },
    // The series does not exist while the recovery makes progress.
    good: Number.NaN,
    bad: 1,
  })),
  {
    alert: 'HoldfastStorageNeedsOperator',
    metric: 'holdfast_storage_state',
    labels: { state: 'needs-operator' },
    good: 0,
    bad: 1,
  },
  { alert: 'HoldfastNodeSaturated', metric: 'holdfast_slow_calls_per_minute', labels: {}, good: 0, bad: 600 },
  { alert: 'HoldfastPasswordMissing', metric: 'holdfast_password_missing', labels: {}, good: 0, bad: 1 },
  { alert: 'HoldfastBackupFailed', metric: 'holdfast_backup_failed', labels: {}, good: 0, bad: 1 },
  { alert: 'HoldfastBackupDamaged', metric: 'holdfast_backup_newest_damaged', labels: {}, good: 0, bad: 1 },
  { alert: 'HoldfastBackupsLost', metric: 'holdfast_backup_lost', labels: {}, good: 0, bad: 1 },
  {
    alert: 'HoldfastBackupStoreUnreadable',
    metric: 'holdfast_backup_store_unreadable',
    labels: {},
    good: 0,
    bad: 1,
  },
  {
    alert: 'HoldfastBackupStoreLostData',
    metric: 'holdfast_backup_recent_damage',
    labels: {},
    good: 0,
    bad: 1,
  },
  {
    alert: 'HoldfastBackupProofOverdue',
    metric: 'holdfast_backup_proof_overdue_seconds',
    labels: {},
    good: 0,
    bad: 700_000,
  },
  {
    alert: 'HoldfastBackupHistoryAmbiguous',
    metric: 'holdfast_backup_rival_histories',
    labels: {},
    good: 0,
    bad: 1,
  },
  { alert: 'HoldfastArchiveLagging', metric: 'holdfast_archive_lag_seconds', labels: {}, good: 5, bad: 90 },
  { alert: 'HoldfastArchiveGap', metric: 'holdfast_archive_recent_gap', labels: {}, good: 0, bad: 1 },
  {
    alert: 'HoldfastSnapshotStoreFailing',
    metric: 'holdfast_snapshot_store_failures',
    labels: {},
    good: 0,
    bad: 1,
  },
  { alert: 'HoldfastRestoreFailed', metric: 'holdfast_restore_recent_failures', labels: {}, good: 0, bad: 1 },
  {
    alert: 'HoldfastRestoreStuck',
    metric: 'holdfast_restore_stalled_seconds',
    labels: {},
    good: 0,
    bad: 180,
  },
  {
    alert: 'HoldfastNoLeader',
    metric: 'holdfast_group_has_leader',
    labels: group,
    good: 1,
    bad: 0,
    others: [{ metric: 'holdfast_group_has_leader', labels: otherGroup, value: 1 }],
  },
  {
    alert: 'HoldfastCommitStalled',
    metric: 'holdfast_group_commit_stalled_seconds',
    labels: group,
    good: 0,
    bad: 20,
  },
  {
    alert: 'HoldfastCrossGroupCalls',
    metric: 'holdfast_recent_cross_group_calls',
    labels: {},
    good: 0,
    bad: 3,
  },
  {
    alert: 'HoldfastSlotMoveStuck',
    metric: 'holdfast_slot_move_stalled_seconds',
    labels: {},
    good: 3,
    bad: 150,
  },
  {
    alert: 'HoldfastReplicaMoveStuck',
    metric: 'holdfast_replica_move_stalled_seconds',
    labels: {},
    good: 3,
    bad: 150,
  },
  { alert: 'HoldfastReplicaUnhealthy', metric: 'holdfast_group_healthy', labels: group, good: 1, bad: 0 },
  {
    alert: 'HoldfastNodeUnreachable',
    metric: 'holdfast_node_state',
    labels: { node: 'n2', state: 'unreachable' },
    // The series does not exist while the node is reachable.
    good: Number.NaN,
    bad: 1,
    others: [{ metric: 'holdfast_node_state', labels: { node: 'n1', state: 'serving' }, value: 1 }],
  },
  { alert: 'HoldfastClockSetBack', metric: 'holdfast_clock_offset_seconds', labels: {}, good: 0, bad: 7_200 },
  { alert: 'HoldfastSlowDisk', metric: 'holdfast_storage_slow_disk', labels: {}, good: 0, bad: 1 },
  {
    alert: 'HoldfastLogStalled',
    metric: 'holdfast_waiting_seconds',
    labels: { operation: 'log-append' },
    good: 0.01,
    bad: 8,
    nearlyGood: 2,
  },
  {
    alert: 'HoldfastEngineStalled',
    metric: 'holdfast_waiting_seconds',
    labels: { operation: 'engine-flush' },
    good: 0.5,
    bad: 31,
    nearlyGood: 29,
  },
  ...(
    [
      [
        'HoldfastCollectionMemoryHigh',
        'holdfast_collection_memory_bytes',
        'holdfast_collection_memory_limit_bytes',
      ],
      ['HoldfastOpenFilesHigh', 'process_open_fds', 'holdfast_client_limit_fds'],
    ] as const
  ).map(([alert, metric, limit]) => ({
    alert,
    metric,
    labels: {},
    good: 100,
    bad: 950,
    nearlyGood: 850,
    others: [{ metric: limit, labels: {}, value: 1_000 }],
  })),
  ...spaceScenarios('Disk', 'holdfast_storage_available_bytes', 'holdfast_storage_size_bytes', 100 * 2 ** 30),
  ...spaceScenarios('Inodes', 'holdfast_storage_free_inodes', 'holdfast_storage_inodes', 1_000_000),
  {
    alert: 'HoldfastReplicaLag',
    metric: 'holdfast_group_replica_lag_entries',
    labels: { ...group, node: 'n2' },
    good: 30,
    bad: 20_000,
    nearlyGood: 5_000,
    others: [{ metric: 'holdfast_group_replica_lag_entries', labels: { ...group, node: 'n1' }, value: 0 }],
  },
  {
    alert: 'HoldfastApplyLag',
    metric: 'holdfast_group_apply_lag_entries',
    labels: group,
    good: 900,
    bad: 50_000,
    nearlyGood: 2_000,
  },
  {
    alert: 'HoldfastScheduleFailing',
    metric: 'holdfast_queue_failing_schedules',
    labels: { queue: 'mail' },
    good: 0,
    bad: 1,
  },
  {
    alert: 'HoldfastQueueBacklog',
    metric: 'holdfast_queue_oldest_waiting_seconds',
    labels: { queue: 'mail' },
    good: 2,
    bad: 1_000,
    nearlyGood: 600,
  },
  {
    alert: 'HoldfastOutboxStalled',
    metric: 'holdfast_outbox_oldest_message_seconds',
    labels: {},
    good: 11,
    bad: 90,
    nearlyGood: 45,
  },
  {
    alert: 'HoldfastEventLoopDelay',
    metric: 'holdfast_event_loop_delay_seconds',
    labels: { quantile: '0.99' },
    good: 0.012,
    bad: 0.25,
    nearlyGood: 0.07,
    // One long event loop stall per minute does not fire the alert.
    others: [{ metric: 'holdfast_event_loop_delay_seconds', labels: { quantile: '1' }, value: 0.4 }],
  },
]

/**
 * Scenarios for two capacities. Below `cap`, the alert threshold is a fraction of the capacity; above it, the threshold is
 * an absolute amount.
 */
function spaceScenarios(name: string, metric: string, of: string, cap: number): readonly AlertScenario[] {
  return [cap / 10, cap * 10].flatMap((total) => {
    const size = Math.min(total, cap)
    const common = {
      metric,
      labels: {},
      good: size * 0.5,
      others: [{ metric: of, labels: {}, value: total }],
    }
    return [
      { ...common, alert: `Holdfast${name}Low`, bad: size * 0.25, nearlyGood: size * 0.32 },
      { ...common, alert: `Holdfast${name}Critical`, bad: size * 0.05, nearlyGood: size * 0.11 },
    ]
  })
}

export function valueAt({ good, bad, nearlyGood = good }: AlertScenario, step: number): number {
  if (step < BAD_FROM || step >= GOOD_FROM) return good
  return step < NEARLY_GOOD_FROM ? bad : nearlyGood
}

export function metricsAt(scenario: AlertScenario, step: number): readonly Metric[] {
  const { metric, labels, others = [] } = scenario
  const series = [{ metric, labels, value: valueAt(scenario, step) }, ...others]
  return toMetrics(series.filter(({ value }) => !Number.isNaN(value)))
}

export function toMetrics(series: readonly Series[]): readonly Metric[] {
  const byName = Map.groupBy(series, ({ metric }) => metric)
  assert(byName.size <= series.length)
  return [...byName].map(([name, samples]) => ({ name, kind: 'gauge', help: name, samples }))
}
