/**
 * Decides which replica moves next, from the catalog and what the control leader has observed. Pure.
 *
 * In order of priority it replaces a move's target node that cannot catch up, rebuilds a replica of a dead node, spreads a
 * group over more zones, and evens out the replica counts. The last two kinds of move never reduce the number of zones that
 * a group spans, and each decreases a bounded quantity, so balancing terminates.
 */
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../base/ids.ts'
import type { Catalog, NodeRecord } from './catalog.ts'
import { pendingChanges } from './pending-changes.ts'
import { assignedReplicas, type ReplicaMove, retirementsOf } from './replica-moves.ts'
import { dataNodes, groupsOf } from './replicas.ts'

/** `repair` only rebuilds the replicas of dead nodes. */
export const BALANCING_MODES = ['full', 'repair', 'off'] as const
export type BalancingMode = (typeof BALANCING_MODES)[number]

export type NodeView = {
  /**
   * `unreachable`: briefly out of contact. `down`: unreachable for longer than a restart takes. `dead`: unreachable beyond
   * the dead-node timeout.
   */
  readonly liveness: 'up' | 'unreachable' | 'down' | 'dead'
  /** Null: the node has not reported, or its storage is unhealthy. */
  readonly availableBytes: number | null
  readonly isDiskFull: boolean
  /** The node's disk is much slower than those of its peers. */
  readonly isDiskSlow?: boolean
}

/** The state of a group, as reported by its leader. */
export type GroupView = {
  readonly leader: ReplicaId
  /** During a membership change, the voters before and after it. */
  readonly voters: readonly ReplicaId[]
  /** The other voters that are caught up and may lead. */
  readonly successors: readonly ReplicaId[]
  /**
   * The other voters that are caught up, including those that may not lead because their disk is slow. A leader on a release
   * before 0.9 omits this field, and lists all of them as `successors`.
   */
  readonly caughtUp?: readonly ReplicaId[]
  readonly dataBytes: number
}

export type ClusterView = {
  readonly nodes: ReadonlyMap<ReplicaId, NodeView>
  /** The state of each group whose leader is known. */
  readonly groups: ReadonlyMap<GroupId, GroupView>
  /** No node has joined or left, and no move has run, for the balance interval. */
  readonly isQuiet: boolean
}

export type BalancePolicy = { readonly mode: BalancingMode; readonly rebuildsMax: number }

export type MoveCause = 'stalled target' | 'dead node' | 'zones' | 'replica count'

export type BalancePlan =
  | { readonly kind: 'move'; readonly move: ReplicaMove; readonly cause: MoveCause }
  | { readonly kind: 'moving' | 'waiting'; readonly reason: string }
  | { readonly kind: 'balanced' }

type RatedMove = {
  readonly move: ReplicaMove
  /** How many zones the group gains; negative if it loses one. */
  readonly zoneGain: number
  /** The target and another replica both have slow disks, so every commit would wait for one of them. */
  readonly pairsSlowDisks: boolean
}

/**
 * The free space that a target node needs, as a multiple of the group's data size: the snapshot is staged first, and
 * compaction may copy it once more.
 */
const SPACE_FACTOR = 2
const UNKNOWN_NODE: NodeView = { liveness: 'unreachable', availableBytes: null, isDiskFull: false }

export function planReplicaMove(catalog: Catalog, view: ClusterView, policy: BalancePolicy): BalancePlan {
  const placement = new Placement(catalog, view)
  const retarget = replaceStalledTarget(placement)
  if (retarget !== null) return retarget
  if (policy.mode === 'off') return { kind: 'balanced' }
  const holders = placement.nodes.filter((node) => placement.isUp(node) || placement.holdsAny(node))
  const missing = holders.filter((node) => !placement.isUp(node))
  if (2 * missing.length >= holders.length)
    return waiting(
      `${missing.length} of ${holders.length} data nodes are unreachable, which suggests a partition`,
    )
  const rebuild = rebuildDeadReplica(placement, policy.rebuildsMax)
  if (rebuild !== null) return rebuild
  if (placement.incomingCount > 0) return { kind: 'moving', reason: 'a new replica is catching up' }
  const [absent] = missing
  if (absent !== undefined) return waiting(`${placement.nameOf(absent)} is unreachable`)
  if (policy.mode === 'repair') return { kind: 'balanced' }
  return balance(placement)
}

