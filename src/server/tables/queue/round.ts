/**
 * One round of a commit queue. It has three steps:
 *
 * 1. Find the sequence of each shard that it reads. On the leader that is the sequence of its view, without a ReadIndex round: if
 *    the view is behind, the shard refuses the command.
 * 2. Execute the frames (run-round.ts). No other round uses their shards meanwhile.
 * 3. Build their commands (round-command.ts), and propose them (confirm-command.ts).
 *
 * Failure model: a round whose execution fails has written nothing. Its frames run again, each in a round of its own, so that only
 * the one that has caused the error receives it.
 */

import type { ByteString } from '../../../base/bytes.ts'
import { StorageError } from '../../../base/errors/errors.ts'
import { MEMORY_COSTS } from '../../../base/memory-lease.ts'
import type { Timer } from '../../../env/clock.ts'
import { randomHex } from '../../../env/random.ts'
import { type Table, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { EncodedBatch } from '../../../state/tables/columns/record-batch.ts'
import type {
  Hold,
  MemberOutcome,
  RoundFrame,
  RoundOutput,
} from '../../../state/tables/executor/execute-round.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { WriteGuards } from '../../../state/tables/shard/guarded-write.ts'
import { parseShardId } from '../../../state/tables/shard/shard-records.ts'
import type { ReadContext } from '../call/call.ts'
import type { FrameShard } from '../frames/frame.ts'
import { NO_KEYS, sendAtomic } from '../frames/send-atomic.ts'
import { stepOf } from '../frames/shard-steps.ts'
import { readContextOf, ShardAttempt } from '../store/shard-attempt.ts'
import { addEffectsOfCalls } from './called-frame.ts'
import { confirmCommand, OWN_ERRORS, rejectUnlessApplied } from './confirm-command.ts'
import { LEASE_MS_MAX, leaseFor } from './holds.ts'
import type { QueuedFrame } from './queued-frame.ts'
import { buildCommand, type CommandOptions, type ExecutedFrame, type RoundShard } from './round-command.ts'
import type { RoundOwner } from './round-owner.ts'
import { type RoundRun, runRound } from './run-round.ts'
import type { PendingWrite } from './shard-states.ts'

/** These bound the time for which a shared round occupies the views' thread. */
const FRAMES_MAX = 256
const BYTES_MAX = 1024 * 1024
/** After this time, a round counts as slow. */
const SLOW_MS = 100
/** A frame that other writers have caused to be refused this often reserves the shards that it reads. */
const OPTIMISTIC_ATTEMPTS = 2
const RESERVATION_MS_MIN = 1_000

type Shard = RoundShard & {
  readonly position: number
  readonly revision: string
  readonly pending: readonly PendingWrite[]
  readonly attempt: ShardAttempt<ReadContext>
  /** The holds that the execution has obeyed. */
  holds: readonly Hold[]
}

export class Round {
  /** The frames of this kind may join the round. Null if it belongs to one frame. */
  readonly kind: ByteString | null
  readonly #queue: RoundOwner
  readonly #context: ReadContext
  readonly #startedMs: number
  /** The frames of each command that has not been proposed. */
  readonly #commands: QueuedFrame[][] = []
  /** The shards that the round occupies. */
  readonly #shards = new Map<ByteString, Shard>()
  /** The same shards, in the order of the executor's stores. */
  readonly #stores: Shard[] = []
  #frameCount = 0
  #bytes = 0
  #isStrict = false
  /** The first frame that must reserve its shards. */
  #starving: QueuedFrame | undefined
  #isSlow = false
  #slowTimer: Timer | null = null
  #reserve: WriteGuards['reserve']

  /** The caller must add `first`, and start the round in the same event loop iteration. */
  constructor(queue: RoundOwner, first: QueuedFrame, kind: ByteString) {
    const { sources } = queue
    this.kind = first.isAlone ? null : kind
    this.#queue = queue
    // The frames of a shared round are small, so it needs its lease only for the rows that it fetches from other views.
    this.#context = first.isAlone
      ? first.context
      : readContextOf(sources, sources.workingMemory.open(MEMORY_COSTS.peer))
    this.#startedMs = sources.clock.monotonicMs()
  }

  /** Call for a frame that waits for this round. If the round is not slow yet, the queue is advanced once it is. */
  checkSlow(): boolean {
    const { clock } = this.#queue.sources
    const leftMs = this.#startedMs + SLOW_MS - clock.monotonicMs()
    if (this.#isSlow || leftMs <= 0) return true
    this.#slowTimer ??= clock.setTimer(leftMs, () => {
      this.#isSlow = true
      this.#queue.advance()
    })
    return false
  }

  hasSpaceFor(queued: QueuedFrame): boolean {
    return this.#frameCount < FRAMES_MAX && this.#bytes + queued.frame.bytes <= BYTES_MAX
  }

  /** The frame must have been planned for the current version of its tables. */
  add(queued: QueuedFrame): void {
    this.#frameCount += 1
    this.#bytes += queued.frame.bytes
    this.#isStrict ||= queued.isStrict
    if (queued.refusals >= OPTIMISTIC_ATTEMPTS) this.#starving ??= queued
    for (const one of queued.frame.shards) {
      const { attempt } = this.#shards.get(one.shard) ?? this.#open(one)
      attempt.isRead ||= one.reads !== null
    }
    // A command whose keys fail makes the shards refuse those after it, which then run again. A frame without keys therefore
    // overtakes such commands. It keeps its place behind an atomic commit without checks, whose caller may have sent both.
    const end =
      queued.frame.keys === null ? this.#commands.findLastIndex(staysAhead) + 1 : this.#commands.length
    const last = this.#commands[end - 1]
    if (last !== undefined && queued.canJoin(last)) last.push(queued)
    else this.#commands.splice(end, 0, [queued])
  }

  start(): void {
    const ended = this.#run()
    if (this.kind === null) this.#context.lease.markAwaited(ended)
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const queue = this.#queue
    const context = this.#context
    const isShared = this.kind !== null
    try {
      if (this.#starving !== undefined) await this.#reserveShards(this.#starving)
      const unknown = this.#assumeSequences()
      if (unknown.length > 0)
        await Promise.all(unknown.map(async (one) => (one.sequence = await one.attempt.begin())))
      const output = await runRound({
        round: this.#describe(),
        attempts: this.#stores.map(({ attempt }) => attempt),
        bytes: this.#bytes,
        isShared,
        reader: isShared ? queue.sources.reader : context.reader,
        signal: context.signal,
      })
      const isCalling = output !== null && this.#commands[0]?.[0]?.frame.kind === 'calls'
      const slow = isCalling ? await addEffectsOfCalls(queue.sources, this.#commands.flat(), output) : null
      if (output === null || slow !== null)
        for (const queued of this.#commands.flat())
          queued.reply.resolve({ kind: 'outdated', ...slow?.get(queued) })
      else this.#propose(output)
    } catch (error) {
      this.#onExecutionFailed(error)
    } finally {
      this.#slowTimer?.cancel()
      if (isShared) context.lease.release()
      for (const { shard } of this.#stores) queue.states.endExecution(shard)
      queue.advance()
    }
  }

  #open({ shard, revision }: FrameShard): Shard {
    const { sources, states } = this.#queue
    const id = parseShardId(shard)
    const position = this.#stores.length
    const table = tableWithId(sources.catalog.known, id.collection) as Table
    const opened: Shard = {
      shard,
      table,
      position,
      revision,
      pending: states.pendingOn(shard).filter(({ sequence }) => sequence !== null),
      attempt: new ShardAttempt(this.#context, table, id.number, position),
      holds: [],
      sequence: null,
      follows: undefined,
    }
    this.#shards.set(shard, opened)
    this.#stores.push(opened)
    states.beginExecution(shard, this)
    return opened
  }

  readonly #shardOf = ({ shard }: FrameShard): Shard => this.#shards.get(shard) as Shard

  /** Returns the round as the executor needs it. */
  #describe(): RoundRun['round'] {
    const frames: RoundFrame[] = []
    for (let command = 0; command < this.#commands.length; command++)
      for (const { frame, waitedMs } of this.#commands[command] as QueuedFrame[])
        frames.push({
          members: frame.members,
          stores: frame.shards.map((one) => this.#shardOf(one).position),
          command,
          isOrdered: frame.kind === 'ordered',
          waitedMs: waitedMs >= LEASE_MS_MAX ? waitedMs : 0,
        })
    const shards = this.#stores.map((one) => {
      const pending = one.attempt.isRead ? one.pending.flatMap(({ batches }) => batches) : []
      const holds = (one.holds = this.#queue.holds.on(one.shard))
      return pending.length + holds.length === 0 ? null : { pending, holds }
    })
    return { frames, shards }
  }

  /** Sets the sequences that are known without a ReadIndex round, and returns the shards that need one. */
  #assumeSequences(): Shard[] {
    const { isLeader, sources } = this.#queue
    return this.#stores.filter((one) => {
      const first = one.pending[0]
      const last = one.pending.at(-1)
      if (first !== undefined && last !== undefined) {
        // The view must have every write before the pending ones, whose rows the round lays over it.
        one.attempt.assume(first.sequence as number)
        one.sequence = (last.sequence as number) + last.batches.length
        one.follows = last.id
        return false
      }
      if (!one.attempt.isRead) return false
      one.sequence =
        isLeader && !this.#isStrict ? (sources.feeds.feedOf(one.shard)?.nextSequence ?? null) : null
      if (one.sequence !== null) one.attempt.assume(one.sequence)
      return one.sequence === null
    })
  }

  /**
   * Makes other writers wait until this round has been applied. They exist while a second queue serves the shard, for example on
   * a gateway that has no connection to the leader.
   */
  async #reserveShards({ waitedMs, refusals }: QueuedFrame): Promise<void> {
    const shards = this.#stores.filter(({ attempt }) => attempt.isRead)
    if (shards.length === 0) return
    const { random, router } = this.#queue.sources
    // The reservation must outlast the round, which takes about as long as the frame's earlier ones.
    const leaseMs = Math.max(RESERVATION_MS_MIN, leaseFor(waitedMs / refusals))
    const reserve = { owner: random.u32(), leaseMs }
    const steps = shards.map(({ shard, attempt }) =>
      stepOf({ shard, batches: [], guards: { keyField: attempt.layout.key.id, reserve, holds: 'all' } }),
    )
    const { kind } = await sendAtomic(router, { ...NO_KEYS, shards: steps }).catch((error: unknown) => {
      // A reservation changes no row, so its unknown outcome must not become that of the frames.
      if (error instanceof StorageError && error.name === 'outcomeUnknown') return { kind: 'unknown' }
      throw error
    })
    if (kind === 'committed') this.#reserve = reserve
  }

  #onExecutionFailed(error: unknown): void {
    // Every frame would meet the same outage again.
    const isOutage = error instanceof StorageError && !OWN_ERRORS.includes(error.name)
    for (const queued of this.#commands.flat()) {
      // The rows may have caused the error, so it counts only if they were current.
      const isConfirmed = queued.isAlone && (queued.isStrict || !(error instanceof RequestError))
      if (isOutage || isConfirmed) void rejectUnlessApplied(this.#queue, queued, error)
      else {
        queued.isStrict ||= queued.isAlone
        queued.isAlone = true
        this.#queue.repeat([queued])
      }
    }
  }

  #propose(output: RoundOutput): void {
    const { sources, states, holds, isPipelined } = this.#queue
    const newId = (): string => randomHex(sources.random, 8)
    let next = 0
    for (let position = 0; this.#commands.length > 0; position++, this.#commands.shift()) {
      const frames: QueuedFrame[] = []
      const executed: ExecutedFrame[] = []
      const reservation: CommandOptions['reservation'] = this.#reserve ? { reserve: this.#reserve } : {}
      for (const queued of this.#commands[0] as QueuedFrame[]) {
        const outcomes = output.frames[next++] as readonly MemberOutcome[]
        if (this.#defers(queued, outcomes)) continue
        const frame = queued.withEffects ?? queued.frame
        frames.push(queued)
        executed.push({ frame, outcomes, shards: frame.shards.map(this.#shardOf) })
        if (queued.waitedMs >= LEASE_MS_MAX) reservation.ignoresReservation = true
      }
      if (frames.length === 0) continue
      for (const { frame, outcomes } of executed)
        outcomes.forEach((outcome, at) => {
          const priority = frame.members[at]?.priority
          if (priority !== undefined) holds.update(priority, outcome, frame.shards)
        })

      const id = isPipelined || this.#commands.length > 1 ? newId() : undefined
      const written = new Map<RoundShard, readonly EncodedBatch[]>()
      const pending = (output.commands[position] ?? []).map(({ 0: store, 1: batches }) => {
        const one = this.#stores[store] as Shard
        written.set(one, batches)
        const { shard, revision, sequence } = one
        return { shard, round: this, revision, sequence, id, batches: batches.map(({ bytes }) => bytes) }
      })
      const command = buildCommand(executed, written, { id, newId, reservation })
      for (const write of pending) states.addWrite(write)
      void confirmCommand(this.#queue, command, frames, pending)
    }
  }

  /**
   * Repeats a frame whose only member was deferred, and returns one that could not be planned to its gateway. The client sends the
   * deferred members of a larger frame again itself.
   */
  #defers(queued: QueuedFrame, { 0: outcome, length }: readonly MemberOutcome[]): boolean {
    if (outcome?.kind === 'done' && outcome.called?.answers.length === 0) {
      queued.reply.resolve({ kind: 'outdated', needs: outcome.called.needs })
      return true
    }
    if (outcome !== undefined && (outcome.kind !== 'deferred' || length > 1)) return false
    const queue = this.#queue
    if (outcome === undefined || outcome.reason === 'keyTaken') queued.reply.resolve({ kind: 'outdated' })
    else if (outcome.reason === 'declined') {
      queued.isAlone = true
      // An error counts only if the rows were current. A ReadIndex round costs less than repeating a slow statement.
      queued.isStrict = true
      queue.repeat([queued])
    }
    // A hold that has ended during the round would not wake the frame.
    else if (
      this.#stores.every(({ shard, holds }) => holds.every((hold) => queue.holds.on(shard).includes(hold)))
    )
      queue.repeatAfterHold(queued)
    else queue.repeat([queued])
    return true
  }
}

function staysAhead(frames: readonly QueuedFrame[]): boolean {
  const { kind, keys } = (frames[0] as QueuedFrame).frame
  return keys === null || (kind === 'ordered' && keys.checks.length === 0)
}
