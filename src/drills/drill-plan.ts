/** The names and settings of the drills, and the measurements of a failover drill. */

/** The summary of each fault drill, in the order of `drill all`. */
export const FAULT_DRILLS = {
  corruption: "flip bits in a table file on the leader's disk",
  'full-disk': "fill the leader's disk",
  'slow-disk': "slow down the syncs of the leader's disk",
  'hung-disk': "hang the leader's disk",
  partition: 'cut the leader off from its peers',
  'lost-connection': "silently drop the application's connections",
  'wrong-clock': "set a single node's clock ahead, and correct it",
  'dead-node': 'kill the leader, and replace it with a new node',
} as const

export type FaultDrillName = keyof typeof FAULT_DRILLS

/** `maxPause` is in milliseconds. */
export type FaultDrillFlags = { readonly maxPause: number; readonly json?: true }

/** The summary of each recovery drill, in the default order. A quarantined engine stays on the disk, so its drill is the last. */
export const RECOVERY_DRILLS = {
  outage: 'a follower is down for a while',
  'outage-new-leader': 'the same, and it returns to another leader',
  'rolling-restart': 'each node restarts in turn',
  replacement: 'a new node replaces a dead follower',
  'interrupted-replacement': 'the same, with a leader change and a restart of the new node',
  'lost-sender': "the same without writes, and the copy's sender is killed",
  'corrupt-block': "bits flip in a table file on a follower's disk",
} as const

export type RecoveryDrillName = keyof typeof RECOVERY_DRILLS

/** Only the outage drills have `outageMs`. */
export type RecoveryStep = { readonly drill: RecoveryDrillName; readonly outageMs?: number }

export const DEFAULT_VALUE_BYTES = 1_000

/** `data` and `valueSize` are in bytes, and `writes` per second. */
export type RecoveryDrillFlags = FaultDrillFlags & {
  readonly data: number
  readonly valueSize?: number
  readonly writes: number
  readonly dir?: string
}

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

/**
 * The time of each failover phase, in milliseconds since the fault. Phases that do not apply to the kind of standby are
 * absent.
 */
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
    /** The time from restarting or resuming the failed node until it has fully rejoined the cluster. */
    readonly rejoinMs?: number
  }
