/**
 * A step may start a call and forget to await it. If the step were recorded then, the next step could drop a field that
 * the call still needs. A step therefore ends only when all of its calls have ended.
 */

/**
 * The microtasks to wait for a further call after the last one has ended: enough for a result to pass through nested async
 * functions. A timer is no alternative, because an application's tests may use fake timers.
 */
const QUIET_MICROTASKS = 64

/**
 * A promise that knows whether the application has awaited it. `await` bypasses `then` on a plain promise, but not on a
 * subclass.
 */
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

  /** Makes the step wait for the call. If the application ignores the call's error, it remains an unhandled rejection. */
  track<Result>(call: Promise<Result>): Promise<Result> {
    this.#pending.add(call)
    return call.finally(() => this.#pending.delete(call))
  }

  /** Makes the step wait for the call, and fail with its error unless the step was awaiting it and could handle it. */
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

  /** Runs `work`, and then waits for its calls and for the calls that those start. */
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
