/**
 * Applies committed entries in log order, one command at a time, and replies to local proposers.
 *
 * On a cache miss the applier fetches the data for that command and the following ones (look-ahead.ts), then
 * executes it again. Apply pauses meanwhile; reads continue. It yields to the event loop every `SLICE_MS`,
 * also within a large command (stepped-command.ts).
 *
 * Failure model: an undecodable entry, a state machine exception or an engine failure stops the applier
 * permanently (`onFailure`), so a local failure never becomes a command's result. Callers waiting for the
 * rest of an unfinished entry are notified.
 */

import assert from 'node:assert/strict'
import { toWallMs } from '../../base/clock-offset.ts'
import type { GroupId } from '../../base/ids.ts'
import { type Entry, EntryKind, type LogIndex, type LogPosition } from '../../base/log-entry.ts'
import type { Context, Done, Machine, MachineEvent, Need } from '../../base/machine.ts'
import { type ReplicationMemory, UNLIMITED_LEASES } from '../../base/memory-lease.ts'
import type { Clock } from '../../env/clock.ts'
import { commandSeed, decodePayload, type EntryPayload, isCheckPayload } from '../log/entry-payload.ts'
import type { ProposalMarker } from '../log/proposal-marker.ts'
import { ApplyMemory } from '../memory/apply-memory.ts'
import type { StateStore } from '../state/state-store.ts'
import { ExecutionView, needOf } from './execution.ts'
import { keysAhead, LookAhead, type Upcoming } from './look-ahead.ts'
import { SteppedCommand, WRITES_PER_STEP } from './stepped-command.ts'

/** Receives the results of applying an entry's commands. */
export type Waiters<Reply> = {
  readonly onReply: (ordinal: number, reply: Reply) => void
  /** The commands from `ordinal` on get no reply, because this replica will not execute them. */
  readonly onAbandoned: (ordinal: number) => void
}

/** How long apply may run before it yields to the event loop. */
const SLICE_MS = 4
/** The number of commands between two clock reads. A command with many writes counts as several. */
const COMMANDS_PER_CLOCK_READ = 32
const WRITES_PER_COMMAND_LOG2 = 3

/**
 * The maximum number of consecutive state checks skipped because a later one is queued. The other replicas compared
 * those states long ago, and computing every digest would delay catching up. The limit ensures that a replica that
 * never catches up is still checked.
 */
const CHECKS_PASSED_MAX = 100

/** The proposer's own copy of an entry: its decoded commands and the callers that wait for replies. */
export type LocalEntry<Command, Reply> = Waiters<Reply> & { readonly payload: EntryPayload<Command> }

/** The events of one command, with its position in the Raft log and its logical time. */
export type AppliedEvents = {
  readonly index: LogIndex
  readonly ordinal: number
  readonly timeMs: number
  readonly events: readonly MachineEvent[]
}

export type EventListener = {
  /** If false, the state machine does not collect events. */
  readonly isWanted: () => boolean
  readonly onEvents: (group: GroupId, applied: AppliedEvents) => void
}

export type ApplierCallbacks<Command, Reply> = {
  /** The entry at this position if it was proposed here, else null. Called once per applied entry, in order. */
  readonly takeLocal: (position: LogPosition) => LocalEntry<Command, Reply> | null
  /**
   * Returns the local callers that wait for this entry's commands, which this node's gateway forwarded to the leader.
   * `marks` identifies those commands.
   */
  readonly takeMarked: (position: LogPosition, marks: readonly ProposalMarker[]) => Waiters<Reply> | null
  readonly memory?: ReplicationMemory | undefined
  /** Throws if this release does not support that state machine version. */
  readonly requireVersion: (machineVersion: number) => void
  readonly onApplied: (index: LogIndex) => void
  readonly wantsEvents?: () => boolean
  readonly onEvents?: (applied: AppliedEvents) => void
  readonly onCheck: (index: LogIndex, digest: string) => void
  readonly onFailure: (error: unknown) => void
}

type Work<Command, Reply> = {
  readonly entry: Entry
  readonly payload: EntryPayload<Command> | null
  readonly waiters: Waiters<Reply> | null
  nextOrdinal: number
  /** The last command's writes are to be flushed once the running flush has ended. */
  awaitsFlush: boolean
}

/** `payload` is set once look-ahead has decoded the entry. */
type Queued<Command> = { readonly entry: Entry; payload: EntryPayload<Command> | null }

