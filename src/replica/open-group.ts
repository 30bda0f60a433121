/**
 * Brings one group back from disk: engine and log are put together so that what is applied, what is
 * logged and what may be voted agree (docs/internals/formats/recovery.md).
 *
 * - The log starts at its base and the engine knows its applied index; the entries between them
 *   are applied again.
 * - The engine is ahead of the log. What is applied was committed, so the log starts anew right behind it.
 *   If a snapshot had just been installed, a crash came before the log's base record. If not, the log lost
 *   its tail, whether it shows or not: that is damage, and a vote may be lost with it.
 * - The engine is behind the log's base, or missing: entries are gone that only a peer has. The
 *   replica starts empty, waits for a snapshot, and neither votes nor acknowledges before it. Where
 *   there is no peer it refuses instead, and touches nothing.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../base/bytes.ts'
import { storageError } from '../base/errors/errors.ts'
import { type GroupId, makeGroupId, type ReplicaId } from '../base/ids.ts'
import {
  EntryKind,
  type HardState,
  INDEX_ZERO,
  type LogIndex,
  type LogPosition,
  TERM_ZERO,
} from '../base/log-entry.ts'
import type { Engine } from '../env/engine.ts'
import type { Logger } from '../env/logger.ts'
import { allVoters, type Membership } from '../raft/membership.ts'
import { decodeMembership, encodeMembership } from '../raft/membership-codec.ts'
import type { RaftState } from '../raft/raft.ts'
import {
  type LogDamage,
  type LogRecord,
  RETURNING_DETAIL,
  type RecoveredGroup,
  UNKNOWN_PLACE,
} from '../storage/log/shared-log.ts'
import {
  APPLIED_KEY,
  type AppliedRecord,
  decodeApplied,
  EVERYTHING,
  encodeApplied,
  garbageRanges,
  isInstalled,
} from './state/engine-records.ts'
import { StoredHash } from './state/stored-hash.ts'

export type OpenedState = {
  readonly raft: RaftState
  readonly applied: AppliedRecord
  readonly hash: StoredHash
  /** To append to the log before anything else of this group: the log as it was found no longer holds. */
  readonly logRepair: readonly LogRecord[]
  /** It is catching up after it moved back to this node, which is a repair but no corruption (replica-tombstone.ts). */
  readonly isReturning?: boolean
}

export const NO_MEMBERSHIP: Membership = { voters: [], votersOutgoing: [], learners: [], learnersNext: [] }

const FIRST_EPOCHS = { data: 1, meta: 1 }
const ORIGIN: LogPosition = { term: TERM_ZERO, index: INDEX_ZERO }

/** A replica that never existed here: a founding voter, or a new one that waits to hear from a leader. */
export async function createGroupState(
  engine: Engine,
  group: GroupId,
  membership: Membership,
): Promise<OpenedState> {
  const applied = emptyApplied(encodeMembership(membership))
  // Durable before the log says that this group starts from nothing: what stood here would be taken
  // for the state after entries that only look the same.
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
  // That there is no vote yet is written too: otherwise any older damage of the log might hide one.
  const logRepair: readonly LogRecord[] = [restart(group, raft), { kind: 'hardState', group, hardState }]
  return { raft, applied, hash: new StoredHash(), logRepair }
}

/**
 * As `createGroupState`, where the log has lost something of groups that can't be told: this one may have been
 * here, and voted, and whoever moved its engine away has left no other trace. It asks its peers before it votes.
 */
export async function createDoubtfulState(
  engine: Engine,
  group: GroupId,
  loss: LogDamage,
): Promise<OpenedState> {
  const { raft, logRepair, ...empty } = await createGroupState(engine, group, NO_MEMBERSHIP)
  return {
    ...empty,
    raft: { ...raft, mayVoteFrom: INDEX_ZERO, isVoteLost: true },
    logRepair: [...logRepair, { kind: 'damaged', group, damage: loss }],
  }
}

/** Null: nothing was ever applied in it. */
export async function readApplied(engine: Engine): Promise<AppliedRecord | null> {
  const [encoded] = await engine.getMany([APPLIED_KEY])
  return encoded === null || encoded === undefined ? null : decodeApplied(encoded)
}

