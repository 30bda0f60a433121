/** WebAssembly's JavaScript Promise Integration (JSPI), with which a computation can wait for a promise. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

type Wasm<Result> = (...values: number[]) => Result
type Api = {
  readonly Suspending: new (imported: Wasm<unknown>) => object
  readonly promising: <Result>(exported: Wasm<Result>) => Wasm<PromiseLike<Result>>
}

/** Node.js 25 and later enable JSPI by default. Node.js 24 has it behind a flag, and Node.js 22 has only a draft. */
export const HAS_JSPI: boolean = Number.parseInt(process.versions.node, 10) >= 24

let api: Api | null = null

function jspi(): Api {
  if (api !== null) return api
  if ('Suspending' in WebAssembly) api = WebAssembly as unknown as Api
  else {
    // The flag affects only the contexts that are created afterwards.
    setFlagsFromString('--experimental-wasm-jspi')
    api = runInNewContext('WebAssembly') as Api
  }
  return api
}

/** An import that suspends its caller until its result has resolved. */
export function suspending(imported: Wasm<unknown>): object {
  return new (jspi().Suspending)(imported)
}

/** Runs an export on a stack of its own, which can be suspended. */
export function promising<Result>(exported: Wasm<Result>): Wasm<Promise<Result>> {
  const wrapped = jspi().promising(exported)
  // The promise may belong to another context, where `instanceof` would not recognise it.
  return (...values) => Promise.resolve(wrapped(...values))
}
