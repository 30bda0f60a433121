/**
 * A node's part in automatic balancing (docs/operations/scaling.md). Every node reports to the control leader, carries out
 * leadership transfers and deletes replicas that have moved away. The control leader also runs the `Balancer`.
 */

import { CONTROL_GROUP, type ReplicaId } from '../../../base/ids.ts'
import type { Timer } from '../../../env/clock.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import { allVoters } from '../../../raft/membership.ts'
import { groupEngineName } from '../../../replica/lifecycle/open-group.ts'
import type { Catalog } from '../../../state/cluster/catalog.ts'
import type { ClusterCommand } from '../../../state/cluster/cluster-machine.ts'
import type { LocalNode } from '../../control/local-node.ts'
import { caughtUpVotersOf, successorsOf } from '../../control/membership-reconciler.ts'
import { askCluster } from '../../control/placement-control.ts'
import type { SpaceService } from '../../upkeep/space/space-service.ts'
import { type BalanceRequest, type NodeReport, requestReport, serveBalance } from './balance-exchange.ts'
import { BALANCE_DEFAULTS, type BalanceOptions } from './balance-options.ts'
import type { BalanceStatus } from './balance-status.ts'
import { Balancer } from './balancer.ts'
import { ROUND_MS } from './cluster-observer.ts'
import { deleteMovedReplicas } from './moved-replicas.ts'

/** How long a request from the control leader stays valid; long enough to cover an election. */
const REQUEST_TTL_MS = 5_000
/** The control leader repeats a request that has had no response for this long. */
const RESPONSE_TIMEOUT_MS = 3_000

type BalancedNode = Pick<
  LocalNode,
  | 'world'
  | 'self'
  | 'cluster'
  | 'transport'
  | 'host'
  | 'routers'
  | 'control'
  | 'logFailure'
  | 'isStopping'
  | 'groupHere'
> & {
  readonly options: { readonly balance?: BalanceOptions }
  /** The service writes the nodes that have a slow disk here. */
  slowDisks: readonly ReplicaId[]
}

export class BalanceService {
  readonly #node: BalancedNode
  readonly #space: SpaceService
  readonly #options: BalanceOptions
  /** When each outstanding report was requested. */
  readonly #askedMs = new Map<ReplicaId, number>()
  #heard: { readonly request: BalanceRequest; readonly atMs: number } | null = null
  #balancer: Balancer | null = null
  #task: Timer | null = null
  #isDeleting = false

