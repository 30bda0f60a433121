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
import { MEMORY_COSTS, UNLIMITED_LEASES } from '../../../base/memory-lease.ts'
import { randomHex } from '../../../env/random.ts'
import { type Table, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { MemberOutcome, RoundOutput } from '../../../state/tables/executor/execute-round.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { WriteGuards } from '../../../state/tables/shard/guarded-write.ts'
import { parseShardId } from '../../../state/tables/shard/shard-records.ts'
import type { ReadContext } from '../call/call.ts'
import { isPlannedFor } from '../frames/frame.ts'
import { NO_KEYS, sendAtomic } from '../frames/send-atomic.ts'
import { stepOf } from '../frames/shard-steps.ts'
import { readContextOf, ShardAttempt } from '../store/shard-attempt.ts'
import { confirmCommand, OWN_ERRORS, rejectUnlessApplied } from './confirm-command.ts'
import { LEASE_MS_MAX, leaseFor } from './holds.ts'
import type { QueuedFrame } from './queued-frame.ts'
import { buildCommand, type RoundShard } from './round-command.ts'
import type { RoundOwner } from './round-owner.ts'
import { runRound } from './run-round.ts'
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
  isRead: boolean
}

export class Round {
  isSlow = false
  readonly #queue: RoundOwner
  /** The frames of each command that has not been proposed. */
  #commands: QueuedFrame[][] = []
  readonly #locked = new Set<ByteString>()
  #frameCount = 0
  #bytes = 0
  #reserve: WriteGuards['reserve']

  constructor(queue: RoundOwner) {
    this.#queue = queue
  }

  hasSpaceFor(queued: QueuedFrame): boolean {
    return this.#frameCount < FRAMES_MAX && this.#bytes + queued.frame.bytes <= BYTES_MAX
  }

  add(queued: QueuedFrame): void {
    this.#frameCount += 1
    this.#bytes += queued.frame.bytes
    for (const { shard } of queued.frame.shards) {
      this.#locked.add(shard)
      this.#queue.states.beginExecution(shard, this)
    }
    // A command whose keys fail makes the shards refuse those after it, which then run again. A frame without keys therefore
    // overtakes such commands. It keeps its place behind an atomic commit without checks, whose caller may have sent both.
    const staysAhead = ([first]: readonly QueuedFrame[]): boolean => {
      const { kind, keys } = (first as QueuedFrame).frame
      return keys === null || (kind === 'ordered' && keys.checks.length === 0)
    }
    const end =
      queued.frame.keys === null ? this.#commands.findLastIndex(staysAhead) + 1 : this.#commands.length
    const last = this.#commands[end - 1]
    if (last !== undefined && queued.canJoin(last)) last.push(queued)
    else this.#commands.splice(end, 0, [queued])
  }

  start(): void {
    const queue = this.#queue
    const { clock, workingMemory } = queue.sources
    const frames = this.#dropOutdated()
    const [first] = frames
    // The frames of a shared round are small, so it needs a lease only for the rows that it fetches from other views.
    const isShared = first?.isAlone !== true
    const reads = frames.some(({ frame }) => frame.shards.some((one) => one.reads !== null))
    const lease = isShared ? (reads ? workingMemory : UNLIMITED_LEASES).open(MEMORY_COSTS.peer) : null
    const context = lease === null ? (first as QueuedFrame).context : readContextOf(queue.sources, lease)
    const timer = reads || !isShared ? clock.setTimer(SLOW_MS, this.#onSlow) : null
    const executed = first === undefined ? Promise.resolve() : this.#run(frames, context, isShared)
    if (!isShared) context.lease.markAwaited(executed)
    void executed
      .catch((error: unknown) => this.#onExecutionFailed(error))
      .then(() => {
        timer?.cancel()
        lease?.release()
        for (const shard of this.#locked) queue.states.endExecution(shard)
        queue.advance()
      })
  }

  readonly #onSlow = (): void => {
    this.isSlow = true
    this.#queue.advance()
  }

  /** Answers the frames that were planned for another version of a table, and returns the others. */
  #dropOutdated(): QueuedFrame[] {
    const { known } = this.#queue.sources.catalog
    const kept = this.#commands.map((frames) =>
      frames.filter(
        ({ frame, reply }) => isPlannedFor(known, frame) || void reply.resolve({ kind: 'outdated' }),
      ),
    )
    this.#commands = kept.filter((frames) => frames.length > 0)
    return this.#commands.flat()
  }

