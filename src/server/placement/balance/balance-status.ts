/** The state of automatic balancing, as `/status` shows it. The control leader computes it and sends it to every node. */
import type { NodeId } from '../../../base/ids.ts'
import type { BalancingMode } from '../../../state/cluster/balance-plan.ts'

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
  /** How long the node has been unreachable, as observed by the current control leader. */
  readonly forMs: number
  /** The number of replicas still assigned to the node, including its control group replica if that is a voter. */
  readonly replicas: number
  /** The time until the node's replicas are rebuilt elsewhere. Null if it has none, or if rebuilding is off or paused. */
  readonly rebuildInMs: number | null
}
