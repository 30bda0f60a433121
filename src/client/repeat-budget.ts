/**
 * Limits the calls that are repeated although their host is healthy, so that hedges and retries cannot multiply the load of a
 * busy cluster. Each operation has a budget of its own, because cheap calls must not pay for the repeats of expensive ones.
 */

/** The budget is counted in calls: this many pay for one repeat. */
const CALLS_PER_REPEAT = 10
/** By default, this many suffice to eject a host that answers probes but no calls. */
const INITIAL_REPEATS = 3
const SAVED_REPEATS_MAX = 20
/** The name of a Redis command is the application's input, so the number of budgets needs a limit. */
const OPERATIONS_MAX = 1_024
/** A call is stuck if it has waited this many times as long as the longest recent call of its operation took. */
const STUCK_FACTOR = 3
/** The longest recent call is forgotten at this rate per answered call. */
const DECAY = 0.9

type Balance = {
  calls: number
  /** The duration of the longest recent call. Null until one has been answered. */
  longestMs: number | null
  /** The earliest time of the next repeat of a stuck call. */
  nextRescueMs: number
}

export class RepeatBudget {
  readonly #balances = new Map<string, Balance>()
  readonly #attemptTimeoutMs: number

  constructor(attemptTimeoutMs: number) {
    this.#attemptTimeoutMs = attemptTimeoutMs
  }

  /** Counts an answered call. One that outlasted the attempt timeout earns nothing, because such repeats cost the most. */
  earn(operation: string, durationMs: number): void {
    const balance = this.#balanceOf(operation)
    balance.longestMs = Math.max(durationMs, DECAY * (balance.longestMs ?? 0))
    if (durationMs < this.#attemptTimeoutMs) add(balance, 1)
  }

  /**
   * Whether an attempt of this age may be repeated. A spent budget still allows the repeats of stuck calls, one at a time.
   * Those calls earn nothing, so they would otherwise wait until their deadline on a host that answers only probes.
   */
  take(operation: string, ageMs: number, nowMs: number): boolean {
    const balance = this.#balanceOf(operation)
    if (balance.calls >= CALLS_PER_REPEAT) {
      add(balance, -CALLS_PER_REPEAT)
      return true
    }
    const { longestMs, nextRescueMs } = balance
    const isStuck = longestMs !== null && ageMs >= Math.max(this.#attemptTimeoutMs, STUCK_FACTOR * longestMs)
    if (!isStuck || nowMs < nextRescueMs) return false
    balance.nextRescueMs = nowMs + ageMs
    return true
  }

  /** Returns a repeat that has exposed a faulty host. */
  refund(operation: string): void {
    add(this.#balanceOf(operation), CALLS_PER_REPEAT)
  }

  #balanceOf(operation: string): Balance {
    let balance = this.#balances.get(operation)
    if (balance === undefined) {
      if (this.#balances.size === OPERATIONS_MAX) this.#balances.clear()
      balance = { calls: INITIAL_REPEATS * CALLS_PER_REPEAT, longestMs: null, nextRescueMs: 0 }
      this.#balances.set(operation, balance)
    }
    return balance
  }
}

function add(balance: Balance, calls: number): void {
  balance.calls = Math.min(SAVED_REPEATS_MAX * CALLS_PER_REPEAT, balance.calls + calls)
}