export async function recoverGroupState(
  engine: Engine,
  found: RecoveredGroup,
  self: ReplicaId,
  logger: Logger,
): Promise<OpenedState> {
  const [encoded] = await engine.getMany([APPLIED_KEY])
  const stored = encoded === null || encoded === undefined ? null : decodeApplied(encoded)
  let applied = stored ?? emptyApplied(found.membership)
  assert(found.membership.length > 0 || found.damage !== null, 'a whole log names its members')
  const isUnknown = stored === null && found.membership.length === 0
  if (isUnknown || applied.position.index < found.base.index) return startEmpty(engine, found, self, logger)
  await removeGarbage(engine, applied)
  const hash = stored === null ? new StoredHash() : await StoredHash.read(engine)
  const isCovered = covers(found, applied.position)
  const wasInstalled = stored !== null && isInstalled(encoded as ByteString)
  // The log has its base record: from here on it is measured against the state like any other.
  if (isCovered && wasInstalled)
    await engine.write([{ kind: 'put', key: APPLIED_KEY, value: encodeApplied(applied) }])
  const damage = found.damage ?? (isCovered || wasInstalled ? null : lostTail(found, applied.position))
  if (applied.commandsAhead > 0 && isNextLost(found, applied, isCovered, self)) {
    applied = { ...applied, commandsAhead: 0 }
    await engine.write([{ kind: 'put', key: APPLIED_KEY, value: encodeApplied(applied) }])
    await engine.persist()
  }
  // The log is about to forget what leads to this state: from then on only the engine has it.
  if (!isCovered) await engine.persist()
  const raft = reconcile({ ...found, damage }, applied, isCovered, logger)
  const logRepair = isCovered ? [] : restartBehindState(found, raft, damage)
  return { raft, applied, hash, logRepair, isReturning: damage?.detail === RETURNING_DETAIL }
}

/** The entry of which the state has a part is gone, and nobody sends it again: the next one will be another. */
function isNextLost(
  found: RecoveredGroup,
  applied: AppliedRecord,
  isCovered: boolean,
  self: ReplicaId,
): boolean {
  // The state is ahead of the log, and knows better who the members are.
  if (!isCovered) return hasNoPeers({ ...found, membership: applied.membership, entries: [] }, self)
  return found.base.index + found.entries.length === applied.position.index && hasNoPeers(found, self)
}

/** The log holds what the state has applied. */
export function covers({ membership, base, entries }: RecoveredGroup, applied: LogPosition): boolean {
  if (membership.length === 0) return false
  return applied.index === base.index || entries[applied.index - base.index - 1]?.term === applied.term
}

/** No record is missing that another would tell of, and yet the log once had what the state has. */
function lostTail(found: RecoveredGroup, applied: LogPosition): LogDamage {
  const last = found.base.index + found.entries.length
  const detail = `the log of group ${found.group} ends at entry ${last}, but entry ${applied.index} of term ${applied.term} was applied`
  return { ...UNKNOWN_PLACE, lastSyncedIndex: applied.index, isVoteLost: true, detail }
}

