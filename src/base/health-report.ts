/** A node's answer to a client's health probe (docs/internals/design/client-health.md). It travels as JSON. */

export type HealthReport = {
  /** The groups, including the control group, that the node cannot serve now. */
  readonly unserved: readonly number[]
  /** The data groups that the node leads. If two nodes claim a group, the higher term is current. */
  readonly leads: readonly (readonly [group: number, term: number])[]
  readonly dataGroupCount: number
  /** The group that owns all key slots. Null if several groups share them. */
  readonly keyGroup: number | null
}
