/**
 * Assembles the dashboard's state on request. Nothing runs while no page is open, and all open pages share one collection
 * round, so their number does not change the load on the peers.
 *
 * Failure model: a peer that does not answer is shown as unreachable. No step needs a quorum.
 */
import { LATENCY_BOUNDS_SECONDS } from '../../base/operation-latencies.ts'
import type { DashboardState } from '../../dashboard/state.ts'
import type { NodeStatus } from '../monitoring/node-status.ts'
import type { CollectionParts } from '../vector/service/call.ts'
import type { NodeContext } from '../wiring/node-context.ts'
import { clusterViews } from './cluster-views.ts'
import { Inventory } from './inventory.ts'
import { type NodeReport, requestReport, serveReports, trafficOf } from './node-reports.ts'

const REUSE_MS = 500

export class DashboardService {
  readonly #node: NodeContext
  readonly #status: () => NodeStatus
  readonly #inventory: Inventory
  #latest: Promise<DashboardState> | null = null
  #reusableUntilMs = 0

  constructor(node: NodeContext, collections: CollectionParts, status: () => NodeStatus) {
    this.#node = node
    this.#status = status
    this.#inventory = new Inventory(collections)
    serveReports(node.transport, () => this.#ownReport())
  }

  state(): Promise<DashboardState> {
    const { clock } = this.#node.world
    if (this.#latest === null || clock.monotonicMs() >= this.#reusableUntilMs) {
      this.#reusableUntilMs = Number.POSITIVE_INFINITY
      this.#latest = this.#collect().finally(() => {
        this.#reusableUntilMs = clock.monotonicMs() + REUSE_MS
      })
    }
    return this.#latest
  }

  async #collect(): Promise<DashboardState> {
    const { transport, world, cluster, self } = this.#node
    const { catalog } = cluster
    const own = this.#ownReport()
    const peers = (catalog?.nodes ?? []).filter(({ replicaId }) => replicaId !== self)
    const reports = await Promise.all(
      peers.map(
        async ({ nodeId, replicaId }) =>
          [nodeId, await requestReport(transport, world.clock, replicaId)] as const,
      ),
    )
    const { nodeId, clusterId, upgrade, changes } = own.status
    return {
      timeMs: world.clock.wallMs(),
      servedBy: nodeId,
      clusterId,
      clusterVersion: upgrade?.clusterVersion ?? null,
      changes,
      ...clusterViews(own.status, catalog, new Map([[nodeId, own], ...reports])),
      ...this.#inventory.read(),
      latencyBoundsMs: LATENCY_BOUNDS_SECONDS.map((seconds) => seconds * 1_000),
    }
  }

  #ownReport(): NodeReport {
    return {
      status: this.#status(),
      traffic: trafficOf(this.#node.world.measurements.latencies),
      memoryBytes: this.#node.options.residentMemoryBytes?.() ?? null,
    }
  }
}
