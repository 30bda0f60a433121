/** WebAssembly's JavaScript Promise Integration (JSPI), with which a computation can wait for a promise. */

type Wasm<Result> = (...values: number[]) => Result
type Api = {
  readonly Suspending: new (imported: Wasm<unknown>) => object
  readonly promising: <Result>(exported: Wasm<Result>) => Wasm<Promise<Result>>
}

const jspi = WebAssembly as unknown as Api

/** An import that suspends its caller until its result has resolved. */
export function suspending(imported: Wasm<unknown>): object {
  return new jspi.Suspending(imported)
}

/** Runs an export on a stack of its own, which can be suspended. */
export function promising<Result>(exported: Wasm<Result>): Wasm<Promise<Result>> {
  return jspi.promising(exported)
}
