/**
 * Creates and wires the components of one replica. `group.ts` schedules them, and `failure-handler.ts` handles their
 * failures.
 */

import type { GroupId, ReplicaId } from '../../base/ids.ts'
import { INDEX_ZERO, type LogIndex, type Term } from '../../base/log-entry.ts'
import { decodeMembership } from '../../raft/membership-codec.ts'
import type { Raft, RaftSnapshotPosition } from '../../raft/raft.ts'
import { Applier } from '../apply/applier.ts'
import type { PreparationHost } from '../apply/preparation.ts'
import { CatchUpSender } from '../catch-up/catch-up-sender.ts'
import { checkpointBytesOf, type GroupOptions } from '../common/group-options.ts'
import { isOnlyVoter, isOvertaken } from '../common/leadership.ts'
import { isOnlyNodeLow, spaceFacts } from '../common/space-gate.ts'
import type { GroupHealth } from '../health/replica-health.ts'
import { Stalls } from '../health/stall.ts'
import { StateCheck } from '../health/state-check.ts'
import { GroupLogHistory } from '../log/group-log-history.ts'
import { LogCompactor } from '../log/log-compactor.ts'
import { LogHolds } from '../log/log-holds.ts'
import { Persister } from '../log/persister.ts'
import { ImmediateReads } from '../read/immediate-reads.ts'
import { Reader } from '../read/reader.ts'
import { FileReceiver } from '../snapshot/files/file-receiver.ts'
import { InheritedState } from '../snapshot/files/inherited-state.ts'
import type { OfferSnapshot } from '../snapshot/incoming-snapshot.ts'
import { RaftSnapshotDispatch } from '../snapshot/snapshot-dispatch.ts'
import { RaftSnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import type { StateStore } from '../state/state-store.ts'
import { ProposalStreams } from '../write/proposal-streams.ts'
import { Proposer } from '../write/proposer.ts'
import { SentProposals } from '../write/sent-proposals.ts'
import { Admission } from './admission.ts'
import type { GroupWorld, OpenedGroup } from './group-contract.ts'
import { ReadyRunner } from './ready-runner.ts'

/** The queries and callbacks from the components to their group. */
export type GroupHooks = {
  readonly health: () => GroupHealth
  /** The replica takes part in consensus. */
  readonly isRunning: () => boolean
  readonly servesReads: () => boolean
  readonly isStopped: () => boolean
  /** The replica is running, and its state is not known to be corrupt. */
  readonly isFit: () => boolean
  /** The entries that the replica cannot apply move to its log history, until a peer has replaced its state. */
  readonly isSpilling: () => boolean
  /** Schedules a run of the Raft core, which may have output to process. */
  readonly schedule: () => void
  /** The Raft core has learned that a Ready is durable. */
  readonly onProgress: () => void
  readonly onApplied: (index: LogIndex) => void
  /** A snapshot has replaced the state. */
  readonly onInstalled: () => void
  readonly onFlushed: () => void
  /** Reads are waiting for logical time to catch up with the wall clock. */
  readonly onNeedTime: () => void
  readonly onSnapshotSent: (to: ReplicaId, index: LogIndex | null) => void
  readonly onDigest: (index: LogIndex, digest: string) => void
  readonly onLogFailure: (error: Error) => void
  readonly requireVersion: (machineVersion: number) => void
  /**
   * Reports an engine fault, or another error that would recur after recovery. `hasStopped` is true if the replica has
   * stopped applying entries.
   */
  readonly onError: (what: string, error: unknown, hasStopped: boolean) => void
  /** The replicas' states differ. `isOurs`: this replica is in the minority. */
  readonly onDivergence: (reason: string, isOurs: boolean) => void
}

export type GroupParts<Command, Reply> = {
  readonly store: StateStore
  readonly persister: Persister
  readonly proposer: Proposer<Command, Reply>
  readonly sent: SentProposals<Command, Reply>
  readonly applier: Applier<Command, Reply>
  readonly reader: Reader<Command, Reply>
  readonly immediateReads: ImmediateReads<Command, Reply>
  readonly admission: Admission<Command, Reply>
  readonly receiver: RaftSnapshotReceiver
  readonly inherited: InheritedState
  readonly snapshots: RaftSnapshotDispatch
  readonly history: GroupLogHistory
  readonly catchUpSender: CatchUpSender
  readonly holds: LogHolds
  readonly stateCheck: StateCheck
  readonly compactor: LogCompactor
  readonly runner: ReadyRunner<Command, Reply>
}

export function makeGroupParts<Command, Reply>(
  opened: OpenedGroup<Command, Reply>,
  world: GroupWorld,
  options: GroupOptions,
  hooks: GroupHooks,
): GroupParts<Command, Reply> {
  const { id, raft, machine } = opened
  const store = opened.makeStore({
    onFlushed: hooks.onFlushed,
    onFailure: (error) => {
      hooks.onError('the engine failed', error, false)
      // Wake the applier, which may be waiting for the flush that failed.
      applier.run()
    },
  })
  const persister = new Persister(id, world.log, hooks.onLogFailure)
  const preparation = preparationHost(opened, store, world, hooks)
  const proposer = new Proposer(raft, machine, world, options.proposer, () => store.applied, preparation)
  const sent = new SentProposals<Command, Reply>(raft.id, world.incarnation, world.nextStream)
  const stateCheck = new StateCheck(id, raft, world.logger, hooks)
  const applier = makeApplier(opened, { store, proposer, sent, stateCheck }, world, hooks)
  const reader = new Reader(raft, machine, store, world, options.readsMax, {
    onFailure: (error) => hooks.onError('reading the engine failed', error, false),
    onNeedTime: hooks.onNeedTime,
  })
  const immediateReads = new ImmediateReads(raft, machine, store, world.clock, reader.copyLimit)
  const admission = new Admission(
    {
      raft,
      clock: world.clock,
      proposer,
      streams: new ProposalStreams(),
      sent,
      maxFollowLagEntries: options.maxFollowLagEntries,
      reader,
      advanceTime: opened.advanceTime,
      makesStateGrow: opened.makesStateGrow,
    },
    {
      health: hooks.health,
      servesReads: hooks.servesReads,
      logFailure: () => persister.failure,
      writeRefusal: (command) => world.writeGate?.writeRefusal(command) ?? null,
      readRefusal: () => world.writeGate?.readRefusal() ?? null,
      ...spaceFacts(world, id),
    },
  )
  const recovery = makeRecoveryParts(opened, store, world, options, hooks)
  const { holds, history } = recovery
  holds.register('archive', () => world.retention?.heldAfter(id) ?? null)
  const compactor = new LogCompactor(
    raft,
    store,
    persister,
    holds,
    options,
    { ...world, history },
    hooks.schedule,
  )
  const parts = { store, persister, proposer, sent, applier, reader, ...recovery }
  const runner = new ReadyRunner(id, raft, world, parts, hooks)
  return { ...parts, immediateReads, admission, stateCheck, compactor, runner }
}

function makeApplier<Command, Reply>(
  { id, machine }: OpenedGroup<Command, Reply>,
  {
    store,
    proposer,
    sent,
    stateCheck,
  }: Pick<GroupParts<Command, Reply>, 'store' | 'proposer' | 'sent' | 'stateCheck'>,
  world: GroupWorld,
  hooks: GroupHooks,
): Applier<Command, Reply> {
  return new Applier(machine, store, world.clock, {
    takeLocal: (position) => {
      sent.reachedTerm(position.term)
      return proposer.takeLocal(position)
    },
    takeMarked: ({ term }, marks) => sent.takeMarked(term, marks),
    memory: world.space?.workingMemory,
    requireVersion: hooks.requireVersion,
    onApplied: hooks.onApplied,
    wantsEvents: () => world.events?.isWanted() === true,
    onEvents: (applied) => world.events?.onEvents(id, applied),
    onCheck: (index, digest) => stateCheck.takeOwn(index, digest),
    onFailure: (error) => {
      store.abandonEntry(error)
      hooks.onError('applying the log failed', error, true)
    },
  })
}

/** `onStall` receives a description of the stall. */
export function watchStalls<Command, Reply>(
  replica: { readonly id: GroupId; readonly raft: Raft; readonly health: GroupHealth },
  parts: GroupParts<Command, Reply>,
  world: GroupWorld,
  { tickMs }: GroupOptions,
  onStall: (what: string) => void,
): Stalls {
  const { id, raft } = replica
  const isDegraded = (): boolean => replica.health.kind === 'unfit'
  const isShort = (): boolean => isOnlyNodeLow(world, id)
  // If all disks are slow, some follower is often one sync ahead by chance.
  const isOutpaced = (): boolean => isOvertaken(raft) && world.disks?.areAllSlow !== true
  const peers = world.disks?.applyPeersOf(id, raft)
  return new Stalls({ ...parts, isOvertaken: isOutpaced, isDegraded, isShort, peers }, tickMs, onStall)
}

function preparationHost<Command, Reply>(
  { id, preparer }: OpenedGroup<Command, Reply>,
  store: StateStore,
  world: GroupWorld,
  hooks: GroupHooks,
): PreparationHost<Command> | null {
  if (preparer === undefined) return null
  return {
    preparer,
    store,
    admitGrowth: spaceFacts(world, id).admitGrowth,
    isHealthy: () => hooks.isRunning() && hooks.health().kind === 'healthy',
    onDone: hooks.schedule,
    onFailure: (error) => hooks.onError('evaluating a script failed', error, false),
  }
}

/** The components that bring a lagging replica up to date, on both sides. */
function makeRecoveryParts<Command, Reply>(
  opened: OpenedGroup<Command, Reply>,
  store: StateStore,
  world: GroupWorld,
  options: GroupOptions,
  hooks: GroupHooks,
): Pick<
  GroupParts<Command, Reply>,
  'history' | 'holds' | 'catchUpSender' | 'snapshots' | 'receiver' | 'inherited'
> {
  const { id, raft } = opened
  const history = new GroupLogHistory(id, raft, world.logHistory, options.maxMessageBytes)
  const sending = {
    ...world,
    chunkBytes: options.snapshotChunkBytes,
    fileCopyBytesMin: options.fileCopyBytesMin,
  }
  const snapshots = new RaftSnapshotDispatch(id, raft, { store, history }, sending, {
    maySend: hooks.isFit,
    onEnd: hooks.onSnapshotSent,
    onEngineFault: (error) => hooks.onError('reading the engine for a snapshot failed', error, false),
  })
  const followsSnapshot = (peer: ReplicaId): boolean => snapshots.hasServed(peer)
  const catchUpSender = new CatchUpSender(id, raft, history, world, { ...hooks, followsSnapshot })
  const inherited = makeInheritedState(opened, store, world, hooks)
  const receiver = makeReceiver(opened, { store, inherited }, world, options, hooks)
  const holds = new LogHolds()
  holds.register('snapshot', () => snapshots.neededAfter)
  holds.register('catchUp', () => catchUpSender.neededAfter)
  holds.register('repair', () => (hooks.isSpilling() ? INDEX_ZERO : null))
  return { history, holds, catchUpSender, snapshots, receiver, inherited }
}

function makeReceiver<Command, Reply>(
  { id, raft, machine, fileCopy }: OpenedGroup<Command, Reply>,
  { store, inherited }: Pick<GroupParts<Command, Reply>, 'store' | 'inherited'>,
  world: GroupWorld,
  options: GroupOptions,
  hooks: GroupHooks,
): RaftSnapshotReceiver {
  const { clock, logger, engines, byteStreams, space } = world
  const offer: OfferSnapshot = (position, membership, from, term) => {
    const isAccepted = offerSnapshot(raft, { position, membership: decodeMembership(membership) }, from, term)
    hooks.schedule()
    return isAccepted
  }
  const shared = { clock, logger, offer, requireVersion: hooks.requireVersion, term: () => raft.term }
  const files =
    fileCopy &&
    byteStreams &&
    engines.files &&
    new FileReceiver({
      ...shared,
      group: id,
      engines,
      files: engines.files,
      byteStreams,
      space,
      hasLeftovers: fileCopy.hasLeftovers,
      isEmpty: () => raft.commit === 0 && store.applied.position.index === 0,
      hasRecords: () => receiver.hasRecords,
      replaceEngine: (successor) => {
        inherited.onInherited()
        return fileCopy.replaceEngine(successor)
      },
    })
  const receiver: RaftSnapshotReceiver = new RaftSnapshotReceiver({
    ...shared,
    store,
    files,
    partitionOf: (key) => machine.partitionOf(key),
    checkpointBytes: checkpointBytesOf(options),
    oldState: () => (store.applied.position.index === 0 ? null : store.readStored),
    isObsolete: (index) => index <= raft.commit,
  })
  return receiver
}

function makeInheritedState<Command, Reply>(
  { id, raft, machine, engine }: OpenedGroup<Command, Reply>,
  store: StateStore,
  { logger }: GroupWorld,
  hooks: GroupHooks,
): InheritedState {
  return new InheritedState({
    engine,
    store,
    partitionOf: (key) => machine.partitionOf(key),
    onMismatch: (reason) => {
      logger.error('the state of a copied replica is corrupt', { group: id, reason })
      // No peer can repair a sole voter, and it must keep serving the last copy.
      if (!isOnlyVoter(raft.membershipAt(raft.lastIndex), raft.id)) hooks.onDivergence(reason, true)
    },
    onEngineFault: (error) => hooks.onError('checking a copied state failed', error, false),
  })
}

/**
 * Offers a snapshot that `from` took as the leader of `term`. If that term has ended, the snapshot is offered in the name of the
 * current leader: it holds only entries that were committed by then, which every later leader has too (Raft §5.4). Returns null
 * while there is no leader to acknowledge it to.
 */
function offerSnapshot(
  raft: Raft,
  snapshot: RaftSnapshotPosition,
  from: ReplicaId,
  term: Term,
): boolean | null {
  if (term >= raft.term) return raft.offerSnapshot(snapshot, from, term)
  if (raft.leader === null) return null
  return raft.leader !== raft.id && raft.offerSnapshot(snapshot, raft.leader, raft.term)
}
