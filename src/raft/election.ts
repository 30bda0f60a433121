/**
 * Elections: pre-vote, vote, leader stickiness and the closed-connection hint (Raft §5.2, §5.4.1; thesis
 * §4.2.3, §6.2, §9.6).
 *
 * Votes and vote requests are sent only once their term and vote are durable: a replica that forgot either
 * could elect two leaders in one term. Pre-votes promise nothing and are sent immediately.
 *
 * Slow disks: a sync may take longer than an election timeout, and a replica that campaigned again during it
 * would discard the pending vote, repeatedly. So while its vote is being written, a replica pauses its
 * election timer and answers no pre-votes. A candidate that has not been rejected repeats its request in the
 * same term.
 *
 * Stickiness: a replica that has heard from a live leader within an election timeout grants no other
 * campaign. Stickiness ends on that timeout, when the leader's connection closes, or when the leader or the
 * replica itself campaigns. Pre-vote and check-quorum therefore cannot deadlock: any fault that cuts the leader off from a
 * quorum also makes that quorum forget it. A replica stuck in a higher term answers heartbeats with that
 * term, so that the leader steps down and both continue in a later term.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import type { LogPosition, Term } from '../base/log-entry.ts'
import type { Core } from './core.ts'
import { isLagging, isPromotable, isRepairing, resetElectionTimer, send, sendAfterPersist } from './core.ts'
import { allVoters } from './membership.ts'
import type { PreVote, PreVoteReply, TimeoutNow, Vote, VoteReply } from './message.ts'
import { voteOutcome } from './quorum.ts'
import { advanceCommit, startLeading } from './replication.ts'
import { becomeCandidate, becomeFollower, becomePreCandidate, leaveRole } from './roles.ts'

/**
 * The delay between the campaigns of replicas that see the same connection close. It is longer than an
 * election.
 */
const HINT_RANK_TICKS = 2

/**
 * The maximum number of times that a candidate requests votes in one term. No fsync takes this many election timeouts.
 * Without a limit, a partitioned candidate in a later term would depose the leader as soon as any follower forgot that
 * leader.
 */
const VOTE_REQUESTS_MAX = 20

/**
 * A rejected candidate normally campaigns again at its next timeout. On slow disks, two competing candidates can repeat that
 * in lockstep, each time before the deciding vote is durable. After this many candidacies, each further candidacy lasts one
 * election timeout longer.
 */
const EAGER_CANDIDACIES_MAX = 10

/**
 * The maximum number of consecutive election timeouts that a replica with an apply backlog skips. It is small because the
 * other voters may lag just as much.
 */
const DEFERRED_CAMPAIGNS_MAX = 1

/** Advances the election timer of a follower or candidate by one tick. */
export function tickElection(core: Core): void {
  if (core.leader !== null) core.candidacies = 0
  if (isVoteBeingWritten(core)) {
    core.electionElapsed = 0
    return
  }
  core.electionElapsed++
  if (core.hintedCampaignIn !== null && --core.hintedCampaignIn <= 0) {
    campaign(core)
    return
  }
  if (mayAnswerHeldPreVote(core) && forgetLeader(core)) {
    // Two simultaneous campaigns could split the vote, so the replica that was granted the pre-vote goes
    // first.
    resetElectionTimer(core)
    return
  }
  if (core.electionElapsed < core.electionTimeout) return
  if (isUndecided(core)) requestVotes(core, false)
  else if (mustDefer(core)) deferCampaign(core)
  else campaign(core)
}

/**
 * This replica's vote, for itself or a peer, is not durable yet. Once a leader is known, the normal timeouts
 * apply.
 */
function isVoteBeingWritten({ term, vote, leader, durability }: Core): boolean {
  return vote !== null && leader === null && !durability.hasVote(term, vote)
}

/**
 * Whether a deferred pre-vote may be answered now. A candidate that received this replica's vote first gets one election
 * timeout to show that it won.
 */
function mayAnswerHeldPreVote(core: Core): boolean {
  if (core.role !== 'follower' || core.heldPreVote === null || isLeaderAlive(core)) return false
  return core.leader !== null || core.vote === null || core.electionElapsed >= core.options.electionTicks
}

