/**
 * Preserves the order of one connection's commands (docs/internals/design/call-order.md): a read waits for earlier writes, and
 * a write for earlier reads. Consecutive commands of the same kind run concurrently, so a pipeline costs one quorum round.
 * routing/write-lane.ts orders writes among themselves, and read-order.ts reads.
 *
 * Commands also wait here for flow control (command-flow.ts).
 */
import assert from 'node:assert/strict'
import { Queue } from '../../../base/containers/queue.ts'
import type { GroupId } from '../../../base/ids.ts'
import { isCheapRead } from '../../../redis/cheap-reads.ts'
import type { DataRequest } from '../../../redis/data-request.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import type { ErrorReply, Reply } from '../../../state/keys/reply.ts'
import { isAboutAllKeys } from '../../../state/keys/slots/command-slots.ts'
import { isOutOfScope } from '../../../state/keys/slots/out-of-scope.ts'
import type { OperationFailure, OperationResponder } from '../../routing/operation.ts'
import { CommandFlow, type FlowCommand, type FlowSources, type ReplyForecast } from './command-flow.ts'
import { type OrderedRead, ReadOrder } from './read-order.ts'

/** The longest run of reads that goes through the log so that the commits around it share a WAL sync. */
const LOGGED_READS_MAX = 256
/** Every replica executes a logged read, so one with a larger expected reply waits instead. */
const LOGGED_REPLY_BYTES_MAX = 16 * 1024

/** Resubmits the commands that a group refused because their slots had moved (moved-commands.ts). */
export interface RedirectQueue {
  readonly isBusy: boolean
  take(command: OrderedCommand, refusal: ErrorReply, tagged: KvCommand | undefined): void
  begin(openCommands: number): void
  answered(command: OrderedCommand): void
}

