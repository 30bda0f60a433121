/**
 * Majority calculations for simple and joint configurations (Raft §5.3, §6).
 *
 * A joint configuration requires a majority of the incoming voters and a majority of the outgoing voters. A
 * configuration without voters never reaches a quorum.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import type { Membership } from './membership.ts'
import { MEMBERS_MAX } from './membership.ts'

export type VoteOutcome = 'won' | 'lost' | 'pending'

/**
 * A scratch buffer: the commit index is computed for every acknowledgement, so this path must not allocate.
 */
const sorted = new Float64Array(MEMBERS_MAX)

export function majorityOf(voterCount: number): number {
  assert(Number.isInteger(voterCount) && voterCount >= 1)
  return Math.floor(voterCount / 2) + 1
}

/** The highest value that a quorum of `membership` has reached; 0 when there are no voters. */
export function quorumValue(membership: Membership, valueOf: (id: ReplicaId) => number): number {
  const incoming = majorityValue(membership.voters, valueOf)
  if (membership.votersOutgoing.length === 0) return incoming
  const outgoing = majorityValue(membership.votersOutgoing, valueOf)
  return incoming < outgoing ? incoming : outgoing
}

/** Counts `votes`; a voter that is absent from the map has not answered. */
export function voteOutcome(membership: Membership, votes: ReadonlyMap<ReplicaId, boolean>): VoteOutcome {
  const incoming = majorityOutcome(membership.voters, votes)
  if (membership.votersOutgoing.length === 0) return incoming
  const outgoing = majorityOutcome(membership.votersOutgoing, votes)
  if (incoming === 'lost' || outgoing === 'lost') return 'lost'
  return incoming === 'won' && outgoing === 'won' ? 'won' : 'pending'
}

/** True if `id` alone forms a quorum. */
export function isSoleVoter(membership: Membership, id: ReplicaId): boolean {
  return (
    membership.voters.length === 1 && membership.voters[0] === id && membership.votersOutgoing.length === 0
  )
}

function majorityValue(voters: readonly ReplicaId[], valueOf: (id: ReplicaId) => number): number {
  const count = voters.length
  if (count === 0) return 0
  if (count > MEMBERS_MAX) assert.fail(`too many voters: ${count}`)
  for (let index = 0; index < count; index++) {
    const value = valueOf(voters[index] as ReplicaId)
    assert(value >= 0)
    let at = index
    while (at > 0 && (sorted[at - 1] as number) > value) {
      sorted[at] = sorted[at - 1] as number
      at--
    }
    sorted[at] = value
  }
  // In ascending order, at least a majority of voters have reached the value at `count - majority`.
  return sorted[count - majorityOf(count)] as number
}

function majorityOutcome(voters: readonly ReplicaId[], votes: ReadonlyMap<ReplicaId, boolean>): VoteOutcome {
  if (voters.length === 0) return 'pending'
  const needed = majorityOf(voters.length)
  let granted = 0
  let open = 0
  for (const voter of voters) {
    const vote = votes.get(voter)
    if (vote === undefined) open++
    else if (vote) granted++
  }
  if (granted >= needed) return 'won'
  return granted + open >= needed ? 'pending' : 'lost'
}
