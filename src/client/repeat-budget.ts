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

export class RepeatBudget {
  readonly #balances = new Map<string, { calls: number }>()

  /** Counts a call that was answered within the attempt timeout. Longer calls earn nothing, because their repeats cost the most. */
  earn(operation: string): void {
    this.#add(operation, 1)
  }

  /** False if the budget is spent. */
  take(operation: string): boolean {
    if (this.#balanceOf(operation).calls < CALLS_PER_REPEAT) return false
    this.#add(operation, -CALLS_PER_REPEAT)
    return true
  }

  /** Returns a repeat that has exposed a faulty host. */
  refund(operation: string): void {
    this.#add(operation, CALLS_PER_REPEAT)
  }

  #add(operation: string, calls: number): void {
    const balance = this.#balanceOf(operation)
    balance.calls = Math.min(SAVED_REPEATS_MAX * CALLS_PER_REPEAT, balance.calls + calls)
  }

  #balanceOf(operation: string): { calls: number } {
    let balance = this.#balances.get(operation)
    if (balance === undefined) {
      if (this.#balances.size === OPERATIONS_MAX) this.#balances.clear()
      balance = { calls: INITIAL_REPEATS * CALLS_PER_REPEAT }
      this.#balances.set(operation, balance)
    }
    return balance
  }
}
