/** Helpers that create fewer promises than `async` functions and `finally` do. Every table call passes through them. */

export type MaybePromise<Value> = Value | Promise<Value>

/** Passes a value to `use` at once, or the result of a promise when that resolves. */
export function andThen<Value, Result>(
  value: MaybePromise<Value>,
  use: (value: Value) => MaybePromise<Result>,
): MaybePromise<Result> {
  return value instanceof Promise ? value.then(use) : use(value)
}

/** Like `Promise.try`, except that it returns the promise of `call` itself. */
export function promiseOf(call: () => unknown): Promise<unknown> {
  try {
    return Promise.resolve(call())
  } catch (error) {
    return Promise.reject(error as Error)
  }
}

/**
 * Most calls release something when they end, and `promise.finally` creates four promises for that. This function does the
 * same with one. It does not wait for `onEnd`, which must therefore be synchronous.
 */
export function whenSettled<Result>(promise: Promise<Result>, onEnd: () => void): Promise<Result> {
  return promise.then(
    (result) => {
      onEnd()
      return result
    },
    (error: unknown) => {
      onEnd()
      throw error
    },
  )
}
