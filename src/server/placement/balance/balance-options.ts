/** The settings of automatic balancing. The control leader's settings apply to the whole cluster. */
import type { BalancePolicy } from '../../../state/cluster/balance-plan.ts'

export type BalanceOptions = BalancePolicy & {
  /** How long a node must be unreachable before its replicas are rebuilt elsewhere. */
  readonly deadNodeMs: number
  /** The quiet period before each move that only improves the balance. */
  readonly intervalMs: number
}

export const BALANCE_DEFAULTS: BalanceOptions = {
  mode: 'full',
  rebuildsMax: 2,
  deadNodeMs: 600_000,
  intervalMs: 10_000,
}
