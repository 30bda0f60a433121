/** A problem that `holdfast doctor` and the dashboard report, with its remedy. */

export type Finding = {
  readonly severity: 'critical' | 'warning'
  /** A node, a group, or the cluster. */
  readonly about: string
  readonly what: string
  readonly action: string
}
