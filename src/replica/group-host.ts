/**
 * The groups of one node: they share its log, its transport, its ticks and its fate.
 *
 * A replica of a group this node has not heard of is made when a member of the cluster addresses
 * it: it starts empty and without a vote, and the leader fills it. A late message cannot recreate a
 * removed group, because group numbers are never reused. A replica that moved away leaves a tombstone.
 */
import { ByteReader, MalformedBytes } from '../base/byte-reader.ts'
import { type StorageError, storageError } from '../base/errors/errors.ts'
import { CONTROL_GROUP, type GroupId, type ReplicaId } from '../base/ids.ts'
import { makeLogIndex } from '../base/log-entry.ts'
import { readGroupId } from '../base/read-group-id.ts'
import { sleep, type Timer } from '../env/clock.ts'
import type { Disk } from '../env/disk.ts'
import type { Engine } from '../env/engine.ts'
import { allMembers, type Membership } from '../raft/membership.ts'
import { decodeMessage } from '../raft/message-codec.ts'
import { RETURNING_DETAIL, type RecoveredGroup } from '../storage/log/shared-log.ts'
import { dropGroup, endDroppedGroups } from './drop-group.ts'
import type { GroupCallbacks } from './group-contract.ts'
import { type AnyGroup, GroupFactory, type GroupFactoryWorld } from './group-factory.ts'
import type { GroupMachine } from './group-machine.ts'
import { type GroupOptions, shareOf } from './group-options.ts'
import { bestSuccessor } from './leadership.ts'
import {
  createDoubtfulState,
  createGroupState,
  hasNoPeers,
  NO_MEMBERSHIP,
  type OpenedState,
  readApplied,
  recoverGroupState,
} from './open-group.ts'
import { LogConflicts, type OnStaleData } from './recovery/log-conflicts.ts'
import { type DamageOf, LogReopener } from './recovery/log-reopener.ts'
import { explainDamage, lostGroup, tidyEngines } from './recovery/lost-groups.ts'
import { type RecoveryContext, recoverReplica } from './recovery/recover-replica.ts'
import { RecoveryScheduler, type RecoveryStatus } from './recovery/recovery-scheduler.ts'
import type { StateTransfer } from './recovery/state-transfer.ts'
import { createReturningState, LOST_VOTE, readTombstone, writeTombstone } from './replica-tombstone.ts'
import { NoticeKind } from './request-kinds.ts'
import { routeSnapshots } from './snapshot/snapshot-routes.ts'
import { engineTrouble } from './trouble.ts'

const HANDOVER_POLL_MS = 2
/** An idle node without peers wakes up as seldom. */
const REST_TICK_MS = 250
/** A loop that stood still is not owed the ticks it missed: they would all time out at once. */
const TICKS_CAUGHT_UP_MAX = 3
/** Each start and each failure of the log begins a segment: they add up long before the entries do. */
const LOG_SEGMENTS_MAX = 4

export type GroupHostWorld = GroupFactoryWorld & {
  readonly disk: Disk
  /** Fails while the data directory takes no writes. */
  readonly probe: () => Promise<void>
}

export type GroupHostCallbacks = {
  /** The machine of a group, by its number: the control group's or a data group's. */
  readonly machineOf: (group: GroupId) => GroupMachine
  /** Whether a peer may make this node a replica of a group it has none of. If not the peer asks again. */
  readonly mayCreate: (group: GroupId) => boolean
  readonly onChange: (group: GroupId) => void
  /** An entry was applied. Called often: must be cheap. */
  readonly onApplied: (group: GroupId) => void
  readonly onLogHealth: (error: Error | null) => void
  /** A group has gone on to a version of its machine that this program does not know: only another program helps. */
  readonly onOutdated: (error: StorageError) => void
  /** The node's data must be replaced. The host drops all Raft messages from then on. */
  readonly onStaleData: OnStaleData
}

export class GroupHost {
  readonly #self: ReplicaId
  readonly #world: GroupHostWorld
  readonly #options: GroupOptions
  readonly #callbacks: GroupHostCallbacks
  readonly #groups = new Map<GroupId, AnyGroup>()
  /** Those that are being opened, or dropped. */
  readonly #busy = new Map<GroupId, Promise<unknown>>()
  /** Late messages must not make them again: no group has the number of an earlier one. */
  readonly #dropped = new Set<GroupId>()
  /** Engines that are being filled for replicas whose own are damaged. */
  readonly #refills = new Map<GroupId, StateTransfer>()
  readonly #factory: GroupFactory
  readonly #reopener: LogReopener
  readonly #conflicts: LogConflicts
  readonly #recoveryScheduler: RecoveryScheduler
  #shortage: StorageError | null = null
  #dataGroups = 1
  #unreadable = new WeakSet<AnyGroup>()
  #tickTimer: Timer | null = null
  #lastTickMs = 0
  #lastCheckMs = 0
  #isSettling = false
  #isStopped = false

