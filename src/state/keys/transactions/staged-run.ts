/**
 * Runs a sequence of commands on staged state, in steps (base/machine.ts, `Steps`).
 *
 * A cache miss suspends the run at the command or part that missed; nothing before it runs again. Meanwhile the following
 * commands run speculatively on a scratch layer, so that the same fetch brings their data too.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import {
  COMMAND_WRITE_BYTES_MAX,
  type Context,
  type MachineEvent,
  type MachineView,
  type Need,
  type Steps,
} from '../../../base/machine.ts'
import { exceedsWriteLimit, type KvLimits, MEMORY_LIMIT_EXCEEDED, REPLY_WEIGHT } from '../command-limits.ts'
import { kvCommands } from '../command-table.ts'
import { TOO_MUCH_READ, TOO_MUCH_WRITTEN } from '../errors.ts'
import { findCommand } from '../find-command.ts'
import { type ErrorReply, isError, type Reply } from '../reply.ts'
import { replyBytes } from '../reply-size.ts'
import { KvTransaction } from '../transaction.ts'
import { chunksOf, type Part, type Parts } from './parts.ts'
import { ReadLedger } from './read-ledger.ts'
import { splitCommand } from './split-command.ts'
import { StagedView } from './staged-view.ts'

export type CommandList = {
  readonly commands: readonly (readonly ByteString[])[]
  readonly databases?: readonly number[]
  /** The random seed of a command. */
  readonly seedOf: (ordinal: number) => number
}

/**
 * 'resumed': the host continues the run after a cache miss. 'restarted': the host starts the run over, so each miss must
 * request as many records as possible.
 */
export type MissPolicy = 'resumed' | 'restarted'

/** The run has read more than may be in memory at once. Compared by identity. */
export const READ_LIMIT_EXCEEDED: ErrorReply = { ...TOO_MUCH_READ }

/**
 * Bounds on the number of arguments that one speculative run covers. The window is the minimum plus twice the number of
 * arguments executed since the previous speculation, so the total cost is linear.
 */
const SPECULATED_ARGUMENTS_MIN = 64
const SPECULATED_ARGUMENTS_MAX = 4_096

type Layer = { readonly staged: StagedView; readonly events: MachineEvent[] }

export class StagedRun {
  readonly staged: StagedView
  readonly events: MachineEvent[] = []
  readonly #list: CommandList
  readonly #context: Context
  readonly #limits: KvLimits
  readonly #policy: MissPolicy
  readonly #reads: ReadLedger
  #completedArguments = SPECULATED_ARGUMENTS_MAX
  #window = 0

