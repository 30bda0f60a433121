import { AsyncLocalStorage } from 'node:async_hooks'

/** Makes a call as a concurrent request would. Inside a transaction's callback, the handle would otherwise refuse a write, and check a read. */
export const outside: <Result>(call: () => Result) => Result = AsyncLocalStorage.snapshot()
