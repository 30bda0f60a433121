/** The state of automatic balancing, as `/status` shows it. The control leader computes it and sends it to every node. */
import type { NodeId } from '../../base/ids.ts'
import type { BalancingMode } from '../../cluster/balance-plan.ts'

export type BalanceStatus = {
  /** `unknown`: this node has not heard from a control leader recently. */
  readonly state: 'balanced' | 'moving' | 'waiting' | 'paused' | 'off' | 'unknown'
  /** The balancer's current action, or the reason that it waits. */
  readonly detail: string | null
  readonly mode: BalancingMode
  readonly unreachable: readonly UnreachableNode[]
}

export type UnreachableNode = {
  readonly nodeId: NodeId
  /** As far as the present control leader has observed. */
  readonly forMs: number
  /** The replicas still assigned to it, its vote in the control group included. */
  readonly replicas: number
  /** Until they are rebuilt elsewhere; null if there are none, or rebuilding is off or paused. */
  readonly rebuildInMs: number | null
}
