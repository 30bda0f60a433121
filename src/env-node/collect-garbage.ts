/** Runs a full garbage collection on the calling thread. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

let collect: (() => unknown) | undefined = globalThis.gc
let listener: (() => void) | undefined

export function collectGarbage(): void {
  if (collect === undefined) {
    // The flag affects only new contexts. Another thread may reset it in between; the next call then tries again.
    setFlagsFromString('--expose-gc')
    collect = runInNewContext('globalThis.gc') as typeof collect
    setFlagsFromString('--no-expose-gc')
  }
  collect?.()
  listener?.()
}

/** Sets the function that this thread calls after each `collectGarbage`. */
export function onGarbageCollected(run: () => void): void {
  listener = run
}
