/**
 * The leader's handling of proposals, replies and ticks: flow control, check-quorum and leadership transfer.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import { EntryKind } from '../base/log-entry.ts'
import type { Core } from './core.ts'
import { send } from './core.ts'
import { isJoint } from './membership.ts'
import type { MembershipTarget } from './membership-change.ts'
import { enterChange } from './membership-change.ts'
import { encodeMembership } from './membership-codec.ts'
import type { AppendReply, HeartbeatReply } from './message.ts'
import type { Progress } from './progress.ts'
import { quorumValue } from './quorum.ts'
import type { ProposeResult } from './raft.ts'
import { hasCommittedInTerm, releaseReads } from './read-index.ts'
import {
  advanceCommit,
  appendOwn,
  broadcastHeartbeat,
  flushAppends,
  followUpMembership,
} from './replication.ts'
import { becomeFollower } from './roles.ts'

/** The maximum number of uncommitted entries. A byte limit is not enough, because even empty payloads use memory. */
export const UNCOMMITTED_ENTRIES_MAX = 65_536

export function propose(core: Core, payload: Uint8Array): ProposeResult {
  if (core.role !== 'leader') return { kind: 'notLeader', leader: core.leader }
  if (core.transferTo !== null) return { kind: 'refused', reason: 'transferring' }
  if (!isWithinUncommittedLimit(core, payload.length)) return { kind: 'refused', reason: 'uncommittedLimit' }
  const position = appendOwn(core, EntryKind.command, payload)
  return { kind: 'accepted', position }
}

/** One proposal is always allowed, or a proposal larger than the limit could never be accepted. */
function isWithinUncommittedLimit(core: Core, bytes: number): boolean {
  const { lastIndex } = core.log
  if (lastIndex - core.commit >= UNCOMMITTED_ENTRIES_MAX) return false
  const uncommitted = core.log.bytesBetween(core.commit, lastIndex)
  return uncommitted === 0 || uncommitted + bytes <= core.options.maxUncommittedBytes
}

export function proposeMembership(core: Core, target: MembershipTarget): ProposeResult {
  if (core.role !== 'leader') return { kind: 'notLeader', leader: core.leader }
  if (core.transferTo !== null) return { kind: 'refused', reason: 'transferring' }
  if (!mayChangeMembership(core)) return { kind: 'refused', reason: 'membershipPending' }
  const next = enterChange(core.memberships.current, target)
  const position = appendOwn(core, EntryKind.membership, encodeMembership(next))
  advanceCommit(core)
  return { kind: 'accepted', position }
}

/**
 * Allows one change at a time, and none until this leader has committed an entry of its own term: before
 * that, an earlier leader's change may exist that this one has not seen (Ongaro, raft-dev 2015).
 */
function mayChangeMembership(core: Core): boolean {
  const { current, currentIndex } = core.memberships
  return hasCommittedInTerm(core) && !isJoint(current) && currentIndex <= core.applied
}

export function handleAppendReply(core: Core, message: AppendReply): void {
  const peer = core.role === 'leader' ? core.peerById.get(message.from) : undefined
  if (peer === undefined) return
  peer.isRecentlyActive = true
  core.flushNeeded = true
  if (message.conflict !== null) {
    handleRejection(core, peer, message)
    return
  }
  assert(message.index <= core.log.lastIndex, `peer ${peer.id} holds ${message.index}, which was never sent`)
  const countsAgain = peer.isRepairing && !message.isRepairing
  peer.isRepairing = message.isRepairing
  const hasAdvanced = peer.accepted(message.index)
  resumePipeline(core, peer, hasAdvanced || message.index === peer.match)
  if (hasAdvanced || countsAgain) {
    advanceCommit(core)
    if (core.role !== 'leader') return
    // Recheck the waiting reads: the peer may have answered a heartbeat round while it counted towards no quorum, and it answers
    // each round only once.
    if (countsAgain) releaseReads(core)
    transferIfCaughtUp(core)
  }
}

/** Once the logs match, resumes pipelining, unless the match point is compacted and the log history cannot continue from it. */
function resumePipeline(core: Core, peer: Progress, isAgreed: boolean): void {
  if (!isAgreed || peer.state === 'replicate') return
  const mayUseHistory = core.options.historyWindowBytes !== undefined && peer.state === 'probe'
  if (peer.match < core.log.base.index && !mayUseHistory) return
  peer.toReplicate()
}

function handleRejection(core: Core, peer: Progress, message: AppendReply): void {
  assert(message.conflict !== null)
  const hint = core.log.lastIndexWithTermAtMost(message.conflict.index, message.conflict.term)
  // A corrupt peer has lost entries that it acknowledged: its log is shorter, or ends in stale entries. Lower its match index.
  if (message.isRepairing && (message.index <= peer.match || message.conflict.index < peer.match)) {
    peer.isRepairing = true
    peer.lost(hint)
    return
  }
  peer.refused(message.index, hint)
}

