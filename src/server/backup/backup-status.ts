/** A node's backup status as plain data, for `/status`, HOLDFAST.BACKUP STATUS and the metrics. */

import type { HistoryParent } from '../../storage/backup/manifest.ts'
import type { ArchiveStatus } from '../archive/archive-status.ts'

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
  /** Absent without `archive-interval`. */
  readonly archive?: ArchiveStatus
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