  constructor(node: BalancedNode, space: SpaceService) {
    this.#node = node
    this.#space = space
    this.#options = node.options.balance ?? { ...BALANCE_DEFAULTS, mode: 'off' }
    serveBalance(node.transport, (request) => (this.#task === null ? null : this.#answer(request)))
  }

  /** Whether this node balances the leaders of its own groups: balancing is on, and the control leader does not do it. */
  get balancesOwnLeaders(): boolean {
    if (this.#node.cluster.catalog?.isBalancingPaused === true) return false
    if (this.#node.options.balance === undefined) return true
    const request = this.#recentRequest
    if (request === null) return this.#options.mode === 'full'
    return request.status.mode === 'full' && !request.balancesLeaders
  }

  start(): void {
    this.#task = startPeriodicTask(this.#node.world.clock, ROUND_MS, () => this.#runRound())
  }

  stop(): void {
    this.#task?.cancel()
    this.#task = null
  }

  status(): BalanceStatus {
    const none = { mode: this.#options.mode, unreachable: [] }
    return (
      this.#recentRequest?.status ?? {
        ...none,
        state: 'unknown',
        detail: 'no report from the control leader',
      }
    )
  }

  get #recentRequest(): BalanceRequest | null {
    const heard = this.#heard
    return heard !== null && this.#node.world.clock.monotonicMs() - heard.atMs < REQUEST_TTL_MS
      ? heard.request
      : null
  }

  #runRound(): void {
    const { cluster, control, world, isStopping } = this.#node
    const { catalog } = cluster
    if (catalog === null || isStopping) return
    if (catalog.nextReplicaMove !== undefined) void this.#deleteMovedReplicas(catalog)
    const group = this.#node.groupHere(CONTROL_GROUP)
    if (group?.isLeader !== true) {
      this.#balancer = null
      return
    }
    if (control?.isCatalogCurrent !== true) return
    if (this.#balancer?.term !== group.raft.term) {
      const submit = (command: ClusterCommand): Promise<boolean> => this.#submit(command)
      this.#balancer = new Balancer(group.raft.term, { options: this.#options, logger: world.logger, submit })
    }
    this.#lead(this.#balancer, catalog)
  }

  #lead(balancer: Balancer, catalog: Catalog): void {
    const { transport, world } = this.#node
    const self = this.#node.self as ReplicaId
    const nowMs = world.clock.monotonicMs()
    balancer.observer.record(self, this.#report(), nowMs)
    const request = balancer.runRound(catalog, nowMs)
    this.#execute(request)
    for (const { replicaId: peer } of catalog.nodes) {
      const isWaiting = nowMs - (this.#askedMs.get(peer) ?? Number.NEGATIVE_INFINITY) < RESPONSE_TIMEOUT_MS
      if (peer === self || isWaiting || !transport.isConnected(peer)) continue
      this.#askedMs.set(peer, nowMs)
      requestReport(transport, peer, request, (report) => {
        this.#askedMs.delete(peer)
        if (report !== null) balancer.observer.record(peer, report, world.clock.monotonicMs())
      })
    }
  }

  #answer(request: BalanceRequest): NodeReport {
    this.#execute(request)
    return this.#report()
  }

  #execute(request: BalanceRequest): void {
    this.#heard = { request, atMs: this.#node.world.clock.monotonicMs() }
    const { transfer, slowDisks = [] } = request
    this.#node.slowDisks = slowDisks
    if (transfer === null || transfer.from !== this.#node.self) return
    const group = this.#node.groupHere(transfer.group)
    if (group?.isLeader !== true || !successorsOf(group).includes(transfer.to)) return
    if (group.raft.transferLeadership(transfer.to)) group.schedule()
  }

  #report(): NodeReport {
    const { cluster, transport, host, logFailure, isStopping } = this.#node
    const { budget, shortage } = this.#space.monitor
    const isHealthy = shortage === null && logFailure === null && !isStopping
    const led = [...(host?.groups.values() ?? [])].filter((group) => group.isLeader)
    return {
      connected: cluster.members.filter((member) => transport.isConnected(member)),
      availableBytes: isHealthy ? Math.min(this.#space.availableForDataBytes, Number.MAX_SAFE_INTEGER) : null,
      isDiskFull: budget.shortage !== null,
      isDiskSlow: host?.isDiskSlow === true,
      led: led.map((group) => ({
        group: group.id,
        term: group.raft.term,
        leader: group.raft.id,
        voters: allVoters(group.raft.membershipAt(group.raft.lastIndex)),
        successors: successorsOf(group),
        caughtUp: caughtUpVotersOf(group),
        dataBytes: budget.latest?.engines.get(groupEngineName(group.id))?.dataBytes ?? 0,
      })),
    }
  }

  async #deleteMovedReplicas(catalog: Catalog): Promise<void> {
    const { self, host, routers } = this.#node
    if (this.#isDeleting || self === null || host === null) return
    this.#isDeleting = true
    const readCatalog = async (): Promise<Catalog | null> => {
      const reply = await askCluster(routers?.cluster ?? null, { kind: 'read' }, false)
      return reply.kind === 'catalog' ? reply.catalog : null
    }
    await deleteMovedReplicas(
      { self, host, readCatalog, submit: (command) => this.#submit(command) },
      catalog,
    )
    this.#isDeleting = false
  }

  async #submit(command: ClusterCommand): Promise<boolean> {
    return (await askCluster(this.#node.routers?.cluster ?? null, command, true)).kind === 'catalog'
  }
}
