/**
 * Measures whether one replica has caught up with its leader.
 *
 * A follower's own commit index says nothing about its lag: while it waits for a snapshot, it has applied every entry that
 * it knows to be committed. So the replica asks the leader for a read index, which every release answers, and times how long
 * it takes to persist and apply that index. A lag measured in time does not depend on the write rate, and two thresholds
 * keep the result from flapping.
 */
import type { LogIndex } from '../../base/log-entry.ts'
import type { Clock } from '../../env/clock.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'

/** A replica that has caught up may lag this many times longer than one that is catching up. */
const LAG_TOLERANCE = 5

type Target = { readonly index: LogIndex; readonly askedMs: number }

/** Whether the replica has both persisted and applied the entry at `index`. */
export function hasReached({ raft }: AnyGroup, index: LogIndex): boolean {
  return raft.appliedIndex >= index && raft.status().persistedIndex >= index
}

export class CatchUp {
  readonly #group: AnyGroup
  readonly #clock: Clock
  readonly #withinMs: number
  #target: Target | null = null
  #askedMs = Number.NEGATIVE_INFINITY
  /** The replica has every entry that was committed before this time. */
  #confirmedMs = Number.NEGATIVE_INFINITY
  #leaderSeenMs: number
  #isCaughtUp = false
  #hasCaughtUp = false

  /** `withinMs`: the replica has caught up once it reaches a read index this soon after asking for it. */
  constructor(group: AnyGroup, clock: Clock, withinMs: number) {
    this.#group = group
    this.#clock = clock
    this.#withinMs = withinMs
    this.#leaderSeenMs = clock.monotonicMs()
  }

  get isCaughtUp(): boolean {
    return this.#isCaughtUp
  }

  /** Whether the replica has caught up at any time since it was opened. */
  get hasCaughtUp(): boolean {
    return this.#hasCaughtUp
  }

  /** Requests the next read index from the leader when one is due. */
  probe(): void {
    const askedMs = this.#clock.monotonicMs()
    const isDue = !this.#isCaughtUp || askedMs - this.#askedMs >= this.#withinMs
    if (!isDue || this.#target !== null || this.#leadsAlone) return
    this.#askedMs = askedMs
    this.#group.askReadIndex((index) => {
      this.#target ??= { index, askedMs }
    })
  }

  /** `outlastsLeader`: the replica counts as caught up while its group has no leader to measure against. */
  update(outlastsLeader: boolean): void {
    const { raft } = this.#group
    const nowMs = this.#clock.monotonicMs()
    const lagMsMax = LAG_TOLERANCE * this.#withinMs
    if (raft.leader !== null) this.#leaderSeenMs = nowMs
    const leaderlessMs = nowMs - this.#leaderSeenMs
    if (this.#leadsAlone) {
      if (this.#isCaughtUp || raft.termAt(raft.appliedIndex) === raft.term) this.#confirm(nowMs, nowMs)
    } else if (this.#target !== null && hasReached(this.#group, this.#target.index)) {
      this.#confirm(this.#target.askedMs, nowMs)
      this.#target = null
    }
    if (raft.leader === null && outlastsLeader) {
      // A node that has just started first gives an existing leader time to reach it.
      if (this.#isCaughtUp || leaderlessMs > lagMsMax) this.#confirm(nowMs, nowMs)
    } else if (leaderlessMs > this.#withinMs || nowMs - this.#confirmedMs > lagMsMax) this.#isCaughtUp = false
  }

  get #leadsAlone(): boolean {
    return this.#group.isLeader && this.#group.isSoleVoter
  }

  #confirm(askedMs: number, nowMs: number): void {
    this.#confirmedMs = Math.max(this.#confirmedMs, askedMs)
    if (nowMs - askedMs <= this.#withinMs) this.#isCaughtUp = true
    this.#hasCaughtUp ||= this.#isCaughtUp
  }
}
