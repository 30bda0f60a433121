/**
 * Linearizable reads that do not write to the log (thesis §6.4).
 *
 * A read may be served at the commit index from when it was requested, provided that this replica was still
 * leader at some later moment. A heartbeat round that starts after the request and is answered by a quorum
 * proves that. A new leader's commit index may be stale until it commits an entry of its own term, so earlier
 * reads wait for that first.
 *
 * A follower's request is itself such an answer: the follower sent it in this term, after its reads began. If
 * the follower and the leader form a quorum, as two of three voters do, the leader needs no round.
 *
 * Rounds are numbered within a term, so delayed and duplicate replies have no effect.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import type { LogIndex } from '../base/log-entry.ts'
import type { Core } from './core.ts'
import { send } from './core.ts'
import type { ReadIndex, ReadIndexReply } from './message.ts'
import { isSoleVoter, quorumValue } from './quorum.ts'
import type { Read } from './read-queue.ts'

/** Returns false if no leader is known or too many reads are waiting. */
export function askRead(core: Core, context: number): boolean {
  assert(Number.isSafeInteger(context), `not a read context: ${context}`)
  if (core.role === 'leader') return queueOnLeader(core, { from: core.id, context })
  if (core.leader === null || core.forwardedReads.isFull) return false
  core.forwardedReads.push(context)
  return true
}

/** Null unless this replica is the leader and sole voter, and has committed an entry of this term. */
export function soleReadIndex(core: Core): LogIndex | null {
  const isGranted =
    core.role === 'leader' && isSoleVoter(core.memberships.current, core.id) && hasCommittedInTerm(core)
  return isGranted ? core.commit : null
}

export function handleReadIndex(core: Core, message: ReadIndex): void {
  // A non-leader or a full queue drops the request. The follower times out, and its callers retry.
  if (core.role === 'leader') queueOnLeader(core, { from: message.from, context: message.batch })
}

export function handleReadIndexReply(core: Core, message: ReadIndexReply): void {
  for (const context of core.forwardedReads.takeBatch(message.batch)) {
    core.grants.push({ context, index: message.index })
  }
}

/** Starts the reads that were waiting for the leader to commit its first entry of this term. */
export function askEarlyReads(core: Core): void {
  for (const read of core.readQueue.takeEarly()) startRead(core, read)
}

/** Grants every read whose round a quorum has answered. */
export function releaseReads(core: Core): void {
  if (core.readQueue.isIdle) return
  const round = quorumValue(core.memberships.current, core.ackedRoundOf)
  for (const read of core.readQueue.takeAnswered(round)) grant(core, read, read.index)
}

/** On a follower, forwards all unsent reads to the leader as one batch. */
export function forwardReads(core: Core): void {
  if (!core.forwardedReads.hasUnsent) return
  assert(core.leader !== null && core.leader !== core.id)
  const batch = core.forwardedReads.send(core.options.electionTicks)
  send(core, { kind: 'readIndex', from: core.id, to: core.leader, term: core.term, batch })
}

export function expireForwardedReads(core: Core): void {
  for (const context of core.forwardedReads.tick()) core.droppedReads.push(context)
}

/** Drops all waiting reads after a leader change. Followers drop their own forwarded batches. */
export function dropReads(core: Core): void {
  for (const read of core.readQueue.takeAll()) {
    if (read.from === core.id) core.droppedReads.push(read.context)
  }
  for (const context of core.forwardedReads.takeAll()) core.droppedReads.push(context)
}

export function hasCommittedInTerm(core: Core): boolean {
  return core.log.termAt(core.commit) === core.term
}

function queueOnLeader(core: Core, read: Read): boolean {
  if (core.readQueue.isFull) return false
  if (hasCommittedInTerm(core)) startRead(core, read)
  else core.readQueue.pushEarly(read)
  return true
}

function startRead(core: Core, read: Read): void {
  assert(core.role === 'leader' && hasCommittedInTerm(core))
  if (formsQuorumWith(core, read.from)) {
    grant(core, read, core.commit)
    return
  }
  core.readQueue.push(read, core.commit, core.round + 1)
  core.roundNeeded = true
}

/**
 * Whether the leader and the sender of a read are a quorum. The sender counts only once it has acknowledged entries with an
 * intact log, because a replica with a corrupt log may have forgotten its vote in a later term.
 */
function formsQuorumWith(core: Core, sender: ReplicaId): boolean {
  const confirms = (id: ReplicaId): boolean => id === core.id || (id === sender && core.matchOf(id) > 0)
  return quorumValue(core.memberships.current, (id) => Number(confirms(id))) > 0
}

function grant(core: Core, read: Read, index: LogIndex): void {
  if (read.from === core.id) {
    core.grants.push({ context: read.context, index })
  } else {
    const reply = { from: core.id, to: read.from, term: core.term, batch: read.context, index }
    send(core, { kind: 'readIndexReply', ...reply })
  }
}
