/** Who leads a group: whether that changed since it was last told, and who could lead it next. */
import type { ReplicaId } from '../base/ids.ts'
import { allMembers, type Membership } from '../raft/membership.ts'
import { quorumValue } from '../raft/quorum.ts'
import type { Raft } from '../raft/raft.ts'

/** Tells a change of role, term or leader once, however many steps it took. */
export class LeadershipWatch {
  readonly #raft: Raft
  #role = ''
  #term = -1
  #leader: ReplicaId | null = null

  constructor(raft: Raft) {
    this.#raft = raft
  }

  /** Something is different from what was taken last. */
  get isNews(): boolean {
    const { role, term, leader } = this.#raft
    return role !== this.#role || term !== this.#term || leader !== this.#leader
  }

  /** True when there were news; they are none any more. */
  takeNews(): boolean {
    if (!this.isNews) return false
    const { role, term, leader } = this.#raft
    this.#role = role
    this.#term = term
    this.#leader = leader
    return true
  }
}

/** Who is asked to take over. One that does not, since it is unfit to lead itself, say, is followed by the next. */
export class Succession {
  readonly #raft: Raft
  readonly #patienceTicks: number
  #asked: { readonly id: ReplicaId; readonly sinceTick: number } | null = null
  #refused: ReplicaId | null = null

  constructor(raft: Raft, patienceTicks: number) {
    this.#raft = raft
    this.#patienceTicks = patienceTicks
  }

  /** May be asked as often as anybody likes. Null: there is nobody. */
  next(tick: number): ReplicaId | null {
    if (this.#asked !== null && tick - this.#asked.sinceTick >= this.#patienceTicks) {
      this.#refused = this.#asked.id
      this.#asked = null
    }
    const id = bestSuccessor(this.#raft, this.#refused ?? this.#raft.id)
    if (id !== null && id !== this.#asked?.id) this.#asked = { id, sinceTick: tick }
    return id
  }
}

/**
 * Of the voters that answer, asked of the leader: the next one, in a ring, that has all that is committed, so that
 * each gets its turn where one after the other turns out to be no better; else the one that is furthest along.
 * The ring begins behind `behind`.
 */
export function bestSuccessor(raft: Raft, behind: ReplicaId = raft.id): ReplicaId | null {
  const { progress, membership, commit } = raft.status()
  const matchOf = (voter: ReplicaId): number => progress?.get(voter)?.match ?? 0
  const ring = membership.voters.toSorted((left, right) => left - right)
  const at = ring.indexOf(behind) + 1
  const others = [...ring.slice(at), ...ring.slice(0, at)].filter(
    (voter) => voter !== raft.id && progress?.get(voter)?.recentlyActive === true,
  )
  const whole = others.find((voter) => matchOf(voter) >= commit)
  return whole ?? others.toSorted((left, right) => matchOf(right) - matchOf(left))[0] ?? null
}

/** Asked of the leader: a quorum answers and may vote. One that is under repair may not, and only a leader repairs it. */
export function canElect(raft: Raft): boolean {
  const { progress, membership } = raft.status()
  const mayVote = (voter: ReplicaId): boolean => {
    const peer = progress?.get(voter)
    return voter === raft.id || (peer?.recentlyActive === true && !peer.isRepairing)
  }
  return quorumValue(membership, (voter) => Number(mayVote(voter))) === 1
}

/** Asked of the leader: another voter has entries on its disk that are not yet on this one. */
export function isOvertaken(raft: Raft): boolean {
  const { progress, membership, persistedIndex } = raft.status()
  return membership.voters.some((voter) => (progress?.get(voter)?.match ?? 0) > persistedIndex)
}

/** Asked of the leader: those that answer are a quorum, but not without one that is too far behind for the log. */
export function quorumNeedsSnapshot(raft: Raft): boolean {
  const { progress, membership, firstIndex } = raft.status()
  const next = quorumValue(membership, (voter) => {
    if (voter === raft.id) return firstIndex
    const peer = progress?.get(voter)
    return peer?.recentlyActive === true ? peer.next : 0
  })
  return next > 0 && next < firstIndex
}

export function isStaying(raft: Raft): boolean {
  const { voters, learners, learnersNext } = raft.membershipAt(raft.lastIndex)
  return voters.includes(raft.id) || learners.includes(raft.id) || learnersNext.includes(raft.id)
}

export function isOnlyMember(raft: Raft): boolean {
  return allMembers(raft.membershipAt(raft.lastIndex)).every((member) => member === raft.id)
}

export function isOnlyVoter({ voters, votersOutgoing }: Membership, self: ReplicaId): boolean {
  return voters.length === 1 && voters[0] === self && votersOutgoing.length === 0
}
