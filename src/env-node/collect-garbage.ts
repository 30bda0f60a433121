/** Runs a garbage collection on the calling thread. */

import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { TRIM_BELOW_BYTES } from '../base/memory-plan.ts'
import { trimArenas } from './load-addon.js'

const SHRINK_INTERVAL_MS = 200

type Application = { collect(): Promise<void>; onNodeCollected(): void }

let collect: NodeJS.GCFunction | undefined = globalThis.gc
let shrunkMs = Number.NEGATIVE_INFINITY
let application: Application | undefined

/**
 * V8 keeps freed pages in a pool for several seconds. With few `availableBytes`, this returns them, the young generation's spare
 * pages and the allocator's free pages at once, which takes about four times as long.
 */
export function collectGarbage(availableBytes: number): void {
  collect ??= obtainCollector()
  if (availableBytes < TRIM_BELOW_BYTES && performance.now() - shrunkMs >= SHRINK_INTERVAL_MS) {
    collect?.({ type: 'major', flavor: 'last-resort' })
    trimArenas()
    shrunkMs = performance.now()
  } else collect?.()
  application?.onNodeCollected()
}

/** Collects the young generation if it is more than half full. Call it before the thread waits, so that its next task runs without a pause. */
export function collectYoungGarbage(): void {
  const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space')
  if (young === undefined || young.space_used_size < young.space_available_size) return
  collect ??= obtainCollector()
  collect?.({ type: 'minor' })
}

/** Call on the thread of an embedded node. */
export function setApplication(embedding: Application): void {
  application = embedding
}

export async function collectApplicationGarbage(): Promise<void> {
  await application?.collect()
}

/** Leaves the process-wide `--expose-gc` as it was. The flag affects only new contexts. */
function obtainCollector(): NodeJS.GCFunction | undefined {
  const fromNewContext = () => runInNewContext('globalThis.gc') as NodeJS.GCFunction | undefined
  const exposed = fromNewContext()
  if (exposed !== undefined) return exposed
  // Another thread may reset the flag in between; the next collection then tries again.
  setFlagsFromString('--expose-gc')
  const collector = fromNewContext()
  setFlagsFromString('--no-expose-gc')
  return collector
}
