/**
 * Recovers one group from disk. Reconciles the engine with the log, so that the applied state, the log and the right to
 * vote are consistent (docs/internals/formats/recovery.md).
 *
 * - The engine's applied index is within the log: the entries after it are applied again.
 * - The engine is ahead of the log: applied entries were committed, so the log restarts at the applied index. After a
 *   snapshot install, this means a crash before the log's base record was written. Otherwise the log has lost its tail,
 *   detectably or not. That counts as corruption, and a vote may be lost with it.
 * - The engine is behind the log's base, or missing: only a peer has the compacted entries. The replica starts empty,
 *   and neither votes nor acknowledges until it has a snapshot. Without a peer, recovery fails and changes nothing.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import { type GroupId, makeGroupId, type ReplicaId } from '../../base/ids.ts'
import {
  EntryKind,
  type HardState,
  INDEX_ZERO,
  type LogIndex,
  type LogPosition,
  TERM_ZERO,
} from '../../base/log-entry.ts'
import type { Engine, EngineOperation } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import { allVoters, type Membership } from '../../raft/membership.ts'
import { decodeMembership, encodeMembership } from '../../raft/membership-codec.ts'
import type { RaftState } from '../../raft/raft.ts'
import {
  type LogCorruption,
  type LogRecord,
  RETURNING_DETAIL,
  type RecoveredGroup,
  UNKNOWN_PLACE,
} from '../../storage/log/shared-log.ts'
import {
  APPLIED_KEY,
  type AppliedRecord,
  decodeApplied,
  EVERYTHING,
  encodeApplied,
  garbageRanges,
  isInstalled,
  STAGED_KEY,
} from '../state/engine-records.ts'
import { readStagedSnapshot, type StagedSnapshot } from '../state/staging-area.ts'
import { StoredHash } from '../state/stored-hash.ts'

export type OpenedState = {
  readonly raft: RaftState
  readonly applied: AppliedRecord
  readonly hash: StoredHash
  /** The part of a snapshot that the replica had received when its process ended. */
  readonly staged?: StagedSnapshot | null
  /** Records that correct the recovered log. They must be appended before any other record of this group. */
  readonly logRepair: readonly LogRecord[]
  /**
   * True if the replica is catching up after it moved back to this node. It is under repair, but its log is not corrupt
   * (replica-tombstone.ts).
   */
  readonly isReturning?: boolean
}

export const NO_MEMBERSHIP: Membership = { voters: [], votersOutgoing: [], learners: [], learnersNext: [] }

const FIRST_EPOCHS = { data: 1, meta: 1 }
const ORIGIN: LogPosition = { term: TERM_ZERO, index: INDEX_ZERO }

/** The state of a new replica: an initial voter, or a new member that waits for a leader. */
export async function createGroupState(
  engine: Engine,
  group: GroupId,
  membership: Membership,
): Promise<OpenedState> {
  const applied = emptyApplied(encodeMembership(membership))
  // Clear the engine durably before the WAL records an empty group, or old data could be mistaken for the result of
  // applying the new log.
  await engine.write([{ kind: 'deleteRange', ...EVERYTHING }])
  await engine.persist()
  const hardState: HardState = { term: TERM_ZERO, vote: null, commit: INDEX_ZERO }
  const raft: RaftState = {
    hardState,
    base: ORIGIN,
    membership,
    entries: [],
    applied: INDEX_ZERO,
    mayVoteFrom: null,
    isVoteLost: false,
  }
  // Write a hard state record even though there is no vote. Without one, earlier WAL corruption would suggest that a vote was
  // lost.
  const logRepair: readonly LogRecord[] = [restart(group, raft), { kind: 'hardState', group, hardState }]
  return { raft, applied, hash: new StoredHash(), logRepair }
}

/**
 * Like `createGroupState`, for a node whose WAL has lost records of unknown groups. This node may have hosted a replica of
 * the group that voted, and no trace of it remains if its engine was moved away. The new replica therefore consults its
 * peers before it votes.
 */
