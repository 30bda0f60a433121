/**
 * Times disk and engine calls, and tracks the age of the oldest call in flight, because a stalled disk
 * completes no call that could be timed.
 */
import { type DurationHistogram, type OperationLatencies, statusOf } from '../../base/operation-latencies.ts'
import { type DurationSummary, RecentDurations } from '../../base/recent-durations.ts'

const RECENT_CALLS = 64

/** The operations that callers wait for and that can hang. */
export const WATCHED_OPERATIONS = ['log-append', 'engine-flush', 'engine-persist', 'engine-read'] as const
export type WatchedOperation = (typeof WATCHED_OPERATIONS)[number]

class Line {
  readonly success: DurationHistogram
  /** The start time of each call, oldest first. */
  readonly begun = new Map<number, number>()
  readonly recent = new RecentDurations(RECENT_CALLS)
  last = 0

  constructor(success: DurationHistogram) {
    this.success = success
  }
}

export class OpenCalls {
  readonly #latencies: OperationLatencies
  readonly #nowMs: () => number
  readonly #lines: ReadonlyMap<WatchedOperation, Line>

  constructor(latencies: OperationLatencies, nowMs: () => number) {
    this.#latencies = latencies
    this.#nowMs = nowMs
    this.#lines = new Map(
      WATCHED_OPERATIONS.map((operation) => [operation, new Line(latencies.histogram(operation, 'success'))]),
    )
  }

  /** Returns the same promise, so that timing does not delay the caller's continuation. */
  time<Value>(operation: WatchedOperation, call: Promise<Value>): Promise<Value> {
    const line = this.#lines.get(operation) as Line
    const startedMs = this.#nowMs()
    line.last += 1
    const id = line.last
    line.begun.set(id, startedMs)
    call.then(
      () => {
        line.begun.delete(id)
        const tookMs = this.#nowMs() - startedMs
        line.success.add(tookMs)
        line.recent.add(tookMs, startedMs + tookMs)
      },
      (error: unknown) => {
        line.begun.delete(id)
        this.#latencies.histogram(operation, statusOf(error)).add(this.#nowMs() - startedMs)
      },
    )
    return call
  }

  /** Summarizes the last successful calls; null if none is recent. */
  recent(operation: WatchedOperation): DurationSummary | null {
    return (this.#lines.get(operation) as Line).recent.summary(this.#nowMs())
  }

  /** The age of the oldest call in flight; 0 if there is none. */
  oldestMs(operation: WatchedOperation): number {
    const [startedMs] = (this.#lines.get(operation) as Line).begun.values()
    return startedMs === undefined ? 0 : this.#nowMs() - startedMs
  }
}
