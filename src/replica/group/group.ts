/**
 * One running replica of a group: connects the Raft core to the WAL, the peer transport and the engine.
 *
 * `#pump` runs once per event loop iteration. It feeds the core that iteration's messages, proposals, reads
 * and completed syncs, then performs the core's output (ready-runner.ts).
 *
 * A follower's flow control is in append-gate.ts, and a leader's handover in handover.ts.
 *
 * Failure model: see failure-handler.ts.
 */

import assert from 'node:assert/strict'
import type { StorageError } from '../../base/errors/errors.ts'
import type { GroupId, ReplicaId } from '../../base/ids.ts'
import type { Entry, LogIndex } from '../../base/log-entry.ts'
import { type Engine, EngineFault, type VerifyPace } from '../../env/engine.ts'
import { isVoter } from '../../raft/membership.ts'
import type { Message } from '../../raft/message.ts'
import type { Raft } from '../../raft/raft.ts'
import type { LogCorruption } from '../../storage/log/shared-log.ts'
import type { GroupOptions } from '../common/group-options.ts'
import { isOnlyMember, isOnlyVoter, isStaying, LeadershipWatch } from '../common/leadership.ts'
import type { Failure, Responder } from '../common/outcome.ts'
import type { ReplicaFault } from '../common/replica-fault.ts'
import { type GroupHealth, ReplicaHealth } from '../health/replica-health.ts'
import type { Stalls } from '../health/stall.ts'
import type { StateCheck } from '../health/state-check.ts'
import { copyEngine } from '../lifecycle/copy-engine.ts'
import type { GroupLogHistory } from '../log/group-log-history.ts'
import type { LogHolds } from '../log/log-holds.ts'
import { LogRepair } from '../log/log-repair.ts'
import type { ImmediateReads } from '../read/immediate-reads.ts'
import type { InheritedState } from '../snapshot/files/inherited-state.ts'
import type { RaftSnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import type { StateStore } from '../state/state-store.ts'
import { FollowPace } from '../write/follow-pace.ts'
import type { SizedCommand, StreamId, Taken } from '../write/proposal-streams.ts'
import type { SentProposals } from '../write/sent-proposals.ts'
import { AppendGate } from './append-gate.ts'
import { closeReplica } from './close-replica.ts'
import { FailureHandler } from './failure-handler.ts'
import type { GroupCallbacks, GroupWorld, OpenedGroup } from './group-contract.ts'
import { type GroupHooks, type GroupParts, makeGroupParts, watchStalls } from './group-parts.ts'
import { Handover } from './handover.ts'
import { describeCopy, describePeers, type ReplicaRecovery } from './replica-recovery.ts'

/** Once its leader is silent, a follower that is unfit or has a slow disk ticks slower by this factor, so that others campaign first. */
const DEGRADED_TICKS = 4
/**
 * A log above this size is compacted before it is rewritten, if possible, because the rewrite delays the writes of all
 * groups.
 */
const REWRITE_BYTES_MAX = 6 * 1024 * 1024

/** With this many committed entries to apply, a leader appends no commands. They stay pending, where a timeout can withdraw them. */
export const UNAPPLIED_ENTRIES_MAX = 64

export class Group<Command, Reply> {
  readonly id: GroupId
  readonly raft: Raft
  readonly store: StateStore
  readonly receiver: RaftSnapshotReceiver
  readonly inherited: InheritedState
  readonly history: GroupLogHistory
  readonly holds: LogHolds
  readonly #engine: Engine
  readonly #world: GroupWorld
  readonly #callbacks: GroupCallbacks
  /** The proposals that this node's gateway sent to the leader. */
  readonly sent: SentProposals<Command, Reply>
  readonly pace: FollowPace
  readonly logRepair: LogRepair
  readonly #parts: GroupParts<Command, Reply>
  readonly #stalls: Stalls
  readonly #leadership: LeadershipWatch
  readonly #handover: Handover
  readonly #appends: AppendGate
  readonly #electionTicks: number
  readonly #replicaHealth: ReplicaHealth
  readonly #failures: FailureHandler<Command, Reply>
  #isPumpScheduled = false
  #isCarryingOut = false
  #isStopped = false
  #ticks = 0
  #isQuiescent = false
  #proposalPauses = 0
  /** The last log index at the previous tick. */
  #tickedIndex: LogIndex | null = null
  /** The tick of the last message from the leader. */
  #leaderTick = 0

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
    const hooks = this.#hooks()
    const parts = makeGroupParts(opened, world, options, hooks)
    if (opened.fault !== undefined) parts.applier.stop()
    this.#parts = parts
    this.store = parts.store
    this.receiver = parts.receiver
    this.inherited = parts.inherited
    this.sent = parts.sent
    this.history = parts.history
    this.holds = parts.holds
    this.#stalls = watchStalls(this, parts, world, options, (what) => this.#handover.onStall(what))
    this.#failures = new FailureHandler(this, {
      replicaHealth: this.#replicaHealth,
      parts,
      callbacks,
      logger: world.logger,
      logBytesMax: options.logBytesMax,
    })
    this.#failures.pinHistory()
    const { electionTicks } = options
    this.#electionTicks = electionTicks
    this.pace = new FollowPace(raft, options, this.#stalls)
    this.#leadership = new LeadershipWatch(raft)
    this.#handover = new Handover(this, {
      ...hooks,
      logger: world.logger,
      electionTicks,
      ticks: () => this.#ticks,
    })
    this.#appends = new AppendGate(
      { id, raft, space: world.space, parts, failures: this.#failures, hooks },
      options,
    )
    this.logRepair = new LogRepair(id, raft, parts.persister, world, opened.isReturning)
  }

  #hooks(): GroupHooks {
    return {
      health: () => this.health,
      isRunning: () => this.isRunning,
      servesReads: () => this.servesReads,
      isStopped: () => this.#isStopped,
      isFit: () => this.#isFit,
      isSpilling: () => this.#isSpilling,
      schedule: () => this.schedule(),
      onProgress: () => this.#onProgress(),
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
    return this.raft.appliedIndex + this.#parts.applier.progress
  }

  /** The size of the accepted writes that have not reached the engine. */
  get backlogBytes(): number {
    if (!this.#isFit) return 0
    return this.#parts.proposer.pendingBytes + this.raft.status().unappliedBytes + this.store.unflushedBytes
  }

  /** Whether a command that was proposed here has not reached the applier yet. */
  get hasProposals(): boolean {
    return this.#parts.proposer.pendingCommands + this.#parts.proposer.inflightEntries > 0
  }

  /** Why the replica has no leader and will elect none, or null. See `WriteGate.isFollowing`. */
  get followingRefusal(): Failure | null {
    return this.#world.writeGate?.isFollowing === true ? this.#world.writeGate.readRefusal() : null
  }

  /** Whether another instance may have newer data, so that not even a weak read may use the local state. See `WriteGate.readRefusal`. */
  get isLeaseInDoubt(): boolean {
    const gate = this.#world.writeGate
    if (gate === undefined) return false
    // A new holder has the writes of its predecessor only once it has applied all that is committed.
    return (
      gate.readRefusal() !== null ||
      this.store.applied.position.index < (this.raft.soleReadIndex() ?? Number.POSITIVE_INFINITY)
    )
  }

  get latestCheck(): StateCheck['latest'] {
    return this.#parts.stateCheck.latest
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

  /** Whether a slow WAL write keeps this replica from applying entries that the others have already committed. */
  get isBehindQuorum(): boolean {
    if (this.#world.disks?.hasSlowWrite !== true) return false
    const { commit, persistedIndex } = this.raft.status()
    return commit > persistedIndex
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
    if (this.#parts.admission.propose(command, bytes, responder)) this.schedule()
  }

  /** Like `propose`, but ahead of the commands that are not in the log yet. */
  proposeFirst(command: Command, bytes: number, responder: Responder<Reply>): void {
    if (this.#parts.admission.propose(command, bytes, responder)) this.#parts.proposer.prioritizeLast()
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
    return this.#parts.proposer.withdraw(responders)
  }

  /** Accepts proposals that a remote gateway sent for a given term: see write/proposal-streams.ts. */
  accept(id: StreamId, first: number, proposals: readonly SizedCommand<Command>[]): Taken {
    const taken = this.#parts.admission.accept(id, first, proposals)
    this.schedule()
    return taken
  }

  /** Whether this replica's own log will soon show the outcome of proposals sent to that leader. */
  follows(leader: ReplicaId, term: number): boolean {
    const isFit =
      this.#isFit && this.isStaying && !this.#parts.persister.hasFailed && !this.#parts.runner.isInstalling
    // Exclude a replica that is short of disk space or memory: it may stop accepting entries before the entry with the proposal
    // arrives.
    return isFit && this.#world.shortage() === null && this.pace.isCloseTo(leader, term)
  }

  /** Whether this follower expects to reach a read index soon. */
  get readsPromptly(): boolean {
    if (this.isDiskSlow) return false
    return (
      this.raft.leader !== null && this.isStaying && !this.#parts.reader.isOverdue && !this.#appends.isPaused
    )
  }

  /** A linearizable read; on a follower it asks the leader for the index and answers from its own state. */
  query(command: Command, responder: Responder<Reply>): void {
    if (this.#parts.admission.query(command, responder)) this.schedule()
  }

  /** Asks for the leader's commit index (ReadIndex). `onIndex` is not called if no leader answers. */
  askReadIndex(onIndex: (index: LogIndex) => void): void {
    if (!this.isRunning || this.raft.leader === null) return
    this.#parts.reader.askIndex(onIndex)
    this.schedule()
  }

  /** Returns null if reads cannot be answered synchronously now. */
  beginImmediateReads(): ImmediateReads<Command, Reply> | null {
    if (this.#world.writeGate?.readRefusal()) return null
    return this.#isFit && this.#parts.immediateReads.begin() ? this.#parts.immediateReads : null
  }

  /**
   * Whether `peek` returns a recent state, as far as this replica can tell. Without a leader, a voter qualifies because
   * it was once up to date; a learner may never have been.
   */
  get isRecent(): boolean {
    const { raft } = this
    if (!this.servesReads || this.#parts.runner.isInstalling || this.#appends.isPaused) return false
    if (this.#world.writeGate !== undefined) return !this.isLeaseInDoubt
    if (raft.leader === null) return !raft.isRepairing && isVoter(raft.membershipAt(raft.lastIndex), raft.id)
    return this.isLeader || this.pace.isCloseTo(raft.leader, raft.term)
  }

  /** Like `query`, but reads the local state, which may be stale. Needs no ReadIndex round. */
  peek(command: Command, responder: Responder<Reply>): void {
    this.#parts.admission.peek(command, responder)
  }

  /** See `Raft.followStored`. The commands that this replica has logged as leader end as `unknown`. */
  follow(after: LogIndex, entries: readonly Entry[]): boolean {
    // On a node that serves, this would truncate entries that are being uploaded.
    assert(
      this.#world.writeGate?.isFollowing === true,
      'only a following node takes entries from the archive',
    )
    if (!this.raft.followStored(after, entries)) return false
    this.#parts.proposer.failInflight({ kind: 'unknown' })
    this.schedule()
    return true
  }

  step(message: Message): void {
    if (!this.isRunning) return
    // Ignore a leadership transfer to this replica if it could not persist its vote or could not serve as leader.
    if (message.kind === 'timeoutNow' && (this.#parts.persister.hasFailed || !this.#isFit)) return
    if (message.from === this.raft.leader) this.#leaderTick = this.#ticks
    if (message.kind === 'append') return this.#appends.step(message)
    this.raft.step(message)
    this.schedule()
  }

  tick(): void {
    // A replica that cannot persist its vote does not campaign: it would only keep raising its term.
    if (!this.isRunning || (this.#parts.persister.hasFailed && !this.isLeader)) return
    this.#ticks += 1
    // Slow down only after the election timeout: until then, this follower refuses to vote for others.
    const isImpaired = !this.#isFit || this.isDiskSlow
    const isSlow = isImpaired && !this.isLeader && this.#ticks - this.#leaderTick > this.#electionTicks
    const isDue = !isSlow || this.#ticks % DEGRADED_TICKS === 0
    if (isDue && this.#world.writeGate?.isFollowing !== true) this.raft.tick()
    if (!this.#isFit && this.#failures.stopIfLogOutgrown()) return
    this.#stalls.tick(this.isLeader)
    this.pace.tick()
    if (this.isDiskSlow) {
      // Take the local disk out of the path of calls: the gateway stops waiting for this replica, and a leader hands over.
      this.pace.fellBehind()
      this.#handover.onSlowDisk()
    }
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

  /** The group needs no ticks: it has no other member, and nothing was written since the last tick. */
  get isQuiescent(): boolean {
    return this.#isQuiescent
  }

  /** Whether a tick produced work; most do not. Other events schedule their own work. */
  #hasWork(): boolean {
    return (
      this.raft.hasReady() ||
      // Retry pending proposals: Raft refuses them during a leadership transfer, and this tick may have ended the transfer.
      this.#parts.proposer.pendingCommands > 0 ||
      this.#leadership.hasChanged ||
      // Poll for a due compaction, because no event signals the end of the pause between compactions.
      this.#parts.compactor.isDue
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
    this.#appends.peerRestarted(peer)
    this.raft.peerRestarted(peer)
    this.#parts.stateCheck.peerRestarted()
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
    // Behind a gate there is no other replica to compare with, and each entry costs an upload.
    if (!this.isLeader || this.#world.writeGate !== undefined) return
    if (!this.#parts.stateCheck.isDue(this.store.applied.position.index) && !this.#parts.proposer.isPreparing)
      return
    this.#parts.proposer.proposeCheck()
    this.schedule()
  }

  /** Proposes a version entry if this replica leads. The caller has checked that every member supports the version. */
  raiseVersion(machineVersion: number): void {
    if (!this.isLeader || this.#parts.persister.hasFailed || this.#world.transport.isTimeUncertain) return
    this.#parts.proposer.proposeVersion(machineVersion)
    this.schedule()
  }

  /** Compacts the Raft log early because the WAL is large. `pinsWal`: see `LogCompactor.shorten`. */
  shortenLog(pinsWal = false): void {
    if (this.#mayCompact) this.#parts.compactor.shorten(pinsWal)
  }

  /** Starts a compaction of all applied entries, if one can start now. */
  dropAppliedEntries(): void {
    if (this.#mayCompact) this.#parts.compactor.dropApplied()
  }

  get #mayCompact(): boolean {
    return this.#isFit && !this.#parts.runner.isInstalling && !this.#parts.persister.hasFailed
  }

  recordDigest(index: LogIndex, from: ReplicaId, digest: string): void {
    this.history.onPeerApplied(from, index)
    this.#parts.stateCheck.record(index, from, digest)
  }

  /** Sends a snapshot to a member that has lost its state. Returns false unless this replica is a healthy leader. */
  sendState(to: ReplicaId): boolean {
    if (!this.isLeader || !this.#isFit) return false
    this.#parts.snapshots.sendState(to)
    return true
  }

  snapshotBytesSentTo(peer: ReplicaId): number | null {
    return this.#parts.snapshots.bytesSentTo(peer)
  }

  snapshotKeepalivesSentTo(peer: ReplicaId): number {
    return this.#parts.snapshots.keepalivesSentTo(peer)
  }

  /** This replica's own copy, or the peers that it helps as the leader. `GroupHost.recoveriesOf` adds a repair. */
  recoveries(): readonly ReplicaRecovery[] {
    const { history, catchUpSender, snapshots, receiver } = this.#parts
    if (this.isLeader) return describePeers(this.raft, history, catchUpSender, snapshots)
    const { incoming } = receiver
    return incoming === null ? [] : [describeCopy(this.raft.id, incoming)]
  }

  /** Keeps all further entries in memory, so that a new engine can reach the log. Resolves once the log's base no longer moves. */
  pauseSpilling(): Promise<void> {
    return this.#parts.compactor.pauseSpilling()
  }

  resumeSpilling(): void {
    this.#parts.compactor.resumeSpilling()
  }

  /** Offers leadership to the best successor. Returns false if there is none, or no quorum to elect it. */
  handOver(): boolean {
    return this.#handover.offer()
  }

  /** Steps down at once, even if no other voter is up to date. Returns false and stays leader if none could be elected. */
  resign(): boolean {
    return this.#handover.resign()
  }

  /** Applies a new memory budget for the group. */
  limit(options: GroupOptions): void {
    this.store.limit(options.store)
    this.#parts.compactor.limit(options)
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
    if (this.raft.logBytes > REWRITE_BYTES_MAX && this.#isFit) await this.#parts.compactor.compactNow()
    if (this.isRunning) this.#parts.runner.run()
    // The replica stopped during the compaction. Do not rewrite, because its replacement may already have read the WAL and
    // appended to it.
    else if (wasRunning) return false
    const written = this.raft.written()
    return written !== null && this.#parts.persister.rewrite(written)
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
    this.#parts.applier.stop()
    this.#parts.admission.failAll({ kind: 'unhealthy', reason: 'the node is stopping' })
    await closeReplica(this.id, this.#parts, this.#engine, this.#world.logger)
  }

  /** Like `stop`, for a replica that is about to be reopened. Waiting callers get a retryable failure. */
  async retire(): Promise<void> {
    this.#replicaHealth.renew()
    if (this.#isStopped) return
    this.#isStopped = true
    this.#parts.applier.stop()
    this.#parts.admission.failAll({ kind: 'notLeader', leader: null })
    this.#callbacks.onChange()
    await closeReplica(this.id, this.#parts, this.#engine, this.#world.logger).catch((error: unknown) =>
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

  #pump(): void {
    if (this.#parts.runner.isInstalling || !this.isRunning) return
    const gate = this.#world.writeGate
    if (gate !== undefined) this.raft.limitCommit(gate.commitLimit(this.id))
    this.#appends.release()
    // Only a leader delays proposals: during a pause, or while its log is full, apply lags or its clock is uncertain. A former leader must fail them at once.
    const isFull =
      this.#parts.compactor.isFull || this.raft.commit - this.raft.appliedIndex >= UNAPPLIED_ENTRIES_MAX
    const isHeld =
      this.isLeader && (this.#proposalPauses > 0 || isFull || this.#world.transport.isTimeUncertain)
    if (!isHeld) this.#parts.proposer.proposePending()
    this.#parts.reader.askRound()
    this.#isCarryingOut = true
    try {
      this.#parts.runner.run()
    } finally {
      this.#isCarryingOut = false
    }
    if (gate !== undefined && this.raft.commit < this.raft.lastIndex) gate.onUncommitted()
    this.logRepair.afterRun()
    if (this.#isFit) this.#parts.compactor.consider()
    else if (this.#isSpilling && !this.#parts.runner.isInstalling && !this.#parts.persister.hasFailed) {
      if (this.#failures.abandonEngineIfBehind()) this.#parts.compactor.considerSpilling()
    }
    if (this.#leadership.takeChange()) {
      this.#callbacks.onChange()
    }
  }

  #onSnapshotSent(to: ReplicaId, index: LogIndex | null): void {
    if (!this.isRunning) return
    this.raft.reportSnapshot(to, index)
    this.schedule()
  }

  #onApplied(index: LogIndex): void {
    this.raft.applied(index)
    this.#parts.reader.runGranted()
    this.#callbacks.onApplied()
    this.#onProgress()
  }

  /**
   * Most Readys are completed inside the pump, which then takes the next one itself. Another pump is needed only for the proposals or
   * the appends that it has held back.
   */
  #onProgress(): void {
    if (!this.#isCarryingOut || !this.isLeader || this.#parts.proposer.pendingCommands > 0) this.schedule()
  }

  #onFlushed(): void {
    if (!this.isRunning) return
    this.#parts.applier.run()
    this.schedule()
  }

  #advanceTime(): void {
    if (this.#parts.admission.advanceTime()) this.schedule()
  }
}
