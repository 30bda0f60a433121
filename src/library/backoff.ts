/**
 * After a batch has failed, the next calls are sent one by one. Their number doubles with each failed batch and halves with each
 * successful one, within these bounds.
 */
const CALLS_MIN = 8
const CALLS_MAX = 4_096

export class BatchBackoff {
  #calls = CALLS_MIN
  #left = 0

  /** Whether the next call must be sent on its own. */
  skips(): boolean {
    return this.#left-- > 0
  }

  record(isSuccess: boolean): void {
    if (!isSuccess) this.#left = this.#calls
    this.#calls = isSuccess ? Math.max(CALLS_MIN, this.#calls / 2) : Math.min(CALLS_MAX, 2 * this.#calls)
  }
}
