/** The origin of a backup history. Both the control group and the manifests record it. */

/** The history that another one branched from, when the branch was first recorded, and why. */
export type HistoryParent = {
  readonly id: string
  readonly timeMs: number
  readonly reason: string
  /** Set by `restore-if-empty`: the histories that this one replaces, each with the time of its last write before the restore. */
  readonly replaces?: Readonly<Record<string, number>>
}