export async function createUnverifiedState(
  engine: Engine,
  group: GroupId,
  loss: LogCorruption,
): Promise<OpenedState> {
  const { raft, logRepair, ...empty } = await createGroupState(engine, group, NO_MEMBERSHIP)
  return {
    ...empty,
    raft: { ...raft, mayVoteFrom: INDEX_ZERO, isVoteLost: true },
    logRepair: [...logRepair, { kind: 'damaged', group, corruption: loss }],
  }
}

/** Returns null if nothing was ever applied to the engine. */
export async function readApplied(engine: Engine): Promise<AppliedRecord | null> {
  const [encoded] = await engine.getMany([APPLIED_KEY])
  return encoded === null || encoded === undefined ? null : decodeApplied(encoded)
}

/** With `resumesSnapshot`, a partly received snapshot is kept. Otherwise it is deleted, since a lack of space may have failed the engine. */
export async function recoverGroupState(
  engine: Engine,
  found: RecoveredGroup,
  self: ReplicaId,
  logger: Logger,
  resumesSnapshot = false,
): Promise<OpenedState> {
  const [encoded] = await engine.getMany([APPLIED_KEY])
  const stored = encoded === null || encoded === undefined ? null : decodeApplied(encoded)
  let applied = stored ?? emptyApplied(found.membership)
  assert(found.membership.length > 0 || found.corruption !== null, 'an intact log must contain a membership')
  const isUnknown = stored === null && found.membership.length === 0
  if (isUnknown || applied.position.index < found.base.index) return startEmpty(engine, found, self, logger)
  const staged = resumesSnapshot ? await readStagedSnapshot(engine) : null
  await removeGarbage(engine, applied, staged)
  const hash = stored === null ? new StoredHash() : await StoredHash.read(engine)
  const isCovered = covers(found, applied.position)
  const wasInstalled = stored !== null && isInstalled(encoded as ByteString)
  // The log has the snapshot's base record, so clear the install flag: from now on a shorter log is a lost tail.
  if (isCovered && wasInstalled)
    await engine.write([{ kind: 'put', key: APPLIED_KEY, value: encodeApplied(applied) }])
  const corruption =
    found.corruption ?? (isCovered || wasInstalled ? null : lostTail(found, applied.position))
  if (applied.commandsAhead > 0 && isNextLost(found, applied, isCovered, self)) {
    applied = { ...applied, commandsAhead: 0 }
    await engine.write([{ kind: 'put', key: APPLIED_KEY, value: encodeApplied(applied) }])
    await engine.persist()
  }
  // The log is about to drop the entries that produced this state, so the engine must be durable first.
  if (!isCovered) await engine.persist()
  const raft = reconcile({ ...found, corruption }, applied, isCovered, logger)
  const logRepair = isCovered ? [] : restartBehindState(found, raft, corruption)
  return { raft, applied, hash, staged, logRepair, isReturning: corruption?.detail === RETURNING_DETAIL }
}

/** Whether the partly applied entry is lost and no peer can resend it, so that a different entry will take its index. */
function isNextLost(
  found: RecoveredGroup,
  applied: AppliedRecord,
  isCovered: boolean,
  self: ReplicaId,
): boolean {
  // The state is ahead of the log, so its membership is the newer one.
  if (!isCovered) return hasNoPeers({ ...found, membership: applied.membership, entries: [] }, self)
  return found.base.index + found.entries.length === applied.position.index && hasNoPeers(found, self)
}

/** Whether the log contains the applied position. */
export function covers({ membership, base, entries }: RecoveredGroup, applied: LogPosition): boolean {
  if (membership.length === 0) return false
  return applied.index === base.index || entries[applied.index - base.index - 1]?.term === applied.term
}

/** Describes a lost tail: the WAL shows no gap, but it lacks an entry that the state has applied. */
function lostTail(found: RecoveredGroup, applied: LogPosition): LogCorruption {
  const last = found.base.index + found.entries.length
  const detail = `the log of group ${found.group} ends at entry ${last}, but entry ${applied.index} of term ${applied.term} was applied`
  return { ...UNKNOWN_PLACE, lastSyncedIndex: applied.index, isVoteLost: true, detail }
}

