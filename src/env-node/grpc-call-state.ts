/** Tracks what a client does with the stream of one gRPC call after it has sent the request. */
import { setMaxListeners } from 'node:events'

/** A client that half-closes does so right after its request; this allows for a TCP retransmission. */
const HALF_CLOSE_TIMEOUT_MS = 500

export class CallState {
  /** The client's `host:port`. grpc-js reads it through a proxy of the socket, so it is read once. */
  readonly peer: string
  readonly #controller = new AbortController()
  #isAnswered = false
  #isHalfClosed = false
  #wake: () => void = () => {}

  constructor(peer: string) {
    this.peer = peer
    // A hybrid search adds a listener for each shard of each of its searches.
    setMaxListeners(0, this.#controller.signal)
  }

  /** Aborts if the stream closes before the call is answered. */
  get signal(): AbortSignal {
    return this.#controller.signal
  }

  onHalfClose(): void {
    this.#isHalfClosed = true
    this.#wake()
  }

  onAnswer(): void {
    this.#isAnswered = true
  }

  onClose(): void {
    if (!this.#isAnswered) this.#controller.abort()
    this.#wake()
  }

  /** Waits briefly for the client to half-close. One caller at a time. */
  async isHalfClosed(): Promise<boolean> {
    if (!this.#isHalfClosed && !this.signal.aborted) {
      const { promise, resolve } = Promise.withResolvers<void>()
      const timer = setTimeout(resolve, HALF_CLOSE_TIMEOUT_MS)
      this.#wake = resolve
      await promise
      clearTimeout(timer)
      // After a stall of the event loop the timer fires before pending input is read. A broken stream also ends before it closes.
      await new Promise((next) => setImmediate(next))
    }
    return this.#isHalfClosed
  }
}
