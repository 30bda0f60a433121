/** The progress and the findings of the scrub, as plain data for `/status`. */

/** Corruption that a scrub found. */
export type ScrubFinding = {
  readonly atMs: number
  /** The corrupt part, such as `identity`, `log` or `engine 1`. */
  readonly part: string
  readonly what: string
  /**
   * `replacing`: a copy from the leader replaces the data. `only-copy`: the readable data is copied to a new
   * engine; if any is lost, an operator must intervene.
   */
  readonly fate: 'repaired' | 'replacing' | 'only-copy'
}

export type ScrubStatus = {
  /** The part being scrubbed; null while the scrubber is idle. */
  readonly part: string | null
  /** The bytes scrubbed since the node started. */
  readonly bytes: number
  /** All data has been scrubbed at or after this time, in Unix milliseconds; null before the first full pass. */
  readonly lastPassMs: number | null
  /** The number of corruptions found since the node started. */
  readonly found: number
  /** The most recent findings. */
  readonly findings: readonly ScrubFinding[]
}