function mustDefer(core: Core): boolean {
  return core.campaignsDeferred < DEFERRED_CAMPAIGNS_MAX && isLagging(core) && otherVoters(core).length > 0
}

/** Skips this campaign, and forgets the leader so that other voters' requests can be granted. */
function deferCampaign(core: Core): void {
  core.campaignsDeferred++
  forgetLeader(core)
  resetElectionTimer(core)
}

/** Requests pre-votes. Does not campaign if this replica already leads or is not promotable. */
export function campaign(core: Core): void {
  core.hintedCampaignIn = null
  if (core.role === 'leader') return
  resetElectionTimer(core)
  if (!isPromotable(core)) {
    forgetLeader(core)
    return
  }
  becomePreCandidate(core)
  core.votes.set(core.id, true)
  if (outcome(core) === 'won') {
    beginCandidacy(core, false)
    return
  }
  const lastLog = core.log.lastPosition
  const term = (core.term + 1) as Term
  for (const to of otherVoters(core)) send(core, { kind: 'preVote', from: core.id, to, term, lastLog })
  answerHeldPreVote(core)
}

/** The candidate's own vote counts once it is durable (`countOwnVote`). */
function beginCandidacy(core: Core, isTransfer: boolean): void {
  becomeCandidate(core)
  core.votesRequested = 0
  core.candidacies++
  requestVotes(core, isTransfer)
}

/**
 * Whether the candidate should keep waiting in this term: its requests or their replies may be late or lost.
 */
function isUndecided(core: Core): boolean {
  if (core.role !== 'candidate' || core.votesRequested >= VOTE_REQUESTS_MAX || !isPromotable(core))
    return false
  if (core.votesRequested <= core.candidacies - EAGER_CANDIDACIES_MAX) return true
  return ![...core.votes.values()].includes(false)
}

/** Requests votes from the voters that have not replied. */
function requestVotes(core: Core, isTransfer: boolean): void {
  resetElectionTimer(core)
  core.votesRequested++
  const lastLog: LogPosition = core.log.lastPosition
  for (const to of otherVoters(core)) {
    if (core.votes.has(to)) continue
    sendAfterPersist(core, { kind: 'vote', from: core.id, to, term: core.term, lastLog, isTransfer })
  }
}

/** Called whenever a write becomes durable. */
export function countOwnVote(core: Core): void {
  if (core.role !== 'candidate' || !core.durability.hasVote(core.term, core.id)) return
  recordVote(core, core.id, true)
}

export function handlePreVoteReply(core: Core, message: PreVoteReply): void {
  if (core.role !== 'preCandidate') return
  // Ignore a grant for another term: it answers a campaign from before a crash.
  if (message.granted && message.term !== core.term + 1) return
  core.votes.set(message.from, message.granted)
  const result = outcome(core)
  if (result === 'won') beginCandidacy(core, false)
  else if (result === 'lost') becomeFollower(core, core.term, null)
}

export function handleVoteReply(core: Core, message: VoteReply): void {
  if (core.role === 'candidate') recordVote(core, message.from, message.granted)
}

function recordVote(core: Core, from: ReplicaId, granted: boolean): void {
  if (!core.votes.has(from)) core.votes.set(from, granted)
  const result = outcome(core)
  if (result === 'won') becomeLeader(core)
  else if (result === 'lost') becomeFollower(core, core.term, null)
}

function becomeLeader(core: Core): void {
  assert(core.role === 'candidate' && core.vote === core.id)
  leaveRole(core, core.id)
  core.role = 'leader'
  core.candidacies = 0
  startLeading(core)
  advanceCommit(core)
}

/** True if this replica leads, or has heard from a leader within an election timeout. */
export function isLeaderAlive(core: Core): boolean {
  return core.leader !== null && core.electionElapsed < core.options.electionTicks
}

/** `step` has already filtered out stale terms. */
export function handlePreVote(core: Core, message: PreVote): void {
  if (isLeaderAlive(core) || isVoteBeingWritten(core)) core.heldPreVote = message
  else answerPreVote(core, message)
  // A leader that asks for a later term has stepped down, so its followers need not wait for their timeouts.
  if (message.term > core.term && core.heldPreVote === message) peerClosed(core, message.from)
}

