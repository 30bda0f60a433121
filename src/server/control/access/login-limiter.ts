/** Limits failed logins per client address with a leaky bucket. */
import type { Clock } from '../../../env/clock.ts'

export const FAILURE_BURST = 10
export const FAILURE_INTERVAL_MS = 1_000
/** While this many addresses have recent failures, all further addresses share one bucket. */
export const ADDRESSES_MAX = 10_000

export class LoginLimiter {
  readonly #clock: Clock
  /** The time at which each address's bucket will be empty again, ordered by the address's last failure. */
  readonly #emptyAtMs = new Map<string, number>()
  #sharedEmptyAtMs = Number.NEGATIVE_INFINITY

  constructor(clock: Clock) {
    this.#clock = clock
  }

  isThrottled(address: string): boolean {
    const emptyAtMs = this.#emptyAtMs.get(address) ?? this.#sharedEmptyAtMs
    return emptyAtMs - this.#clock.monotonicMs() > (FAILURE_BURST - 1) * FAILURE_INTERVAL_MS
  }

  recordFailure(address: string): void {
    const nowMs = this.#clock.monotonicMs()
    const buckets = this.#emptyAtMs
    for (const [oldest, emptyAtMs] of buckets) {
      if (emptyAtMs > nowMs) break
      buckets.delete(oldest)
    }
    const next = Math.max(nowMs, buckets.get(address) ?? this.#sharedEmptyAtMs) + FAILURE_INTERVAL_MS
    buckets.delete(address)
    if (buckets.size < ADDRESSES_MAX) buckets.set(address, next)
    else this.#sharedEmptyAtMs = next
  }
}