  constructor(view: MachineView, list: CommandList, context: Context, limits: KvLimits, policy: MissPolicy) {
    this.#reads = new ReadLedger(view)
    this.staged = new StagedView(this.#reads)
    this.#list = list
    this.#context = context
    this.#limits = limits
    this.#policy = policy
  }

  /** Executes one command and stages its writes. Call it in the order of the list. `substitute` runs in place of a small command. */
  *execute(ordinal: number, substitute?: Part): Steps<Reply> {
    const args = this.#list.commands[ordinal] as readonly ByteString[]
    const parts = splitCommand(args, this.#context.machineVersion)
    if (parts !== null) return yield* this.#executeParts(parts, ordinal)
    const part = substitute ?? wholeCommand(args)
    for (;;) {
      const reply = this.#attempt(part, ordinal, this)
      if (reply !== undefined) {
        this.#reads.commit()
        this.#completedArguments += args.length
        return reply
      }
      yield this.speculate(ordinal + 1)
    }
  }

  /** Returns what the last attempt missed, and what the commands from `first` on are likely to need. */
  speculate(first: number): Need {
    const { commands } = this.#list
    const scratch = { staged: new StagedView(this.staged), events: [] }
    // A claim has just read the jobs, so their completion rarely misses. Once one has missed, the others are likely to.
    const skipsCompletions = !completesJobs(commands[first - 1] ?? [])
    let left = this.#nextWindow()
    for (let ordinal = first; ordinal < commands.length; ordinal++) {
      const args = commands[ordinal] as readonly ByteString[]
      left -= args.length
      if (left < 0 || this.writeExcess(scratch.staged) !== null) break
      if (this.#policy === 'resumed' && splitCommand(args, this.#context.machineVersion) !== null) continue
      if (skipsCompletions && completesJobs(args)) continue
      const reply = this.#attempt(wholeCommand(args), ordinal, scratch)
      if (reply === READ_LIMIT_EXCEEDED || reply === MEMORY_LIMIT_EXCEEDED) break
    }
    return this.#reads.rollBack()
  }

  /** The error if the staged writes are too large, or null. A memory limit also covers the replies. */
  writeExcess({ bytes, records }: StagedView, repliedBytes = 0): ErrorReply | null {
    if (exceedsWriteLimit(this.#limits.memory, bytes + REPLY_WEIGHT * repliedBytes, records))
      return MEMORY_LIMIT_EXCEEDED
    return bytes > COMMAND_WRITE_BYTES_MAX ? TOO_MUCH_WRITTEN : null
  }

  #nextWindow(): number {
    if (this.#policy === 'restarted') return Number.POSITIVE_INFINITY
    // If nothing completed since the last miss, the command is descending a tree one level per fetch, as are the commands after
    // it. Keep the same speculation window in that case.
    if (this.#completedArguments > 0)
      this.#window = Math.min(
        SPECULATED_ARGUMENTS_MAX,
        SPECULATED_ARGUMENTS_MIN + 2 * this.#completedArguments,
      )
    this.#completedArguments = 0
    return this.#window
  }

  /**
   * The parts stage their writes in a separate layer, because an error in a later part must discard the writes of the
   * earlier ones.
   */
  *#executeParts(parts: Parts, ordinal: number): Steps<Reply> {
    const layer: Layer = { staged: new StagedView(this.staged), events: [] }
    let next = parts.next(null)
    while (next.done !== true) {
      const reply = next.value === null ? null : yield* this.#executePart(next.value, ordinal, layer)
      if (isError(reply)) return reply
      const excess = this.writeExcess(layer.staged)
      if (excess !== null) return excess
      yield null
      next = parts.next(reply)
    }
    if (isError(next.value)) return next.value
    const { memory } = this.#limits
    if (memory !== undefined && exceedsWriteLimit(memory, REPLY_WEIGHT * replyBytes(next.value)))
      return MEMORY_LIMIT_EXCEEDED
    for (const writes of chunksOf(layer.staged.writes)) {
      this.staged.stage(writes, false)
      yield null
    }
    for (const event of layer.events) this.events.push(event)
    return next.value
  }

  *#executePart(part: Part, ordinal: number, layer: Layer): Steps<Reply> {
    const { events } = layer
    const first = events.length
    for (;;) {
      const reply = this.#attempt(part, ordinal, layer)
      if (reply !== undefined) {
        this.#reads.commit()
        // Drop repeated events, so that clients are notified once per command and not once per part. The second case handles
        // HSETEX, which emits two events.
        if (isSameEvent(events[first - 1], events[first])) events.splice(first, 1)
        else if ([0, 1].every((at) => isSameEvent(events[first - 2 + at], events[first + at])))
          events.splice(first, 2)
        return reply
      }
      yield this.speculate(this.#policy === 'restarted' ? ordinal : ordinal + 1)
    }
  }

  /** Stages the writes in `layer`. Undefined after a cache miss. */
  #attempt(part: Part, ordinal: number, { staged, events }: Layer): Reply | undefined {
    const context = { ...this.#context, seed: this.#list.seedOf(ordinal) }
    const database = this.#list.databases?.[ordinal]
    const step = new KvTransaction(staged, context, context.timeMs, this.#limits, 'none', database)
    this.#reads.beginAttempt()
    const reply = step.accept(part(step))
    const { memory } = this.#limits
    if (memory !== undefined && (step.needsTooMuch || this.#reads.bytesBeforeMiss > memory.readBytesMax))
      return MEMORY_LIMIT_EXCEEDED
    // Also checked after a miss, because the missing records can only add to the total.
    if (memory === undefined && (step.needsTooMuch || this.#reads.bytes > this.#limits.readBytesMax))
      return READ_LIMIT_EXCEEDED
    const writes = step.isWaiting ? undefined : step.finish()
    if (writes === undefined) return undefined
    assert(reply !== undefined, 'a command stopped although nothing was missing')
    staged.stage(writes, step.clearsData)
    for (const event of step.done(reply, writes).events ?? []) events.push(event)
    return reply
  }
}

function completesJobs(args: readonly ByteString[]): boolean {
  return args[0] === 'holdfast.qcomplete' && args[2] === 'all'
}

function wholeCommand(args: readonly ByteString[]): Part {
  const spec = findCommand(kvCommands, args)
  return 'kind' in spec ? () => spec : (transaction) => spec.execute(transaction, args)
}

function isSameEvent(left: MachineEvent | undefined, right: MachineEvent | undefined): boolean {
  return left?.kind === 'key' && right?.kind === 'key' && left.name === right.name && left.key === right.key
}
