/**
 * One running replica of a group: connects the Raft core to the WAL, the peer transport and the engine.
 *
 * `#pump` runs once per event loop iteration. It feeds the core that iteration's messages, proposals, reads
 * and completed syncs, then performs the core's output (ready-runner.ts).
 *
 * Failure model: see failure-handler.ts. A leader also transfers leadership when its disk is slow (disk-watch.ts), when
 * its WAL stalls while others progress, when apply stalls, or when a full log is waiting for a stalled engine.
 */

import assert from 'node:assert/strict'
import { type StorageError, toStorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import { type Engine, EngineFault, type VerifyPace } from '../../env/engine.ts'
import { isVoter } from '../../raft/membership.ts'
import type { Message } from '../../raft/message.ts'
import type { Raft } from '../../raft/raft.ts'
import type { LogCorruption } from '../../storage/log/shared-log.ts'
import type { Applier } from '../apply/applier.ts'
import type { CatchUpSender } from '../catch-up/catch-up-sender.ts'
import { HeldAppends } from '../catch-up/held-appends.ts'
import type { GroupOptions } from '../common/group-options.ts'
import {
  canElect,
  isOnlyMember,
  isOnlyVoter,
  isOvertaken,
  isStaying,
  LeadershipTransfer,
  LeadershipWatch,
  quorumNeedsSnapshot,
} from '../common/leadership.ts'
import type { Responder } from '../common/outcome.ts'
import type { ReplicaFault } from '../common/replica-fault.ts'
import { isOnlyNodeLow } from '../common/space-gate.ts'
import type { GroupHealth } from '../health/replica-health.ts'
import { ReplicaHealth } from '../health/replica-health.ts'
import { Stalls } from '../health/stall.ts'
import type { StateCheck } from '../health/state-check.ts'
import { copyEngine } from '../lifecycle/copy-engine.ts'
import type { GroupLogHistory } from '../log/group-log-history.ts'
import type { LogCompactor } from '../log/log-compactor.ts'
import type { LogHolds } from '../log/log-holds.ts'
import { LogRepair } from '../log/log-repair.ts'
import type { Persister } from '../log/persister.ts'
import { ImmediateReads } from '../read/immediate-reads.ts'
import type { Reader } from '../read/reader.ts'
import type { RaftSnapshotDispatch } from '../snapshot/snapshot-dispatch.ts'
import type { RaftSnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import type { StateStore } from '../state/state-store.ts'
import { FollowPace } from '../write/follow-pace.ts'
import type { SizedCommand, StreamId, Taken } from '../write/proposal-streams.ts'
import type { Proposer } from '../write/proposer.ts'
import type { SentProposals } from '../write/sent-proposals.ts'
import type { Admission } from './admission.ts'
import { FailureHandler } from './failure-handler.ts'
import type { GroupCallbacks, GroupWorld, OpenedGroup } from './group-contract.ts'
import { type GroupHooks, makeGroupParts } from './group-parts.ts'
import type { ReadyRunner } from './ready-runner.ts'
import { describeCopy, describePeers, type ReplicaRecovery } from './replica-recovery.ts'

/** Once its leader is silent, a follower that is unfit or has a slow disk ticks slower by this factor, so that others campaign first. */
const DEGRADED_TICKS = 4
/** A leader with a slow disk repeats a failed transfer after this many election timeouts. Each attempt holds its writes for one. */
const TRANSFER_RETRY_TIMEOUTS = 4
/**
 * A log above this size is compacted before it is rewritten, if possible, because the rewrite delays the writes of all
 * groups.
 */
const REWRITE_BYTES_MAX = 6 * 1024 * 1024

/** A follower that is catching up takes no further entries while it has this multiple of the log's size limit to apply. */
const CATCH_UP_BACKLOG_FACTOR = 2

/** With this many committed entries to apply, a leader appends no commands. They stay pending, where a timeout can withdraw them. */
export const UNAPPLIED_ENTRIES_MAX = 64

export class Group<Command, Reply> {
  readonly id: GroupId
  readonly raft: Raft
  readonly store: StateStore
  readonly receiver: RaftSnapshotReceiver
  readonly history: GroupLogHistory
  readonly holds: LogHolds
  readonly #engine: Engine
  readonly #world: GroupWorld
  readonly #callbacks: GroupCallbacks
  /** The proposals that this node's gateway sent to the leader. */
  readonly sent: SentProposals<Command, Reply>
  readonly pace: FollowPace
  readonly logRepair: LogRepair
  readonly #applier: Applier<Command, Reply>
  readonly #proposer: Proposer<Command, Reply>
  readonly #reader: Reader<Command, Reply>
  readonly #immediateReads: ImmediateReads<Command, Reply>
  readonly #admission: Admission<Command, Reply>
  readonly #persister: Persister
  readonly #compactor: LogCompactor
  readonly #stalls: Stalls
  readonly #leadership: LeadershipWatch
  readonly #leadershipTransfer: LeadershipTransfer
  readonly #stateCheck: StateCheck
  readonly #runner: ReadyRunner<Command, Reply>
  readonly #snapshots: RaftSnapshotDispatch
  readonly #catchUpSender: CatchUpSender
  readonly #heldAppends: HeldAppends
  readonly #electionTicks: number
  readonly #replicaHealth: ReplicaHealth
  readonly #failures: FailureHandler<Command, Reply>
  #isPumpScheduled = false
  #isStopped = false
  #ticks = 0
  #isQuiescent = false
  #proposalPauses = 0
  /** The last log index at the previous tick. */
  #tickedIndex: LogIndex | null = null
  /** The tick of the last message from the leader. */
  #leaderTick = 0
  #nextTransferTick = 0

  constructor(
    opened: OpenedGroup<Command, Reply>,
    world: GroupWorld,
    options: GroupOptions,
    callbacks: GroupCallbacks,
  ) {
    const { id, raft } = opened
    this.id = id
    this.raft = raft
    this.#engine = opened.engine
    this.#world = world
    this.#callbacks = callbacks
    // Before it was reopened, this replica may have acknowledged any entry up to this index.
    const before = raft.lastIndex
    const isNewest = (): boolean => isOnlyMember(raft) && this.store.applied.position.index >= before
    this.#replicaHealth = new ReplicaHealth(opened.fault ?? null, isNewest)
    const parts = makeGroupParts(opened, world, options, this.#hooks())
    if (opened.fault !== undefined) parts.applier.stop()
    this.store = parts.store
    this.receiver = parts.receiver
    this.sent = parts.sent
    this.#applier = parts.applier
    this.#proposer = parts.proposer
    this.#reader = parts.reader
    this.#immediateReads = new ImmediateReads(
      raft,
      opened.machine,
      parts.store,
      world.clock,
      parts.reader.copyLimit,
    )
    this.#admission = parts.admission
    this.#persister = parts.persister
    this.#compactor = parts.compactor
    this.#stateCheck = parts.stateCheck
    this.#runner = parts.runner
    this.#snapshots = parts.snapshots
    this.history = parts.history
    this.holds = parts.holds
    this.#catchUpSender = parts.catchUpSender
    const backlogBytesMax = CATCH_UP_BACKLOG_FACTOR * options.logBytesMax
    this.#heldAppends = new HeldAppends(2 * options.maxInflightBytes, () =>
      this.#isFit
        ? this.#compactor.isFull || this.#hasBacklogOver(backlogBytesMax)
        : this.#compactor.isOverflowing,
    )
    const isDegraded = (): boolean => this.health.kind === 'unfit'
    const isShort = (): boolean => isOnlyNodeLow(world, id)
    // If all disks are slow, some follower is often one sync ahead by chance.
    const isOutpaced = (): boolean => isOvertaken(raft) && world.disks?.areAllSlow !== true
    const peers = world.disks?.applyPeersOf(id, raft)
    const watched = { ...parts, isOvertaken: isOutpaced, isDegraded, isShort, peers }
    this.#stalls = new Stalls(watched, options.tickMs, (what) => this.#offerLeadership(what))
    this.#failures = new FailureHandler(this, {
      replicaHealth: this.#replicaHealth,
      parts,
      callbacks,
      logger: world.logger,
      logBytesMax: options.logBytesMax,
    })
    this.#failures.pinHistory()
    this.#electionTicks = options.electionTicks
    this.pace = new FollowPace(raft, options, this.#stalls)
    this.#leadership = new LeadershipWatch(raft)
    this.#leadershipTransfer = new LeadershipTransfer(raft, 2 * options.electionTicks)
    this.logRepair = new LogRepair(id, raft, parts.persister, world, opened.isReturning)
  }

  #hooks(): GroupHooks {
    return {
      health: () => this.health,
      isRunning: () => this.isRunning,
      servesReads: () => this.servesReads,
      isStopped: () => this.#isStopped,
      maySendState: () => this.#isFit,
      isSpilling: () => this.#isSpilling,
      schedule: () => this.schedule(),
      onApplied: (index) => this.#onApplied(index),
      onInstalled: () => this.#callbacks.onApplied(),
      onFlushed: () => this.#onFlushed(),
      onNeedTime: () => this.#advanceTime(),
      onSnapshotSent: (to, index) => this.#onSnapshotSent(to, index),
      onDigest: (index, digest) => this.#callbacks.onDigest(index, digest),
      onLogFailure: (error) => this.#failures.onLogFailure(error),
      requireVersion: (machineVersion) => this.#callbacks.requireVersion(machineVersion),
      onError: (what, error, hasStopped) => this.#failures.onError(what, error, hasStopped),
      onDivergence: (reason, isOurs) => this.#failures.onDivergence(reason, isOurs),
    }
  }

  get health(): GroupHealth {
    return this.#replicaHealth.health
  }

  /** The worst known engine fault. */
  get fault(): ReplicaFault | null {
    return this.#replicaHealth.fault
  }

  get isLeader(): boolean {
    return this.raft.role === 'leader' && this.isRunning
  }

  /** The replica takes part in consensus, so its view of the leader is current. */
  get isRunning(): boolean {
    return !this.#isStopped && this.#replicaHealth.canVote
  }

  get servesReads(): boolean {
    return !this.#isStopped && this.#replicaHealth.servesReads
  }

  get isSoleVoter(): boolean {
    return isOnlyVoter(this.raft.membershipAt(this.raft.lastIndex), this.raft.id)
  }

  /** As far as the replica knows, it is not being removed from the group, so it will keep receiving commits. */
  get isStaying(): boolean {
    return isStaying(this.raft)
  }

  /** Rises with every applied entry, and with every step of a large command. */
  get applyProgress(): number {
    return this.raft.appliedIndex + this.#applier.progress
  }

  /** The size of the accepted writes that have not reached the engine. */
  get backlogBytes(): number {
    if (!this.#isFit) return 0
    return this.#proposer.pendingBytes + this.raft.status().unappliedBytes + this.store.unflushedBytes
  }

  get latestCheck(): StateCheck['latest'] {
    return this.#stateCheck.latest
  }

  get #isPaused(): boolean {
    return this.#world.space?.isPaused(this.id) === true
  }

  /**
   * The entries that wait for apply or for a running compaction fill half of the spare memory. The leader resends those that this
   * follower drops.
   */
  get #isBacklogged(): boolean {
    const bytesMax = (this.#world.space?.workingMemory.entryBytesMax() ?? Number.POSITIVE_INFINITY) / 2
    if (!this.#isFit || this.raft.logBytes <= bytesMax) return false
    return this.#compactor.isFull || this.#hasBacklogOver(bytesMax)
  }

  /**
   * Whether this follower drops appends, and so counts towards no commit. A replica under repair does so if it has no space for
   * more entries, or has lost earlier ones: no peer could apply the new entries from its copy. It still grants votes, because
   * the candidate must have the lost entries, and only a leader can repair it.
   */
  get #refusesEntries(): boolean {
    if (this.#isPaused || this.#isBacklogged) return true
    if (!this.#isSpilling) return false
    return this.history.hasLostPinned || (this.history.isEnabled && this.#failures.isLogOutgrown)
  }

  #hasBacklogOver(bytes: number): boolean {
    if (this.raft.logBytes <= bytes || this.#applier.queuedEntries === 0) return false
    return this.raft.status().unappliedBytes > bytes
  }

  /** The entries that this replica cannot apply move to its log history, until a peer has replaced its state. */
  get #isSpilling(): boolean {
    return this.#replicaHealth.needsNewEngine && !this.isSoleVoter
  }

  get #isFit(): boolean {
    return !this.#isStopped && this.#replicaHealth.isWhole
  }

  get isDiskSlow(): boolean {
    return this.#world.disks?.isSlow === true
  }

  /** Whether the peer has reported a slow or hung disk, and so should not lead. */
  isDiskSlowOn(peer: ReplicaId): boolean {
    return this.#world.disks?.isSlowOn(peer) === true
  }

  /** See `Stalls.onCopied`. */
  onCopied(bytes: number): void {
    this.#stalls.onCopied(bytes)
  }

  /** `bytes`: the command's approximate size in the log. */
  propose(command: Command, bytes: number, responder: Responder<Reply>): void {
    if (this.#admission.propose(command, bytes, responder)) this.schedule()
  }

  /** Like `propose`, but ahead of the commands that are not in the log yet. */
  proposeFirst(command: Command, bytes: number, responder: Responder<Reply>): void {
    if (this.#admission.propose(command, bytes, responder)) this.#proposer.prioritizeLast()
    this.schedule()
  }

  /** Keeps new commands out of the log while this replica leads. Call the result once, to end the pause. */
  pauseProposals(): () => void {
    this.#proposalPauses += 1
    return () => {
      this.#proposalPauses -= 1
      this.schedule()
    }
  }

  /** Withdraws the commands that are not in the log yet, and returns their responders without calling them. */
  withdraw(responders: ReadonlySet<Responder<Reply>>): ReadonlySet<Responder<Reply>> {
    return this.#proposer.withdraw(responders)
  }

  /** Accepts proposals that a remote gateway sent for a given term: see write/proposal-streams.ts. */
  accept(id: StreamId, first: number, proposals: readonly SizedCommand<Command>[]): Taken {
    const taken = this.#admission.accept(id, first, proposals)
    this.schedule()
    return taken
  }

  /** Whether this replica's own log will soon show the outcome of proposals sent to that leader. */
  follows(leader: ReplicaId, term: number): boolean {
    const isFit = this.#isFit && this.isStaying && !this.#persister.hasFailed && !this.#runner.isInstalling
    // Exclude a replica that is short of disk space or memory: it may stop accepting entries before the entry with the proposal
    // arrives.
    return isFit && this.#world.shortage() === null && this.pace.isCloseTo(leader, term)
  }

  /** Whether this follower expects to reach a read index soon. */
  get readsPromptly(): boolean {
    if (this.isDiskSlow) return false
    return this.raft.leader !== null && this.isStaying && !this.#reader.isOverdue && !this.#isPaused
  }

  /** A linearizable read; on a follower it asks the leader for the index and answers from its own state. */
  query(command: Command, responder: Responder<Reply>): void {
    if (this.#admission.query(command, responder)) this.schedule()
  }

  /** Asks for the leader's commit index (ReadIndex). `onIndex` is not called if no leader answers. */
  askReadIndex(onIndex: (index: LogIndex) => void): void {
    if (!this.isRunning || this.raft.leader === null) return
    this.#reader.askIndex(onIndex)
    this.schedule()
  }

  /** Returns null if reads cannot be answered synchronously now. */
  beginImmediateReads(): ImmediateReads<Command, Reply> | null {
    return this.#isFit && this.#immediateReads.begin() ? this.#immediateReads : null
  }

  /**
   * Whether `peek` returns a recent state, as far as this replica can tell. Without a leader, a voter qualifies because
   * it was once up to date; a learner may never have been.
   */
  get isRecent(): boolean {
    const { raft } = this
    if (!this.servesReads || this.#runner.isInstalling || this.#isPaused) return false
    if (raft.leader === null) return !raft.isRepairing && isVoter(raft.membershipAt(raft.lastIndex), raft.id)
    return this.isLeader || this.pace.isCloseTo(raft.leader, raft.term)
  }

  /** Like `query`, but reads the local state, which may be stale. Needs no ReadIndex round. */
  peek(command: Command, responder: Responder<Reply>): void {
    this.#admission.peek(command, responder)
  }

  step(message: Message): void {
    if (!this.isRunning) return
    // Ignore a leadership transfer to this replica if it could not persist its vote or could not serve as leader.
    if (message.kind === 'timeoutNow' && (this.#persister.hasFailed || !this.#isFit)) return
    if (message.from === this.raft.leader) this.#leaderTick = this.#ticks
    if (message.kind !== 'append' || !this.#heldAppends.hold(message)) this.#deliver(message)
  }

  #deliver(message: Message): void {
    if (message.kind === 'append' && message.entries.length > 0 && this.#refusesEntries) return
    this.raft.step(message)
    this.schedule()
  }

  #releaseAppends(): void {
    for (let append = this.#heldAppends.release(); append !== null; append = this.#heldAppends.release()) {
      // The log has changed since the host checked the message. A real conflict recurs when the leader resends it.
      if (this.raft.findConflict(append) === null) this.#deliver(append)
    }
  }

  tick(): void {
    // A replica that cannot persist its vote does not campaign: it would only keep raising its term.
    if (!this.isRunning || (this.#persister.hasFailed && !this.isLeader)) return
    this.#ticks += 1
    // Slow down only after the election timeout: until then, this follower refuses to vote for others.
    const isImpaired = !this.#isFit || this.isDiskSlow
    const isSlow = isImpaired && !this.isLeader && this.#ticks - this.#leaderTick > this.#electionTicks
    if (!isSlow || this.#ticks % DEGRADED_TICKS === 0) this.raft.tick()
    if (!this.#isFit && this.#failures.stopIfLogOutgrown()) return
    this.#stalls.tick(this.isLeader)
    this.pace.tick()
    if (this.isDiskSlow) this.#avoidSlowDisk()
    this.logRepair.tick()
    this.receiver.tick(this.#isShortOfSnapshotSpace)
    const hasWork = this.#hasWork()
    if (!this.#isPumpScheduled && hasWork) this.schedule()
    const { lastIndex } = this.raft
    const isAlone = this.isLeader && this.#isFit && this.isSoleVoter && isOnlyMember(this.raft)
    this.#isQuiescent = isAlone && !hasWork && lastIndex === this.#tickedIndex
    this.#tickedIndex = lastIndex
  }

  readonly #isShortOfSnapshotSpace = (): boolean =>
    this.#world.shortage()?.name === 'diskFull' && this.#world.space?.acceptsSnapshot(this.id) !== true

  /** Takes the local disk out of the path of calls: the gateway stops waiting for this replica, and a leader hands over. */
  #avoidSlowDisk(): void {
    this.pace.fellBehind()
    if (this.#ticks >= this.#nextTransferTick && this.handOver())
      this.#nextTransferTick = this.#ticks + TRANSFER_RETRY_TIMEOUTS * this.#electionTicks
  }

  /** The group needs no ticks: it has no other member, and nothing was written since the last tick. */
  get isQuiescent(): boolean {
    return this.#isQuiescent
  }

  /** Whether a tick produced work; most do not. Other events schedule their own work. */
  #hasWork(): boolean {
    return (
      this.raft.hasReady() ||
      // Retry pending proposals: Raft refuses them during a leadership transfer, and this tick may have ended the transfer.
      this.#proposer.pendingCommands > 0 ||
      this.#leadership.hasChanged ||
      // Poll for a due compaction, because no event signals the end of the pause between compactions.
      this.#compactor.isDue
    )
  }

  peerClosed(peer: ReplicaId): void {
    this.receiver.peerClosed(peer)
    // A replica with a slow disk ignores the hint, which could make it the first to campaign.
    if (!this.isRunning || this.isDiskSlow) return
    this.raft.peerClosed(peer)
    this.schedule()
  }

  peerRestarted(peer: ReplicaId): void {
    if (!this.isRunning) return
    this.#heldAppends.discardFrom(peer)
    this.raft.peerRestarted(peer)
    this.#stateCheck.peerRestarted()
    this.schedule()
  }

  /** Messages to this peer are being dropped. */
  peerUnreachable(peer: ReplicaId): void {
    if (!this.isRunning) return
    this.raft.reportUnreachable(peer)
    this.schedule()
  }

  /**
   * Proposes a state check, if anything was applied since the last one. During a long preparation, the checks also show the
   * gateways that the group makes progress, so the waiting writes do not time out.
   */
  checkState(): void {
    if (!this.isLeader) return
    if (!this.#stateCheck.isDue(this.store.applied.position.index) && !this.#proposer.isPreparing) return
    this.#proposer.proposeCheck()
    this.schedule()
  }

  /** Proposes a version entry if this replica leads. The caller has checked that every member supports the version. */
  raiseVersion(machineVersion: number): void {
    if (!this.isLeader || this.#persister.hasFailed || this.#world.transport.isTimeUncertain) return
    this.#proposer.proposeVersion(machineVersion)
    this.schedule()
  }

  /** Compacts the Raft log early because the WAL is large. `pinsWal`: see `LogCompactor.shorten`. */
  shortenLog(pinsWal = false): void {
    if (this.#mayCompact) this.#compactor.shorten(pinsWal)
  }

  /** Starts a compaction of all applied entries, if one can start now. */
  dropAppliedEntries(): void {
    if (this.#mayCompact) this.#compactor.dropApplied()
  }

  get #mayCompact(): boolean {
    return this.#isFit && !this.#runner.isInstalling && !this.#persister.hasFailed
  }

  recordDigest(index: LogIndex, from: ReplicaId, digest: string): void {
    this.history.onPeerApplied(from, index)
    this.#stateCheck.record(index, from, digest)
  }

  /** Sends a snapshot to a member that has lost its state. Returns false unless this replica is a healthy leader. */
  sendState(to: ReplicaId): boolean {
    if (!this.isLeader || !this.#isFit) return false
    this.#snapshots.sendState(to)
    return true
  }

  snapshotBytesSentTo(peer: ReplicaId): number | null {
    return this.#snapshots.bytesSentTo(peer)
  }

  snapshotKeepalivesSentTo(peer: ReplicaId): number {
    return this.#snapshots.keepalivesSentTo(peer)
  }

  /** This replica's own copy, or the peers that it helps as the leader. `GroupHost.recoveriesOf` adds a repair. */
  recoveries(): readonly ReplicaRecovery[] {
    if (this.isLeader) return describePeers(this.raft, this.history, this.#catchUpSender, this.#snapshots)
    const { incoming } = this.receiver
    return incoming === null ? [] : [describeCopy(this.raft.id, incoming)]
  }

  /** Keeps all further entries in memory, so that a new engine can reach the log. Resolves once the log's base no longer moves. */
  pauseSpilling(): Promise<void> {
    return this.#compactor.pauseSpilling()
  }

  resumeSpilling(): void {
    this.#compactor.resumeSpilling()
  }

  /** Offers leadership to the best successor. Returns false if there is none, or no quorum to elect it. */
  handOver(): boolean {
    if (!this.isLeader || this.#isIrreplaceable) return false
    const successor = this.#leadershipTransfer.next(this.#ticks, (voter) => this.isDiskSlowOn(voter))
    const isOffered = successor !== null && this.raft.transferLeadership(successor)
    this.schedule()
    return isOffered
  }

  /** Steps down at once, even if no other voter is up to date. Returns false and stays leader if none could be elected. */
  resign(): boolean {
    if (this.#isIrreplaceable) return false
    this.raft.resign()
    this.schedule()
    return true
  }

  /**
   * Whether this replica must stay leader: no election can succeed without the voters that are under repair, and it is
   * healthy enough to repair them.
   */
  get #isIrreplaceable(): boolean {
    return this.#isFit && !canElect(this.raft)
  }

  /** Applies a new memory budget for the group. */
  limit(options: GroupOptions): void {
    this.store.limit(options.store)
    this.#compactor.limit(options)
  }

  /** Call after the WAL was reopened, with the corruption that it found in this group's records. */
  resumeLog(corruption: LogCorruption | null): void {
    if (!this.isRunning) return
    this.logRepair.resume(corruption)
    this.schedule()
  }

  /**
   * Rewrites the group's whole log as one WAL record, which makes all its earlier records obsolete. Returns false if that is
   * not possible now. Also works for a failed replica that has not been replaced. After `retire`, use `logRepair` instead.
   */
  async rewriteLog(): Promise<boolean> {
    const wasRunning = this.isRunning
    if (this.raft.logBytes > REWRITE_BYTES_MAX && this.#isFit) await this.#compactor.compactNow()
    if (this.isRunning) this.#runner.run()
    // The replica stopped during the compaction. Do not rewrite, because its replacement may already have read the WAL and
    // appended to it.
    else if (wasRunning) return false
    const written = this.raft.written()
    return written !== null && this.#persister.rewrite(written)
  }

  /** Copies the whole engine, durably. Fails if any part is unreadable. */
  async copyState(to: Engine): Promise<void> {
    // A replica without a state must not be copied: the empty copy would replace the only existing state.
    if (this.#replicaHealth.isStateless)
      throw new EngineFault('corruption', `group-${this.id}`, 'it cannot be opened')
    await copyEngine(this.#engine, to)
  }

  /** Verifies the whole engine. Corruption is handled as if a client's read had found it. */
  async verifyEngine(pace: VerifyPace): Promise<{ repaired: readonly string[]; fault: EngineFault | null }> {
    try {
      return { repaired: await this.#engine.verify(pace), fault: null }
    } catch (error) {
      // If the replica was closed meanwhile, its engine has been replaced or deleted.
      if (!(error instanceof EngineFault) || error.kind === 'closed' || this.#isStopped) throw error
      this.#failures.onError('checking the engine failed', error, false)
      return { repaired: [], fault: error }
    }
  }

  /** Schedules `#pump`. Call it after changing the Raft core from outside (membership, leadership transfer). */
  schedule(): void {
    if (this.#isPumpScheduled || this.#isStopped) return
    this.#isPumpScheduled = true
    this.#world.clock.endOfTurn(() => {
      this.#isPumpScheduled = false
      this.#pump()
    })
  }

  async stop(): Promise<void> {
    if (this.#isStopped) return
    this.#isStopped = true
    this.#applier.stop()
    this.#admission.failAll({ kind: 'unhealthy', reason: 'the node is stopping' })
    await this.#close()
  }

  /** Like `stop`, for a replica that is about to be reopened. Waiting callers get a retryable failure. */
  async retire(): Promise<void> {
    this.#replicaHealth.renew()
    if (this.#isStopped) return
    this.#isStopped = true
    this.#applier.stop()
    this.#admission.failAll({ kind: 'notLeader', leader: null })
    this.#callbacks.onChange()
    await this.#close().catch((error: unknown) =>
      this.#world.logger.warning('closing an engine failed', { group: this.id, error }),
    )
  }

  /** Call on a closed replica after its engine has been replaced. */
  engineReplaced(): void {
    assert(this.#isStopped)
    this.#replicaHealth.clearFault()
  }

  /** Records that an attempt to reopen the replica failed. */
  failRenewal(error: StorageError): void {
    assert(this.#isStopped)
    this.#replicaHealth.fail(error.message, error)
    this.#callbacks.onChange()
  }

  /** Closes the engine even if an earlier step fails. */
  async #close(): Promise<void> {
    const { logger } = this.#world
    const isDiskFull = (error: unknown): boolean => toStorageError(error).name === 'diskFull'
    const warn = (error: unknown): void =>
      logger.warning('the disk is too full for a last flush; the next start replays the WAL', {
        group: this.id,
        error,
      })
    try {
      try {
        await this.store.stop()
      } finally {
        // A compaction may be writing the log history, which the next replica of the group must not do at the same time.
        await this.#compactor.stop()
      }
      await this.receiver.stop()
    } catch (error) {
      if (isDiskFull(error)) warn(error)
      else
        logger.error('flushing the state failed; the next start replays the WAL', { group: this.id, error })
    }
    await this.#engine.close().catch((error: unknown) => {
      if (!isDiskFull(error)) throw error
      warn(error)
    })
  }

  #pump(): void {
    if (this.#runner.isInstalling || !this.isRunning) return
    this.#releaseAppends()
    // Only a leader delays proposals: during a pause, or while its log is full, apply lags or its clock is uncertain. A former leader must fail them at once.
    const isFull =
      this.#compactor.isFull || this.raft.commit - this.raft.appliedIndex >= UNAPPLIED_ENTRIES_MAX
    const isHeld =
      this.isLeader && (this.#proposalPauses > 0 || isFull || this.#world.transport.isTimeUncertain)
    if (!isHeld) this.#proposer.proposePending()
    this.#reader.askRound()
    this.#runner.run()
    this.logRepair.afterRun()
    if (this.#isFit) this.#compactor.consider()
    else if (this.#isSpilling && !this.#runner.isInstalling && !this.#persister.hasFailed) {
      if (this.#failures.abandonEngineIfBehind()) this.#compactor.considerSpilling()
    }
    if (this.#leadership.takeChange()) {
      this.receiver.termChanged()
      this.#callbacks.onChange()
    }
  }

  #onSnapshotSent(to: ReplicaId, index: LogIndex | null): void {
    if (!this.isRunning) return
    this.raft.reportSnapshot(to, index)
    this.schedule()
  }

  #offerLeadership(what: string): void {
    // A report can follow a comparison with the peers, which takes a round trip.
    if (!this.isRunning || !this.isLeader) return
    const { logger } = this.#world
    if (!this.#isFit && quorumNeedsSnapshot(this.raft, this.history)) {
      // Step down: this leader cannot send the snapshot that a follower needs, and its heartbeats keep that follower from voting
      // for a replica that can.
      this.resign()
      logger.warning(`${what} for too long; stepping down`, { group: this.id })
    } else if (this.handOver()) {
      logger.warning(`${what} for too long; transferring leadership`, { group: this.id })
    }
  }

  #onApplied(index: LogIndex): void {
    this.raft.applied(index)
    this.#reader.runGranted()
    this.#callbacks.onApplied()
    this.schedule()
  }

  #onFlushed(): void {
    if (!this.isRunning) return
    this.#applier.run()
    this.schedule()
  }

  #advanceTime(): void {
    if (this.#admission.advanceTime()) this.schedule()
  }
}
