/**
 * Commands of one connection that a group has refused, because their slots are moving to another one. They are brought
 * to whoever has the slots, one after the other in their order; what the connection sends meanwhile waits behind them.
 *
 * They are not sent again before all else that was under way is answered. Where the slots stay after all, a write that
 * came after a refused one may have been carried out: the refused one must not come behind it, and its client is told.
 */
import { backoff } from '../../base/backoff.ts'
import type { GroupId } from '../../base/ids.ts'
import type { Clock } from '../../env/clock.ts'
import type { KvCommand } from '../../kv/command.ts'
import type { ErrorReply } from '../../kv/reply.ts'
import { peerOfRefusal } from '../../kv/slots/out-of-scope.ts'
import type { OrderedCommand, RedirectQueue } from './command-order.ts'
import { slotsOf } from './request-route.ts'

/** Between two attempts: for a few milliseconds nobody serves slots that move. */
const PAUSE_MS_MIN = 1
const PAUSE_MS_MAX = 50
/** After that the client is told. */
const PATIENCE_MS = 10_000

export type Destination = {
  /** Who is said to have the slots; null: ask the catalog. */
  readonly peer: GroupId | null
  /** As it was sent before, under a mark by which it is carried out once; undefined: nobody has carried it out. */
  readonly marked: KvCommand | undefined
}

export const ANYWHERE: Destination = { peer: null, marked: undefined }

type Moved = {
  readonly command: OrderedCommand
  readonly untilMs: number
  refusal: ErrorReply
  to: Destination
  pauseMs: number
}

export type MovedCommandsOptions = {
  readonly clock: Clock
  readonly submit: (command: OrderedCommand, to: Destination) => void
  /** It is not sent again. */
  readonly giveUp: (marked: KvCommand) => void
}

export class MovedCommands implements RedirectQueue {
  readonly #options: MovedCommandsOptions
  /** In the order of the connection. */
  #commands: Moved[] = []
  /** The first is under way, or about to be, and nothing else is. */
  #isSending = false
  /** By slot: the last write that was carried out since the first refusal. */
  #carriedOut = new Map<number | 'all', number>()

  constructor(options: MovedCommandsOptions) {
    this.#options = options
  }

  get isBusy(): boolean {
    return this.#commands.length > 0
  }

  take(command: OrderedCommand, refusal: ErrorReply, marked: KvCommand | undefined): void {
    const { clock } = this.#options
    const peer = peerOfRefusal(refusal)
    const first = this.#commands[0]
    if (!this.#isSending || first?.command !== command) {
      const untilMs = clock.monotonicMs() + PATIENCE_MS
      this.#commands.push({ command, untilMs, refusal, to: { peer, marked }, pauseMs: 0 })
      return
    }
    // Each names the other while the slots are between them.
    first.to = { peer: first.to.peer === null ? peer : null, marked }
    first.refusal = refusal
    first.pauseMs = Math.max(PAUSE_MS_MIN, backoff(first.pauseMs, PAUSE_MS_MAX, 1))
    if (clock.monotonicMs() >= first.untilMs) this.#giveUp(first)
    else this.#sendFirst()
  }

  /** An answer is there. */
  answered(command: OrderedCommand): void {
    if (!this.#isSending) {
      if (command.isWrite) for (const slot of slotsOf(command.request)) this.#note(slot, command.serial)
    } else if (this.#commands[0]?.command === command) {
      this.#commands.shift()
      this.#isSending = this.#commands.length > 0
      if (this.#isSending) this.#sendFirst()
    }
  }

  /** `open`: commands of the connection that are not answered, these among them. */
  begin(open: number): void {
    if (this.#isSending || open !== this.#commands.length) return
    const commands = this.#commands.toSorted((left, right) => left.command.serial - right.command.serial)
    const isOvertaken = ({ command }: Moved): boolean =>
      command.isWrite &&
      [...slotsOf(command.request)].some((slot) => (this.#carriedOut.get(slot) ?? 0) > command.serial)
    const overtaken = new Set(commands.filter(isOvertaken))
    this.#commands = commands.filter((moved) => !overtaken.has(moved))
    this.#carriedOut = new Map()
    this.#isSending = this.#commands.length > 0
    if (this.#isSending) this.#sendFirst()
    for (const moved of overtaken) this.#giveUp(moved)
  }

  #note(slot: number | 'all', serial: number): void {
    this.#carriedOut.set(slot, Math.max(serial, this.#carriedOut.get(slot) ?? 0))
  }

  #sendFirst(): void {
    const { command, to, pauseMs } = this.#commands[0] as Moved
    this.#options.clock.setTimer(pauseMs, () => this.#options.submit(command, to))
  }

  /** Sent under a mark, it may have been carried out before its slots went away. */
  #giveUp({ command, refusal, to }: Moved): void {
    if (to.marked === undefined) command.refuse(refusal)
    else {
      this.#options.giveUp(to.marked)
      command.fail({ kind: 'unknown' })
    }
  }
}
