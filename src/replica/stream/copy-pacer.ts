/** Limits the rate at which a node sends snapshots and byte streams, all together, so that clients keep most of its bandwidth. */
import { type Clock, sleep } from '../../env/clock.ts'

/** A waiting sender checks this often, so a new limit takes effect at once. It is also the longest burst after a pause. */
const SLICE_MS = 100
/** A larger chunk takes several turns. Otherwise it would delay the other senders for longer than their receivers wait. */
const TURN_BYTES_MAX = 1024 * 1024

export class CopyPacer {
  readonly #clock: Clock
  readonly #bytesPerSecond: () => number
  /** The bytes that may be sent now. It is negative after a turn that exceeded it. */
  #creditBytes = 0
  #creditedMs = Number.NEGATIVE_INFINITY
  /** Senders take turns in order of arrival, so that none is starved until its receiver gives up on it. */
  #lastTurn: Promise<void> = Promise.resolve()

  /** `bytesPerSecond` is positive, or infinite if there is no limit. */
  constructor(clock: Clock, bytesPerSecond: () => number) {
    this.#clock = clock
    this.#bytesPerSecond = bytesPerSecond
  }

  /** Resolves once `bytes` may be sent, or `isCancelled` returns true. */
  take(bytes: number, isCancelled: () => boolean): Promise<void> {
    const turnBytes = Math.min(bytes, TURN_BYTES_MAX)
    this.#lastTurn = this.#lastTurn.then(() => this.#take(turnBytes, isCancelled))
    if (turnBytes === bytes) return this.#lastTurn
    return this.#lastTurn.then(() => this.take(bytes - turnBytes, isCancelled))
  }

  async #take(bytes: number, isCancelled: () => boolean): Promise<void> {
    while (!isCancelled()) {
      const bytesPerMs = this.#bytesPerSecond() / 1_000
      if (bytesPerMs === Number.POSITIVE_INFINITY) return
      const nowMs = this.#clock.monotonicMs()
      const earnedBytes = (nowMs - this.#creditedMs) * bytesPerMs
      this.#creditBytes = Math.min(this.#creditBytes + earnedBytes, SLICE_MS * bytesPerMs)
      this.#creditedMs = nowMs
      if (this.#creditBytes >= 0) {
        this.#creditBytes -= bytes
        return
      }
      await sleep(this.#clock, Math.min(SLICE_MS, Math.ceil(-this.#creditBytes / bytesPerMs)))
    }
  }
}
