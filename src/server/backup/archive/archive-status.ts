/** The state of the log archive as plain data, for `/status`, `backup status`, the metrics and the dashboard. */

export type ArchiveStatus = {
  readonly intervalMs: number
  /** This node leads the control group, and so archives for the cluster. The fields below describe its work. */
  readonly isArchiver: boolean
  /** Every write acknowledged before this time can be restored. Null if unknown. */
  readonly restorableUntilMs: number | null
  /**
   * The age of the oldest write that no restore point covers, as of the last round; 0 if there is none. On a node that is
   * not the archiver, it is how long the archiver's next round is overdue while this node has unarchived entries.
   */
  readonly lagMs: number
  /** Why the last round produced no usable restore point. */
  readonly problem: string | null
  /** The latest gap that this process recorded. */
  readonly gap: { readonly timeMs: number; readonly reason: string } | null
  /** Whether this process recorded a gap within the last hour. */
  readonly hasRecentGap: boolean
  readonly gaps: number
  readonly objects: number
  readonly storedBytes: number
  /** The size of the entries on this node that are not known to be archived. */
  readonly unarchivedBytes: number
}
