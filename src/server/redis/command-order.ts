/**
 * Preserves the order of one connection's commands, although only writes go through the log: a read waits for
 * earlier writes, and a write for earlier reads. Consecutive commands of the same kind run concurrently, so a
 * pipeline costs one quorum round. The router orders writes among themselves (routing/write-lane.ts).
 *
 * Commands also wait here for flow control (command-flow.ts). When it discards the reply of a read, that read and all later
 * ones in flight are repeated, so that the connection never sees an older state after a newer one.
 */
import assert from 'node:assert/strict'
import type { KvCommand } from '../../kv/command.ts'
import type { ErrorReply, Reply } from '../../kv/reply.ts'
import { isAboutAllKeys } from '../../kv/slots/command-slots.ts'
import { isOutOfScope } from '../../kv/slots/out-of-scope.ts'
import type { DataRequest } from '../../redis/data-request.ts'
import type { OperationFailure, OperationResponder } from '../routing/operation.ts'
import { CommandFlow, type FlowCommand, type FlowSources, type ReplyForecast } from './command-flow.ts'

/** Started commands leave the queue's array in batches of this size. */
const COMPACT_AT = 1_024

/** Resubmits the commands that a group refused because their slots had moved (moved-commands.ts). */
export interface RedirectQueue {
  readonly isBusy: boolean
  take(command: OrderedCommand, refusal: ErrorReply, marked: KvCommand | undefined): void
  begin(openCommands: number): void
  answered(command: OrderedCommand): void
}

/** One command of a connection, from parsing to reply. A single object serves its whole lifetime. */
export class OrderedCommand implements OperationResponder<Reply>, FlowCommand {
  readonly request: DataRequest
  readonly isWrite: boolean
  /** The command's position in the connection's order. */
  readonly serial: number
  /** For a write that spans groups: the groups that executed it, each with its slots. Null: none can have executed it. */
  doneBy: Set<string> | null = null
  readonly forecast: ReplyForecast
  units = 0
  script: FlowCommand['script'] = null
  readonly #order: CommandOrder
  readonly #respond: (reply: Reply) => void

  constructor(
    request: DataRequest,
    isWrite: boolean,
    serial: number,
    order: CommandOrder,
    respond: (reply: Reply) => void,
  ) {
    this.request = request
    this.isWrite = isWrite
    this.serial = serial
    this.forecast = order.flow.forecastOf(request)
    this.#order = order
    this.#respond = respond
  }