/** One command of a connection, from parsing to reply. A single object serves its whole lifetime. */
export class OrderedCommand implements OperationResponder<Reply>, FlowCommand, OrderedRead {
  request: DataRequest
  /** The command goes through the log. */
  isWrite: boolean
  isOpen = false
  held: OrderedRead['held'] = null
  /** When a group first refused the command because its slots had moved. */
  firstRefusedMs: number | null = null
  #isLoggedRead = false
  /** The original request of a read that is logged only to share a WAL sync. */
  plainRequest: DataRequest | null = null
  /** The command failed, and no group executed it. */
  isRejected = false
  /** The command's position in the connection's order. */
  readonly serial: number
  /** For a write that spans groups: the groups that executed it, each with its slots. Null: none can have executed it. */
  doneBy: Set<string> | null = null
  readonly forecast: ReplyForecast
  units = 0
  script: FlowCommand['script'] = null
  readonly #order: CommandOrder
  readonly respond: (reply: Reply) => void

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
    this.respond = respond
  }

  get readLane(): number {
    return this.#order.readLane
  }

  /** Turns a read that is not open into a command that goes through the log. */
  moveToLog(): void {
    const { request } = this
    assert(!this.isOpen && request.kind === 'command')
    this.request = { ...request, ...request.logged }
    this.isWrite = true
    this.#isLoggedRead = true
  }

  /** Reverts `moveToLog`. */
  moveFromLog(): void {
    assert(!this.isOpen && this.plainRequest !== null)
    this.request = this.plainRequest
    this.plainRequest = null
    this.isWrite = false
    this.isRejected = false
    this.#isLoggedRead = false
  }

  dispatched(group: GroupId, route: number): void {
    this.#order.reads.dispatched(this, group, route)
  }

  reply(reply: Reply, tagged?: unknown): void {
    if (isOutOfScope(reply)) this.#order.refused(this, reply, tagged)
    else this.#order.answered(this, reply)
  }

  fail(failure: OperationFailure): void {
    this.#order.flow.failed()
    this.isRejected = failure.kind !== 'unknown' && this.doneBy === null
    if (this.plainRequest !== null && failure.kind === 'storage') this.#order.logRefused(this, failure)
    // To its client, a logged read has no effect that could be unknown.
    else if (this.#isLoggedRead && failure.kind === 'unknown')
      this.end(this.#order.refusal({ kind: 'noLeader' }))
    else this.end(this.#order.refusal(this.doneBy === null ? failure : { kind: 'unknown' }))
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
    this.respond(reply)
    if (!this.isWrite) this.#order.reads.advance()
    this.#order.release()
  }
}

export type CommandOrderOptions = FlowSources & {
  /** Positive, and unique on this node. */
  readonly readLane: number
  readonly submit: (command: OrderedCommand) => void
  readonly refusal: (failure: OperationFailure) => Reply
  readonly moved: RedirectQueue
  /** Increases whenever slots change their owner. */
  readonly configuration: () => number
}

export class CommandOrder {
  readonly refusal: (failure: OperationFailure) => Reply
  readonly flow: CommandFlow
  readonly readLane: number
  readonly reads = new ReadOrder<OrderedCommand>({
    accept: (read, reply) => this.#accept(read, reply),
    close: (read) => this.close(read),
  })
  readonly #clock: FlowSources['clock']
  readonly #moved: RedirectQueue
  readonly #configuration: () => number
  readonly #submit: (command: OrderedCommand) => void
  readonly #held = new Queue<OrderedCommand>()
  /** The serials of the atomic commits that have not started. */
  readonly #commits = new Queue<number>()
  /** The reads that the log refused. They wait for the outcome of the writes in flight. */
  readonly #refusedReads: { readonly read: OrderedCommand; readonly failure: OperationFailure }[] = []
  /** The highest serial of a write that may have been executed. */
  #lastWritten = 0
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
    this.readLane = options.readLane
    this.#clock = options.clock
    this.#moved = options.moved
    this.#configuration = options.configuration
    this.#submit = options.submit
  }

  add(request: DataRequest, isWrite: boolean, respond: (reply: Reply) => void): void {
    this.#lastSerial += 1
    const command = new OrderedCommand(request, isWrite, this.#lastSerial, this, respond)
    const isCommit = request.kind === 'transaction' && request.atomic !== undefined
    if (isCommit) this.#commits.push(command.serial)
    if (this.#held.length > 0 || this.#mustWait(command)) this.#held.push(command)
    else this.#start(command)
    if (isCommit) this.release()
  }

  /** No command is in flight or held. */
  get isIdle(): boolean {
    return (
      this.#openWrites === 0 && this.#openReads === 0 && this.#held.length + this.#refusedReads.length === 0
    )
  }

  answered(command: OrderedCommand, reply: Reply): void {
    const fits = this.flow.accept(command, reply, this.#openWrites + this.#openReads > 1)
    if (command.isWrite) command.end(reply)
    else if (fits) this.reads.answered(command, reply, command.forecast.bytes)
    else this.reads.discard(command)
    if (!command.isWrite) this.release()
  }

  /** Marks a command as answered. Call `release` once its reply is queued. */
  close(command: OrderedCommand): void {
    command.isOpen = false
    if (this.#moved.isBusy) this.#moved.answered(command)
    if (this.#alone === command) this.#alone = null
    if (command.isWrite && !command.isRejected)
      this.#lastWritten = Math.max(this.#lastWritten, command.serial)
    if (command.isWrite) this.#openWrites -= 1
    else this.#openReads -= 1
    assert(this.#openWrites >= 0 && this.#openReads >= 0, 'a command was answered twice')
    this.flow.finish(command)
    const discarded = !command.isWrite && this.#openReads === 0 ? this.reads.takeDiscarded() : null
    if (discarded !== null) this.#held.prepend(discarded)
    if (this.#moved.isBusy) this.#moved.begin(this.#openWrites + this.#openReads)
  }

  /** The target group does not serve the command's slots, so it is resubmitted to another group. */
  refused(command: OrderedCommand, refusal: ErrorReply, tagged: unknown): void {
    command.firstRefusedMs ??= this.#clock.monotonicMs()
    if (!command.isWrite && this.reads.mustRepeat(command)) {
      this.reads.discard(command)
      this.release()
      return
    }
    if (!command.isWrite) this.reads.repeatFrom(command.serial + 1)
    this.#moved.take(command, refusal, tagged as KvCommand | undefined)
    this.#moved.begin(this.#openWrites + this.#openReads)
  }

  /** A replica whose log accepts no entries, for example on a full disk, still serves the read. */
  logRefused(read: OrderedCommand, failure: OperationFailure): void {
    this.#refusedReads.push({ read, failure })
    this.close(read)
    this.release()
  }

  /** Starts the commands that need not wait any longer. Also call it when the client has read replies. */
  release(): void {
    if (this.#refusedReads.length > 0 && this.#openWrites === 0) this.#repeatRefusedReads()
    if (this.#held.length > 0 && !this.#isReleasing) this.#releaseHeld()
  }

  /** A read that a later write has overtaken fails instead, because it would see that write. */
  #repeatRefusedReads(): void {
    const refused = this.#refusedReads
      .splice(0)
      .toSorted((left, right) => left.read.serial - right.read.serial)
    const overtaken = refused.filter(({ read }) => read.serial < this.#lastWritten)
    const reads = refused.slice(overtaken.length).map(({ read }) => read)
    for (const read of reads) read.moveFromLog()
    this.#held.prepend(reads)
    for (const { read, failure } of overtaken) read.respond(this.refusal(failure))
  }

  #accept(read: OrderedCommand, reply: Reply): void {
    const { request } = read
    if (request.kind === 'command' && request.needsLog?.(reply) === true) {
      this.reads.discard(read)
      read.moveToLog()
      this.release()
    } else read.end(reply)
  }

  /** Whether the command is a cheap read that would make a commit wait for the WAL sync of earlier writes. */
  #delaysCommit({ isWrite, serial, request, forecast }: OrderedCommand): boolean {
    const commit = this.#commits.first
    if (commit === undefined || isWrite || this.#openWrites === 0 || request.kind !== 'command') return false
    return (
      isCheapRead(request.info.name, request.args) &&
      commit - serial <= LOGGED_READS_MAX &&
      forecast.bytes <= LOGGED_REPLY_BYTES_MAX
    )
  }

  #mustWait(command: OrderedCommand): boolean {
    // A command sent to a slot's new owner must not overtake one that is in flight to the old owner.
    const configuration = this.#configuration()
    if (this.#moved.isBusy || this.#alone !== null || this.reads.hasDiscarded) return true
    if (this.#refusedReads.length > 0) return true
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
    if (request.kind === 'transaction' && request.atomic !== undefined) this.#commits.shift()
    command.isOpen = true
    if (command.isWrite) this.#openWrites += 1
    else {
      this.#openReads += 1
      this.reads.start(command)
    }
    this.flow.start(command)
    this.#submit(command)
  }

  /** Iterates instead of recursing, because thousands of held commands may be refused synchronously. */
  #releaseHeld(): void {
    this.#isReleasing = true
    try {
      for (let next = this.#held.first; next !== undefined; next = this.#held.first) {
        if (this.#delaysCommit(next)) {
          next.plainRequest = next.request
          next.moveToLog()
        }
        if (this.#mustWait(next)) break
        this.#held.shift()
        this.#start(next)
      }
    } finally {
      this.#isReleasing = false
    }
  }
}
