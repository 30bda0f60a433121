/** A node's backup status as plain data, for `/status`, HOLDFAST.BACKUP STATUS and the metrics. */

import type { HistoryParent } from '../../../base/history-parent.ts'
import type { ArchiveStatus } from '../archive/archive-status.ts'
import type { Damage } from '../format/proof-record.ts'

export type BackupStatus = {
  readonly running: RunningBackup | null
  /** The latest backup that this process completed. */
  readonly last: FinishedBackup | null
  /** Set if the latest attempt failed. */
  readonly failure: FailedBackup | null
  /** Null if no backups are scheduled. */
  readonly schedule: BackupSchedule | null
  /** Present once this node has found that the cluster's history has a parent. */
  readonly history?: History
  /** On the control leader, the related histories that keep a restore from choosing this cluster's. Absent if there are none. */
  readonly rivalHistories?: readonly string[]
  /** On the control leader, once the scheduled location has a backup. Absent before release 0.11. */
  readonly proof?: ProofStatus
  /** Present on the control leader if it has a schedule. Only that node checks the scheduled location. Absent before release 0.13. */
  readonly runsSchedule?: true
  /** On the control leader, while the scheduled location lacks backups that nothing should have removed. */
  readonly loss?: BackupLoss
  /** The newest backup that this node has known in the scheduled location. It may be outdated on any node but the control leader. */
  readonly lastKnownBackup?: string
  /** Absent without `archive-interval`. */
  readonly archive?: ArchiveStatus
}

/** `backup` is the newest one that is known to be lost. */
export type BackupLoss = { readonly backup: string; readonly foundMs: number }

/** What is known about the stored objects that a restore of the present needs. */
export type ProofStatus = {
  /** The name of the newest backup. */
  readonly backup: string
  /** Since this time, every object of that backup has been read, and every archive object after it read or written. Null if one never was. */
  readonly provenMs: number | null
  /** The time since `provenMs`, or else since the last full backup. */
  readonly ageMs: number
  /** The age exceeds `backup-keep`. */
  readonly isOverdue: boolean
  /** The newest backup, or the archive after it, cannot be restored. */
  readonly isDamaged: boolean
  /** The number of retained backups that cannot be restored. */
  readonly damagedBackups: number
  /** The latest damage that was found in a retained backup or archive object. */
  readonly damage: Damage | null
  /** Whether that was within the last day. */
  readonly hasRecentDamage: boolean
  /** Why the node could not read the store at its last attempt. */
  readonly problem: string | null
}

export type History = {
  readonly id: string
  /** Whether the cluster has left the history that bears its own ID. */
  readonly isBranch: boolean
  readonly parent: HistoryParent | null
}

export type RunningBackup = {
  /** The number of this attempt, counted since the process started. */
  readonly attempt: number
  readonly location: string
  readonly startedMs: number
  readonly phase: 'reading' | 'writing' | 'verifying' | 'tidying'
  /** The number of records read so far. */
  readonly records: number
  readonly storedBytes: number
}

export type FinishedBackup = {
  readonly attempt: number
  readonly location: string
  readonly name: string
  readonly madeMs: number
  readonly tookMs: number
  readonly isFull: boolean
  /** Whether all groups were captured at one consistent cut. Absent before release 0.8. */
  readonly isConsistent?: boolean
  readonly records: number
  /** The bytes written by this backup alone. */
  readonly storedBytes: number
  /** The groups whose whole state it read. Absent before release 0.11. */
  readonly scannedGroups?: readonly number[]
  /** Present if it found the previous backup damaged, and is therefore full. */
  readonly damage?: string
  /** The older backups that it removed. */
  readonly removed: readonly string[]
  /** Set if the backup is valid but a later step failed. */
  readonly problem: string | null
}

export type FailedBackup = {
  /** The attempt number, or 0 if the failure occurred while checking whether a backup was due. */
  readonly attempt: number
  readonly location: string
  readonly failedMs: number
  readonly code: number
  readonly message: string
  readonly hint: string
}

export type BackupSchedule = {
  readonly location: string
  readonly intervalMs: number
  /** The duration of the shorter of the last two backups. Present on the control leader once it has taken two. */
  readonly durationMs?: number
  /** Present with `durationMs`. Exceeds `intervalMs` while slow backups lengthen the default interval. */
  readonly effectiveIntervalMs?: number
}
