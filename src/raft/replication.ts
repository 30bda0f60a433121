/**
 * The leader's side of replication: appends entries, sends them, and advances the commit index (Raft §5.3,
 * §5.4).
 *
 * Sending is lazy. Proposals and acknowledgements only request a flush, and one flush per Ready sends each
 * peer all new entries in as few messages as the limits allow. The leader writes the same entries to its own
 * disk in parallel.
 */
import assert from 'node:assert/strict'
import type { Entry, LogIndex, LogPosition } from '../base/log-entry.ts'
import { EntryKind } from '../base/log-entry.ts'
import { catchUp } from './catch-up.ts'
import type { Core } from './core.ts'
import { appendEntry, commitTo, send } from './core.ts'
import { allMembers, isJoint } from './membership.ts'
import { leaveJoint } from './membership-change.ts'
import { encodeMembership } from './membership-codec.ts'
import { MESSAGE_ENTRIES_MAX } from './message.ts'
import { Progress } from './progress.ts'
import { quorumValue } from './quorum.ts'
import { askEarlyReads, hasCommittedInTerm, releaseReads } from './read-index.ts'
import { becomeFollower } from './roles.ts'

const NO_ENTRIES: readonly Entry[] = []
const NO_PAYLOAD = new Uint8Array(0)
/**
 * The maximum payload of a probe. A probe is resent after every heartbeat reply, so more than this is sent only after an
 * empty probe has been accepted.
 */
const PROBE_BYTES_MAX = 64 * 1024

/**
 * Initializes a new leader. Its peers' progress is unknown, and it must first commit an entry of its own term
 * (§8).
 */
export function startLeading(core: Core): void {
  assert(core.role === 'leader' && core.peers.length === 0)
  core.round = 0
  core.electionElapsed = 0
  core.heartbeatElapsed = 0
  core.isMembershipSettled = false
  addPeers(core)
  appendOwn(core, EntryKind.empty, NO_PAYLOAD)
}

/** Appends an entry of the leader's own term. */
export function appendOwn(core: Core, kind: EntryKind, payload: Uint8Array): LogPosition {
  assert(core.role === 'leader')
  const position = { term: core.term, index: (core.log.lastIndex + 1) as LogIndex }
  appendEntry(core, { index: position.index, term: position.term, kind, payload })
  if (kind === EntryKind.membership) {
    core.isMembershipSettled = false
    addPeers(core)
  }
  core.flushNeeded = true
  return position
}

/**
 * Starts tracking new members. Removed members are tracked until the change commits (`removePeers`), so that
 * they learn of their removal and stop campaigning.
 */
function addPeers(core: Core): void {
  const { maxInflightMessages, maxInflightBytes } = core.options
  const next = (core.log.lastIndex + 1) as LogIndex
  for (const id of allMembers(core.memberships.current)) {
    if (id === core.id || core.peerById.has(id)) continue
    core.peerById.set(id, new Progress(id, next, true, maxInflightMessages, maxInflightBytes))
  }
  sortPeers(core)
}

function sortPeers(core: Core): void {
  core.peers = [...core.peerById.values()].sort((left, right) => left.id - right.id)
}

function removePeers(core: Core): void {
  const members = allMembers(core.memberships.current)
  let changed = false
  for (const peer of core.peers) {
    if (members.includes(peer.id)) continue
    // A final append tells the peer that its removal is committed.
    if (!peer.isBlocked) sendAppend(core, peer, true)
    core.peerById.delete(peer.id)
    changed = true
  }
  if (changed) sortPeers(core)
}

/** Sends each peer as many appends as flow control allows. */
export function flushAppends(core: Core): void {
  if (core.role !== 'leader') assert.fail('only a leader sends appends')
  if (core.roundNeeded) {
    core.roundNeeded = false
    core.round++
    broadcastHeartbeat(core)
    releaseReads(core)
  }
  if (!core.flushNeeded) return
  core.flushNeeded = false
  for (const peer of core.peers) {
    // This terminates: each message advances `next`, fills the in-flight window, or blocks the peer.
    let isMore = true
    while (isMore) isMore = sendAppend(core, peer, false)
  }
}