  reply(reply: Reply, marked?: unknown): void {
    if (isOutOfScope(reply)) this.#order.refused(this, reply, marked)
    else if (this.#order.accept(this, reply)) this.end(reply)
  }

  fail(failure: OperationFailure): void {
    this.#order.flow.failed()
    this.end(this.#order.refusal(this.doneBy === null ? failure : { kind: 'unknown' }))
  }

  /**
   * Replies with `refusal`, which states that nothing changed. If a group may have executed its part of the command, reports
   * an unknown outcome instead.
   */
  refuse(refusal: ErrorReply): void {
    this.#order.flow.failed()
    if (this.doneBy === null) this.end(refusal)
    else this.fail({ kind: 'unknown' })
  }

  /** Sends the final reply to the client. */
  end(reply: Reply): void {
    this.#order.close(this)
    this.#respond(reply)
    this.#order.release()
  }
}

export type CommandOrderOptions = FlowSources & {
  readonly submit: (command: OrderedCommand) => void
  readonly refusal: (failure: OperationFailure) => Reply
  readonly moved: RedirectQueue
  /** Increases whenever slots change their owner. */
  readonly configuration: () => number
}

export class CommandOrder {
  readonly refusal: (failure: OperationFailure) => Reply
  readonly flow: CommandFlow
  readonly #moved: RedirectQueue
  readonly #configuration: () => number
  readonly #submit: (command: OrderedCommand) => void
  #held: OrderedCommand[] = []
  #heldHead = 0
  /** Reads to repeat once no read is in flight, and the lowest serial among them. */
  #discarded: OrderedCommand[] = []
  #discardedFrom = Number.POSITIVE_INFINITY
  #lastSerial = 0
  #openWrites = 0
  #openReads = 0
  #isReleasing = false
  /** A keyspace-wide command runs alone: a repeated FLUSHALL would erase later writes, and each one runs on every group. */
  #alone: OrderedCommand | null = null
  /** The catalog configuration with which the in-flight commands were routed. */
  #sentBy = 0

  /** `submit` may reply synchronously. `refusal` builds the client's reply for a failed command. */
  constructor(options: CommandOrderOptions) {
    this.refusal = options.refusal
    this.flow = new CommandFlow(options)
    this.#moved = options.moved
    this.#configuration = options.configuration
    this.#submit = options.submit
  }

  add(request: DataRequest, isWrite: boolean, respond: (reply: Reply) => void): void {
    this.#lastSerial += 1
    const command = new OrderedCommand(request, isWrite, this.#lastSerial, this, respond)
    if (this.#heldHead < this.#held.length || this.#mustWait(command)) this.#held.push(command)
    else this.#start(command)
  }

  /** No command is in flight or held. */
  get isIdle(): boolean {
    return this.#openWrites === 0 && this.#openReads === 0 && this.#heldHead === this.#held.length
  }

  /** False: the reply is discarded, and the read will be submitted again. */
  accept(command: OrderedCommand, reply: Reply): boolean {
    const hasOthers = this.#openWrites + this.#openReads > 1
    if (this.flow.accept(command, reply, hasOthers) && command.serial < this.#discardedFrom) return true
    assert(!command.isWrite, 'only reads are repeated')
    this.#discarded.push(command)
    this.#discardedFrom = Math.min(this.#discardedFrom, command.serial)
    this.close(command)
    this.release()
    return false
  }

  /** Marks a command as answered. Call `release` once its reply is queued. */
  close(command: OrderedCommand): void {
    if (this.#moved.isBusy) this.#moved.answered(command)
    if (this.#alone === command) this.#alone = null
    if (command.isWrite) this.#openWrites -= 1
    else this.#openReads -= 1
    assert(this.#openWrites >= 0 && this.#openReads >= 0, 'a command was answered twice')
    this.flow.finish(command)
    if (this.#openReads === 0 && this.#discarded.length > 0) this.#requeueDiscarded()
    if (this.#moved.isBusy) this.#moved.begin(this.#openWrites + this.#openReads)
  }

  /** The target group does not serve the command's slots, so it is resubmitted to another group. */
  refused(command: OrderedCommand, refusal: ErrorReply, marked: unknown): void {
    this.#moved.take(command, refusal, marked as KvCommand | undefined)
    this.#moved.begin(this.#openWrites + this.#openReads)
  }

  /** Starts the commands that need not wait any longer. Also call it when the client has read replies. */
  release(): void {
    if (this.#heldHead < this.#held.length && !this.#isReleasing) this.#releaseHeld()
  }

  #requeueDiscarded(): void {
    const discarded = this.#discarded.toSorted((left, right) => left.serial - right.serial)
    this.#held = [...discarded, ...this.#held.slice(this.#heldHead)]
    this.#heldHead = 0
    this.#discarded = []
    this.#discardedFrom = Number.POSITIVE_INFINITY
  }

  #mustWait(command: OrderedCommand): boolean {
    // A command sent to a slot's new owner must not overtake one that is in flight to the old owner.
    const configuration = this.#configuration()
    if (this.#moved.isBusy || this.#alone !== null || this.#discarded.length > 0) return true
    if (configuration !== this.#sentBy) {
      if (this.#openWrites + this.#openReads > 0) return true
      this.#sentBy = configuration
    }
    if (command.isWrite ? this.#openReads > 0 : this.#openWrites > 0) return true
    return this.flow.mustWait(command, this.#openWrites + this.#openReads > 0)
  }

  #start(command: OrderedCommand): void {
    const { request } = command
    if (request.kind === 'command' && isAboutAllKeys(request.info)) this.#alone = command
    if (command.isWrite) this.#openWrites += 1
    else this.#openReads += 1
    this.flow.start(command)
    this.#submit(command)
  }

  /** Iterates instead of recursing, because thousands of held commands may be refused synchronously. */
  #releaseHeld(): void {
    this.#isReleasing = true
    try {
      let next = this.#held[this.#heldHead]
      while (next !== undefined && !this.#mustWait(next)) {
        this.#heldHead += 1
        this.#start(next)
        next = this.#held[this.#heldHead]
      }
    } finally {
      this.#isReleasing = false
    }
    if (this.#heldHead < Math.min(this.#held.length, Math.max(COMPACT_AT, this.#held.length / 2))) return
    this.#held = this.#held.slice(this.#heldHead)
    this.#heldHead = 0
  }
}
