/**
 * Backpressure for callers without a socket: requests beyond the window wait instead of overloading the node. Each kind of read
 * waits in a lane of its own, and all other requests share one lane, which keeps their order. The lanes take turns.
 */

import { type CancelSignal, onAbort } from '../../base/cancellation.ts'
import { Backlog } from '../../base/containers/backlog.ts'

const WINDOW_REQUESTS = 1_024
const WINDOW_BYTES = 8 * 1024 * 1024
/** A lane may run this many small requests although the window is full, so that short calls pass long ones. */
const RESERVED_REQUESTS = 4
const SMALL_BYTES = 64 * 1024

/**
 * A request of any size is admitted while the window is not full. If `signal` aborts while the request waits, it rejects with the
 * reason. A read passes its operation as `read`, and its table. A batch passes the `count` of its reads, and takes
 * as much of the window as they would.
 */
export type RequestWindow = <Result>(
  bytes: number,
  start: () => Promise<Result>,
  signal?: CancelSignal,
  read?: string,
  table?: unknown,
  count?: number,
) => Promise<Result>

type Waiting = {
  readonly bytes: number
  readonly signal: CancelSignal | undefined
  readonly begin: () => void
}
type Lane = { readonly waiting: Backlog<Waiting>; running: number }

export function createRequestWindow(requestsMax = WINDOW_REQUESTS): RequestWindow {
  /** In the order of their next turns. Empty unless the window has been full. */
  const lanes = new Map<string, Lane>()
  let used = 0
  const run = <Result>(cost: number, start: () => Promise<Result>, lane?: Lane): Promise<Result> => {
    used += cost
    if (lane !== undefined) lane.running += 1
    const end = (): void => {
      used -= cost
      if (lane !== undefined) lane.running -= 1
      if (lanes.size > 0) advance()
    }
    let outcome: Promise<Result>
    try {
      outcome = start()
    } catch (error) {
      outcome = Promise.reject(error as Error)
    }
    outcome.then(end, end)
    return outcome
  }
  const advance = (): void => {
    for (const [name, lane] of lanes) {
      if (used >= 2 * WINDOW_BYTES) return
      const { waiting, running } = lane
      while (waiting.first?.signal?.aborted === true) waiting.shift()
      if (waiting.first === undefined) {
        if (running === 0) lanes.delete(name)
      } else if (used < WINDOW_BYTES || (running < RESERVED_REQUESTS && waiting.first.bytes <= SMALL_BYTES)) {
        // The iteration reaches the lane again after the others.
        lanes.delete(name)
        lanes.set(name, lane)
        waiting.take()?.begin()
      }
    }
  }
  return <Result>(
    bytes: number,
    start: () => Promise<Result>,
    signal?: CancelSignal,
    read?: string,
    table?: unknown,
    count = 1,
  ): Promise<Result> => {
    const cost = bytes + (count * WINDOW_BYTES) / requestsMax
    // No request waits while the window has space.
    if (used < WINDOW_BYTES) return run(cost, start)
    const name = read === undefined ? '' : `${read} ${typeof table === 'string' ? table : ''}`
    const lane = lanes.get(name) ?? { waiting: new Backlog<Waiting>(), running: 0 }
    lanes.set(name, lane)
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      const abandon = (): void => {
        if (read !== undefined) lane.waiting.onAbandoned()
        // This has no effect once the request has begun.
        reject(signal?.reason as Error)
      }
      const stopListening = signal && onAbort(signal, abandon)
      const send = async (): Promise<Result> =>
        stopListening === undefined ? start() : start().finally(stopListening)
      const begin = (): void => {
        if (signal?.aborted !== true) resolve(run(cost, send, lane))
      }
      lane.waiting.push({ bytes, signal, begin })
      if (lane.running < RESERVED_REQUESTS) advance()
    })
  }
}