  async #run(frames: readonly QueuedFrame[], context: ReadContext, isShared: boolean): Promise<void> {
    const { sources, holds } = this.#queue
    const shards = this.#shardsOf(frames, context)
    const all = [...shards.values()]
    const read = all.filter(({ isRead }) => isRead)
    const starving = frames.find(({ refusals }) => refusals >= OPTIMISTIC_ATTEMPTS)
    if (starving !== undefined) await this.#reserveShards(read, starving)
    const unknown = this.#assumeSequences(
      all,
      frames.some(({ isStrict }) => isStrict),
    )
    if (unknown.length > 0)
      await Promise.all(unknown.map(async (one) => (one.sequence = await one.attempt.begin())))

    const round = {
      frames: this.#commands.flatMap((own, command) =>
        own.map(({ frame, waitedMs }) => ({
          members: frame.members,
          stores: frame.shards.map(({ shard }) => (shards.get(shard) as Shard).position),
          command,
          isOrdered: frame.kind === 'ordered',
          waitedMs: waitedMs >= LEASE_MS_MAX ? waitedMs : 0,
        })),
      ),
      shards: all.map(({ shard, pending, isRead }) => ({
        pending: isRead ? pending.flatMap(({ batches }) => batches) : [],
        holds: holds.on(shard),
      })),
    }
    const output = await runRound({
      round,
      attempts: all.map(({ attempt }) => attempt),
      read: read.map(({ attempt }) => attempt),
      bytes: this.#bytes,
      isShared,
      reader: isShared ? sources.reader : context.reader,
      signal: context.signal,
    })
    if (output === null) for (const { reply } of frames) reply.resolve({ kind: 'outdated' })
    else this.#propose(output, shards, round.shards)
  }

  #shardsOf(frames: readonly QueuedFrame[], context: ReadContext): ReadonlyMap<ByteString, Shard> {
    const shards = new Map<ByteString, Shard>()
    for (const { frame } of frames)
      for (const { shard, reads, revision } of frame.shards) {
        let known = shards.get(shard)
        if (known === undefined) {
          const [id, position] = [parseShardId(shard), shards.size]
          const table = tableWithId(this.#queue.sources.catalog.known, id.collection) as Table
          const attempt = new ShardAttempt(context, table, id.number, position)
          const pending = this.#queue.states.pendingOn(shard).filter(({ sequence }) => sequence !== null)
          known = {
            shard,
            table,
            position,
            revision,
            pending,
            attempt,
            isRead: false,
            sequence: null,
            follows: undefined,
          }
          shards.set(shard, known)
        }
        known.isRead ||= reads !== null
      }
    return shards
  }

  /** Sets the sequences that are known without a ReadIndex round, and returns the shards that need one. */
  #assumeSequences(shards: readonly Shard[], isStrict: boolean): Shard[] {
    const { isLeader, sources } = this.#queue
    return shards.filter((one) => {
      const [first, last] = [one.pending[0], one.pending.at(-1)]
      if (first !== undefined && last !== undefined) {
        // The view must have every write before the pending ones, whose rows the round lays over it.
        one.attempt.assume(first.sequence as number)
        one.sequence = (last.sequence as number) + last.batches.length
        one.follows = last.id
        return false
      }
      if (!one.isRead) return false
      one.sequence = isLeader && !isStrict ? (sources.feeds.feedOf(one.shard)?.nextSequence ?? null) : null
      if (one.sequence !== null) one.attempt.assume(one.sequence)
      return one.sequence === null
    })
  }

  /**
   * Makes other writers wait until this round has been applied. They exist while a second queue serves the shard, for example on
   * a gateway that has no connection to the leader.
   */
  async #reserveShards(shards: readonly Shard[], { waitedMs, refusals }: QueuedFrame): Promise<void> {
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

  #propose(
    output: RoundOutput,
    shards: ReadonlyMap<ByteString, Shard>,
    assumed: readonly { readonly holds: readonly object[] }[],
  ): void {
    const { sources, states, holds, isPipelined } = this.#queue
    const all = [...shards.values()]
    const newId = (): string => randomHex(sources.random, 8)
    let next = 0
    for (let position = 0; this.#commands.length > 0; position++, this.#commands.shift()) {
      const planned = this.#commands[0] as QueuedFrame[]
      const results = planned.map((queued) => ({
        queued,
        outcomes: output.frames[next++] as readonly MemberOutcome[],
      }))
      const kept = results.filter(({ queued, outcomes }) => !this.#defers(queued, outcomes, all, assumed))
      if (kept.length === 0) continue
      for (const {
        queued: { frame },
        outcomes,
      } of kept)
        for (const [at, { priority }] of frame.members.entries())
          if (priority !== undefined) holds.update(priority, outcomes[at] as MemberOutcome, frame.shards)

      const id = isPipelined || this.#commands.length > 1 ? newId() : undefined
      const written = new Map(
        (output.commands[position] ?? []).map(([store, batches]) => [all[store] as Shard, batches]),
      )
      const pending = Array.from(written, ([{ shard, sequence, revision }, batches]) => {
        const write = { round: this, revision, sequence, id, batches: batches.map(({ bytes }) => bytes) }
        return { shard, write }
      })
      const frames = kept.map(({ queued }) => queued)
      const reservation = {
        ...(this.#reserve && { reserve: this.#reserve }),
        ...(frames.some(({ waitedMs }) => waitedMs >= LEASE_MS_MAX) && { ignoresReservation: true }),
      }
      const executed = kept.map(({ queued: { frame }, outcomes }) => ({
        frame,
        outcomes,
        shards: frame.shards.map(({ shard }) => shards.get(shard) as Shard),
      }))
      const command = buildCommand(executed, written, { id, newId, reservation })
      for (const { shard, write } of pending) states.addWrite(shard, write)
      void confirmCommand(this.#queue, command, frames, pending)
    }
  }

  /**
   * Repeats a frame whose only member was deferred, and returns one that could not be planned to its gateway. The client sends the
   * deferred members of a larger frame again itself.
   */
  #defers(
    queued: QueuedFrame,
    [outcome, ...others]: readonly MemberOutcome[],
    shards: readonly Shard[],
    assumed: readonly { readonly holds: readonly object[] }[],
  ): boolean {
    if (outcome !== undefined && (outcome.kind !== 'deferred' || others.length > 0)) return false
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
      shards.every(({ shard }, at) =>
        assumed[at]?.holds.every((hold) => (queue.holds.on(shard) as readonly object[]).includes(hold)),
      )
    )
      queue.repeatAfterHold(queued)
    else queue.repeat([queued])
    return true
  }
}
