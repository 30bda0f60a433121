/** The calls that a step has started. The step ends when they have, also if it did not await them. */

/** Enough for a result to pass through nested async functions to their next call. Fake timers would stop a timer. */
const QUIET_MICROTASKS = 64

/** `await` calls `then` only on a subclass. */
class ObservedPromise<Result> extends Promise<Result> {
  isObserved = false

  // oxlint-disable-next-line unicorn/no-thenable -- it is a promise
  override then(...handlers: Parameters<Promise<Result>['then']>): Promise<never> {
    this.isObserved = true
    return super.then(...handlers) as Promise<never>
  }
}

export class PendingCalls {
  hasEnded = false
  readonly #pending = new Set<Promise<unknown>>()
  readonly #failures: { readonly error: unknown; readonly isHandled: () => boolean }[] = []
  #hasReturned = false

  /** An error that the application ignores remains an unhandled rejection. */
  track<Result>(call: Promise<Result>): Promise<Result> {
    this.#pending.add(call)
    return call.finally(() => this.#pending.delete(call))
  }

  /** As `track`, but an error that the step cannot have handled fails it. */
  require<Result>(call: Promise<Result>): Promise<Result> {
    if (this.hasEnded) return call
    const result = new ObservedPromise<Result>((resolve) => resolve(this.track(call)))
    result.catch((error: unknown) => {
      const isLate = this.#hasReturned
      this.#failures.push({ error, isHandled: () => result.isObserved && !isLate })
    })
    result.isObserved = false
    return result
  }

  async run<Result>(work: () => Result): Promise<Awaited<Result>> {
    const [outcome] = await Promise.allSettled([(async () => work())()])
    this.#hasReturned = true
    do {
      await Promise.allSettled(this.#pending)
      for (let turn = 0; turn < QUIET_MICROTASKS; turn++) await Promise.resolve()
    } while (this.#pending.size > 0)
    this.hasEnded = true
    if (outcome.status === 'rejected') throw outcome.reason
    for (const { error, isHandled } of this.#failures) if (!isHandled()) throw error
    return outcome.value
  }
}