/** Returns true if the pre-vote was granted. */
function answerPreVote(core: Core, message: PreVote): boolean {
  const isFree =
    message.term > core.term || core.vote === message.from || (core.vote === null && core.leader === null)
  const granted = isFree && !isRepairing(core) && core.log.isUpToDate(message.lastLog)
  send(core, {
    kind: 'preVoteReply',
    from: core.id,
    to: message.from,
    term: granted ? message.term : core.term,
    granted,
  })
  if (granted && core.role === 'preCandidate' && ranksBefore(core, message))
    becomeFollower(core, core.term, null)
  return granted
}

/**
 * Breaks the tie between two pre-candidates, which would otherwise split the vote: the longer log wins, then
 * the lower ID.
 */
function ranksBefore(core: Core, message: PreVote): boolean {
  const isEqual = message.lastLog.index === core.log.lastIndex && message.lastLog.term === core.log.lastTerm
  return !isEqual || message.from < core.id
}

export function handleVote(core: Core, message: Vote): void {
  assert(message.term === core.term)
  // A replica that is repairing its log never grants a vote. It does not reply, because a rejection could make the candidate give
  // up on votes that are about to arrive.
  if (isRepairing(core)) return
  // Do not check this replica's own membership: it may not know yet that it is a voter. Its vote counts only
  // under the configuration in the candidate's log.
  const isFree = core.vote === message.from || (core.vote === null && core.leader === null)
  const granted = isFree && core.log.isUpToDate(message.lastLog)
  // On a repeated request this replica may already follow a leader, whose timeout must not be extended.
  if (granted && core.leader === null) {
    assert(core.role === 'follower' || core.role === 'preCandidate')
    if (core.role === 'preCandidate') becomeFollower(core, core.term, null)
    core.vote = message.from
    core.hintedCampaignIn = null
    resetElectionTimer(core)
  }
  sendAfterPersist(core, { kind: 'voteReply', from: core.id, to: message.from, term: core.term, granted })
}

/** Leadership transfer. The pre-vote is skipped, because the leader requested this election. */
export function handleTimeoutNow(core: Core, message: TimeoutNow): void {
  assert(message.term === core.term)
  if (core.role === 'leader' || core.role === 'candidate' || !isPromotable(core)) return
  beginCandidacy(core, true)
}

/**
 * The connection to `peer` closed. If it is the leader, its process has probably exited, so forget it and
 * allow campaigns. Replicas campaign in an order that each can compute: the lowest ID immediately, the others
 * at short intervals, and those with an apply backlog last. A new leader or a granted vote cancels the
 * scheduled campaign. A candidate whose log is too short is rejected and loses only its own turn.
 */
export function peerClosed(core: Core, peer: ReplicaId): void {
  if (core.leader !== peer || core.role === 'leader') return
  const candidates = allVoters(core.memberships.current).filter((id) => id !== peer)
  const place = candidates.indexOf(core.id)
  // A voter that is being removed ranks last.
  const rank = (place === -1 ? candidates.length : place) + (isLagging(core) ? candidates.length : 0)
  const hasGranted = forgetLeader(core)
  if (!isPromotable(core)) return
  if (rank === 0 && !hasGranted) campaign(core)
  else core.hintedCampaignIn = (rank + (hasGranted ? 1 : 0)) * HINT_RANK_TICKS
}

/** Clears the known leader. Returns true if a deferred pre-vote was granted as a result. */
function forgetLeader(core: Core): boolean {
  assert(core.role !== 'leader')
  leaveRole(core, null)
  core.role = 'follower'
  return answerHeldPreVote(core)
}

function answerHeldPreVote(core: Core): boolean {
  const held = core.heldPreVote
  core.heldPreVote = null
  return held !== null && held.term > core.term && answerPreVote(core, held)
}

function outcome(core: Core): 'won' | 'lost' | 'pending' {
  return voteOutcome(core.memberships.current, core.votes)
}

function otherVoters(core: Core): ReplicaId[] {
  return allVoters(core.memberships.current).filter((id) => id !== core.id)
}