/** Sends one append to `peer`. Returns false if nothing was sent or nothing remains to send. */
function sendAppend(core: Core, peer: Progress, isForced: boolean): boolean {
  if (peer.isBlocked) return false
  const { log } = core
  const previousIndex = (peer.next - 1) as LogIndex
  const previousTerm = log.termAt(previousIndex)
  if (previousTerm === null) {
    catchUp(core, peer)
    return false
  }
  const last = lastToSend(core, peer)
  const isNeeded = last >= peer.next || peer.sentCommit < core.commit || peer.isDue || isForced
  if (!isNeeded) return false
  const entries = last >= peer.next ? log.slice(peer.next, last) : NO_ENTRIES
  const bytes = entries === NO_ENTRIES ? 0 : log.bytesBetween(previousIndex, last)
  send(core, {
    kind: 'append',
    from: core.id,
    to: peer.id,
    term: core.term,
    previous: { term: previousTerm, index: previousIndex },
    entries,
    commit: core.commit,
  })
  peer.sentCommit = core.commit
  peer.sent(last, bytes)
  return last < log.lastIndex
}

/** The last index that the limits allow sending now, or `next - 1` if there is none. */
function lastToSend(core: Core, peer: Progress): LogIndex {
  const { log, options } = core
  const none = (peer.next - 1) as LogIndex
  if (peer.next > log.lastIndex) return none
  const end = Math.min(log.lastIndex, none + MESSAGE_ENTRIES_MAX) as LogIndex
  const last = log.lastWithin(peer.next, end, options.maxMessageBytes)
  const bytes = log.bytesBetween(none, last)
  if (peer.state === 'probe' && bytes > PROBE_BYTES_MAX) return none
  return peer.inflights.hasCapacityFor(bytes) ? last : none
}

export function broadcastHeartbeat(core: Core): void {
  core.heartbeatElapsed = 0
  for (const peer of core.peers) {
    send(core, {
      kind: 'heartbeat',
      from: core.id,
      to: peer.id,
      term: core.term,
      // Limit this to the peer's match index, because a heartbeat does not check that the logs match.
      commit: Math.min(peer.match, core.commit) as LogIndex,
      round: core.round,
    })
  }
}

/**
 * Commits the entries that are durable on a quorum. Only entries of the current term are committed by counting replicas
 * (§5.4.2); earlier entries are committed with them, by the Log Matching property.
 */
export function advanceCommit(core: Core): void {
  assert(core.role === 'leader')
  const agreed = Math.min(quorumValue(core.memberships.current, core.matchOf), core.commitLimit) as LogIndex
  if (agreed <= core.commit || core.log.termAt(agreed) !== core.term) return
  const isFirst = !hasCommittedInTerm(core)
  commitTo(core, agreed)
  core.flushNeeded = true
  if (isFirst) askEarlyReads(core)
  followUpMembership(core)
}

/**
 * Acts on a committed membership: leaves a joint configuration, and steps down if this leader was removed.
 */
export function followUpMembership(core: Core): void {
  assert(core.role === 'leader')
  if (core.isMembershipSettled) return
  const { current, currentIndex } = core.memberships
  if (currentIndex > core.commit || !hasCommittedInTerm(core)) return
  if (isJoint(current)) {
    // Append nothing during a leadership transfer, or the target might never catch up.
    if (core.transferTo !== null) return
    appendOwn(core, EntryKind.membership, encodeMembership(leaveJoint(current)))
    advanceCommit(core)
    return
  }
  core.isMembershipSettled = true
  removePeers(core)
  releaseReads(core)
  if (!current.voters.includes(core.id)) stepDownRemoved(core)
}

/** Sends the commit index to all peers, asks an up-to-date voter to campaign, and steps down. */
function stepDownRemoved(core: Core): void {
  flushAppends(core)
  const successor = core.peers.find(
    (peer) => core.memberships.current.voters.includes(peer.id) && peer.match === core.log.lastIndex,
  )
  if (successor !== undefined) {
    send(core, { kind: 'timeoutNow', from: core.id, to: successor.id, term: core.term })
  }
  becomeFollower(core, core.term, null)
}
