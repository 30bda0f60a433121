/**
 * The control leader's part of balancing, for one term: it plans the next replica move or leadership transfer each round.
 *
 * Failure model: it stores nothing. A move is a command of the control group, so a leader in a partitioned minority cannot
 * start one, and the next leader finds it in the catalog.
 */
import { backoff } from '../../../base/backoff.ts'
import { CONTROL_GROUP, type ReplicaId } from '../../../base/ids.ts'
import type { Logger } from '../../../env/logger.ts'
import { type BalancePlan, type ClusterView, planReplicaMove } from '../../../state/cluster/balance-plan.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import type { ClusterCommand } from '../../../state/cluster/cluster-machine.ts'
import { type LeaderTransfer, planLeaderTransfer } from '../../../state/cluster/leader-plan.ts'
import { assignedReplicas, nextReplicaMove } from '../../../state/cluster/replica-moves.ts'
import { dataNodes, groupsOf } from '../../../state/cluster/replicas.ts'
import type { BalanceRequest } from './balance-exchange.ts'
import type { BalanceOptions } from './balance-options.ts'
import type { BalanceStatus, UnreachableNode } from './balance-status.ts'
import { ClusterObserver } from './cluster-observer.ts'

/**
 * The delay before the first leadership transfer and between transfers. It lets the node reports reflect the previous
 * transfer.
 */
const TRANSFER_PAUSE_MS = 2_000
/** The initial backoff before another leadership transfer to a node that did not keep the last one. It doubles each time. */
const REFUSED_MS_MIN = 10_000
const REFUSED_MS_MAX = 600_000

export type BalancerSources = {
  readonly options: BalanceOptions
  readonly logger: Logger
  /** Resolves with whether the control group accepted the command. */
  readonly submit: (command: ClusterCommand) => Promise<boolean>
}

export class Balancer {
  readonly term: number
  readonly observer: ClusterObserver
  readonly #sources: BalancerSources
  readonly #refusals = new Map<ReplicaId, { readonly count: number; readonly untilMs: number }>()
  #lastTransfer: LeaderTransfer | null = null
  #nextTransferMs: number | null = null
  #isSubmitting = false

  constructor(term: number, sources: BalancerSources) {
    this.term = term
    this.#sources = sources
    this.observer = new ClusterObserver(sources.options)
  }

  /** Returns what to send to the nodes. */
  runRound(catalog: Catalog, nowMs: number): BalanceRequest {
    const { options } = this.#sources
    const view = this.observer.observe(catalog, nowMs)
    const isPaused = catalog.isBalancingPaused === true
    const mode = isPaused ? 'off' : options.mode
    const plan = planReplicaMove(catalog, view, { ...options, mode })
    if (plan.kind === 'move') void this.#start(catalog, plan)
    // Where every node holds every group, each node knows all leaders and balances its own.
    const balancesLeaders = mode === 'full' && dataNodes(catalog).length > catalog.replicationFactor
    const needed = balancesLeaders ? this.#planTransfer(catalog, view, nowMs) : null
    const isDue = needed !== null && nowMs >= (this.#nextTransferMs ?? nowMs)
    if (isDue) {
      this.#lastTransfer = needed
      this.#nextTransferMs = nowMs + TRANSFER_PAUSE_MS
    }
    const progress =
      mode === 'off'
        ? ({ state: isPaused ? 'paused' : 'off', detail: null } as const)
        : describe(plan, needed)
    const unreachable = this.#unreachable(catalog, mode !== 'off')
    return {
      status: { ...progress, mode: options.mode, unreachable },
      balancesLeaders,
      transfer: isDue ? needed : null,
      slowDisks: [...view.nodes].flatMap(([node, { isDiskSlow }]) => (isDiskSlow === true ? node : [])),
    }
  }

  async #start(catalog: Catalog, { move, cause }: BalancePlan & { readonly kind: 'move' }): Promise<void> {
    if (this.#isSubmitting) return
    this.#isSubmitting = true
    const isAccepted = await this.#sources.submit({
      kind: 'moveReplica',
      move: nextReplicaMove(catalog),
      ...move,
    })
    this.#isSubmitting = false
    if (!isAccepted) return
    const [from, to] = [move.from, move.to].map(
      (id) => catalog.nodes.find(({ replicaId }) => replicaId === id)?.nodeId,
    )
    const level = cause === 'dead node' || cause === 'stalled target' ? 'warning' : 'info'
    this.#sources.logger[level]('moving a replica', { group: move.group, from, to, cause })
  }

  #planTransfer(catalog: Catalog, view: ClusterView, nowMs: number): LeaderTransfer | null {
    this.#nextTransferMs ??= nowMs + TRANSFER_PAUSE_MS
    const last = this.#lastTransfer
    if (last !== null && nowMs >= this.#nextTransferMs) {
      this.#lastTransfer = null
      const count = this.#refusals.get(last.to)?.count ?? 0
      const untilMs = nowMs + backoff(REFUSED_MS_MIN, REFUSED_MS_MAX, count)
      if (view.groups.get(last.group)?.leader === last.to) this.#refusals.delete(last.to)
      else this.#refusals.set(last.to, { count: count + 1, untilMs })
    }
    return planLeaderTransfer(
      view.groups,
      (node, group) =>
        assignedReplicas(catalog, group).includes(node) &&
        (view.nodes.get(node)?.availableBytes ?? null) !== null &&
        (this.#refusals.get(node)?.untilMs ?? nowMs) <= nowMs,
    )
  }

  #unreachable(catalog: Catalog, rebuilds: boolean): readonly UnreachableNode[] {
    return catalog.nodes.flatMap(({ nodeId, replicaId }) => {
      const forMs = this.observer.unreachableMs.get(replicaId)
      if (forMs === undefined) return []
      const votes = Number(assignedReplicas(catalog, CONTROL_GROUP).includes(replicaId))
      const replicas = groupsOf(catalog, replicaId).length + votes
      const leftMs = Math.round(Math.max(0, this.#sources.options.deadNodeMs - forMs))
      return [
        { nodeId, forMs: Math.round(forMs), replicas, rebuildInMs: rebuilds && replicas > 0 ? leftMs : null },
      ]
    })
  }
}

function describe(
  plan: BalancePlan,
  transfer: LeaderTransfer | null,
): Pick<BalanceStatus, 'state' | 'detail'> {
  if (plan.kind === 'move')
    return { state: 'moving', detail: `moving a replica of group ${plan.move.group} (${plan.cause})` }
  if (plan.kind !== 'balanced') return { state: plan.kind, detail: plan.reason }
  return transfer === null
    ? { state: 'balanced', detail: null }
    : { state: 'moving', detail: `transferring the leadership of group ${transfer.group}` }
}
