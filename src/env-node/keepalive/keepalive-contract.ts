/** The messages that the main thread sends to the thread that transmits keepalives. */
import type { KeepaliveTarget } from '../../env/keepalive.ts'
import type { Certificates } from '../network/peer-certificates.ts'

export type KeepaliveUpdate = {
  /** One element: `sharedClockMs()` when the event loop last ran a timer. */
  readonly lastTurn: Int32Array
  readonly electionTimeoutMs: number
  /** Null: peers use plain TCP. */
  readonly certificates: Certificates | null
  /** All current targets. An id is never reused. */
  readonly targets: ReadonlyMap<number, KeepaliveTarget>
}

/** Monotonic and equal in all threads. It wraps, so differences need `| 0`. */
export function sharedClockMs(): number {
  const [seconds, nanoseconds] = process.hrtime()
  return (seconds * 1e3 + nanoseconds / 1e6) | 0
}
