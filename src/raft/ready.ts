/** Builds each Ready for the host and records the completion of its work. raft.ts describes the protocol. */
import assert from 'node:assert/strict'
import type { Entry, HardState, LogIndex } from '../base/log-entry.ts'
import type { Core } from './core.ts'
import { countOwnVote } from './election.ts'
import type { Message } from './message.ts'
import type { RaftSnapshotPosition, ReadGrant, Ready, WrittenState } from './raft.ts'
import { forwardReads } from './read-index.ts'
import { endRepair } from './repair.ts'
import { advanceCommit, flushAppends } from './replication.ts'

const NO_ENTRIES: readonly Entry[] = []
const NO_MESSAGES: readonly Message[] = []
const NO_GRANTS: readonly ReadGrant[] = []
const NO_CONTEXTS: readonly number[] = []
const NO_REQUESTS: readonly never[] = []

export function hasReady(core: Core): boolean {
  flush(core)
  return (
    core.messages.length > 0 ||
    core.messagesAfterPersist.length > 0 ||
    core.log.lastIndex > core.durability.handedOutIndex ||
    lastToApply(core) > core.dispatched ||
    isVoteChanged(core) ||
    core.snapshot !== null ||
    core.grants.length > 0 ||
    core.droppedReads.length > 0 ||
    core.historyToRead.length > 0 ||
    core.snapshotsToSend.length > 0
  )
}

export function takeReady(core: Core): Ready {
  flush(core)
  core.readyNumber++
  const snapshot = takeSnapshot(core)
  const entries = takeEntries(core)
  const hardState = takeHardState(core, snapshot !== null || entries.length > 0)
  if (hardState !== null || snapshot !== null || entries.length > 0) {
    const writesLog = snapshot !== null || entries.length > 0
    core.durability.handOut(core.readyNumber, writesLog ? core.log.lastIndex : null, core.term, core.vote)
  }
  const ready: Ready = {
    number: core.readyNumber,
    hardState,
    entries,
    snapshot,
    messages: core.messages.length === 0 ? NO_MESSAGES : core.messages,
    messagesAfterPersist: core.messagesAfterPersist.length === 0 ? NO_MESSAGES : core.messagesAfterPersist,
    committed: takeCommitted(core),
    reads: core.grants.length === 0 ? NO_GRANTS : core.grants,
    historyToRead: core.historyToRead.length === 0 ? NO_REQUESTS : core.historyToRead,
    snapshotsToSend: core.snapshotsToSend.length === 0 ? NO_REQUESTS : core.snapshotsToSend,
    droppedReads: core.droppedReads.length === 0 ? NO_CONTEXTS : core.droppedReads,
  }
  if (core.messages.length > 0) core.messages = []
  if (core.messagesAfterPersist.length > 0) core.messagesAfterPersist = []
  if (core.grants.length > 0) core.grants = []
  if (core.historyToRead.length > 0) core.historyToRead = []
  if (core.snapshotsToSend.length > 0) core.snapshotsToSend = []
  if (core.droppedReads.length > 0) core.droppedReads = []
  return ready
}

export function written(core: Core): WrittenState | null {
  const { log, durability, installing } = core
  // Wait until the snapshot is installed in the engine, but not until its WAL record is durable: otherwise a corrupt WAL could
  // never be rewritten.
  if (core.snapshot !== null || (installing !== null && core.applied < installing.index)) return null
  const first = (log.base.index + 1) as LogIndex
  const last = durability.handedOutIndex
  return {
    base: log.base,
    membership: core.memberships.at(log.base.index),
    entries: last < first ? NO_ENTRIES : log.slice(first, last),
    hardState: core.handedHardState,
  }
}

/** Records that the writes of all Readys up to `number` are durable. */
export function persisted(core: Core, number: number): void {
  if (!(number >= 1 && number <= core.readyNumber)) assert.fail(`Ready ${number} was never taken`)
  core.durability.persisted(number)
  const { installing } = core
  if (installing !== null && installing.readyNumber !== 0 && installing.readyNumber <= number) {
    if (core.applied < installing.index) core.applied = installing.index
    core.installing = null
  }
  endRepair(core)
  countOwnVote(core)
  if (core.role === 'leader') advanceCommit(core)
}

export function applied(core: Core, index: LogIndex): void {
  if (!(index <= core.dispatched)) assert.fail(`applied ${index}, but only ${core.dispatched} was handed out`)
  if (index > core.applied) core.applied = index
}

/**
 * The compaction point at or below `upTo` that leaves `keepBytes` for slow followers, or null if there is
 * none.
 */
export function compactionPoint(core: Core, upTo: LogIndex, keepBytes: number): RaftSnapshotPosition | null {
  const limit = compactableTo(core, upTo)
  if (limit <= core.log.base.index) return null
  const index = core.log.lastLeavingBytes(limit, keepBytes)
  const term = core.log.termAt(index)
  assert(term !== null)
  if (index === core.log.base.index) return null
  return { position: { term, index }, membership: core.memberships.at(index) }
}

/** Limits `index` to entries that are applied, committed and locally durable. */
function compactableTo(core: Core, index: LogIndex): LogIndex {
  return Math.min(index, core.applied, core.commit, core.durability.persistedIndex) as LogIndex
}

export function compact(core: Core, index: LogIndex): void {
  const upTo = compactableTo(core, index)
  if (upTo <= core.log.base.index) return
  core.memberships.compact(upTo)
  core.log.compactTo(upTo)
}

function flush(core: Core): void {
  if (core.role === 'leader') flushAppends(core)
  else forwardReads(core)
}

function takeSnapshot(core: Core): RaftSnapshotPosition | null {
  const { snapshot } = core
  if (snapshot === null) return null
  assert(core.installing !== null && core.installing.index === snapshot.position.index)
  core.installing.readyNumber = core.readyNumber
  core.snapshot = null
  return snapshot
}

function takeEntries(core: Core): readonly Entry[] {
  const from = (core.durability.handedOutIndex + 1) as LogIndex
  if (from > core.log.lastIndex) return NO_ENTRIES
  return core.log.slice(from, core.log.lastIndex)
}

/**
 * Returns the hard state to write, if any. A new commit index alone does not justify a disk write, so it is included in the
 * next write. The stored commit index never exceeds the durable log, so a shorter log at recovery has lost entries.
 */
function takeHardState(core: Core, isWriting: boolean): HardState | null {
  const commit = Math.min(core.commit, core.durability.persistedIndex) as LogIndex
  const handed = core.handedHardState
  if (!isVoteChanged(core) && (!isWriting || handed.commit >= commit)) return null
  const next = { term: core.term, vote: core.vote, commit: Math.max(commit, handed.commit) as LogIndex }
  core.handedHardState = next
  return next
}

function isVoteChanged(core: Core): boolean {
  return core.handedHardState.term !== core.term || core.handedHardState.vote !== core.vote
}

function takeCommitted(core: Core): readonly Entry[] {
  const end = lastToApply(core)
  if (end <= core.dispatched) return NO_ENTRIES
  const from = (core.dispatched + 1) as LogIndex
  const last = core.log.lastWithin(from, end as LogIndex, core.options.maxApplyBytes)
  core.dispatched = last
  return core.log.slice(from, last)
}

/**
 * Only locally durable entries are applied, although a majority would suffice. Otherwise the engine could
 * keep entries that the log lost in a crash, and the state machine would restart ahead of its own log. This
 * adds latency only if the local disk is slower than those of a majority.
 */
function lastToApply(core: Core): number {
  return Math.min(core.commit, core.durability.persistedIndex)
}