/**
 * Returns the records that restart a log that is behind the state. They are written in one append, so a crash cannot leave a
 * restarted log without its corruption record.
 */
function restartBehindState(
  { group, corruption: known }: RecoveredGroup,
  raft: RaftState,
  corruption: LogCorruption | null,
): readonly LogRecord[] {
  const records: LogRecord[] = [restart(group, raft)]
  if (corruption !== null && known === null) records.push({ kind: 'damaged', group, corruption })
  return records
}

function reconcile(
  found: RecoveredGroup,
  applied: AppliedRecord,
  isCovered: boolean,
  logger: Logger,
): RaftState {
  const { hardState, base, entries, group } = found
  const trust = {
    mayVoteFrom: voteBarrier(found, applied.position.index),
    isVoteLost: found.corruption?.isVoteLost ?? false,
  }
  if (isCovered) {
    const membership = decodeMembership(found.membership)
    return { hardState, base, membership, entries, applied: applied.position.index, ...trust }
  }
  logger[found.corruption === null ? 'warning' : 'error'](
    'the state is ahead of the log; restarting the log at the applied index',
    {
      group,
      applied: applied.position,
      damage: found.corruption?.detail ?? null,
    },
  )
  return {
    hardState,
    base: applied.position,
    membership: decodeMembership(applied.membership),
    entries: [],
    applied: applied.position.index,
    ...trust,
  }
}

/**
 * Returns the index that the log must reach before the replica counts towards a quorum again, because it may have
 * acknowledged the lost entries. Null if the log is intact.
 */
function voteBarrier(found: RecoveredGroup, applied: LogIndex): LogIndex | null {
  if (found.corruption === null) return null
  const last = (found.base.index + found.entries.length) as LogIndex
  const lost = found.corruption.lastSyncedIndex ?? ((Math.max(last, applied) + 1) as LogIndex)
  return Math.max(lost, last, applied, found.hardState.commit) as LogIndex
}

async function startEmpty(
  engine: Engine,
  found: RecoveredGroup,
  self: ReplicaId,
  logger: Logger,
): Promise<OpenedState> {
  const last = (found.base.index + found.entries.length) as LogIndex
  if (hasNoPeers(found, self)) throw irreplaceable(found)
  logger.error('the engine is behind the compacted log; waiting for a snapshot from a peer', {
    group: found.group,
    replica: self,
    base: found.base.index,
    last,
  })
  const empty = await createGroupState(engine, found.group, NO_MEMBERSHIP)
  const mayVoteFrom = Math.max(last, found.corruption?.lastSyncedIndex ?? 0) as LogIndex
  const hardState = { ...found.hardState, commit: INDEX_ZERO }
  const isVoteLost = found.corruption?.isVoteLost ?? false
  const raft = { ...empty.raft, hardState, mayVoteFrom, isVoteLost }
  const { group } = found
  const corruption: LogCorruption = found.corruption ?? {
    ...UNKNOWN_PLACE,
    lastSyncedIndex: mayVoteFrom,
    isVoteLost,
    detail: `the engine lost what was cut from the log up to entry ${found.base.index}`,
  }
  // Written in one append, so a crash cannot leave a restarted log without its vote and corruption record.
  const logRepair: readonly LogRecord[] = [
    { kind: 'dropGroup', group },
    restart(group, raft),
    { kind: 'hardState', group, hardState },
    { kind: 'damaged', group, corruption: { ...corruption, lastSyncedIndex: mayVoteFrom } },
  ]
  return { ...empty, raft, logRepair }
}

/** The latest encoded membership in the log, committed or not. Empty if the replica has never received one. */
export function lastMembership({ membership, entries }: RecoveredGroup): Uint8Array {
  return entries.findLast(({ kind }) => kind === EntryKind.membership)?.payload ?? membership
}

