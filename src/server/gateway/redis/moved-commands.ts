/**
 * Redirects the commands of one connection that a group refused because their slots are migrating. They are
 * resubmitted to the slots' owner one at a time, in order, and the connection's later commands wait for them.
 *
 * Resubmission starts only once all other in-flight commands are answered. If the slots did not move after
 * all, a later write may already have executed. The refused write must not be applied after it, so it fails.
 */
import { backoff } from '../../../base/backoff.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import type { ErrorReply } from '../../../state/keys/reply.ts'
import { peerOfRefusal } from '../../../state/keys/slots/out-of-scope.ts'
import type { OrderedCommand, RedirectQueue } from './command-order.ts'
import { slotsOf } from './request-route.ts'

/** The backoff between attempts. No group serves a migrating slot for a few milliseconds. */
const PAUSE_MS_MIN = 1
const PAUSE_MS_MAX = 50
/**
 * The attempt duration above which a group counts as congested; the next attempt then waits twice as long as that attempt
 * took. Retried writes compete for the log with the steps of the migration that they wait for.
 */
const CONGESTED_MS = 250
const CONGESTED_PAUSE_MS_MAX = 1_500
/** After this timeout the command fails. */
const TIMEOUT_MS = 10_000

export type Destination = {
  /** The owner that the refusal named; null: look it up in the catalog. */
  readonly peer: GroupId | null
  /** The command as previously sent, with its deduplication session tag. Undefined: no group has executed it. */
  readonly tagged: KvCommand | undefined
}

export const ANYWHERE: Destination = { peer: null, tagged: undefined }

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
  /** Releases the session tag of a command that will not be resent. */
  readonly giveUp: (tagged: KvCommand) => void
}

export class MovedCommands implements RedirectQueue {
  readonly #options: MovedCommandsOptions
  /** In connection order. */
  #commands: Moved[] = []
  /** The first command is in flight or scheduled, and no other is. */
  #isSending = false
  #sentMs = 0
  /** By slot: the serial of the last write executed since the first refusal. */
  #carriedOut = new Map<number | 'all', number>()

  constructor(options: MovedCommandsOptions) {
    this.#options = options
  }

  get isBusy(): boolean {
    return this.#commands.length > 0
  }

  take(command: OrderedCommand, refusal: ErrorReply, tagged: KvCommand | undefined): void {
    const { clock } = this.#options
    const peer = peerOfRefusal(refusal)
    const first = this.#commands[0]
    if (!this.#isSending || first?.command !== command) {
      const untilMs = (command.firstRefusedMs as number) + TIMEOUT_MS
      this.#commands.push({ command, untilMs, refusal, to: { peer, tagged }, pauseMs: 0 })
      return
    }
    // During the handover, the source and the target each redirect to the other, so follow only one redirect in a row.
    first.to = { peer: first.to.peer === null ? peer : null, tagged }
    first.refusal = refusal
    first.pauseMs = Math.max(PAUSE_MS_MIN, backoff(first.pauseMs, PAUSE_MS_MAX, 1))
    const nowMs = clock.monotonicMs()
    const tookMs = nowMs - this.#sentMs
    if (nowMs >= first.untilMs) this.#giveUp(first)
    else this.#sendFirst(tookMs < CONGESTED_MS ? 0 : Math.min(2 * tookMs, CONGESTED_PAUSE_MS_MAX))
  }

  /** Call when any command of the connection is answered. */
  answered(command: OrderedCommand): void {
    if (!this.#isSending) {
      if (command.isWrite) for (const slot of slotsOf(command.request)) this.#note(slot, command.serial)
    } else if (this.#commands[0]?.command === command) {
      this.#commands.shift()
      this.#isSending = this.#commands.length > 0
      if (this.#isSending) this.#sendFirst()
    }
  }

  /** `open`: the number of the connection's unanswered commands, including the refused ones. */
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

  #sendFirst(pauseMsMin = 0): void {
    const { clock, submit } = this.#options
    const { command, to, pauseMs } = this.#commands[0] as Moved
    clock.setTimer(Math.max(pauseMs, pauseMsMin), () => {
      this.#sentMs = clock.monotonicMs()
      submit(command, to)
    })
  }

  /** Fails the command. A command with a session tag may have executed before its slots moved, so its outcome is unknown. */
  #giveUp({ command, refusal, to }: Moved): void {
    if (to.tagged === undefined) command.refuse(refusal)
    else {
      this.#options.giveUp(to.tagged)
      command.fail({ kind: 'unknown' })
    }
  }
}
