/**
 * Restores a replica that lost part of its log to full membership (docs/internals/design/voting-after-corruption.md).
 *
 * While `mayVoteFrom` is non-null, the replica does not vote and counts towards no quorum. The repair ends
 * when both of these hold:
 *
 * - Its durable log covers every entry that it ever acknowledged. If the end of the log is lost, storage
 *   cannot tell how far that is, but a leader can.
 * - If the latest term and vote may also be lost (`lostVote`), every voter that it may have voted for has
 *   reported its term. A candidate's term is durable before it sends its first request, so no lost vote is
 *   for a term above the highest reported one. The replica treats its vote in that term as already cast, and
 *   like any replica it neither votes nor acknowledges in earlier terms.
 *
 * A majority of replies is not enough, because the candidate that received the lost vote may be outside it. A
 * voter that lost its own vote replies that it is unsure, which is reported to the operator.
 */
import type { ReplicaId } from '../base/ids.ts'
import type { LogIndex } from '../base/log-entry.ts'
import type { Core, LostVote } from './core.ts'
import { send } from './core.ts'
import type { TermReply, TermRequest } from './message.ts'
import type { RepairStatus } from './raft.ts'

/**
 * Sets the index that the repaired log must reach to the leader's commit index, once that covers an entry of the current
 * term. All entries committed earlier are then in the leader's log. Any later acknowledgements from this replica no longer
 * count, because the leader learned of the corruption (`peerRestarted`) before it sent this message.
 */
export function learnRepairGoal(core: Core, leaderCommit: LogIndex): void {
  if (core.mayVoteFrom === null || core.log.termAt(leaderCommit) !== core.term) return
  core.isRepairGoalKnown = true
  if (leaderCommit > core.mayVoteFrom) core.mayVoteFrom = leaderCommit
}

/**
 * Called when the term advances. The lost vote may have elected a new leader with a different log, so the index that the
 * repaired log must reach has to be learned again.
 */
export function forgetRepairGoal(core: Core): void {
  if (core.lostVote !== null) core.isRepairGoalKnown = false
}

export function endRepair(core: Core): void {
  if (core.mayVoteFrom === null || !core.isRepairGoalKnown) return
  if (core.durability.persistedIndex < core.mayVoteFrom) return
  if (core.lostVote !== null) {
    if (awaitedVoters(core, core.lostVote).length > 0) return
    // This term's vote may already have been cast. Recording a vote for this replica prevents a second vote and elects no leader,
    // because this replica only campaigns in later terms.
    core.vote ??= core.id
    core.lostVote = null
  }
  core.mayVoteFrom = null
}

export function tickRepair(core: Core): void {
  const { lostVote } = core
  if (lostVote === null || --lostVote.ticksToNextRequest > 0) return
  lostVote.ticksToNextRequest = core.options.heartbeatTicks
  for (const to of awaitedVoters(core, lostVote)) {
    send(core, { kind: 'termRequest', from: core.id, to, term: core.term, number: lostVote.number })
  }
}

export function handleTermRequest(core: Core, message: TermRequest): void {
  const reply = { from: core.id, to: message.from, term: core.term, number: message.number }
  send(core, { kind: 'termReply', ...reply, isCertain: core.lostVote === null })
}

/** Accepts replies of any term. If the reply has a later term, `step` has already advanced to it. */
export function handleTermReply(core: Core, message: TermReply): void {
  const { lostVote } = core
  if (lostVote === null || message.number !== lostVote.number) return
  if (message.isCertain) {
    lostVote.heard.add(message.from)
    lostVote.uncertain.delete(message.from)
    endRepair(core)
  } else if (!lostVote.heard.has(message.from)) lostVote.uncertain.add(message.from)
}

export function describeRepair(core: Core): RepairStatus | null {
  const { mayVoteFrom, lostVote } = core
  if (mayVoteFrom === null) return null
  const waitsFor = lostVote === null ? [] : awaitedVoters(core, lostVote)
  const corruptPeers = waitsFor.filter((id) => lostVote?.uncertain.has(id) === true)
  return { goal: mayVoteFrom, isGoalKnown: core.isRepairGoalKnown, waitsFor, corruptPeers }
}

/**
 * The replicas that have not reported their term, may have received the lost vote and could still win with it: the voters of
 * the membership in force at the commit index and of every later one. A voter of only earlier memberships lacks a committed
 * entry, and cannot win an election.
 */
function awaitedVoters(core: Core, { heard }: LostVote): ReplicaId[] {
  return core.memberships.votersFrom(core.commit).filter((id) => id !== core.id && !heard.has(id))
}
