/**
 * Linearizable reads of one group (Raft thesis §6.4). The reads of one event loop turn share a ReadIndex
 * round, and only one round is in flight at a time, so rounds carry more reads under load.
 *
 * A granted read runs as soon as its read index is applied. A read whose result depends on a later logical
 * time (`needTime`) waits until the leader has advanced it. A read that takes longer than one turn (`walk`)
 * continues in the background (long-read-runner.ts). Later reads of its lane wait for it (read-lanes.ts).
 *
 * Failure model: an engine failure is reported to the replica (`onFailure`). If the machine throws on a
 * query, only that read fails, because it would throw on every replica that the read is retried on.
 */

import { StorageError } from '../../base/errors/errors.ts'
import type { LogIndex } from '../../base/log-entry.ts'
import type { Done, Machine, NeedTime, QueryContext } from '../../base/machine.ts'
import { type MemoryLeases, UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import { type Clock, logicalNowMs } from '../../env/clock.ts'
import { EngineFault } from '../../env/engine.ts'
import type { Logger } from '../../env/logger.ts'
import type { Random } from '../../env/random.ts'
import type { Raft } from '../../raft/raft.ts'
import { ExecutionView } from '../apply/execution.ts'
import type { Failure, Responder } from '../common/outcome.ts'
import { toReplicaFault } from '../common/replica-fault.ts'
import { CopyLimit } from '../memory/copy-limit.ts'
import { type ReadLease, ReadMemory } from '../memory/read-memory.ts'
import type { StateStore } from '../state/state-store.ts'
import { atReaderClock, LongReadRunner } from './long-read-runner.ts'
import { ReadBatcher } from './read-batcher.ts'
import { ReadLanes } from './read-lanes.ts'
import { nextSeed } from './read-seed.ts'

/** How long one slice of granted reads may block the event loop. */
const SLICE_MS = 4
/**
 * The limit on engine round trips per read, which is enough for all but the largest reads. A read that needs more continues
 * on an engine snapshot.
 */
const IO_BATCHES_MAX = 4
/**
 * The limit on concurrent range fetches, which bounds their total memory. It is higher than the number that the engine runs
 * at once.
 */
const RANGE_READS_MAX = 16
const READS_PER_CLOCK_READ = 64
/** If a granted read waits this long for its index, the replica is far behind. */
const OVERDUE_MS = 300

type PendingRead<Command, Reply> = {
  readonly command: Command
  readonly responder: Responder<Reply>
  /**
   * Reads the local state as it is. Keys that have expired by the reader's clock count as gone, regardless of
   * logical time.
   */
  readonly isPeek: boolean
  /** Fixed per read, so that its random choices are the same each time it runs. */
  readonly seed: number
  /**
   * The wall clock time at which a long read first started, kept while it waits for logical time. With a fresh clock
   * reading, each rerun would have to wait for a later logical time.
   */
  readonly clockMs?: number
  isAnswered?: boolean
}

type ReadContext = Omit<QueryContext, 'seed'>

type Round<Command, Reply> = {
  readonly context: number
  readonly reads: readonly PendingRead<Command, Reply>[]
  readonly onIndex: ((index: LogIndex) => void) | null
  index: LogIndex | null
  /** The monotonic time at which the round was granted. Set together with `index`. */
  grantedMs: number
  nextRead: number
}

/** A read that missed the cache, with the reader's clock when it began. */
type FetchingRead<Command, Reply> = { readonly read: PendingRead<Command, Reply>; readonly clockMs: number }

/** Batches the engine fetches of one kind of read, and admits their memory. */
type FetchPath<Command, Reply> = {
  readonly memory: ReadMemory
  readonly ioBatches: ReadBatcher<FetchingRead<Command, Reply>>
}

type TimedRead<Command, Reply> = { readonly timeMs: number; readonly read: PendingRead<Command, Reply> }

export type ReaderWorld = {
  readonly clock: Clock
  readonly logger: Logger
  readonly random: Random
  readonly space?: { readonly workingMemory: MemoryLeases }
}

export type ReaderCallbacks = {
  readonly onFailure: (error: unknown) => void
  /**
   * A read is waiting for logical time to reach the reader's clock. Respond with `timeAdvanced` or
   * `failUntilTime`.
   */
  readonly onNeedTime: () => void
}

export class Reader<Command, Reply> {
  readonly #raft: Raft
  readonly #machine: Machine<Command, Reply>
  readonly #store: StateStore
  readonly #world: ReaderWorld
  readonly #readsMax: number
  readonly #callbacks: ReaderCallbacks
  /** The view that all reads served from memory share. Sharing is safe because this view never fetches from the engine. */
  readonly #memoryView: ExecutionView
  readonly #values: FetchPath<Command, Reply>
  /**
   * Metadata reads have their own path, because a fetch first leases the size of the largest recent record of its path. A search
   * reads its shard's head while it holds the lease for its result. If that read had to lease memory for a large value, it would
   * wait for the search, and the search for it.
   */
  readonly #metadata: FetchPath<Command, Reply>
  /** Shared with the immediate reads of the group. */
  readonly copyLimit: CopyLimit
  readonly #walker: LongReadRunner<Command, Reply>
  readonly #lanes = new ReadLanes<PendingRead<Command, Reply>>((read, view) => {
    view?.refresh()
    if (view === null) this.#run(read, this.#context())
    else this.#runFetched(read, logicalNowMs(this.#world.clock), view)
  })
  #waiting: PendingRead<Command, Reply>[] = []
  #onIndex: ((index: LogIndex) => void) | null = null
  #asked: Round<Command, Reply> | null = null
  #granted: Round<Command, Reply>[] = []
  #untilTime: TimedRead<Command, Reply>[] = []
  #isTimeAsked = false
  #isYielding = false
  /**
   * Set by `freeze`: no replica applies entries any more, so reads use the current state without waiting for their read
   * index.
   */
  #isFrozen = false
  #lastContext = 0
  #lastSeed: number
  #readsOpen = 0
  #rangeReads = 0
  readonly #waitingForRanges: FetchingRead<Command, Reply>[] = []

  constructor(
    raft: Raft,
    machine: Machine<Command, Reply>,
    store: StateStore,
    world: ReaderWorld,
    readsMax: number,
    callbacks: ReaderCallbacks,
  ) {
    this.#raft = raft
    this.#machine = machine
    this.#store = store
    this.#world = world
    this.#readsMax = readsMax
    this.#callbacks = callbacks
    this.#lastSeed = world.random.u32()
    this.#memoryView = new ExecutionView(store)
    this.#values = this.#createFetchPath()
    this.#metadata = this.#createFetchPath()
    this.copyLimit = new CopyLimit(this.#values.memory)
    this.#walker = new LongReadRunner(machine, store, world.clock, this.#values.memory, {
      onEnd: (read, end) =>
        end.kind === 'error' ? this.#failRead(read, end.error) : this.#settle(read, end),
    })
  }

  get openReads(): number {
    return this.#readsOpen
  }

  /** A read has waited too long for this replica to catch up, and a new read would queue behind it. */
  get isOverdue(): boolean {
    const oldest = this.#granted[0]
    return oldest !== undefined && this.#world.clock.monotonicMs() - oldest.grantedMs > OVERDUE_MS
  }

  /**
   * Reads the local state without a ReadIndex round. The result is as stale as this replica, but needs no
   * other node.
   */
  peek(command: Command, responder: Responder<Reply>): boolean {
    if (this.#readsOpen >= this.#readsMax) return false
    this.#readsOpen += 1
    const read = { command, responder, isPeek: true, seed: this.#nextSeed(), isAnswered: false }
    this.#world.clock.endOfTurn(() => this.#start(read, this.#context()))
    return true
  }

  add(command: Command, responder: Responder<Reply>): boolean {
    if (this.#readsOpen >= this.#readsMax) return false
    this.#readsOpen += 1
    this.#waiting.push({ command, responder, isPeek: false, seed: this.#nextSeed(), isAnswered: false })
    return true
  }

  /** Passes the read index of the next round to `onIndex`, unless that round fails or a later call replaces `onIndex`. */
  askIndex(onIndex: (index: LogIndex) => void): void {
    this.#onIndex = onIndex
  }

  /** Starts a round if a read or `askIndex` is waiting and no round is in flight. */
  askRound(): void {
    const onIndex = this.#onIndex
    if ((this.#waiting.length === 0 && onIndex === null) || this.#asked !== null) return
    this.#lastContext += 1
    const round = {
      context: this.#lastContext,
      reads: this.#waiting,
      onIndex,
      index: null,
      grantedMs: 0,
      nextRead: 0,
    }
    this.#onIndex = null
    this.#waiting = []
    this.#asked = round
    if (this.#raft.readIndex(round.context)) return
    this.#asked = null
    this.#failReads(round.reads, this.#notLeader())
  }

  /** Completes a round. `index` is null if the round can no longer be granted. */
  settleRound(context: number, index: LogIndex | null): void {
    const round = this.#asked
    if (round === null || round.context !== context) return
    this.#asked = null
    if (index === null) {
      this.#failReads(round.reads, this.#notLeader())
    } else {
      round.index = index
      round.grantedMs = this.#world.clock.monotonicMs()
      round.onIndex?.(index)
      if (round.reads.length > 0) this.#granted.push(round)
      this.runGranted()
    }
    this.askRound()
  }

  /**
   * Called when this replica stops applying and no replica has a newer state. Entries that are committed but
   * not applied were never acknowledged, so reading the state before them is still linearizable.
   */
  freeze(): void {
    this.#isFrozen = true
    this.runGranted()
  }

  /** Runs the rounds whose index is applied. Call it whenever the applied index advances. */
  runGranted(): void {
    if (this.#granted.length > 0 && !this.#isYielding) this.#runSlice()
    if (this.#untilTime.length > 0) this.#runReachedTime()
  }

  /**
   * Call when logical time has advanced as `onNeedTime` requested. The wall clock may have moved on since, so the waiting
   * reads are rerun against its current value.
   */
  timeAdvanced(): void {
    this.#isTimeAsked = false
    const waiting = this.#untilTime
    this.#untilTime = []
    const context = this.#context()
    for (const { read } of waiting) this.#run(read, context)
  }

  /**
   * This replica cannot advance logical time. Fails the waiting reads, so that they are retried elsewhere.
   */
  failUntilTime(failure: Failure = this.#notLeader()): void {
    this.#isTimeAsked = false
    const waiting = this.#untilTime
    this.#untilTime = []
    this.#failReads(
      waiting.map(({ read }) => read),
      failure,
    )
  }

  /** Fails all reads except those with an engine fetch in flight. */
  failAll(failure: Failure): void {
    const rounds = this.#asked === null ? this.#granted : [...this.#granted, this.#asked]
    this.#granted = []
    this.#asked = null
    const waiting = this.#waiting
    this.#waiting = []
    this.#failReads(this.#lanes.takeParked(), failure)
    for (const round of rounds) this.#failReads(round.reads.slice(round.nextRead), failure)
    this.#failReads(waiting, failure)
    this.#failReads(this.#walker.takeAll(), failure)
    this.failUntilTime(failure)
  }

  #createFetchPath(): FetchPath<Command, Reply> {
    const { clock, space } = this.#world
    const memory = new ReadMemory(space?.workingMemory ?? UNLIMITED_LEASES)
    const ioBatches = new ReadBatcher<FetchingRead<Command, Reply>>(this.#store, clock, memory, {
      onFetched: ({ read, clockMs }, view) => this.#runFetched(read, clockMs, view),
      // Each read of a batch that does not fit may fit alone.
      onFailed: ({ read, clockMs }, error, wasAlone) =>
        isMemoryRefusal(error) && (!wasAlone || this.#machine.omitsValues?.(read.command) === true)
          ? void this.#runWithFetches(read, clockMs)
          : this.#failRead(read, error),
    })
    return { memory, ioBatches }
  }

  #fetchPathOf({ command }: PendingRead<Command, Reply>): FetchPath<Command, Reply> {
    return this.#machine.readsOnlyMetadata?.(command) === true ? this.#metadata : this.#values
  }

  #notLeader(): Failure {
    return { kind: 'notLeader', leader: this.#raft.leader }
  }

  #failReads(reads: readonly PendingRead<Command, Reply>[], failure: Failure): void {
    for (const read of reads) {
      this.#readsOpen -= 1
      read.responder.fail(failure)
      this.#lanes.finish(read)
    }
  }

  #runSlice(): void {
    const appliedIndex = this.#store.applied.position.index
    let context = this.#context()
    let untilClockRead = READS_PER_CLOCK_READ
    let sliceEndMs = 0
    for (;;) {
      const round = this.#granted[0]
      if (round === undefined) return
      if ((round.index as LogIndex) > appliedIndex && !this.#isFrozen) return
      const read = round.reads[round.nextRead]
      if (read === undefined) {
        this.#granted.shift()
        continue
      }
      round.nextRead += 1
      this.#start(read, context)
      untilClockRead -= 1
      if (untilClockRead > 0) continue
      untilClockRead = READS_PER_CLOCK_READ
      context = this.#context()
      const nowMs = this.#world.clock.monotonicMs()
      if (sliceEndMs === 0) sliceEndMs = nowMs + SLICE_MS
      else if (nowMs >= sliceEndMs) return this.#yieldLoop()
    }
  }

  #yieldLoop(): void {
    this.#isYielding = true
    this.#world.clock.setTimer(0, () => {
      this.#isYielding = false
      this.runGranted()
    })
  }

  #nextSeed(): number {
    this.#lastSeed = nextSeed(this.#lastSeed)
    return this.#lastSeed
  }

  /** The context that all reads of one slice share. */
  #context(clockMs = logicalNowMs(this.#world.clock)): ReadContext {
    const { timeMs, scope } = this.#store
    const { machineVersion } = this.#store.applied
    return { timeMs, machineVersion, scope, clockMs, clockOffsetMs: this.#world.clock.logical?.offsetMs }
  }

  #start(read: PendingRead<Command, Reply>, now: ReadContext): void {
    const isQueued = this.#lanes.join(read)
    this.#run(read, now)
    if (!isQueued && read.isAnswered !== true) this.#lanes.stall(read)
  }

  #run(read: PendingRead<Command, Reply>, now: ReadContext): void {
    const context = read.clockMs === undefined ? now : { ...now, clockMs: read.clockMs }
    const outcome = this.#query(read, this.#memoryView, context)
    if (outcome === null) return
    if (outcome.kind === 'walk') this.#walk(read, context.clockMs)
    else if (outcome.kind !== 'need') this.#settle(read, outcome)
    else if (outcome.ranges.length > 0) void this.#runWithFetches(read, context.clockMs)
    else this.#fetchPathOf(read).ioBatches.add({ read, clockMs: context.clockMs }, outcome.keys)
  }

  #runFetched(read: PendingRead<Command, Reply>, clockMs: number, view: ExecutionView): void {
    const outcome = this.#query(read, view, this.#context(clockMs))
    if (outcome === null) return
    // The fetched records led to further misses, so the read continues outside the batch.
    if (outcome.kind === 'need') void this.#runWithFetches(read, clockMs)
    else if (outcome.kind === 'walk') this.#walk(read, clockMs)
    else this.#settle(read, outcome, view)
  }

  /** Never rejects. */
  async #runWithFetches(read: PendingRead<Command, Reply>, clockMs: number): Promise<void> {
    const path = this.#fetchPathOf(read)
    // A metadata read is exempt from `RANGE_READS_MAX`, because the running range reads may all be waiting for memory.
    if (path === this.#metadata) return this.#runLeased(read, clockMs, path.memory)
    if (this.#rangeReads >= RANGE_READS_MAX) {
      this.#waitingForRanges.push({ read, clockMs })
      return
    }
    this.#rangeReads += 1
    await this.#runLeased(read, clockMs, path.memory)
    this.#rangeReads -= 1
    const next = this.#waitingForRanges.shift()
    if (next !== undefined) void this.#runWithFetches(next.read, next.clockMs)
  }

  /** Never rejects. */
  async #runLeased(read: PendingRead<Command, Reply>, clockMs: number, memory: ReadMemory): Promise<void> {
    // A timeout would start a second attempt, which competes with this one for the same memory.
    const lease = memory.open(this.#machine.omitsValues?.(read.command), () => {
      read.responder.begun?.()
      this.#lanes.suspendTimeouts(read)
    })
    await this.#fetchAndRun(read, clockMs, lease)
    lease.release()
  }

  /**
   * Never rejects. `clockMs` is fixed, so that a machine that requests ranges up to the current time requests
   * the same ones in every round.
   */
  async #fetchAndRun(read: PendingRead<Command, Reply>, clockMs: number, lease: ReadLease): Promise<void> {
    const view = new ExecutionView(this.#store)
    for (let ioBatches = 0; ; ioBatches++) {
      view.refresh()
      const outcome = this.#query(read, view, this.#context(clockMs))
      if (outcome === null) return
      // Continue on an engine snapshot after too many fetches. A flush can invalidate the records fetched so far, so under heavy
      // writes the read might never have all of them.
      if (outcome.kind === 'walk' || (outcome.kind === 'need' && ioBatches === IO_BATCHES_MAX))
        return this.#walk(read, clockMs)
      if (outcome.kind !== 'need') return this.#settle(read, outcome, view)
      try {
        await view.fulfil(outcome.keys, outcome.ranges, lease.guard)
      } catch (error) {
        this.#failRead(read, error)
        return
      }
    }
  }

  #walk(read: PendingRead<Command, Reply>, clockMs: number): void {
    if (this.#lanes.park(read, null)) return
    this.#lanes.suspendTimeouts(read)
    this.#walker.add(Object.assign(read, { clockMs }))
  }

  /** Returns null if the machine threw. The read has then been failed. */
  #query(read: PendingRead<Command, Reply>, view: ExecutionView, now: ReadContext) {
    const context = { ...now, seed: read.seed }
    view.copyLimit = this.copyLimit
    this.copyLimit.reset()
    try {
      const outcome = this.#machine.query(view, read.command, read.isPeek ? atReaderClock(context) : context)
      this.copyLimit.charge()
      // A long read bypasses the cache, so its lease covers every value.
      return this.copyLimit.hasRefused ? ({ kind: 'walk' } as const) : outcome
    } catch (error) {
      this.#failRead(read, error)
      return null
    }
  }

  #failRead(read: PendingRead<Command, Reply>, error: unknown): void {
    if (isMemoryRefusal(error))
      return this.#failReads([read], { kind: 'unhealthy', reason: error.message, error, isFinal: true })
    const reason = `a read failed: ${String(error)}`
    const fault = toReplicaFault('a read failed', error)
    this.#failReads([read], {
      kind: 'unhealthy',
      reason,
      ...(fault === null ? {} : { error: fault.error }),
    })
    if (error instanceof EngineFault) this.#callbacks.onFailure(error)
    else this.#world.logger.error('a read failed', { error })
  }

  #settle(
    read: PendingRead<Command, Reply>,
    outcome: Done<Reply> | NeedTime,
    view: ExecutionView | null = null,
  ): void {
    if (this.#lanes.park(read, view)) return
    if (outcome.kind === 'done') {
      this.#readsOpen -= 1
      read.responder.reply(outcome.reply)
      this.#lanes.finish(read)
      return
    }
    this.#untilTime.push({ timeMs: outcome.timeMs, read })
    if (this.#isTimeAsked) return
    this.#isTimeAsked = true
    this.#callbacks.onNeedTime()
  }

  #runReachedTime(): void {
    const { timeMs } = this.#store
    const reached = this.#untilTime.filter((entry) => entry.timeMs <= timeMs)
    if (reached.length === 0) return
    this.#untilTime = this.#untilTime.filter((entry) => entry.timeMs > timeMs)
    const context = this.#context()
    for (const { read } of reached) this.#run(read, context)
  }
}

function isMemoryRefusal(error: unknown): error is StorageError {
  return error instanceof StorageError && error.name === 'memoryExhausted'
}
