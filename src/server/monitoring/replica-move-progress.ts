/**
 * Measures, on a group's leader, how long each incoming replica has made no progress. Progress is an acknowledged snapshot
 * chunk or log entry. The measurement starts at the first sample, and again on a new leader, so it errs on the short side.
 */
import type { GroupId, NodeId, ReplicaId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import type { Catalog } from '../../state/cluster/catalog.ts'
import { movesInProgress } from '../../state/cluster/replica-moves.ts'
import { isWarming, type Warmth } from '../common/warmth.ts'
import { isCaughtUp, wantedMembers } from '../control/membership-reconciler.ts'
import type { VoterWarmUp } from '../control/voter-warm-up.ts'

/** A replica that the catalog assigns to a node and that does not vote yet. */
export type ReplicaMoveStatus = {
  readonly group: GroupId
  /** Null unless balancing started the move of a data replica. */
  readonly from: NodeId | null
  readonly to: NodeId
  /** Acknowledged bytes of the snapshot in transfer; null if there is none. */
  readonly snapshotBytes: number | null
  readonly stalledMs: number
  /** The replica's views, while its promotion waits for them. */
  readonly views?: Warmth
}

export class ReplicaMoveProgress {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #warmUp: VoterWarmUp
  /** When each current position (group, term, target, match index and snapshot bytes) was first sampled. */
  #sinceMs = new Map<string, number>()

  constructor(clock: Pick<Clock, 'monotonicMs'>, warmUp: VoterWarmUp) {
    this.#warmUp = warmUp
    this.#clock = clock
  }

  /** Records a sample and returns the moves of the groups that this node leads. */
  sample(groups: Iterable<AnyGroup>, catalog: Catalog): readonly ReplicaMoveStatus[] {
    const nowMs = this.#clock.monotonicMs()
    const previous = this.#sinceMs
    this.#sinceMs = new Map()
    const nameOf = (replica: ReplicaId | undefined): NodeId | null =>
      catalog.nodes.find(({ replicaId }) => replicaId === replica)?.nodeId ?? null
    const moves: ReplicaMoveStatus[] = []
    for (const group of groups) {
      if (!group.isLeader) continue
      const status = group.raft.status()
      const { voters } = status.membership
      const targets = wantedMembers(catalog, group.id).voters.filter((one) => !voters.includes(one))
      const retiring = catalog.groups.filter((one) => one.group === group.id).flatMap(movesInProgress)
      const isAnyBehind = targets.some((target) => !isCaughtUp(status, target))
      for (const target of targets) {
        const to = nameOf(target)
        if (to === null) continue
        const snapshotBytes = group.snapshotBytesSentTo(target)
        const position = [
          group.id,
          status.term,
          target,
          status.progress?.get(target)?.match,
          snapshotBytes,
        ].join()
        // Moving replicas are promoted together, so one that has caught up and waits for the others does not count as stalled.
        const isWaiting = isAnyBehind && isCaughtUp(status, target)
        const views = this.#warmUp.warmthOf(group, target)
        const sinceMs =
          isWaiting || (views !== null && isWarming(views)) ? nowMs : (previous.get(position) ?? nowMs)
        this.#sinceMs.set(position, sinceMs)
        const from = nameOf(retiring.find(({ successor }) => successor === target)?.replica)
        moves.push({
          group: group.id,
          from,
          to,
          snapshotBytes,
          stalledMs: Math.round(nowMs - sinceMs),
          ...(views && { views }),
        })
      }
    }
    return moves
  }
}
