/** V8's garbage collector settings for a node's process and for imports. They apply from the next collection on. */
import { setFlagsFromString } from 'node:v8'

/**
 * Scavenge on one thread. V8's helper threads compete with the engine and the WAL for CPU time, and the event loop
 * would wait for them. Marking of the old generation stays concurrent.
 */
const SERIAL_SCAVENGE = '--no-parallel-scavenge'

/**
 * Requests that wait for the WAL survive a scavenge, so V8 would start to allocate them in the old generation. There a
 * finished request keeps everything it refers to alive until a full collection, and every scavenge has to copy that.
 */
const NO_PRETENURING = '--no-allocation-site-pretenuring'

/**
 * Growth of the old generation between full collections, in percent of its live size. V8's default retains hundreds of
 * megabytes of garbage on a large host. Values are stored off-heap, so collecting more often costs little.
 */
const OLD_GROWTH = '--heap-growing-percent=100'

export function tuneCollector(): void {
  setFlagsFromString(SERIAL_SCAVENGE)
  setFlagsFromString(NO_PRETENURING)
  setFlagsFromString(OLD_GROWTH)
}
