/**
 * Balances group leaders across nodes. A node that leads at least two more of their shared groups than another voter
 * transfers one to it.
 *
 * Each node decides for the groups that it leads, from its local replicas' view. If two nodes choose the same target at
 * once, the next round corrects it. Transfers to a node that does not keep the leadership (it is unfit, or short of
 * disk or memory) back off exponentially.
 */
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { AnyGroup } from '../../replica/group/group-factory.ts'
import { successorsOf } from './membership-reconciler.ts'

/**
 * The delay before a node's first transfer and between transfers, which lets the cluster stabilize after a start or a
 * failure.
 */
const PAUSE_MS = 2_000
/** The initial backoff for a node that did not keep a transferred leadership. It doubles each time. */
const REFUSED_MS_MIN = 10_000
const REFUSED_MS_MAX = 600_000

type MayLead = (node: ReplicaId, group: GroupId) => boolean
type Offer = { readonly to: ReplicaId; readonly group: GroupId; readonly atMs: number }
type Refusal = { readonly untilMs: number; readonly pauseMs: number }

export class LeadershipBalance {
  readonly #self: ReplicaId
  readonly #refusals = new Map<ReplicaId, Refusal>()
  #lastOffer: Offer | null = null
  #nextMs: number | null = null

  constructor(self: ReplicaId) {
    this.#self = self
  }

  /**
   * Transfers a leadership if one is due; call periodically. `groups` are the data groups. `mayLead` is false for a voter
   * that is leaving the group.
   */
  keep(groups: readonly AnyGroup[], mayLead: MayLead, nowMs: number): void {
    this.#nextMs ??= nowMs + PAUSE_MS
    if (groups.length < 2 || nowMs < this.#nextMs) return
    this.#nextMs = nowMs + PAUSE_MS
    this.#evaluate(groups, nowMs)
    const offer = this.#choose(groups, mayLead, nowMs)
    if (offer === null || !offer.group.raft.transferLeadership(offer.to)) return
    offer.group.schedule()
    this.#lastOffer = { to: offer.to, group: offer.group.id, atMs: nowMs }
  }

  #evaluate(groups: readonly AnyGroup[], nowMs: number): void {
    const last = this.#lastOffer
    if (last === null) return
    this.#lastOffer = null
    const group = groups.find(({ id }) => id === last.group)
    if (group?.raft.leader === last.to) this.#refusals.delete(last.to)
    else {
      const known = this.#refusals.get(last.to)
      const pauseMs = Math.min(REFUSED_MS_MAX, (known?.pauseMs ?? REFUSED_MS_MIN / 2) * 2)
      this.#refusals.set(last.to, { untilMs: nowMs + pauseMs, pauseMs })
    }
  }

  #choose(
    groups: readonly AnyGroup[],
    mayLead: MayLead,
    nowMs: number,
  ): { readonly group: AnyGroup; readonly to: ReplicaId } | null {
    for (const group of groups) {
      if (!group.isLeader) continue
      const to = successorsOf(group)
        .filter((voter) => mayLead(voter, group.id) && this.#excess(groups, voter) >= 2)
        .filter((voter) => (this.#refusals.get(voter)?.untilMs ?? 0) <= nowMs)
        .toSorted((left, right) => this.#excess(groups, right) - this.#excess(groups, left))[0]
      if (to !== undefined) return { group, to }
    }
    return null
  }
  /**
   * How many more groups this node leads than `voter`, among those in which both vote. The other groups that `voter` leads
   * are unknown here, and counting unshared groups would make two nodes transfer back and forth forever.
   */
  #excess(groups: readonly AnyGroup[], voter: ReplicaId): number {
    let excess = 0
    for (const { raft } of groups) {
      if (!raft.membershipAt(raft.lastIndex).voters.includes(voter)) continue
      if (raft.leader === this.#self) excess += 1
      else if (raft.leader === voter) excess -= 1
    }
    return excess
  }
}
