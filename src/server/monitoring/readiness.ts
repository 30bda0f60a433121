/**
 * Decides whether this node is ready: every replica that the catalog assigns to it is a caught-up voter
 * (docs/operations/restarts.md). The control group needs only a caught-up learner on nodes that do not vote in it.
 *
 * Three cases do not make a node unready, because they can affect all nodes at once and a load balancer would then drop them all:
 *
 * - The control group has no leader. Key commands need only their data group.
 * - A replica is assigned to a node that was already ready, as when another node is removed. It counts once it has caught up.
 * - Replicas that had caught up fall behind, and no other node is ready either (shared-lag.ts).
 *
 * `holdfast cluster can-stop` makes none of these exceptions.
 */

import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../../base/ids.ts'
import type { Timer } from '../../env/clock.ts'
import { startPeriodicTask } from '../../env/periodic-task.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import type { Catalog } from '../../state/cluster/catalog.ts'
import { assignedReplicas } from '../../state/cluster/replica-moves.ts'
import { groupsOf } from '../../state/cluster/replicas.ts'
import type { LocalNode } from '../control/local-node.ts'
import { CatchUp } from './catch-up.ts'
import type { UnreadyReplica } from './node-status.ts'
import { SharedLag } from './shared-lag.ts'

const POLL_MS = 100
const CATCH_UP_MS_MIN = 1_000
/** The catch-up time limit is at least this many election timeouts, so that it outlasts an election. */
const CATCH_UP_ELECTION_TIMEOUTS = 4
const NOT_CAUGHT_UP = 'the replica has not caught up with the leader'

type ReadinessNode = Pick<
  LocalNode,
  'world' | 'self' | 'cluster' | 'transport' | 'host' | 'control' | 'groupHere'
> & {
  readonly options: { readonly electionTimeoutMs: number }
}

export class Readiness {
  readonly #node: ReadinessNode
  readonly #sharedLag: SharedLag
  /** Keyed by replica object, so that a reopened replica starts again as not caught up. */
  readonly #catchUps = new WeakMap<AnyGroup, CatchUp>()
  /** The assigned groups whose replica here has been ready. Null until the node is ready for the first time. */
  #counted: ReadonlySet<GroupId> | null = null
  #timer: Timer | null = null

  constructor(node: ReadinessNode) {
    this.#node = node
    this.#sharedLag = new SharedLag(node)
  }

  start(): void {
    this.#timer = startPeriodicTask(this.#node.world.clock, POLL_MS, () => {
      this.unreadyReplicas()
      for (const group of this.#node.host?.groups.values() ?? []) this.#catchUpOf(group).probe()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  unreadyReplicas(): readonly UnreadyReplica[] {
    const { self, cluster } = this.#node
    const { catalog } = cluster
    if (self === null || catalog === null)
      return [{ gid: CONTROL_GROUP, reason: 'the catalog is not loaded', isIncoming: false }]
    for (const group of this.#node.host?.groups.values() ?? [])
      this.#catchUpOf(group).update(group.id === CONTROL_GROUP && this.#reachesData(catalog))
    const assigned = [CONTROL_GROUP, ...groupsOf(catalog, self)]
    const counted = this.#counted
    const unready = assigned.flatMap((gid) => {
      const reason = this.#findReason(catalog, gid, self)
      return reason === null ? [] : [{ gid, reason, isIncoming: counted?.has(gid) === false }]
    })
    if (counted !== null || unready.length === 0) {
      const incoming = unready.filter(({ isIncoming }) => isIncoming).map(({ gid }) => gid)
      this.#counted = new Set(assigned.filter((gid) => !incoming.includes(gid)))
    }
    return this.#markSharedLag(unready)
  }

  #markSharedLag(unready: readonly UnreadyReplica[]): readonly UnreadyReplica[] {
    const hasFallenBehind = ({ gid, reason }: UnreadyReplica): boolean =>
      reason === NOT_CAUGHT_UP && this.#catchUpOf(this.#node.groupHere(gid) as AnyGroup).hasCaughtUp
    const counted = unready.filter(({ isIncoming }) => !isIncoming)
    const isLagging = this.#counted !== null && counted.every(hasFallenBehind)
    const isShared = this.#sharedLag.update(
      counted.length === 0 ? 'ready' : isLagging ? 'lagging' : 'unready',
    )
    return isShared ? unready.map((one) => (one.isIncoming ? one : { ...one, isLagShared: true })) : unready
  }

  #findReason(catalog: Catalog, gid: GroupId, self: ReplicaId): string | null {
    const group = this.#node.groupHere(gid)
    if (group === null) return 'the replica has not been created yet'
    const { raft, health } = group
    if (health.kind !== 'healthy' && !group.servesReads) return `the replica is unavailable: ${health.reason}`
    if (raft.isRepairing) return 'the replica is repairing its log and does not vote yet'
    if (!this.#catchUpOf(group).isCaughtUp) return raft.leader === null ? 'no leader is known' : NOT_CAUGHT_UP
    if (gid === CONTROL_GROUP && this.#counted !== null) return null
    // An older catalog may lack an assignment.
    if (gid === CONTROL_GROUP && raft.leader !== null && this.#node.control?.isCatalogCurrent !== true)
      return 'the catalog is not current yet'
    if (!assignedReplicas(catalog, gid).includes(self)) return null
    // After a restart, only a leader can tell the replica how much of its log is committed.
    const { voters, votersOutgoing } = raft.membershipAt(raft.leader === null ? raft.lastIndex : raft.commit)
    // Until a joint configuration ends, the group also needs a majority of its earlier voters.
    const isVoter = voters.includes(self) && (votersOutgoing.length === 0 || votersOutgoing.includes(self))
    return isVoter ? null : 'the replica is not a voter yet'
  }

  /**
   * Whether this node reaches a majority of some data group. This distinguishes a control group outage from the isolation of
   * this node.
   */
  #reachesData({ groups }: Catalog): boolean {
    const { self, transport } = this.#node
    return groups.some(
      ({ replicas }) =>
        replicas.filter((replica) => replica === self || transport.isConnected(replica)).length >
        replicas.length / 2,
    )
  }

  #catchUpOf(group: AnyGroup): CatchUp {
    let catchUp = this.#catchUps.get(group)
    if (catchUp === undefined) {
      const { world, options } = this.#node
      const withinMs = Math.max(CATCH_UP_MS_MIN, CATCH_UP_ELECTION_TIMEOUTS * options.electionTimeoutMs)
      catchUp = new CatchUp(group, world.clock, withinMs)
      this.#catchUps.set(group, catchUp)
    }
    return catchUp
  }
}
