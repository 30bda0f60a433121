/**
 * Shows a client that its connection works while the node cannot answer a ping on it.
 *
 * A ping waits behind a slow command, behind a large request, and while the node does not read the socket. The client
 * could not tell that from a connection that drops all bytes. So a client may ask for heartbeats, which bypass the reply
 * order. The node sends them only in those three cases: at any other time a ping tests both directions.
 */
import type { ByteString } from '../base/bytes.ts'

/** An empty RESP3 push message, which clients skip. */
export const HEARTBEAT: ByteString = '>0\r\n'

export type HeartbeatOptions = {
  readonly intervalMs: number
  readonly setTimer: SetTimer
  /** Whether the connection owes a reply in order, or has paused its input. */
  readonly isBusy: () => boolean
  readonly hasPartialRequest: () => boolean
  readonly send: () => void
}

export type SetTimer = (delayMs: number, run: () => void) => { cancel(): void }

export class Heartbeats {
  readonly #options: HeartbeatOptions
  /** Null while the connection is idle. */
  #timer: ReturnType<SetTimer> | null = null
  #hasNewInput = false

  constructor(options: HeartbeatOptions) {
    this.#options = options
  }

  onInput(): void {
    this.#hasNewInput = true
    this.wake()
  }

  /** Call when the connection may have become busy. */
  wake(): void {
    this.#timer ??= this.#options.setTimer(this.#options.intervalMs, this.#tick)
  }

  stop(): void {
    this.#timer?.cancel()
  }

  readonly #tick = (): void => {
    const { isBusy, hasPartialRequest, send } = this.#options
    const isDue = isBusy() || (this.#hasNewInput && hasPartialRequest())
    this.#hasNewInput = false
    this.#timer = null
    if (!isDue) return
    this.wake()
    send()
  }
}
