/**
 * Decides when a connection's next command may enter the cluster: when its window has space (command-window.ts), the node is
 * not congested, and the client keeps up with large replies. A command's timeout starts only then.
 *
 * The size of a reply is predicted from the connection's earlier replies to the same command.
 */
import type { Clock } from '../../../env/clock.ts'
import { type DataRequest, type ParsedCommand, rowBytesOf } from '../../../redis/data-request.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import { estimateReplyBytes } from '../../../state/keys/reply-size.ts'
import { needsLua } from '../../../state/keys/script/script-names.ts'
import { CommandWindow } from './command-window.ts'
import { ScriptPacing, type ScriptRun } from './script-pacing.ts'

/** A command costs one window unit, plus one unit per this many bytes of arguments or expected reply. */
const BYTES_PER_UNIT = 2 * 1024
/** An argument counts at least this much, because it is usually an element to store or look up. */
const ARGUMENT_BYTES = 256
const SCRIPT_UNITS = 8
const WRITE_UNITS_MAX = 8_192
const READ_UNITS_MAX = 1_024
/** The reply size that is assumed until a command has had a reply on this connection. */
const FIRST_REPLY_BYTES = 16 * 1024
const REPLY_BYTES_DECAY = 0.875
/** Commands with large replies wait above this backlog. It exceeds the socket's high-water mark, so a drain event follows. */
const BACKLOG_BYTES_MAX = 2 * 1024 * 1024
/** Above this backlog, the large reply of a read is discarded and the read repeated later. */
const DISCARD_BACKLOG_BYTES = 2 * BACKLOG_BYTES_MAX + BYTES_PER_UNIT * READ_UNITS_MAX
const DISCARD_REPLY_BYTES_MIN = 4 * 1024

export type FlowSources = {
  readonly clock: Pick<Clock, 'monotonicMs'>
  /** The node has so much work in flight that each connection gets one command at a time. */
  readonly isCongested: () => boolean
  /** See `ReplyQueue.isBacklogged`. */
  readonly isBacklogged: (bytesMax: number, expectsReplies: boolean) => boolean
}

export type ReplyForecast = { bytes: number }

export type FlowCommand = {
  readonly request: DataRequest
  readonly isWrite: boolean
  readonly forecast: ReplyForecast
  /** The window units that the command occupies while it is in flight. */
  units: number
  script: ScriptRun | null
}

export class CommandFlow {
  readonly #sources: FlowSources
  readonly #writes: CommandWindow<FlowCommand>
  readonly #reads: CommandWindow<FlowCommand>
  readonly #scripts: ScriptPacing
  readonly #forecasts = new Map<string, ReplyForecast>()
  /**
   * Set during an outage, when the window limits are ignored. Otherwise a long pipeline would need one timeout per window of
   * commands to fail.
   */
  #isFailing = false

  constructor(sources: FlowSources) {
    this.#sources = sources
    this.#writes = new CommandWindow(sources.clock, WRITE_UNITS_MAX)
    this.#reads = new CommandWindow(sources.clock, READ_UNITS_MAX)
    this.#scripts = new ScriptPacing(sources.clock)
  }

  forecastOf(request: DataRequest): ReplyForecast {
    const name = request.kind === 'command' ? request.info.name : 'exec'
    let forecast = this.#forecasts.get(name)
    if (forecast === undefined) {
      forecast = { bytes: FIRST_REPLY_BYTES }
      this.#forecasts.set(name, forecast)
    }
    return forecast
  }

  /** `hasOpen`: other commands of the connection are in flight. */
  mustWait({ isWrite, forecast }: FlowCommand, hasOpen: boolean): boolean {
    const isFull = isWrite ? this.#writes.isFull || this.#scripts.holdsWrites : this.#reads.isFull
    if (isFull && !this.#isFailing) return true
    if (hasOpen && this.#sources.isCongested()) return true
    return forecast.bytes >= BYTES_PER_UNIT && this.#sources.isBacklogged(BACKLOG_BYTES_MAX, hasOpen)
  }

  start(command: FlowCommand): void {
    const { request, isWrite, forecast } = command
    let units = Math.floor(forecast.bytes / BYTES_PER_UNIT)
    if (request.kind === 'command') units += unitsOf(request)
    else
      units += request.commands.reduce(
        (sum, each) => sum + unitsOf(each),
        1 + Math.floor(rowBytesOf(request) / BYTES_PER_UNIT),
      )
    command.units = units
    if (isWrite) command.script = this.#scripts.start(request)
    ;(isWrite ? this.#writes : this.#reads).start(command, units)
  }

  finish(command: FlowCommand): void {
    if (command.script !== null) this.#scripts.finish(command.script)
    ;(command.isWrite ? this.#writes : this.#reads).finish(command, command.units)
  }

  /**
   * Updates the reply size estimate. Returns false if the command is a read whose reply must be discarded, because the
   * connection's reply backlog is too large.
   */
  accept({ isWrite, forecast }: FlowCommand, reply: Reply, hasOpen: boolean): boolean {
    const bytes = estimateReplyBytes(reply)
    forecast.bytes = Math.max(bytes, Math.floor(forecast.bytes * REPLY_BYTES_DECAY))
    this.#isFailing = false
    if (isWrite || bytes < DISCARD_REPLY_BYTES_MIN) return true
    return !this.#sources.isBacklogged(DISCARD_BACKLOG_BYTES, hasOpen)
  }

  failed(): void {
    this.#isFailing = true
  }
}

function unitsOf({ info, args }: ParsedCommand): number {
  let bytes = 0
  for (const { length } of args) bytes += Math.max(length, ARGUMENT_BYTES)
  return (needsLua(info.name) ? SCRIPT_UNITS : 1) + Math.floor(bytes / BYTES_PER_UNIT)
}
