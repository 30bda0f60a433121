/** A node's answer to a client's health probe (docs/internals/design/client-health.md). It travels as JSON. */

/** On a slow link, a write of this size delays the reads behind it for long enough to fail a probe. */
export const LARGE_WRITE_BYTES: number = 256 * 1024

export type HealthReport = {
  /** The groups, including the control group, that the node cannot serve now. */
  readonly unserved: readonly number[]
  /** The data groups that the node leads. If two nodes claim a group, the higher term is current. */
  readonly leads: readonly (readonly [group: number, term: number])[]
  /** The node is passing a large write to its peers, which may be the only reason for `unserved`. Absent before release 0.12. */
  readonly isTransferring?: boolean
  readonly dataGroupCount: number
  /** The group that owns all key slots. Null if several groups share them. */
  readonly keyGroup: number | null
}
