/**
 * The kinds, frequency and severity of a seed's faults. They are drawn per seed, so that most seeds have a few kinds and
 * some have all (swarm testing). Bursts of faults (storms) alternate with quiet periods, so that each storm has new data to
 * put at risk.
 */
import { PREVIOUS_RELEASE } from '../cluster/releases.ts'
import type { SimRandom } from '../world/random.ts'

const FAULT_KINDS = [
  'kill',
  'powerLoss',
  'powerLossOfAll',
  'gracefulStop',
  'freeze',
  'restartLoop',
  'crashPoint',
  'partition',
  'oneWayPartition',
  'partialPartition',
  'ringPartition',
  'bridgePartition',
  'isolateLeader',
  'halfDeafLeader',
  'leaderRelay',
  'leftBehind',
  'flapping',
  'clog',
  'reset',
  'halfOpen',
  'refuseConnections',
  'slowLink',
  'throttledLink',
  'corruptLink',
  'frameFaults',
  'replayConnection',
  'foreignPeer',
  'slowDisk',
  'stalledDisk',
  'slowEngine',
  'diskError',
  'diskFull',
  'engineError',
  'clockJump',
  'clockStrobe',
  'clockStall',
  'corruptLog',
  'corruptIdentity',
  'corruptEngine',
  'lostWrite',
  'misread',
  'loseEngine',
  'wipe',
] as const
/** The additional kinds are drawn separately, or requested explicitly: see seed-plan.ts. */
export type FaultKind =
  | (typeof FAULT_KINDS)[number]
  | 'addressChange'
  | 'rollback'
  | 'oldRelease'
  | 'rollingUpgrade'
  | 'rollingRestart'
  | 'clockLeap'
  | 'secondLoss'
  | 'chainInterruption'

export type FaultPlan = {
  /** The weights of the enabled kinds. Empty for a seed without faults. */
  readonly weights: ReadonlyMap<FaultKind, number>
  /** The longest pause between two faults of one storm. */
  readonly pauseMsMax: number
  readonly stormMsMax: number
  readonly quietMsMax: number
  readonly durationMsMax: number
  readonly downMsMax: number
  readonly clockJumpMsMax: number
  /** Faults begin at once, not only after the cluster has formed. */
  readonly disturbsFormation: boolean
  /** Late in the run a majority loses its data. The cluster then need not serve, but must give no wrong answer. */
  readonly losesMajority: boolean
  /** The nemesis stops after this many faults. Used to shrink a failing run. */
  readonly faultsMax: number
  /** The release from which a rolling upgrade starts, identified by the newest cluster version that it supports. */
  readonly previousRelease: number
}

const CLOCK_KINDS: readonly FaultKind[] = ['clockJump', 'clockStrobe', 'clockStall']
const MAJORITY_LOSS_SHARE = 0.05
const FAULTLESS_SHARE = 0.03

export function drawFaultPlan(random: SimRandom): FaultPlan {
  const share = random.pick([0.1, 0.3, 0.6])
  const weights = new Map<FaultKind, number>()
  for (const kind of FAULT_KINDS) if (random.chance(share)) weights.set(kind, random.between(1, 10))
  if (weights.size === 0) weights.set('kill', 1)
  if (random.chance(FAULTLESS_SHARE)) weights.clear()
  const hasClockFaults = CLOCK_KINDS.some((kind) => weights.has(kind))
  return {
    weights,
    pauseMsMax: random.pick([500, 2_000, 6_000]),
    stormMsMax: random.pick([5_000, 20_000]),
    quietMsMax: random.pick([3_000, 10_000]),
    // The longest faults outlast the timeouts of gateways and clients.
    durationMsMax: random.pick([200, 1_000, 1_000, 4_000, 15_000]),
    downMsMax: random.pick([50, 1_000, 4_000]),
    clockJumpMsMax: hasClockFaults ? random.pick([50, 600, 5_000]) : 0,
    disturbsFormation: random.chance(0.2),
    losesMajority: random.chance(MAJORITY_LOSS_SHARE),
    previousRelease: PREVIOUS_RELEASE,
    faultsMax: Number.POSITIVE_INFINITY,
  }
}

/** Adds a kind to the plan, weighted to make up about a third of all faults. */
export function withFault(plan: FaultPlan, kind: FaultKind): FaultPlan {
  return { ...plan, weights: new Map(plan.weights).set(kind, 1 + (sumOfWeights(plan) >> 1)) }
}

function sumOfWeights(plan: FaultPlan): number {
  let sum = 0
  for (const weight of plan.weights.values()) sum += weight
  return sum
}

/** Null: this seed has no faults. */
export function drawKind(plan: FaultPlan, random: SimRandom): FaultKind | null {
  const sum = sumOfWeights(plan)
  if (sum === 0) return null
  let drawn = random.below(sum)
  for (const [kind, weight] of plan.weights) {
    drawn -= weight
    if (drawn < 0) return kind
  }
  throw new Error('weights do not add up')
}