export class Applier<Command, Reply> {
  readonly #machine: Machine<Command, Reply>
  readonly #store: StateStore
  readonly #clock: Clock
  readonly #callbacks: ApplierCallbacks<Command, Reply>
  readonly #memory: ApplyMemory
  /** `StateStore.writtenBytes` before the current command. */
  #writtenBytes = 0
  #view: ExecutionView
  #queue: Queued<Command>[] = []
  #queueHead = 0
  #queuedChecks = 0
  #checksPassed = 0
  #work: Work<Command, Reply> | null = null
  /** The current command of `#work`, if it is large and partly executed. */
  #stepped: SteppedCommand<Reply> | null = null
  /** True while apply waits for data or for the next time slice. `#generation` detects callbacks that have become stale. */
  #isBusy = false
  #generation = 0
  #isPaused = false
  #progress = 0
  #isStopped = false
  #commandsUntilClockRead = COMMANDS_PER_CLOCK_READ
  readonly #lookAhead = new LookAhead()

  constructor(
    machine: Machine<Command, Reply>,
    store: StateStore,
    clock: Clock,
    callbacks: ApplierCallbacks<Command, Reply>,
  ) {
    this.#machine = machine
    this.#store = store
    this.#clock = clock
    this.#callbacks = callbacks
    this.#memory = new ApplyMemory(callbacks.memory ?? UNLIMITED_LEASES)
    this.#view = new ExecutionView(store, 'applier')
  }

  /** Increases with every step of work on an entry. */
  get progress(): number {
    return this.#progress
  }

  get queuedEntries(): number {
    return this.#queue.length - this.#queueHead + (this.#work === null ? 0 : 1)
  }

