/** Detects leadership changes in a group and chooses the next leader. */
import type { ReplicaId } from '../../base/ids.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import { allMembers, type Membership } from '../../raft/membership.ts'
import { quorumValue } from '../../raft/quorum.ts'
import type { Raft } from '../../raft/raft.ts'

/** Whether a voter's disk is slow or hung. */
type IsSlow = (voter: ReplicaId) => boolean

/** Reports a change of role, term or leader once, however many steps it took. */
export class LeadershipWatch {
  readonly #raft: Raft
  #role = ''
  #term = -1
  #leader: ReplicaId | null = null

  constructor(raft: Raft) {
    this.#raft = raft
  }

  /** The role, term or leader has changed since the last `takeChange`. */
  get hasChanged(): boolean {
    const { role, term, leader } = this.#raft
    return role !== this.#role || term !== this.#term || leader !== this.#leader
  }

  /** Returns whether there was a change, and marks it as seen. */
  takeChange(): boolean {
    if (!this.hasChanged) return false
    const { role, term, leader } = this.#raft
    this.#role = role
    this.#term = term
    this.#leader = leader
    return true
  }
}

/**
 * Chooses the target of a leadership transfer. Tries the next candidate if a target does not take over in time, for example
 * because its engine is faulty.
 */
export class LeadershipTransfer {
  readonly #raft: Raft
  readonly #timeoutTicks: number
  #asked: { readonly id: ReplicaId; readonly sinceTick: number } | null = null
  #refused: ReplicaId | null = null

  constructor(raft: Raft, timeoutTicks: number) {
    this.#raft = raft
    this.#timeoutTicks = timeoutTicks
  }

  /** May be called at any rate. Returns null if there is no candidate. */
  next(tick: number, isSlow: IsSlow): ReplicaId | null {
    if (this.#asked !== null && tick - this.#asked.sinceTick >= this.#timeoutTicks) {
      this.#refused = this.#asked.id
      this.#asked = null
    }
    const id = bestSuccessor(this.#raft, this.#refused ?? this.#raft.id, isSlow)
    if (id !== null && id !== this.#asked?.id) this.#asked = { id, sinceTick: tick }
    return id
  }
}

/**
 * Leader only. Among the active voters, returns the next in ring order after `behind` that has all committed entries,
 * so that repeated transfers try each in turn. Falls back to the one with the longest log. A voter with a slow disk is
 * chosen only if no other is active.
 */
export function bestSuccessor(
  raft: Raft,
  behind: ReplicaId = raft.id,
  isSlow: IsSlow = () => false,
): ReplicaId | null {
  const { progress, membership, commit } = raft.status()
  const matchOf = (voter: ReplicaId): number => progress?.get(voter)?.match ?? 0
  const ring = membership.voters.toSorted((left, right) => left - right)
  const at = ring.indexOf(behind) + 1
  const active = [...ring.slice(at), ...ring.slice(0, at)].filter(
    (voter) => voter !== raft.id && progress?.get(voter)?.recentlyActive === true,
  )
  const others = active.every(isSlow) ? active : active.filter((voter) => !isSlow(voter))
  const whole = others.find((voter) => matchOf(voter) >= commit)
  return whole ?? others.toSorted((left, right) => matchOf(right) - matchOf(left))[0] ?? null
}

/**
 * Leader only. Whether the active voters that may vote form a quorum. A voter under repair may not vote, and its repair
 * needs a leader.
 */
export function canElect(raft: Raft): boolean {
  const { progress, membership } = raft.status()
  const mayVote = (voter: ReplicaId): boolean => {
    const peer = progress?.get(voter)
    return voter === raft.id || (peer?.recentlyActive === true && !peer.isRepairing)
  }
  return quorumValue(membership, (voter) => Number(mayVote(voter))) === 1
}

/** Leader only. Whether another voter has persisted entries that the leader has not. */
export function isOvertaken(raft: Raft): boolean {
  const { progress, membership, persistedIndex } = raft.status()
  return membership.voters.some((voter) => (progress?.get(voter)?.match ?? 0) > persistedIndex)
}

/** Leader only. Whether the active voters form a quorum only with a voter that needs a snapshot. */
export function quorumNeedsSnapshot(raft: Raft, history: { reaches(index: LogIndex): boolean }): boolean {
  const { progress, membership, firstIndex } = raft.status()
  const next = quorumValue(membership, (voter) => {
    if (voter === raft.id) return firstIndex
    const peer = progress?.get(voter)
    return peer?.recentlyActive === true ? peer.next : 0
  })
  if (next === 0 || next >= firstIndex) return false
  // An empty replica always gets a snapshot.
  return next === 1 || !history.reaches((next - 1) as LogIndex)
}

export function isStaying(raft: Raft): boolean {
  const { voters, learners, learnersNext } = raft.membershipAt(raft.lastIndex)
  return voters.includes(raft.id) || learners.includes(raft.id) || learnersNext.includes(raft.id)
}

export function otherVoters(raft: Raft): readonly ReplicaId[] {
  return raft.membershipAt(raft.lastIndex).voters.filter((voter) => voter !== raft.id)
}

export function isOnlyMember(raft: Raft): boolean {
  return allMembers(raft.membershipAt(raft.lastIndex)).every((member) => member === raft.id)
}

export function isOnlyVoter({ voters, votersOutgoing }: Membership, self: ReplicaId): boolean {
  return voters.length === 1 && voters[0] === self && votersOutgoing.length === 0
}
