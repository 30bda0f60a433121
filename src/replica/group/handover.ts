/**
 * Gives up a replica's leadership: on request, when its disk is slow (disk-watch.ts), or when a component stalls (stall.ts). A
 * leader stays if no other voter could be elected.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Logger } from '../../env/logger.ts'
import type { Raft } from '../../raft/raft.ts'
import { canElect, LeadershipTransfer, quorumNeedsSnapshot } from '../common/leadership.ts'
import type { GroupLogHistory } from '../log/group-log-history.ts'
import type { GroupHooks } from './group-parts.ts'

/** A leader with a slow disk repeats a failed transfer after this many election timeouts. Each attempt holds its writes for one. */
const TRANSFER_RETRY_TIMEOUTS = 4

/** The part of the replica that a handover uses. */
type Replica = {
  readonly id: GroupId
  readonly raft: Raft
  readonly history: GroupLogHistory
  readonly isLeader: boolean
  isDiskSlowOn(peer: ReplicaId): boolean
}

type Context = Pick<GroupHooks, 'isFit' | 'schedule'> & {
  readonly logger: Logger
  readonly electionTicks: number
  /** The number of ticks that the replica has had. */
  readonly ticks: () => number
}

export class Handover {
  readonly #replica: Replica
  readonly #context: Context
  readonly #transfer: LeadershipTransfer
  #nextTransferTick = 0

  constructor(replica: Replica, context: Context) {
    this.#replica = replica
    this.#context = context
    this.#transfer = new LeadershipTransfer(replica.raft, 2 * context.electionTicks)
  }

  /** See `Group.handOver`. */
  offer(): boolean {
    const replica = this.#replica
    if (!replica.isLeader || this.#isIrreplaceable) return false
    const successor = this.#transfer.next(this.#context.ticks(), (voter) => replica.isDiskSlowOn(voter))
    const isOffered = successor !== null && replica.raft.transferLeadership(successor)
    this.#context.schedule()
    return isOffered
  }

  /** See `Group.resign`. */
  resign(): boolean {
    if (this.#isIrreplaceable) return false
    this.#replica.raft.resign()
    this.#context.schedule()
    return true
  }

  /** Call on every tick while the local disk is slow. */
  onSlowDisk(): void {
    const { ticks, electionTicks } = this.#context
    if (ticks() >= this.#nextTransferTick && this.offer())
      this.#nextTransferTick = ticks() + TRANSFER_RETRY_TIMEOUTS * electionTicks
  }

  /** `what` describes the stall for the log. */
  onStall(what: string): void {
    const { id, raft, history, isLeader } = this.#replica
    // A report can follow a comparison with the peers, which takes a round trip.
    if (!isLeader) return
    const { logger, isFit } = this.#context
    if (!isFit() && quorumNeedsSnapshot(raft, history)) {
      // Step down: this leader cannot send the snapshot that a follower needs, and its heartbeats keep that follower from voting
      // for a replica that can.
      this.resign()
      logger.warning(`${what} for too long; stepping down`, { group: id })
    } else if (this.offer()) {
      logger.warning(`${what} for too long; transferring leadership`, { group: id })
    }
  }

  /**
   * Whether this replica must stay leader: no election can succeed without the voters that are under repair, and it is
   * healthy enough to repair them.
   */
  get #isIrreplaceable(): boolean {
    return this.#context.isFit() && !canElect(this.#replica.raft)
  }
}