  enqueue(entries: readonly Entry[]): void {
    if (this.#isStopped) return
    for (const entry of entries) {
      this.#queue.push({ entry, payload: null })
      if (isCheck(entry)) this.#queuedChecks += 1
    }
    this.run()
  }

  /** Continues to apply if possible. Also called when the store is no longer full. */
  run(): void {
    if (this.#isBusy || this.#isPaused || this.#isStopped) return
    try {
      this.#runSlice()
    } catch (error) {
      this.#fail(error)
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#abandonWork()
  }

  /**
   * Call before a snapshot replaces the state. Drops all queued entries, which the snapshot covers, and applies nothing
   * until `resume`.
   */
  pause(): void {
    assert(!this.#isPaused)
    this.#isPaused = true
    this.#queue = []
    this.#queueHead = 0
    this.#queuedChecks = 0
    this.#abandonWork()
  }

  /** Call once the store holds the snapshot. */
  resume(): void {
    assert(this.#isPaused)
    this.#isPaused = false
    this.run()
  }

  #abandonWork(): void {
    const work = this.#work
    this.#work = null
    this.#stepped = null
    this.#generation += 1
    this.#isBusy = false
    this.#view = new ExecutionView(this.#store, 'applier')
    work?.waiters?.onAbandoned(work.nextOrdinal)
  }

  #runSlice(): void {
    const sliceEndMs = this.#clock.monotonicMs() + SLICE_MS
    while (this.#stepped !== null || !this.#store.isFull) {
      const work = this.#work ?? this.#takeNext()
      if (work === null) return
      this.#work = work
      if (!this.#runCommands(work, sliceEndMs)) return
      this.#work = null
      this.#finish(work)
    }
    // Apply normally waits for the running flush when the store is full. After a store failure no flush runs, so throw instead of
    // waiting forever.
    if (this.#store.failure !== null) throw this.#store.failure
  }

  #takeNext(): Work<Command, Reply> | null {
    const queued = this.#queue[this.#queueHead]
    if (queued === undefined) return null
    const { entry } = queued
    this.#queueHead += 1
    // Under load the queue never empties, so release consumed entries now.
    if (this.#queueHead * 2 >= this.#queue.length) {
      this.#queue = this.#queue.slice(this.#queueHead)
      this.#queueHead = 0
    }
    assert(entry.index === this.#store.applied.position.index + 1, 'committed entries are consecutive')
    if (isCheck(entry)) this.#queuedChecks -= 1
    this.#memory.beginEntry(entry.payload.length)
    const local = this.#callbacks.takeLocal(entry)
    const payload =
      entry.kind !== EntryKind.command
        ? null
        : (local?.payload ?? queued.payload ?? decodePayload(this.#machine, entry.payload))
    const waiters = local ?? this.#takeMarked(entry, payload)
    const nextOrdinal = this.#store.applied.commandsAhead
    if (nextOrdinal === 0) return { entry, payload, waiters, nextOrdinal, awaitsFlush: false }
    // The recovered state or snapshot already contains part of this entry, so those replies are not available here.
    waiters?.onAbandoned(0)
    return { entry, payload, waiters: null, nextOrdinal, awaitsFlush: false }
  }

  #takeMarked(position: LogPosition, payload: EntryPayload<Command> | null): Waiters<Reply> | null {
    if (payload?.kind !== 'commands' || payload.marks.length === 0) return null
    return this.#callbacks.takeMarked(position, payload.marks)
  }

  /** Returns false if apply must wait for data or for the next time slice. */
  #runCommands(work: Work<Command, Reply>, sliceEndMs: number): boolean {
    if (work.payload === null || work.payload.kind !== 'commands') return true
    const { commands, seed, memoryBytesMax, clockOffsetMs } = work.payload
    const machineVersion = this.#store.applied.machineVersion
    const wantsEvents = this.#callbacks.wantsEvents?.() === true
    if (work.awaitsFlush && !this.#pauseEntry(work)) return false
    while (work.nextOrdinal < commands.length) {
      if (this.#waitsForMemory()) return false
      const ordinal = work.nextOrdinal
      // Keep logical time monotonic: a new leader may have timestamped this entry before it saw its predecessor's last
      // timestamps.
      const timeMs = Math.max(work.payload.timeMs, this.#store.timeMs)
      const { scope } = this.#store
      const context = {
        timeMs,
        seed: commandSeed(seed, ordinal),
        machineVersion,
        scope,
        memoryBytesMax,
        clockOffsetMs,
        wantsEvents,
      }
      const mayHaveWaitingReads = this.#store.isPartlyWritten
      const outcome = this.#runCommand(commands[ordinal] as Command, context, sliceEndMs)
      if (outcome?.kind !== 'done') {
        if (outcome === null) this.#yieldLoop()
        else this.#waitFor(outcome)
        return false
      }
      this.#announce(outcome, work)
      work.nextOrdinal += 1
      if (!this.#pauseEntry(work)) return false
      if (mayHaveWaitingReads || this.#isSliceOver(sliceEndMs)) {
        this.#yieldLoop()
        return false
      }
    }
    // A script takes its memory limit once the log is applied, and should not pay for this entry's garbage.
    return !this.#waitsForMemory()
  }

  /** Returns false if the next command must wait for a flush. */
  #pauseEntry(work: Work<Command, Reply>): boolean {
    const { needsFlush } = this.#memory
    const mayContinue = this.#store.pauseEntry(work.nextOrdinal, needsFlush)
    if (!mayContinue && this.#store.failure !== null) throw this.#store.failure
    work.awaitsFlush = needsFlush && !mayContinue
    return mayContinue
  }

  /** Returns the command's outcome once it is written, or null if the time slice ended within the command. */
  #runCommand(command: Command, context: Context, sliceEndMs: number): Done<Reply> | Need | null {
    if (this.#stepped !== null) return this.#runSteps(this.#stepped, sliceEndMs)
    const [machine, store, view] = [this.#machine, this.#store, this.#view]
    view.refresh()
    const outcome =
      machine.executeInSteps?.(view, command, context) ?? machine.execute(view, command, context)
    this.#progress += 1
    if ('kind' in outcome && outcome.kind === 'need') return outcome
    if (
      !('kind' in outcome) ||
      (outcome.writes.length > WRITES_PER_STEP && machine.hasDivisibleWrites?.(command))
    ) {
      this.#stepped = new SteppedCommand(store, view, outcome, context.timeMs)
      return this.#runSteps(this.#stepped, sliceEndMs)
    }
    const unknown = store.unknownOldValues(outcome.writes, outcome.clearsData, view.fetched)
    if (unknown.length > 0) return needOf(unknown)
    const timeMs = outcome.timeMs === undefined ? context.timeMs : Math.max(context.timeMs, outcome.timeMs)
    store.write(outcome.writes, outcome.clearsData, view.fetched, timeMs, outcome.scope)
    return outcome
  }

  #runSteps(stepped: SteppedCommand<Reply>, sliceEndMs: number): Done<Reply> | Need | null {
    for (;;) {
      const outcome = stepped.step()
      this.#progress += 1
      if (outcome?.kind === 'done') this.#stepped = null
      if (outcome !== null) return outcome
      // Yielding after every batch of writes costs little, and lets the simulator put reads and faults between them.
      if (this.#store.isPartlyWritten || this.#clock.monotonicMs() >= sliceEndMs) return null
    }
  }

  #announce({ writes, events, reply }: Done<Reply>, work: Work<Command, Reply>): void {
    const { writtenBytes } = this.#store
    this.#memory.afterCommand(writtenBytes - this.#writtenBytes, writes.length)
    this.#writtenBytes = writtenBytes
    this.#commandsUntilClockRead -= writes.length >> WRITES_PER_COMMAND_LOG2
    this.#view.reset()
    if (events !== undefined && events.length > 0) {
      const timeMs = toWallMs(this.#store.timeMs, work.payload ?? {})
      this.#callbacks.onEvents?.({ index: work.entry.index, ordinal: work.nextOrdinal, timeMs, events })
    }
    work.waiters?.onReply(work.nextOrdinal, reply)
  }

  #finish(work: Work<Command, Reply>): void {
    const { entry, payload } = work
    const before = this.#store.applied
    const timeMs = Math.max(payload?.timeMs ?? 0, this.#store.timeMs)
    // Never lower the version: a new leader may propose a version before it has applied its predecessor's higher one.
    const version = Math.max(before.machineVersion, payload?.kind === 'version' ? payload.machineVersion : 0)
    if (payload?.kind === 'version') this.#callbacks.requireVersion(version)
    const membership = entry.kind === EntryKind.membership ? entry.payload : before.membership
    this.#store.finishEntry({ index: entry.index, term: entry.term }, timeMs, version, membership)
    if (payload?.kind === 'check') this.#check(entry.index)
    this.#callbacks.onApplied(entry.index)
  }

  #check(index: LogIndex): void {
    if (this.#queuedChecks > 0 && this.#checksPassed < CHECKS_PASSED_MAX) {
      this.#checksPassed += 1
      return
    }
    this.#checksPassed = 0
    this.#callbacks.onCheck(index, this.#store.digest())
  }

  #waitFor(need: Need): void {
    this.#isBusy = true
    const generation = this.#generation
    // Skip look-ahead while a large command is partly written, because later commands cannot run on that state.
    const fetch = this.#store.isPartlyWritten
      ? { keys: need.keys, mayGrow: false }
      : this.#lookAhead.plan(need.keys, (complete, keysMax) =>
          keysAhead(this.#machine, this.#store, this.#view, this.#upcoming(), complete, keysMax),
        )
    this.#view.fulfil(fetch.keys, need.ranges, this.#memory.guard()).then(
      () => {
        if (generation === this.#generation) this.#lookAhead.onFetched(fetch, this.#view.fetchedBytes)
        this.#continueApplying(generation)
      },
      (error) => {
        if (generation === this.#generation) this.#fail(error)
      },
    )
  }

  /** The commands after the waiting one: the rest of its entry, then the queued entries. */
  *#upcoming(): Iterable<Upcoming<Command>> {
    const work = this.#work
    if (work?.payload?.kind === 'commands')
      yield { index: work.entry.index, payload: work.payload, from: work.nextOrdinal + 1 }
    for (let at = this.#queueHead; at < this.#queue.length; at++) {
      const queued = this.#queue[at] as Queued<Command>
      if (queued.entry.kind !== EntryKind.command) continue
      queued.payload ??= decodePayload(this.#machine, queued.entry.payload)
      // Stop look-ahead at a version entry: the commands after it may be valid only in the new version.
      if (queued.payload.kind === 'version') return
      if (queued.payload.kind === 'commands')
        yield { index: queued.entry.index, payload: queued.payload, from: 0 }
    }
  }

  #waitsForMemory(): boolean {
    const wait = this.#memory.beforeCommand()
    if (wait === null) return false
    this.#isBusy = true
    const generation = this.#generation
    void wait.then(() => this.#continueApplying(generation))
    return true
  }

  #yieldLoop(): void {
    this.#isBusy = true
    const generation = this.#generation
    this.#clock.setTimer(0, () => this.#continueApplying(generation))
  }

  #continueApplying(generation: number): void {
    if (generation !== this.#generation) return
    this.#isBusy = false
    this.run()
  }

  #isSliceOver(sliceEndMs: number): boolean {
    this.#commandsUntilClockRead -= 1
    if (this.#commandsUntilClockRead > 0) return false
    this.#commandsUntilClockRead = COMMANDS_PER_CLOCK_READ
    return this.#clock.monotonicMs() >= sliceEndMs
  }

  #fail(error: unknown): void {
    this.stop()
    this.#callbacks.onFailure(error)
  }
}

function isCheck(entry: Entry): boolean {
  return entry.kind === EntryKind.command && isCheckPayload(entry.payload)
}
