/**
 * A read with relations consists of several calls, so the transport sees neither its start nor its end. This class tracks
 * those reads for one `Database`: it lets `close()` wait for them, and queues them because a node holds a limited number of
 * snapshots.
 *
 * Failure model: a queued read has no deadline of its own. If another read starts after it was queued and then exceeds its
 * deadline while none succeeds, the queued read fails too. An outage therefore delays it by at most two deadlines.
 */

import { HoldfastError } from '../../api/holdfast-error.ts'
import { InFlight } from '../../base/in-flight.ts'
import { CallSlots } from '../../env/call-slots.ts'
import type { HandlePolicy } from '../handle-policy.ts'

const SNAPSHOTS_MAX = 64
/** The errors with which a call ends if no node or no quorum serves it before its deadline. */
const OUTAGE_CODES: readonly string[] = [
  'deadlineExceeded',
  'groupUnavailable',
  'noLeader',
  'usersUnavailable',
]

export class RelatedCalls {
  readonly #slots: CallSlots
  readonly #inFlight = new InFlight<Promise<void>>()
  /** The number of reads that have entered the queue so far. */
  #arrivals = 0
  #successes = 0
  /** The reads that arrived before number `end` have waited for a whole deadline. */
  #expired: { readonly end: number; readonly error: HoldfastError } | null = null

  constructor({ maxWaitMs }: Pick<HandlePolicy, 'maxWaitMs'>) {
    // With `maxWaitMs`, the handle's gate limits the transactions, and also bounds their wait.
    const limit = maxWaitMs === undefined ? SNAPSHOTS_MAX : Number.POSITIVE_INFINITY
    this.#slots = new CallSlots('snapshot', limit, Number.POSITIVE_INFINITY)
  }

  /** Runs one call of the application, and makes `drain` wait for it. */
  async track<Result>(call: () => Promise<Result>): Promise<Result> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#inFlight.set(promise)
    try {
      return await call()
    } finally {
      this.#inFlight.delete(promise)
      resolve()
    }
  }

  /** Resolves when the calls that are now in progress have ended. Null if there are none. */
  drain(): Promise<unknown> | null {
    return this.#inFlight.size === 0 ? null : Promise.all(this.#inFlight.keys())
  }

  /** Runs `read` once the handle may open another snapshot. */
  enqueue<Result>(read: () => Promise<Result>, signal?: AbortSignal): Promise<Result> {
    const number = this.#arrivals++
    return this.#slots.run(async () => {
      if (this.#expired !== null && number < this.#expired.end) throw new HoldfastError(this.#expired.error)
      const [end, successes] = [this.#arrivals, this.#successes]
      try {
        const result = await read()
        this.#successes += 1
        return result
      } catch (error) {
        if (
          error instanceof HoldfastError &&
          OUTAGE_CODES.includes(error.code) &&
          successes === this.#successes
        )
          this.#expired = { end, error }
        throw error
      }
    }, signal)
  }
}
