/** Client-facing descriptions of snapshots and restore jobs. The library returns these, and `--json` prints them. It imports nothing, because the library's public types include it. */

export type SnapshotInfo = {
  readonly id: number
  readonly name: string
  readonly description: string
  readonly database: string
  readonly collection: string
  /** A PENDING snapshot is durable in the cluster; a COMMITTED one is complete in the object store; a MISSING one is no longer there. */
  readonly state: 'PENDING' | 'COMMITTED' | 'MISSING'
  /** The cluster that this one was restored from, if that cluster can still delete the snapshot; otherwise null. */
  readonly inheritedFrom: string | null
  /** Percent exported. */
  readonly progress: number
  /** Why the export is failing; otherwise empty. */
  readonly problem: string
  /** Times are in milliseconds since 1970. */
  readonly createdMs: number
  /** Null while it is PENDING. */
  readonly storedBytes: number | null
  /** The URL from which another cluster can restore the snapshot. */
  readonly url: string
  readonly pins: readonly { readonly id: number; readonly expiresMs: number | null }[]
  /** Set if the table was dropped: when the snapshot will be deleted, unless it is pinned. */
  readonly expiresMs: number | null
}

export type SnapshotDetails = SnapshotInfo & { readonly partitions: readonly string[] }

export type RestoreState = 'Pending' | 'InProgress' | 'Completed' | 'Failed'

export type RestoreInfo = {
  readonly id: number
  /** The name of the snapshot or backup. */
  readonly source: string
  /** The database and table that the job restores into. */
  readonly database: string
  readonly collection: string
  readonly state: RestoreState
  /** Percent copied. */
  readonly progress: number
  /** Why the job failed, or why the export that it waits for is failing; otherwise empty. */
  readonly reason: string
  /** The number of copy tasks in each state. */
  readonly tasks: Readonly<Record<RestoreState, number>>
  readonly startedMs: number
  readonly elapsedMs: number
  /** Set once the job has replaced a table: the snapshot of that table which keeps the replaced rows. */
  readonly replacedSnapshot?: string
  /** What the restore leaves out: the table's references, and the outbox of a sharded table in a backup. */
  readonly warning?: string
}

export type GarbageReport = {
  readonly dryRun: boolean
  readonly location: string
  readonly referencedObjects: number
  readonly garbageObjects: number
  readonly garbageBytes: number
  /** The names of the first 1,000 garbage objects, relative to `location`. */
  readonly garbage: readonly string[]
}