/** Whether the log shows no peer. If so, lost data cannot be restored and the remaining data must not be deleted. */
export function hasNoPeers(found: RecoveredGroup, self: ReplicaId): boolean {
  const encoded = lastMembership(found)
  if (encoded.length === 0) return false
  const last = decodeMembership(encoded)
  // Count these learners as peers, because the entry that promoted them may have been lost.
  if (encoded !== found.membership && last.learners.length > 0) return false
  const voters = allVoters(last)
  return voters.length === 1 && voters[0] === self
}

function irreplaceable({ group, base }: RecoveredGroup): Error {
  return storageError('engineDamaged', {
    message: `the engine of group ${group} is behind the log, which is compacted up to entry ${base.index}, and this replica is the only one`,
    hint: 'Nothing was changed. Put the original engine directory (engines/group-N) back, or restore a backup into an empty data directory.',
  })
}

function restart(group: GroupId, raft: RaftState): LogRecord {
  return {
    kind: 'base',
    group,
    position: raft.base,
    membership: encodeMembership(raft.membership),
    discardsTail: true,
  }
}

/** Deletes the records of all epochs but those of the state and of `staged`. */
export async function removeGarbage(
  engine: Engine,
  applied: AppliedRecord,
  staged: StagedSnapshot | null,
): Promise<void> {
  const ranges = garbageRanges(applied.epochs, staged?.epoch)
  const operations: EngineOperation[] = ranges.map((range) => ({ kind: 'deleteRange', ...range }))
  if (staged === null) operations.push({ kind: 'delete', key: STAGED_KEY })
  await engine.write(operations)
}

/** The applied record of an empty engine. */
export function emptyApplied(membership: Uint8Array): AppliedRecord {
  const position = { position: ORIGIN, commandsAhead: 0 }
  return { ...position, timeMs: 0, machineVersion: 1, epochs: FIRST_EPOCHS, membership, scope: '' }
}

const ENGINE_NAME = /^group-(\d+)$/
const DROPPED_NAME = /^dropped-(\d+)$/
const INCOMING_NAME = /^incoming-(\d+)$/
const SUCCESSOR_NAME = /^next-(\d+)$/

export function groupEngineName(group: GroupId): string {
  return `group-${group}`
}

/** The name of an engine that is being filled to replace a corrupt one. */
export function refillEngineName(group: GroupId): string {
  return `refill-${group}`
}

export function isRefill(name: string): boolean {
  return /^refill-\d+$/.test(name)
}

/** The name of an engine that is arriving as files, for an empty replica. */
export function incomingEngineName(group: GroupId): string {
  return `incoming-${group}`
}

/** Returns null if the name is not that of an engine that is arriving as files. */
export function groupOfIncoming(name: string): GroupId | null {
  return groupIn(INCOMING_NAME, name)
}

/** The name of an engine that is being loaded from a backup, for a group that has no replica left. */
export function restoreEngineName(group: GroupId): string {
  return `restore-${group}`
}

export function isRestore(name: string): boolean {
  return /^restore-\d+$/.test(name)
}

/** The name of a complete replacement engine, until the corrupt one has been moved aside. */
export function successorEngineName(group: GroupId): string {
  return `next-${group}`
}

/** The name of an engine whose group is being deleted. */
export function droppedEngineName(group: GroupId): string {
  return `dropped-${group}`
}

/** Returns null if the name is not that of a group's engine. */
export function groupOfEngine(name: string): GroupId | null {
  return groupIn(ENGINE_NAME, name)
}

/** Returns null if the name is not that of a replacement engine. */
export function groupOfSuccessor(name: string): GroupId | null {
  return groupIn(SUCCESSOR_NAME, name)
}

/** Returns null if the name is not that of a dropped group's engine. */
export function groupOfDroppedEngine(name: string): GroupId | null {
  return groupIn(DROPPED_NAME, name)
}

function groupIn(pattern: RegExp, name: string): GroupId | null {
  const digits = pattern.exec(name)?.[1]
  return digits === undefined ? null : makeGroupId(Number(digits))
}
