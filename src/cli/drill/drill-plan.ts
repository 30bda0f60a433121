/** The plan and the measurements of a failover drill. */

export const TARGETS = ['data-leader', 'control-leader', 'gateway'] as const
export const FAULTS = ['kill', 'stop', 'freeze'] as const
export const STANDBYS = ['hot', 'warm', 'cold', 'follow'] as const

export type Standby = (typeof STANDBYS)[number]

export type DrillPlan = {
  readonly target: (typeof TARGETS)[number]
  readonly fault: (typeof FAULTS)[number]
  readonly standby: Standby | 'all'
  readonly rounds: number
  readonly keys: number
  readonly vectors: number
  readonly json?: true
}

/** Milliseconds since the fault. A phase that a standby does not have is absent. */
export type Phases = {
  /** A survivor stopped following the failed leader. */
  readonly detectedMs?: number
  /** Every group that the failed node led has a new leader. */
  readonly electedMs?: number
  readonly restoredMs?: number
  /** The replacement process serves. */
  readonly startedMs?: number
}

export type Traffic = {
  /** The longest time without a completed request. */
  readonly keyGapMs: number
  readonly insertGapMs: number
  readonly searchGapMs: number
  readonly requests: number
  /** Attempts that failed or timed out, and were repeated. */
  readonly retries: number
  readonly failed: number
}

export type Audit = { readonly lostWrites: number; readonly doubledWrites: number }

export type Round = Phases &
  Traffic &
  Audit & {
    readonly node: string
    /** The groups that the node led; 0 is the control group. */
    readonly ledGroups: readonly number[]
    /** From the restart or thaw of the failed node until the cluster is whole again. */
    readonly rejoinMs?: number
  }