/** The catalog and the observed cluster state, indexed for the planner's lookups. */
class Placement {
  readonly catalog: Catalog
  readonly view: ClusterView
  readonly nodes: readonly ReplicaId[]
  /** The groups to plan for, starting with the control group. Omits groups that their bootstrap node has not yet created. */
  readonly groups: readonly GroupId[]
  readonly #records: ReadonlyMap<ReplicaId, NodeRecord>
  readonly #loads: ReadonlyMap<ReplicaId, number>
  /** The live data nodes. */
  readonly #emptiestFirst: readonly ReplicaId[]

  constructor(catalog: Catalog, view: ClusterView) {
    this.catalog = catalog
    this.view = view
    this.#records = new Map(catalog.nodes.map((node) => [node.replicaId, node]))
    this.nodes = dataNodes(catalog).map(({ replicaId }) => replicaId)
    const created = catalog.groups.filter(({ founding }) => founding?.isMade !== false)
    this.groups = [CONTROL_GROUP, ...created.map(({ group }) => group)]
    this.#loads = new Map(this.nodes.map((node) => [node, groupsOf(catalog, node).length]))
    this.#emptiestFirst = this.nodes
      .filter((node) => this.isUp(node))
      .sort((left, right) => this.load(left) - this.load(right))
  }

  /** The number of groups that are copying data to a live node. */
  get incomingCount(): number {
    return this.groups.filter((group) => this.incoming(group).some((node) => this.isUp(node))).length
  }

  node(node: ReplicaId): NodeView {
    return this.view.nodes.get(node) ?? UNKNOWN_NODE
  }

  isUp(node: ReplicaId): boolean {
    return this.node(node).liveness === 'up'
  }

  nameOf(node: ReplicaId): string {
    return this.#records.get(node)?.nodeId ?? `replica-${node}`
  }

  load(node: ReplicaId): number {
    return this.#loads.get(node) ?? 0
  }

  holdsAny(node: ReplicaId): boolean {
    return this.load(node) > 0 || this.replicas(CONTROL_GROUP).includes(node)
  }

  replicas(group: GroupId): readonly ReplicaId[] {
    return assignedReplicas(this.catalog, group)
  }

  /** The nodes that are assigned to the group but are not yet voters. */
  incoming(group: GroupId): readonly ReplicaId[] {
    const voters = this.view.groups.get(group)?.voters
    return voters === undefined ? [] : this.replicas(group).filter((node) => !voters.includes(node))
  }

  /**
   * The best move for one replica: the target that spreads the group over the most zones. Ties go to a node that does not
   * give the group a second slow disk, and then to the node with the fewest replicas.
   */
  bestMove(group: GroupId, from: ReplicaId): RatedMove | undefined {
    const zoneOf = (node: ReplicaId): string | undefined => this.#records.get(node)?.zone
    const replicas = this.replicas(group)
    const others = replicas.filter((node) => node !== from)
    const otherZones = others.map(zoneOf)
    const isSlow = (node: ReplicaId): boolean => this.node(node).isDiskSlow === true
    const pairsSlowDisks = (node: ReplicaId): boolean => isSlow(node) && others.some(isSlow)
    const addsZone = (node: ReplicaId): number => Number(!otherZones.includes(zoneOf(node)))
    const neededBytes = SPACE_FACTOR * (this.view.groups.get(group)?.dataBytes ?? 0)
    const retiring = this.catalog.groups.find((one) => one.group === group)?.retiring ?? []
    const targets = this.#emptiestFirst.filter(
      (to) =>
        !replicas.includes(to) &&
        !retiring.some(({ replica }) => replica === to) &&
        (this.node(to).availableBytes ?? -1) >= neededBytes,
    )
    const [to] = targets.sort(
      (left, right) =>
        addsZone(right) - addsZone(left) || Number(pairsSlowDisks(left)) - Number(pairsSlowDisks(right)),
    )
    return to === undefined
      ? undefined
      : {
          move: { group, from, to },
          zoneGain: addsZone(to) - addsZone(from),
          pairsSlowDisks: pairsSlowDisks(to),
        }
  }
}

/**
 * Replaces a learner that is down or has a full disk, which would otherwise block its move, or a node's removal,
 * indefinitely.
 */
