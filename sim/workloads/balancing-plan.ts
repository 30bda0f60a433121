/** Automatic balancing in a random seed. The dead-node timeout is so short that ordinary faults move replicas away and back. */
import type { BalanceOptions } from '../../src/server/placement/balance/balance-options.ts'
import type { SimRandom } from '../world/random.ts'

export type BalancingPlan = {
  readonly options: BalanceOptions
  /** The zone of each node; empty if the cluster has no zones. */
  readonly zones: readonly string[]
}

/** The probability that a seed with a spare node enables balancing. */
const BALANCING_SHARE = 0.5

export function drawBalancing(random: SimRandom, nodes: number, isWanted?: boolean): BalancingPlan | null {
  const isDrawn = random.chance(BALANCING_SHARE)
  if (nodes <= 3 || !(isWanted ?? isDrawn)) return null
  const options = {
    mode: 'full',
    deadNodeMs: random.pick([1_000, 1_000, 3_000]),
    intervalMs: random.pick([500, 2_000]),
    rebuildsMax: random.pick([1, 2, 8]),
  } as const
  const zones = random.chance(0.3) ? Array.from({ length: nodes }, () => random.pick(['a', 'b', 'c'])) : []
  return { options, zones }
}