/** In one append: a crash leaves the old log or the new one, never one that votes without its past. */
function restartBehindState(
  { group, damage: known }: RecoveredGroup,
  raft: RaftState,
  damage: LogDamage | null,
): readonly LogRecord[] {
  const records: LogRecord[] = [restart(group, raft)]
  if (damage !== null && known === null) records.push({ kind: 'damaged', group, damage })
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
    isVoteLost: found.damage?.isVoteLost ?? false,
  }
  if (isCovered) {
    const membership = decodeMembership(found.membership)
    return { hardState, base, membership, entries, applied: applied.position.index, ...trust }
  }
  logger[found.damage === null ? 'warning' : 'error'](
    'the state is ahead of the log; restarting the log at the applied index',
    {
      group,
      applied: applied.position,
      damage: found.damage?.detail ?? null,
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

/** What was lost had perhaps been acknowledged: until the log is there again, this replica counts for nobody. */
function voteBarrier(found: RecoveredGroup, applied: LogIndex): LogIndex | null {
  if (found.damage === null) return null
  const last = (found.base.index + found.entries.length) as LogIndex
  const lost = found.damage.lastSyncedIndex ?? ((Math.max(last, applied) + 1) as LogIndex)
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
  const mayVoteFrom = Math.max(last, found.damage?.lastSyncedIndex ?? 0) as LogIndex
  const hardState = { ...found.hardState, commit: INDEX_ZERO }
  const isVoteLost = found.damage?.isVoteLost ?? false
  const raft = { ...empty.raft, hardState, mayVoteFrom, isVoteLost }
  const { group } = found
  const damage: LogDamage = found.damage ?? {
    ...UNKNOWN_PLACE,
    lastSyncedIndex: mayVoteFrom,
    isVoteLost,
    detail: `the engine lost what was cut from the log up to entry ${found.base.index}`,
  }
  // In one append: a crash leaves the old log or the new one, never one that votes without its past.
  const logRepair: readonly LogRecord[] = [
    { kind: 'dropGroup', group },
    restart(group, raft),
    { kind: 'hardState', group, hardState },
    { kind: 'damaged', group, damage: { ...damage, lastSyncedIndex: mayVoteFrom } },
  ]
  return { ...empty, raft, logRepair }
}

/** The newest that the log shows, committed or not, encoded. Empty: the replica was never filled, and has no members at all. */
export function lastMembership({ membership, entries }: RecoveredGroup): Uint8Array {
  return entries.findLast(({ kind }) => kind === EntryKind.membership)?.payload ?? membership
}

/** As far as the log knows: then nobody has what is missing, and what is left must not be thrown away. */
export function hasNoPeers(found: RecoveredGroup, self: ReplicaId): boolean {
  const encoded = lastMembership(found)
  if (encoded.length === 0) return false
  const last = decodeMembership(encoded)
  // The entry that made voters of them may be what the log has lost.
  if (encoded !== found.membership && last.learners.length > 0) return false
  const voters = allVoters(last)
  return voters.length === 1 && voters[0] === self
}

function irreplaceable({ group, base }: RecoveredGroup): Error {
  return storageError('engineDamaged', {
    message: `the engine of group ${group} is behind the log, which is compacted up to entry ${base.index}, and this replica is the only one`,
    hint: 'Nothing was changed. Put the directory of the engine (engines/group-N) back as it was, or restore a backup into an empty data directory.',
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

async function removeGarbage(engine: Engine, applied: AppliedRecord): Promise<void> {
  await engine.write(garbageRanges(applied.epochs).map((range) => ({ kind: 'deleteRange', ...range })))
}

/** Of an engine in which nothing was ever applied. */
export function emptyApplied(membership: Uint8Array): AppliedRecord {
  const position = { position: ORIGIN, commandsAhead: 0 }
  return { ...position, timeMs: 0, machineVersion: 1, epochs: FIRST_EPOCHS, membership, scope: '' }
}

const ENGINE_NAME = /^group-(\d+)$/
const DROPPED_NAME = /^dropped-(\d+)$/
const SUCCESSOR_NAME = /^next-(\d+)$/

export function groupEngineName(group: GroupId): string {
  return `group-${group}`
}

/** While it is being filled, to take the place of a damaged one. */
export function refillEngineName(group: GroupId): string {
  return `refill-${group}`
}

export function isRefill(name: string): boolean {
  return /^refill-\d+$/.test(name)
}

/** All that a damaged engine held, while that one still has its place. */
export function successorEngineName(group: GroupId): string {
  return `next-${group}`
}

/** While the group it belonged to is being forgotten. */
export function droppedEngineName(group: GroupId): string {
  return `dropped-${group}`
}

/** Null: not the engine of a group. */
export function groupOfEngine(name: string): GroupId | null {
  return groupIn(ENGINE_NAME, name)
}

/** Null: not one that is to take the place of another. */
export function groupOfSuccessor(name: string): GroupId | null {
  return groupIn(SUCCESSOR_NAME, name)
}

/** Null: not that of a group that was dropped. */
export function groupOfDroppedEngine(name: string): GroupId | null {
  return groupIn(DROPPED_NAME, name)
}

function groupIn(pattern: RegExp, name: string): GroupId | null {
  const digits = pattern.exec(name)?.[1]
  return digits === undefined ? null : makeGroupId(Number(digits))
}
