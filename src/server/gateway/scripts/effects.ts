/**
 * Executes commands on staged state and records those that wrote or published. Applying the recorded commands as
 * one transaction, with the same context, repeats exactly those writes on every replica.
 */
import type { ByteString } from '../../../base/bytes.ts'
import {
  COMMAND_READ_BYTES_MAX,
  COMMAND_WRITE_BYTES_MAX,
  type Context,
  type Machine,
  type MachineEvent,
  type MachineView,
} from '../../../base/machine.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import { exceedsWriteLimit, MEMORY_LIMIT_EXCEEDED, memoryLimits } from '../../../state/keys/command-limits.ts'
import { TOO_MUCH_READ, TOO_MUCH_WRITTEN } from '../../../state/keys/errors.ts'
import type { KeyPlaceCache, KvContext } from '../../../state/keys/key-places.ts'
import { type ErrorReply, error, type Reply } from '../../../state/keys/reply.ts'
import { replyBytes } from '../../../state/keys/reply-size.ts'
import { stepSeed } from '../../../state/keys/transactions/execute-transaction.ts'
import { ReadLedger } from '../../../state/keys/transactions/read-ledger.ts'
import { StagedView } from '../../../state/keys/transactions/staged-view.ts'
import { transactionCommandsMax } from '../../../state/keys/transactions/transaction-limits.ts'

/**
 * The maximum size of effects whose staged result the leader reuses at apply. It is far below the limits on the reads,
 * writes and replies of a transaction.
 */
const REUSED_BYTES_MAX = 32 * 1024 * 1024
/** With the read cost of an entry, this gives the measured peak of about 4.5 times the value. */
const REPLY_COPIES = 1.25

export type Effect = { readonly args: readonly ByteString[]; readonly database: number }

/** The state shared by all steps of one logged command. */
export type EffectsScope = {
  readonly machine: Machine<KvCommand, Reply>
  readonly context: Context
  readonly keyPlaces: KeyPlaceCache
  readonly limit: { readonly maxValueBytes?: number }
}

function tooManyWrites(countMax: number): ErrorReply {
  return error(`ERR a script or transaction may run at most ${countMax} write commands; nothing was changed`)
}

export class Effects {
  readonly #scope: EffectsScope
  readonly #parent: Effects | null
  readonly #below: MachineView
  /** An upper bound on the peak size of the staged writes, plus the size of the recorded commands' replies. */
  #workBytes = 0
  /** The size of all replies. Counted only under a memory limit. */
  #replyBytes = 0
  #wasRefused = false
  #reads: ReadLedger
  staged: StagedView
  readonly list: Effect[] = []
  readonly events: MachineEvent[] = []
  /** The size of the recorded arguments. */
  bytes = 0

  constructor(scope: EffectsScope, below: MachineView, parent: Effects | null = null) {
    this.#scope = scope
    this.#parent = parent
    this.#below = below
    this.#reads = new ReadLedger(below)
    this.staged = new StagedView(this.#reads)
  }

  get context(): Context {
    return this.#scope.context
  }

  /** The number of effects, including the parent's. */
  get count(): number {
    return (this.#parent?.list.length ?? 0) + this.list.length
  }

  /** The error if these effects are too large to be logged as one command, or null. */
  get excess(): ErrorReply | null {
    const countMax = transactionCommandsMax(this.context.machineVersion)
    if (this.count > countMax) return tooManyWrites(countMax)
    if (this.#exceedsMemory) return MEMORY_LIMIT_EXCEEDED
    if (this.#reads.bytes > COMMAND_READ_BYTES_MAX) return TOO_MUCH_READ
    return Math.max(this.bytes, this.staged.bytes) > COMMAND_WRITE_BYTES_MAX ? TOO_MUCH_WRITTEN : null
  }

  /** Includes the interpreter's copy of each reply. It collects the copies of a value that is read repeatedly. */
  get readBytes(): number {
    return this.#reads.bytes + REPLY_COPIES * Math.min(this.#replyBytes, this.#reads.bytes)
  }

  get #exceedsMemory(): boolean {
    const { memoryBytesMax } = this.context
    if (memoryBytesMax === undefined) return false
    const limits = memoryLimits(memoryBytesMax)
    return (
      this.#wasRefused ||
      this.readBytes > limits.readBytesMax ||
      exceedsWriteLimit(limits, this.bytes + this.staged.bytes, this.staged.records)
    )
  }

  /** True if no replica can refuse the recorded commands for their size, so applying them yields `staged` and `events`. */
  get isReusable(): boolean {
    return this.#workBytes + this.#reads.bytes <= REUSED_BYTES_MAX
  }

  /** Undefined if something is not in memory. */
  execute(args: readonly ByteString[], database: number): Reply | undefined {
    const { machine, context, keyPlaces, limit } = this.#scope
    const { timeMs, clockOffsetMs, machineVersion, scope, memoryBytesMax } = context
    const step: KvContext = {
      timeMs,
      clockOffsetMs,
      seed: stepSeed(context.seed, this.count),
      machineVersion,
      scope,
      memoryBytesMax,
      isScriptCall: true,
      wantsEvents: true,
      keyPlaces,
    }
    // Object literals are faster than a spread, and this runs for every `redis.call`.
    const { maxValueBytes } = limit
    const command: KvCommand =
      maxValueBytes === undefined
        ? { kind: 'client', args, database, session: null }
        : { kind: 'client', args, database, session: null, maxValueBytes }
    const outcome = machine.execute(this.staged, command, step)
    this.#reads.commit()
    if (outcome.kind === 'need') return undefined
    this.#wasRefused ||= outcome.reply === MEMORY_LIMIT_EXCEEDED
    if (memoryBytesMax !== undefined) this.#replyBytes += replyBytes(outcome.reply)
    if (outcome.writes.length > 0 || outcome.clearsData || isPublication(args)) {
      const stagedBytes = this.staged.bytes
      this.staged.stage(outcome.writes, outcome.clearsData)
      this.#workBytes += Math.max(0, this.staged.bytes - stagedBytes) + replyBytes(outcome.reply)
      for (const event of outcome.events ?? []) this.events.push(event)
      this.list.push({ args, database })
      for (const argument of args) this.bytes += argument.length
    }
    return outcome.reply
  }

  /** Creates a child layer for one attempt of a script. The caller either discards it or merges it with `absorb`. */
  fork(): Effects {
    return new Effects(this.#scope, this.list.length === 0 ? this.#below : this.staged, this)
  }

  absorb(fork: Effects): void {
    if (this.list.length === 0) {
      this.staged = fork.staged
      this.#reads = fork.#reads
    } else this.staged.stage(fork.staged.writes, fork.staged.clearsData)
    for (const event of fork.events) this.events.push(event)
    this.#workBytes += fork.#workBytes
    this.#replyBytes = Math.max(this.#replyBytes, fork.#replyBytes)
    for (const effect of fork.list) this.list.push(effect)
    this.bytes += fork.bytes
  }
}

export function isPublication([name]: readonly ByteString[]): boolean {
  return name === 'publish' || name === 'spublish'
}
