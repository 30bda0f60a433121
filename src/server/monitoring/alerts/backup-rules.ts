/** The alerts about backups and the log archive, which alert-rules.ts includes in its table. */
import type { AlertRule } from './alert-rule.ts'

const SECOND_MS = 1_000

/** `doctor` reports these with their details. */
export const STORE_ALERTS = {
  lost: 'HoldfastBackupsLost',
  unreadable: 'HoldfastBackupStoreUnreadable',
} as const

export const BACKUP_RULES: readonly AlertRule[] = [
  {
    name: 'HoldfastBackupFailed',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_backup_failed' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The last backup attempt on this node failed',
    meaning: 'Existing backups are unchanged. A scheduled backup is retried after five minutes.',
    action: 'Run `holdfast backup status` for the cause and remedy.',
  },
  {
    name: 'HoldfastBackupDamaged',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_backup_newest_damaged' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The newest backup cannot be restored',
    meaning:
      'An object of the newest backup, or of the archive after it, is missing or corrupt. The cluster is taking another backup, which clears the alert.',
    action: 'Run `holdfast backup status` for the object, and to see that the new backup makes progress.',
  },
  {
    name: STORE_ALERTS.lost,
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_backup_lost' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'Earlier backups are gone from the store',
    meaning:
      'Something other than retention or `holdfast backup delete` has removed backups, so their states cannot be restored. A new backup does not clear the alert.',
    action:
      'Run `holdfast backup status` for the name of a lost backup. Put the backups back, or accept the loss with `holdfast backup delete --force NAME`.',
  },
  {
    name: STORE_ALERTS.unreadable,
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_backup_store_unreadable' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The stored backups cannot be read',
    meaning: 'The store is missing, refuses the node or does not respond. A restore would probably fail too.',
    action: 'Run `holdfast backup status` for the cause.',
  },
  {
    name: 'HoldfastBackupStoreLostData',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_backup_recent_damage' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'Backup objects were found missing or corrupt within the last day',
    meaning: 'The backups that need those objects cannot be restored. Later backups do not need them.',
    action:
      'Check the location for a lifecycle rule, another writer or a failing disk. `holdfast backup list` marks the damaged backups, and deleting them clears the alert.',
  },
  {
    name: 'HoldfastBackupProofOverdue',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_backup_proof_overdue_seconds' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 120 * SECOND_MS,
    summary: 'The newest backup has objects that were not read within `backup-keep`',
    meaning:
      'The node cannot read the store, or not fast enough. The value is the age of the proof in seconds.',
    action: 'Run `holdfast backup status` for the cause. If it shows none, raise `backup-keep`.',
  },
  {
    name: 'HoldfastBackupHistoryAmbiguous',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_backup_rival_histories' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'The backup location holds diverging histories of this cluster',
    meaning:
      'A copy, a rollback or a restore has other writes than this cluster. A restore needs `--cluster`, and so may a promotion.',
    action:
      'Run `holdfast backup history`. Give a test copy its own `backup-to`, and remove the unwanted history with `holdfast backup delete --force`.',
  },
  {
    name: 'HoldfastArchiveLagging',
    severity: 'critical',
    value: { kind: 'metric', metric: 'holdfast_archive_lag_seconds' },
    fires: 'above',
    threshold: 60,
    clearsAt: 30,
    forMs: 30 * SECOND_MS,
    unit: 'duration',
    summary: 'Writes older than {} cannot be restored from the archive',
    meaning:
      'The object store is failing, a group is unavailable, slots are moving, or the archive is waiting for a backup. The cluster serves normally.',
    action:
      'Run `holdfast backup status` on the control leader for the cause, and check that it has `archive-interval` too.',
  },
  {
    name: 'HoldfastArchiveGap',
    severity: 'warning',
    value: { kind: 'metric', metric: 'holdfast_archive_recent_gap' },
    fires: 'above',
    threshold: 0,
    clearsAt: 0,
    forMs: 0,
    summary: 'A gap was recorded in the log archive within the last hour',
    meaning:
      'No point in time within the gap can be restored. The node has started a backup, which makes later times restorable.',
    action: 'Run `holdfast backup history` for the gap and its cause.',
  },
]
