/**
 * The follower's side of replication: appends, heartbeats and snapshots from the leader of the current term
 * (Raft §5.3, Fig. 2 and Fig. 13).
 *
 * Messages may be delayed, duplicated or reordered. Therefore only a real conflict truncates the log, never a
 * message that is merely shorter than it. Likewise, the commit index advances only over entries that the
 * message itself shows to match the leader's log.
 */
import assert from 'node:assert/strict'
import type { ReplicaId } from '../base/ids.ts'
import type { Entry, LogIndex, LogPosition, Term } from '../base/log-entry.ts'
import { TERM_ZERO } from '../base/log-entry.ts'
import type { Core } from './core.ts'
import { appendEntry, commitTo, isRepairing, send, sendAfterPersist, truncateFrom } from './core.ts'
import type { Append, Heartbeat } from './message.ts'
import type { RaftSnapshotPosition } from './raft.ts'
import { endRepair, learnRepairGoal } from './repair.ts'
import { becomeFollower } from './roles.ts'

/** Accepts `from` as the leader of the current term, and asserts that there is no other. */
export function followLeader(core: Core, from: ReplicaId): void {
  if (core.role === 'leader') assert.fail(`replica ${from} leads term ${core.term} as well`)
  if (core.role !== 'follower' || core.leader !== from) {
    assert(
      core.leader === null || core.leader === from,
      `both ${core.leader} and ${from} lead term ${core.term}`,
    )
    becomeFollower(core, core.term, from)
  }
  core.electionElapsed = 0
  core.hintedCampaignIn = null
  core.prolongedTicks = 0
  core.campaignsDeferred = 0
}

export function handleAppend(core: Core, message: Append): void {
  followLeader(core, message.from)
  const { log } = core
  if (message.previous.index < core.commit) {
    // A stale append: the log already holds everything up to the commit index.
    accept(core, message.from, core.commit)
    return
  }
  if (!log.matches(message.previous)) {
    rejectAppend(core, message)
    return
  }
  appendNew(core, message.entries)
  const lastNew = (message.previous.index + message.entries.length) as LogIndex
  assert(lastNew <= log.lastIndex)
  commitTo(core, Math.min(message.commit, lastNew) as LogIndex)
  learnRepairGoal(core, message.commit)
  endRepair(core)
  accept(core, message.from, lastNew)
}

export function handleHeartbeat(core: Core, message: Heartbeat): void {
  followLeader(core, message.from)
  // The leader sends only an index that this replica acknowledged as durable. A corrupt log may have since
  // lost those entries or hold stale ones in their place.
  if (!isRepairing(core)) {
    const { lastIndex } = core.log
    assert(
      message.commit <= lastIndex,
      `acknowledged entries up to ${message.commit} are missing from the log`,
    )
    commitTo(core, message.commit)
  }
  answerHeartbeat(core, message)
}

/** Also used to answer a leader of an earlier term, which steps down when it sees the current term. */
export function answerHeartbeat(
  core: Core,
  message: { readonly from: ReplicaId; readonly round?: number },
): void {
  send(core, {
    kind: 'heartbeatReply',
    from: core.id,
    to: message.from,
    term: core.term,
    round: message.round ?? 0,
    isRepairing: isRepairing(core),
  })
}

/**
 * Accepts a snapshot that is ahead of the log, and returns true if it will be in the next Ready. If the log
 * already holds the snapshot's position, the snapshot adds nothing and the log is kept. Otherwise the entire
 * log is discarded, because entries after a conflicting position are not the leader's.
 */
export function offerSnapshot(
  core: Core,
  snapshot: RaftSnapshotPosition,
  from: ReplicaId,
  term: Term,
): boolean {
  if (term < core.term) return false
  if (term > core.term) becomeFollower(core, term, from)
  // Reject a snapshot from a second leader in the same term: see conflicts.ts.
  if (core.leader !== null && core.leader !== from) return false
  followLeader(core, from)
  const { position, membership } = snapshot
  if (position.index <= core.commit) {
    accept(core, from, core.commit)
    return false
  }
  if (core.log.matches(position)) {
    commitTo(core, position.index)
    accept(core, from, position.index)
    return false
  }
  // Possible only with a corrupt log: the engine is ahead of this snapshot, so wait for a later one.
  if (position.index < core.applied) return false
  core.durability.discard(position.index, core.commit)
  core.log.reset(position)
  core.memberships.reset(position.index, membership)
  core.commit = position.index
  core.dispatched = position.index
  core.snapshot = snapshot
  core.installing = { index: position.index, readyNumber: 0 }
  accept(core, from, position.index)
  return true
}

function appendNew(core: Core, entries: readonly Entry[]): void {
  let at = 0
  while (at < entries.length) {
    const entry = entries[at] as Entry
    if (core.log.termAt(entry.index) !== entry.term) break
    at++
  }
  if (at === entries.length) return
  const first = entries[at] as Entry
  if (first.index <= core.log.lastIndex) truncateFrom(core, first.index)
  for (; at < entries.length; at++) appendEntry(core, entries[at] as Entry)
}

/**
 * Acknowledges the log up to `index` once it is durable. Consecutive acknowledgements are merged into one.
 */
function accept(core: Core, to: ReplicaId, index: LogIndex): void {
  const last = core.messagesAfterPersist[core.messagesAfterPersist.length - 1]
  const isSame =
    last?.kind === 'appendReply' && last.to === to && last.term === core.term && last.conflict === null
  if (isSame) core.messagesAfterPersist.pop()
  const highest = isSame && last.index > index ? last.index : index
  answerAppend(core, to, highest, null)
}

function rejectAppend(core: Core, message: Append): void {
  const from = Math.min(message.previous.index, core.log.lastIndex) as LogIndex
  const index = core.log.lastIndexWithTermAtMost(from, message.previous.term)
  const term = core.log.termAt(index) ?? TERM_ZERO
  answerAppend(core, message.from, message.previous.index, { term, index })
}

function answerAppend(core: Core, to: ReplicaId, index: LogIndex, conflict: LogPosition | null): void {
  const isCorrupt = isRepairing(core)
  const reply = { from: core.id, to, term: core.term, index, conflict, isRepairing: isCorrupt }
  sendAfterPersist(core, { kind: 'appendReply', ...reply })
}
