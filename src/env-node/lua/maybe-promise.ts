/** Lets one code path drive both a synchronous and a suspendable interpreter. */

export type MaybePromise<Value> = Value | Promise<Value>

/** Calls `proceed` at once unless `value` is a promise. */
export function andThen<Value, Result>(
  value: MaybePromise<Value>,
  proceed: (value: Value) => MaybePromise<Result>,
): MaybePromise<Result> {
  return value instanceof Promise ? value.then(proceed) : proceed(value)
}
