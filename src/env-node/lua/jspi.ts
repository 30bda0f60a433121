/** WebAssembly's JavaScript Promise Integration (JSPI), with which a computation can wait for a promise. */

type Wasm<Result> = (...values: number[]) => Result
type Api = {
  /** Creates an import that suspends its caller until its result has resolved. */
  readonly Suspending: new (
    imported: Wasm<unknown>,
  ) => object
  /** Runs an export on a stack of its own, which can be suspended. */
  readonly promising: <Result>(exported: Wasm<Result>) => Wasm<Promise<Result>>
}

export const jspi: Api = WebAssembly as unknown as Api