  constructor(self: ReplicaId, world: GroupHostWorld, options: GroupOptions, callbacks: GroupHostCallbacks) {
    this.#self = self
    this.#world = world
    this.#options = options
    this.#callbacks = callbacks
    this.#factory = new GroupFactory(self, world, options, {
      machineOf: callbacks.machineOf,
      callbacksOf: (id) => this.#callbacksOf(id),
      shortage: () => this.#shortage,
      dataGroups: () => this.#dataGroups,
    })
    routeSnapshots(world.transport, {
      receiving: (id) => (this.#isStopped ? null : (this.#refills.get(id) ?? this.#groups.get(id) ?? null)),
      hasSpace: (id) => world.space?.acceptsSnapshot(id) ?? true,
      sending: (id) => (this.#isStopped ? null : (this.#groups.get(id) ?? null)),
    })
    this.#conflicts = new LogConflicts(world, this.#groups, callbacks.onStaleData)
    this.#reopener = new LogReopener(world, options.renewal, {
      onLogHealth: callbacks.onLogHealth,
      onReopened: (damageOf) => {
        for (const [id, group] of this.#groups) group.resumeLog(damageOf(id))
        // Replicas that begin anew could not read it back.
        void this.#recoveryScheduler.tryNow()
      },
    })
    this.#recoveryScheduler = new RecoveryScheduler(world, options.renewal, (id) =>
      recoverReplica(this.#recoveryContext(), this.#groups.get(id) as AnyGroup),
    )
  }

  #recoveryContext(): RecoveryContext {
    const missed = this.#reopener.watchDamage()
    return {
      ...this.#world,
      self: this.#self,
      groups: this.#groups,
      factory: this.#factory,
      limits: this.#options.store,
      partitionOf: (id) => (key) => this.#callbacks.machineOf(id).machine.partitionOf(key),
      requireVersion: (id, machineVersion) => this.#requireVersion(id, machineVersion),
      isStopped: () => this.#isStopped,
      unreadable: this.#unreadable,
      shortage: () => this.#shortage,
      onRefill: (id, refill) => {
        if (refill === null) this.#refills.delete(id)
        else this.#refills.set(id, refill)
      },
      onReopened: (id, replica) => {
        this.#add(replica, missed)
        // Its state may be newer than the one before it: whoever reads it must look, though no entry follows.
        this.#callbacks.onApplied(id)
      },
    }
  }

  get groups(): ReadonlyMap<GroupId, AnyGroup> {
    return this.#groups
  }

  /** How many groups with keys share the memory of this node: of those that are opened from here on. */
  expectDataGroups(count: number): void {
    this.#dataGroups = Math.max(this.#dataGroups, count)
  }

  /** So many share it from now on. To be called often: what a group has to give up it gives up bit by bit. */
  shareMemory(dataGroups: number): void {
    this.#dataGroups = dataGroups
    const options = shareOf(this.#options, dataGroups)
    for (const group of this.#groups.values()) group.limit(options)
  }

  /**
   * Opens what the log holds, and returns it; the caller then starts the ticks. Fails with
   * `logDamaged` when the log has lost all of a group.
   */
  async recover(): Promise<readonly RecoveredGroup[]> {
    const recovered = this.#world.log.takeRecovered()
    const missed = this.#reopener.watchDamage()
    const known = new Set(recovered.map((found) => found.group))
    this.expectDataGroups(recovered.length - 1)
    const { losses } = this.#world.log
    // Every member is in the control group.
    if (losses.length > 0 && !known.has(CONTROL_GROUP)) throw lostGroup(CONTROL_GROUP, losses)
    const dropped = await endDroppedGroups(this.#world)
    for (const group of dropped)
      if ((await readTombstone(this.#world.disk, group)) === null) this.#dropped.add(group)
    const isAlone = recovered.some((found) => found.group === CONTROL_GROUP && hasNoPeers(found, this.#self))
    await tidyEngines(this.#world.engines, known, losses, isAlone)
    for (const found of recovered) {
      if (dropped.has(found.group)) continue
      if (found.damage !== null && found.damage.detail !== RETURNING_DETAIL) {
        this.#world.logger.error('WAL corruption detected; the replica will not vote until peers repair it', {
          group: found.group,
          path: found.damage.path,
          offset: found.damage.offset,
          error: storageError('logDamaged', { message: found.damage.detail }),
        })
      }
      await this.#open(found.group, (engine) => this.#recoverState(engine, found), missed).catch(
        async (error: unknown) => {
          this.#add(await this.#openDamaged(found, error), missed)
          this.#recoveryScheduler.onTrouble(found.group)
        },
      )
    }
    return recovered
  }

  /** The version first: recovery tidies up in the engine. */
  async #recoverState(engine: Engine, found: RecoveredGroup): Promise<OpenedState> {
    const applied = await readApplied(engine)
    if (applied !== null) this.#requireVersion(found.group, applied.machineVersion)
    return recoverGroupState(engine, found, this.#self, this.#world.logger)
  }

  /**
   * An engine that shows its damage when it is opened. A peer has another, and the log makes this node a member all the
   * same. Without peers, or with a damaged log as well, it is for the operator to decide.
   */
  #openDamaged(found: RecoveredGroup, error: unknown): Promise<AnyGroup> {
    const trouble = engineTrouble('the engine cannot be opened', error)
    if (trouble?.kind !== 'damaged' || found.damage !== null || hasNoPeers(found, this.#self))
      throw explainDamage(found.group, error)
    this.#world.logger.error('engine corruption detected; requesting a snapshot from a peer', {
      group: found.group,
      error: trouble.error,
    })
    return this.#factory.openHollow(found, trouble)
  }

  /** Disk or memory are short, or (null) there is enough again. Leadership is offered now, and again while it lasts. */
  setShortage(trouble: StorageError | null): void {
    const hasBegun = trouble !== null && this.#shortage === null
    this.#shortage = trouble
    if (!hasBegun) return
    for (const group of this.#groups.values())
      if (this.#world.space?.isQuorumFull(group.id) !== true) group.handOver()
  }

  /**
   * Before a stop: offers every leadership again and again, since a transfer may fail and the best successor may change.
   * It waits while another voter answers, also one that can take over only when its repair has ended; and
   * until the successor is heard of, whose election may need this node's vote.
   */
  async handOver(withinMs: number): Promise<void> {
    const { clock } = this.#world
    const endMs = clock.monotonicMs() + withinMs
    const offered = new Set<AnyGroup>()
    const isPassing = (group: AnyGroup): boolean => {
      if (!group.isLeader) return offered.has(group) && group.isRunning && group.raft.leader === null
      if (group.handOver()) offered.add(group)
      return bestSuccessor(group.raft) !== null
    }
    while ([...this.#groups.values()].filter(isPassing).length > 0 && clock.monotonicMs() < endMs)
      await sleep(clock, HANDOVER_POLL_MS)
  }

  /** Tries at once what is tried again and again anyway, and resolves when that is over. */
  async resume(): Promise<void> {
    // An operator may have put the file back.
    this.#unreadable = new WeakSet()
    await this.#reopener.tryNow()
    await this.#recoveryScheduler.tryNow()
  }

  get logRecovery(): LogReopener['status'] {
    return this.#reopener.status
  }

  recoveryOf(group: GroupId): RecoveryStatus | null {
    return this.#recoveryScheduler.recoveryOf(group)
  }

  /** The log may have lost all of some group: each replica that a peer asks for begins in doubt. */
  get hasLosses(): boolean {
    return this.#world.log.losses.length > 0
  }

  /** Ends that, if all of `groups` are here: no other can have been. To be called until it has ended. */
  settleLosses(groups: readonly GroupId[]): void {
    if (this.#isSettling) return
    this.#isSettling = true
    const { log, logger } = this.#world
    log
      .settleLosses(groups)
      .then(
        (isSettled) => isSettled && logger.info('all groups affected by the WAL loss are accounted for'),
        (error: unknown) => logger.warning('clearing the WAL loss marker failed; retrying', { error }),
      )
      .finally(() => {
        this.#isSettling = false
      })
  }

  /** A founding voter of a new group. */
  async found(group: GroupId, membership: Membership): Promise<void> {
    await this.#open(group, (engine) => createGroupState(engine, group, membership))
  }

  /** The cluster has removed the group: nothing is left of it when this resolves. */
  async drop(id: GroupId): Promise<void> {
    if (this.#busy.has(id) || !this.#groups.has(id)) return
    this.#dropped.add(id)
    const dropping = this.#drop(id).finally(() => this.#busy.delete(id))
    this.#busy.set(id, dropping)
    await dropping
  }

  async #drop(id: GroupId): Promise<void> {
    const { logger } = this.#world
    await this.#recoveryScheduler.forget(id)
    const group = this.#groups.get(id) as AnyGroup
    this.#groups.delete(id)
    await group.stop().catch((error: unknown) => {
      logger.warning('closing the engine of a removed group failed', { group: id, error })
    })
    await dropGroup(this.#world, id, () => this.#isStopped)
    logger.info('deleted a removed group', { group: id })
  }

  /** Deletes a replica that has moved to another node, if it is here. False: try again later. */
  async retire(id: GroupId): Promise<boolean> {
    if (this.#isStopped || this.#busy.has(id) || this.#dropped.has(id)) return false
    if (!this.#groups.has(id) && !this.hasLosses) return true
    this.#dropped.add(id)
    const retiring = this.#retire(id).finally(() => {
      this.#busy.delete(id)
      this.#dropped.delete(id)
    })
    this.#busy.set(id, retiring)
    await retiring
    return !this.#isStopped
  }

  async #retire(id: GroupId): Promise<void> {
    const { disk, logger } = this.#world
    await this.#recoveryScheduler.forget(id)
    const group = this.#groups.get(id)
    this.#groups.delete(id)
    await group?.retire()
    // A replica that is missing after a WAL loss may have voted in any term.
    const tombstone =
      group === undefined ? LOST_VOTE : { term: group.raft.term, isVoteLost: group.raft.isRepairing }
    await dropGroup(
      this.#world,
      id,
      () => this.#isStopped,
      () => writeTombstone(disk, id, tombstone),
    )
    logger.info('deleted a replica that moved to another node', { group: id })
  }

  start(): void {
    this.#lastTickMs = this.#world.clock.monotonicMs()
    // Not only after a while: a process that dies soon each time would never get there.
    if (this.#hasManySegments) this.#checkStates(this.#lastTickMs)
    this.#scheduleTick()
  }

  onRaftMessages(id: GroupId, from: ReplicaId, messages: readonly Uint8Array[]): void {
    // Before the ticks run the groups on disk are not all open: none may be made on demand yet.
    if (this.#isStopped || this.#tickTimer === null) return
    const group = this.#groups.get(id)
    for (const bytes of messages) {
      const message = decodeMessage(new ByteReader(bytes))
      // A node that lost its disk has a new replica under an old address: what was meant for the old one
      // is not for it, and makes no replica.
      if (message.to !== this.#self || message.from !== from) {
        throw new MalformedBytes(
          `message from ${message.from} to ${message.to} came from ${from} to ${this.#self}`,
        )
      }
      if (group === undefined) {
        this.#createOnDemand(id, from)
        return
      }
      if (this.#conflicts.admits(group, message)) group.step(message)
    }
  }

  onNotice(kind: number, from: ReplicaId, body: ByteReader): void {
    if (kind === NoticeKind.receiving) {
      body.expectEnd()
      this.#onHeard(from)
      return
    }
    if (kind !== NoticeKind.stateDigest) throw new MalformedBytes(`unknown notice ${kind}`)
    const group = this.#groups.get(readGroupId(body))
    const index = makeLogIndex(body.varint())
    group?.recordDigest(index, from, body.byteString())
  }

  /** A large message of the peer is coming in: heartbeats wait behind it, and it waits for the answers to them. */
  onReceiving(peer: ReplicaId): void {
    this.#onHeard(peer)
    this.#world.transport.notify(NoticeKind.receiving, peer, () => {})
  }

  #onHeard(peer: ReplicaId): void {
    for (const group of this.#groups.values()) if (group.isRunning) group.raft.peerHeard(peer)
  }

  onPeerClosed(peer: ReplicaId): void {
    for (const group of this.#groups.values()) group.peerClosed(peer)
  }

  onPeerRestarted(peer: ReplicaId): void {
    for (const group of this.#groups.values()) group.peerRestarted(peer)
  }

  onUnreachable(peer: ReplicaId): void {
    for (const group of this.#groups.values()) group.peerUnreachable(peer)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#tickTimer?.cancel()
    await this.#reopener.stop()
    await this.#recoveryScheduler.stop()
    await Promise.allSettled(this.#busy.values())
    await Promise.all([...this.#groups.values()].map((group) => group.stop()))
  }

  #createOnDemand(id: GroupId, from: ReplicaId): void {
    if (this.#busy.has(id) || this.#dropped.has(id) || !this.#callbacks.mayCreate(id)) return
    // Its first record could not be written now; the peer repeats itself.
    if (this.#world.log.status.kind !== 'running') return
    this.#world.logger.info('created a replica at the request of a peer', { group: id, from })
    const [loss] = this.#world.log.losses
    const create = async (engine: Engine): Promise<OpenedState> => {
      const tombstone = await readTombstone(this.#world.disk, id)
      if (tombstone !== null)
        return createReturningState(engine, id, {
          ...tombstone,
          isVoteLost: tombstone.isVoteLost || loss !== undefined,
        })
      return loss === undefined
        ? createGroupState(engine, id, NO_MEMBERSHIP)
        : createDoubtfulState(engine, id, loss)
    }
    this.#open(id, create).catch((error: unknown) => {
      this.#world.logger.error('a replica could not be created', { group: id, error })
    })
  }

  #open(
    id: GroupId,
    load: (engine: Engine) => Promise<OpenedState>,
    missed = this.#reopener.watchDamage(),
  ): Promise<void> {
    const opening = this.#factory
      .open(id, load)
      .then((group) => this.#add(group, missed))
      .finally(() => this.#busy.delete(id))
    this.#busy.set(id, opening)
    return opening
  }

  /** `missed`: what the log has lost since the replica was read from it. It must not append behind that. */
  #add(group: AnyGroup, missed: DamageOf): void {
    this.#groups.set(group.id, group)
    const damage = missed(group.id)
    if (damage !== null) group.resumeLog(damage)
    group.schedule()
  }

  #callbacksOf(id: GroupId): GroupCallbacks {
    return {
      onHealth: (health) => {
        if (health.kind === 'unfit' && !this.#dropped.has(id)) this.#recoveryScheduler.onTrouble(id)
      },
      onChange: () => this.#callbacks.onChange(id),
      onApplied: () => this.#callbacks.onApplied(id),
      onDigest: (index, digest) => this.#sendDigest(id, index, digest),
      onLogFailure: (error) => this.#reopener.onFailure(error),
      requireVersion: (machineVersion) => this.#requireVersion(id, machineVersion),
    }
  }

  #requireVersion(group: GroupId, machineVersion: number): void {
    const { version } = this.#callbacks.machineOf(group).machine
    if (machineVersion <= version) return
    const error = storageError('newerFormat', {
      message: `group ${group} uses state machine version ${machineVersion}; this release supports up to ${version}`,
      hint: 'Start this node with the same release as the other nodes. No data was lost.',
    })
    this.#callbacks.onOutdated(error)
    throw error
  }

  /** To learners too: a wrong one must not become a voter. */
  #sendDigest(id: GroupId, index: number, digest: string): void {
    for (const member of allMembers((this.#groups.get(id) as AnyGroup).raft.status().membership)) {
      if (member === this.#self) continue
      this.#world.transport.notify(NoticeKind.stateDigest, member, (writer) => {
        writer.varint(id)
        writer.varint(index)
        writer.byteString(digest)
      })
    }
  }

  #scheduleTick(): void {
    const isAtRest = this.#groups.size > 0 && [...this.#groups.values()].every((group) => group.isAtRest)
    const pauseMs = isAtRest ? Math.max(REST_TICK_MS, this.#options.tickMs) : this.#options.tickMs
    this.#tickTimer = this.#world.clock.setTimer(pauseMs, () => {
      // It is not owed the ticks that it did not want.
      if (isAtRest) this.#lastTickMs = this.#world.clock.monotonicMs() - this.#options.tickMs
      this.#tick()
    })
  }

  #tick(): void {
    if (this.#isStopped) return
    const nowMs = this.#world.clock.monotonicMs()
    // Where no replica is at work, none hears of it.
    const { status } = this.#world.log
    if (status.kind === 'failed') this.#reopener.onFailure(status.error)
    const { tickMs, checkIntervalMs } = this.#options
    const due = Math.floor((nowMs - this.#lastTickMs) / tickMs)
    for (let count = 0; count < Math.min(due, TICKS_CAUGHT_UP_MAX); count++) {
      for (const group of this.#groups.values()) group.tick()
    }
    this.#lastTickMs = due > TICKS_CAUGHT_UP_MAX ? nowMs : this.#lastTickMs + due * tickMs
    if (nowMs - this.#lastCheckMs >= checkIntervalMs) this.#checkStates(nowMs)
    this.#scheduleTick()
  }

  get #hasManySegments(): boolean {
    return this.#world.log.metrics().segments > LOG_SEGMENTS_MAX
  }

  #checkStates(nowMs: number): void {
    this.#lastCheckMs = nowMs
    for (const group of this.#groups.values()) group.checkState()
    if (this.#hasManySegments) for (const group of this.#groups.values()) group.shortenLog()
    this.#world.log.collectGarbage().catch((error: unknown) => {
      this.#world.logger.error('removing old WAL segments failed', { error })
    })
  }
}
