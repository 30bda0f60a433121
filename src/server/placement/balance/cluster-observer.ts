/**
 * Turns the nodes' reports into the planner's view of the cluster. One instance serves one term of the control leader.
 *
 * Failure model: a node counts as unreachable only while no reporting node has a connection to it, so one broken link cannot
 * get a node declared dead. Only observed time counts: a new leader starts every timer at zero, and a stall of this process
 * adds at most one round.
 */
import type { GroupId, ReplicaId } from '../../../base/ids.ts'
import type { ClusterView, GroupView, NodeView } from '../../../state/cluster/balance-plan.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import { pendingChanges } from '../../../state/cluster/pending-changes.ts'
import type { NodeReport } from './balance-exchange.ts'
import type { BalanceOptions } from './balance-options.ts'

export const ROUND_MS = 500
const REPORT_TTL_MS = 4 * ROUND_MS
/**
 * A node that is unreachable for this long counts as down, and its learners are replaced. It exceeds the duration of a
 * restart.
 */
const DOWN_MS = 15_000

export class ClusterObserver {
  readonly #options: BalanceOptions
  readonly #reports = new Map<ReplicaId, { readonly report: NodeReport; readonly atMs: number }>()
  #unreachableMs = new Map<ReplicaId, number>()
  #lastMs: number | null = null
  #situation = ''
  #quietMs = 0

  constructor(options: BalanceOptions) {
    this.#options = options
  }

  record(node: ReplicaId, report: NodeReport, nowMs: number): void {
    this.#reports.set(node, { report, atMs: nowMs })
  }

  /** How long each unreachable node has been unreachable. */
  get unreachableMs(): ReadonlyMap<ReplicaId, number> {
    return this.#unreachableMs
  }

  /** Call once a round. */
  observe(catalog: Catalog, nowMs: number): ClusterView {
    const elapsedMs = Math.min(nowMs - (this.#lastMs ?? nowMs), 2 * ROUND_MS)
    this.#lastMs = nowMs
    for (const [node, { atMs }] of this.#reports) if (nowMs - atMs > REPORT_TTL_MS) this.#reports.delete(node)
    const alive = new Set([...this.#reports].flatMap(([node, { report }]) => [node, ...report.connected]))
    const members = catalog.nodes.map(({ replicaId }) => replicaId)
    const before = this.#unreachableMs
    const missing = members.filter((node) => !alive.has(node))
    this.#unreachableMs = new Map(missing.map((node) => [node, (before.get(node) ?? -elapsedMs) + elapsedMs]))
    // Gateway-only nodes come and go with the load, and must not hold up balancing.
    const holders = catalog.nodes.filter(({ isGatewayOnly }) => isGatewayOnly !== true)
    const up = holders.map(({ replicaId }) => replicaId).filter((node) => alive.has(node))
    const situation = JSON.stringify([up, catalog.nextReplicaMove, pendingChanges(catalog)])
    this.#quietMs = situation === this.#situation ? this.#quietMs + elapsedMs : 0
    this.#situation = situation
    return {
      nodes: new Map(members.map((node) => [node, this.#nodeView(node)])),
      groups: this.#groupViews(),
      isQuiet: this.#quietMs >= this.#options.intervalMs,
    }
  }

  #nodeView(node: ReplicaId): NodeView {
    const {
      availableBytes = null,
      isDiskFull = false,
      isDiskSlow = false,
    } = this.#reports.get(node)?.report ?? {}
    return { liveness: this.#liveness(this.#unreachableMs.get(node)), availableBytes, isDiskFull, isDiskSlow }
  }

  #liveness(unreachableMs: number | undefined): NodeView['liveness'] {
    if (unreachableMs === undefined) return 'up'
    if (unreachableMs >= this.#options.deadNodeMs) return 'dead'
    return unreachableMs >= DOWN_MS ? 'down' : 'unreachable'
  }

  /** If two nodes both report that they lead a group, the report with the higher term is used. */
  #groupViews(): ReadonlyMap<GroupId, GroupView> {
    const led = [...this.#reports.values()].flatMap(({ report }) => report.led)
    return new Map(led.sort((left, right) => left.term - right.term).map((view) => [view.group, view]))
  }
}
