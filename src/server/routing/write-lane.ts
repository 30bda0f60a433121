/**
 * A lane is the queue of one client connection's writes to one group. It keeps them in order, although many are in flight
 * and any may be retried.
 *
 * A route is a group's leader in one term. Writes on one route are proposed in the order sent, and a term's entries
 * commit as a prefix: if one is lost, so are all later ones. So writes on the same route are pipelined, and a write
 * takes a different route only after all earlier ones are answered. If a write must be resent, later writes that are
 * not in flight wait for it.
 *
 * A route without a term only discovers the leader, so later writes wait for its response.
 */
import assert from 'node:assert/strict'
import type { GroupId, ReplicaId } from '../../base/ids.ts'

type Member = { readonly isDone: boolean; readonly group: GroupId; position: number }

/** Finished members are dropped in batches of this size. */
const COMPACT_AT = 1_024

export class WriteLane {
  /** In order. All members before `#head` are done. */
  #members: Member[] = []
  #head = 0
  /** Position of `#members[0]`. */
  #base = 0
  /** The position of the first member that is not in flight on the current route. */
  #next = 0
  #group: GroupId | null = null
  #to: ReplicaId | null = null
  #term = 0
  #isFollowed = false
  /** When the waiting writes are retried. Set by the router. */
  retryAtMs = 0

  add(member: Member): void {
    member.position = this.#base + this.#members.length
    this.#members.push(member)
  }

  isFirst(member: Member): boolean {
    return member.position === this.#base + this.#head
  }

  /**
   * Whether the member may be sent now. If so, it counts as in flight until it is `returned` or done. `isFollowed`: it
   * is streamed instead of forwarded with a session tag; the two paths are not ordered relative to each other.
   */
  admit(member: Member, to: ReplicaId, term: number, isFollowed: boolean): boolean {
    assert(!member.isDone)
    const first = this.#base + this.#head
    assert(member.position >= first)
    if (member.position === first) {
      this.#group = member.group
      this.#to = to
      this.#term = term
      this.#isFollowed = isFollowed
      this.#next = first + 1
      return true
    }
    const isSameTerm = term !== 0 && term === this.#term && to === this.#to
    const isSameRoute = isSameTerm && isFollowed === this.#isFollowed && member.group === this.#group
    if (!isSameRoute) return false
    while (this.#next < member.position && this.#isDone(this.#next)) this.#next += 1
    if (this.#next !== member.position) return false
    this.#next += 1
    return true
  }

  /** The member must be resent. Later members that are not in flight wait for it. */
  returned(member: Member): void {
    if (member.position < this.#next) this.#next = member.position
  }

  /** Call when a member is done. */
  settle(): void {
    while (this.#members[this.#head]?.isDone === true) this.#head += 1
    if (this.#head === this.#members.length || this.#head >= COMPACT_AT) {
      this.#members = this.#members.slice(this.#head)
      this.#base += this.#head
      this.#head = 0
    }
    this.#next = Math.max(this.#next, this.#base + this.#head)
  }

  #isDone(position: number): boolean {
    return (this.#members[position - this.#base] as Member).isDone
  }
}

/** One lane per group, because writes to different groups need not wait for each other. */
export class WriteLanes {
  readonly #lanes = new Map<GroupId, WriteLane>()
  #group: GroupId | null = null
  #lane: WriteLane | null = null

  of(group: GroupId): WriteLane {
    if (this.#group === group) return this.#lane as WriteLane
    const lane = this.#lanes.get(group) ?? new WriteLane()
    this.#lanes.set(group, lane)
    this.#group = group
    this.#lane = lane
    return lane
  }
}