function replaceStalledTarget(placement: Placement): BalancePlan | null {
  const { catalog, view } = placement
  for (const group of placement.groups) {
    for (const from of placement.incoming(group)) {
      const { liveness, isDiskFull } = placement.node(from)
      if (liveness !== 'down' && liveness !== 'dead' && !isDiskFull) continue
      // Prefer reverting the move: a source node that is still a voter has all the data, so nothing needs to be copied.
      const source = view.groups
        .get(group)
        ?.voters.find(
          (voter) =>
            placement.nodes.includes(voter) &&
            placement.isUp(voter) &&
            !placement.replicas(group).includes(voter) &&
            !retirementsOf(catalog, voter).some((one) => one.group === group && one.isRemoved),
        )
      const move = source === undefined ? placement.bestMove(group, from)?.move : { group, from, to: source }
      if (move !== undefined) return { kind: 'move', move, cause: 'stalled target' }
    }
  }
  return null
}

/** Null: no replica is assigned to a dead node. */
function rebuildDeadReplica(placement: Placement, rebuildsMax: number): BalancePlan | null {
  const { incomingCount } = placement
  let obstacle: BalancePlan | null = null
  for (const group of placement.groups) {
    const from = placement.replicas(group).find((node) => placement.node(node).liveness === 'dead')
    if (from === undefined) continue
    const name = placement.nameOf(from)
    const isBusy =
      incomingCount >= rebuildsMax || placement.incoming(group).some((one) => placement.isUp(one))
    const move = placement.bestMove(group, from)?.move
    if (!placement.view.groups.has(group))
      obstacle ??= waiting(`group ${group} has no leader to rebuild the replica of ${name} from`)
    else if (move === undefined)
      obstacle ??= waiting(`no node can take the replica of group ${group} from ${name}; add a node`)
    else if (isBusy) obstacle = { kind: 'moving', reason: `rebuilding the replicas of ${name}` }
    else return { kind: 'move', move, cause: 'dead node' }
  }
  return obstacle
}

/** Plans a balancing move, but only while every node that holds a replica is up and no other change is in progress. */
function balance(placement: Placement): BalancePlan {
  const { catalog, view } = placement
  if (catalog.moves.length > 0) return waiting('slots are migrating')
  const [change] = pendingChanges(catalog)
  if (change !== undefined) return { kind: 'moving', reason: 'a membership change is in progress' }
  const leaderless = placement.groups.find((group) => !view.groups.has(group))
  if (leaderless !== undefined) return waiting(`group ${leaderless} has no leader`)
  const sourceLoad = ({ move }: RatedMove): number => placement.load(move.from) - placement.load(move.to)
  const leads = ({ move }: RatedMove): number => Number(view.groups.get(move.group)?.leader === move.from)
  const evensLoad = (one: RatedMove): boolean =>
    one.move.group !== CONTROL_GROUP && sourceLoad(one) >= 2 && !one.pairsSlowDisks
  const [best] = placement.groups
    .flatMap((group) => placement.replicas(group).flatMap((from) => placement.bestMove(group, from) ?? []))
    .filter((one) => one.zoneGain > 0 || (one.zoneGain === 0 && evensLoad(one)))
    .sort(
      (left, right) =>
        right.zoneGain - left.zoneGain || sourceLoad(right) - sourceLoad(left) || leads(left) - leads(right),
    )
  if (best === undefined) return unusableTarget(placement) ?? { kind: 'balanced' }
  const { move, zoneGain } = best
  const { voters, successors, caughtUp = successors } = view.groups.get(move.group) as GroupView
  // Wait for lagging voters, or the quorum during the membership change would depend on the newly added replica.
  if (caughtUp.length < voters.length - 1) return waiting(`a replica of group ${move.group} is lagging`)
  if (!view.isQuiet) return waiting('the balance interval has not passed since the last change')
  return { kind: 'move', move, cause: zoneGain > 0 ? 'zones' : 'replica count' }
}

/** Reports a live node that should receive replicas but cannot store them. Null if there is none. */
function unusableTarget(placement: Placement): BalancePlan | null {
  const most = Math.max(...placement.nodes.map((node) => placement.load(node)))
  const smallest = Math.min(
    ...placement.catalog.groups.map(({ group }) => placement.view.groups.get(group)?.dataBytes ?? 0),
  )
  for (const node of placement.nodes) {
    if (!placement.isUp(node) || most - placement.load(node) < 2) continue
    const name = placement.nameOf(node)
    if ((placement.node(node).availableBytes ?? -1) < SPACE_FACTOR * smallest)
      return waiting(`${name} lacks the disk space for another replica, or its storage is unhealthy`)
    if (retirementsOf(placement.catalog, node).length > 0)
      return waiting(`${name} is deleting moved replicas`)
  }
  return null
}

function waiting(reason: string): BalancePlan {
  return { kind: 'waiting', reason }
}
