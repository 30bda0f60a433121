/** Runs a full garbage collection on the calling thread. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** With less available memory, shrinking a heap is worth a longer pause. */
export const SHRINK_BELOW_BYTES: number = 96 * 1024 * 1024

let collect: NodeJS.GCFunction | undefined = globalThis.gc
let listener: (() => void) | undefined

/** `shrinksHeap` also returns the young generation's spare pages. That takes several collections. */
export function collectGarbage(shrinksHeap = false): void {
  if (collect === undefined) {
    // The flag affects only new contexts. Another thread may reset it in between; the next call then tries again.
    setFlagsFromString('--expose-gc')
    collect = runInNewContext('globalThis.gc') as typeof collect
    setFlagsFromString('--no-expose-gc')
  }
  if (shrinksHeap) collect?.({ type: 'major', flavor: 'last-resort' })
  else collect?.()
  listener?.()
}

/** Sets the function that this thread calls after each `collectGarbage`. */
export function onGarbageCollected(run: () => void): void {
  listener = run
}
