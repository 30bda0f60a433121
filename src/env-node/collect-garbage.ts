/** Runs a full garbage collection on the calling thread. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { trimArenas } from './load-addon.js'

/** With less available memory, shrinking a heap is worth a longer pause. */
const SHRINK_BELOW_BYTES = 96 * 1024 * 1024
const SHRINK_INTERVAL_MS = 200

let collect: NodeJS.GCFunction | undefined = globalThis.gc
let shrunkMs = Number.NEGATIVE_INFINITY
let listener: (() => void) | undefined

/**
 * V8 keeps freed pages in a pool for several seconds. With few `availableBytes`, this returns them, the young generation's spare
 * pages and the allocator's free pages at once, which takes about four times as long.
 */
export function collectGarbage(availableBytes: number): void {
  if (collect === undefined) {
    // The flag affects only new contexts. Another thread may reset it in between; the next call then tries again.
    setFlagsFromString('--expose-gc')
    collect = runInNewContext('globalThis.gc') as typeof collect
    setFlagsFromString('--no-expose-gc')
  }
  if (availableBytes < SHRINK_BELOW_BYTES && performance.now() - shrunkMs >= SHRINK_INTERVAL_MS) {
    collect?.({ type: 'major', flavor: 'last-resort' })
    trimArenas()
    shrunkMs = performance.now()
  } else collect?.()
  listener?.()
}

/** Sets the function that this thread calls after each `collectGarbage`. */
export function onGarbageCollected(run: () => void): void {
  listener = run
}