export function handleHeartbeatReply(core: Core, message: HeartbeatReply): void {
  const peer = core.role === 'leader' ? core.peerById.get(message.from) : undefined
  if (peer === undefined) return
  assert(message.round <= core.round, `round ${message.round} was never started`)
  if (message.isRepairing) peer.isRepairing = true
  peer.heard(peer.match < core.log.lastIndex || peer.isRepairing)
  if (peer.isDue) core.flushNeeded = true
  // Repeat `timeoutNow`, in case the transfer target missed it.
  if (core.transferTo === peer.id) transferIfCaughtUp(core)
  if (message.round <= peer.ackedRound) return
  peer.ackedRound = message.round
  releaseReads(core)
}

/**
 * A restarted peer may have lost acknowledged entries with its disk. Until its next append reply, the leader treats its log
 * as corrupt and counts it towards no quorum.
 */
export function peerRestarted(core: Core, id: ReplicaId): void {
  const peer = core.peerById.get(id)
  if (peer === undefined) return
  peer.isRepairing = true
  peer.isDue = true
  core.flushNeeded = true
}

/**
 * The maximum number of election timeouts for which `peerActive` can extend a timer, enough for the largest write. There is
 * a limit because the peer's process may outlive its replica.
 */
const PROLONGED_TIMEOUTS_MAX = 60

/**
 * The peer is alive, but a large message or a busy event loop delays its heartbeats and replies. Affects timers
 * only, never safety.
 */
export function peerActive(core: Core, id: ReplicaId): void {
  if (core.role === 'leader') core.peerById.get(id)?.seenAlive()
  else if (core.leader === id && core.prolongedTicks < PROLONGED_TIMEOUTS_MAX * core.options.electionTicks) {
    core.prolongedTicks += core.electionElapsed
    core.electionElapsed = 0
  }
}

export function tickLeader(core: Core): void {
  core.heartbeatElapsed++
  core.electionElapsed++
  if (core.transferTo !== null && --core.transferTicksLeft <= 0) {
    core.transferTo = null
    followUpMembership(core)
    if (core.role !== 'leader') return
  }
  if (core.electionElapsed >= core.options.electionTicks) {
    core.electionElapsed = 0
    if (!isQuorumActive(core)) {
      becomeFollower(core, core.term, null)
      // The followers may still hear this replica. Its pre-vote saves them an election timeout (election.ts).
      core.hintedCampaignIn = 1
      return
    }
  }
  if (core.heartbeatElapsed >= core.options.heartbeatTicks) broadcastHeartbeat(core)
}

/** Check-quorum (thesis §6.2): a leader that has not heard from a quorum steps down. */
function isQuorumActive(core: Core): boolean {
  const heard = quorumValue(core.memberships.current, (id) =>
    id === core.id || core.peerById.get(id)?.countsAsActive(PROLONGED_TIMEOUTS_MAX) === true ? 1 : 0,
  )
  for (const peer of core.peers) peer.beginPeriod()
  return heard === 1
}

/**
 * Leadership transfer (thesis §3.10). Proposals are rejected while it runs, and it is abandoned after an
 * election timeout. There is one target at a time: `timeoutNow` cannot be withdrawn, and two candidates in
 * one term could split the vote.
 */
export function transferLeadership(core: Core, to: ReplicaId): boolean {
  if (core.role !== 'leader') return false
  if (!core.memberships.current.voters.includes(to)) return false
  if (to === core.id || core.transferTo !== null) return true
  core.transferTo = to
  core.transferTicksLeft = core.options.electionTicks
  core.flushNeeded = true
  // Probe the target immediately: an append may have been lost, and the transfer has little time.
  const peer = core.peerById.get(to)
  assert(peer !== undefined)
  peer.isDue = true
  transferIfCaughtUp(core)
  return true
}

/**
 * Steps down without waiting. Pending appends are sent first, then the voter with the longest log is asked to
 * campaign. It may lose to a voter that has received more meanwhile, which is no worse than an ordinary
 * election.
 */
export function resign(core: Core): void {
  if (core.role !== 'leader') return
  flushAppends(core)
  const { voters } = core.memberships.current
  let successor: Progress | null = null
  for (const peer of core.peers) {
    if (!voters.includes(peer.id) || peer.isRepairing) continue
    if (successor === null || isBetterSuccessor(peer, successor)) successor = peer
  }
  if (successor !== null) send(core, { kind: 'timeoutNow', from: core.id, to: successor.id, term: core.term })
  becomeFollower(core, core.term, null)
}

/** Prefers the longer log, then the recently active peer. */
function isBetterSuccessor(peer: Progress, than: Progress): boolean {
  if (peer.match !== than.match) return peer.match > than.match
  return peer.isResponsive && !than.isResponsive
}

function transferIfCaughtUp(core: Core): void {
  if (core.transferTo === null) return
  const peer = core.peerById.get(core.transferTo)
  if (peer === undefined || peer.isRepairing || peer.match < core.log.lastIndex) return
  send(core, { kind: 'timeoutNow', from: core.id, to: peer.id, term: core.term })
}
