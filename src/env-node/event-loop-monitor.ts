/**
 * Measures event loop delay and utilization, for a metric, an alert and the extension of election timeouts.
 *
 * The samples are the lateness of the process's existing timers (a busy node ticks every few tens of
 * milliseconds), so a callback that takes 50 ms shows as a delay of up to 50 ms. A dedicated timer would double the wakeups
 * of an idle process. Node's own monitor uses such a timer, loses a delay that spans its reset, and includes the interval in
 * its samples.
 *
 * A reading covers the last 30 to 60 seconds and resets nothing, so several readers can poll independently.
 */
import { createHistogram, type EventLoopUtilization, type RecordableHistogram } from 'node:perf_hooks'

export type EventLoopReading = {
  readonly p50Ms: number
  readonly p99Ms: number
  readonly maxMs: number
  /** Event loop utilization, from 0 to 1. */
  readonly busyRatio: number
}

export interface EventLoopMonitor {
  read(): EventLoopReading
  /** Records that a main thread timer fired `lateMs` after it was due. */
  timerFired(lateMs: number): void
}

type Span = { readonly delays: RecordableHistogram; readonly atStart: EventLoopUtilization }

const SPAN_MS = 30_000
const MICROSECONDS_PER_MS = 1_000

export function createEventLoopMonitor(nowMs: () => number = () => performance.now()): EventLoopMonitor {
  // The histogram holds microseconds, and its smallest value is 1.
  const begin = (): Span => ({
    delays: createHistogram(),
    atStart: performance.eventLoopUtilization(),
  })
  let previous = begin()
  let current = previous
  let turnAtMs = nowMs() + SPAN_MS
  const turn = (): void => {
    if (nowMs() < turnAtMs) return
    // After a long gap between rotations, the current measurement window is outdated too, so discard it.
    previous = nowMs() < turnAtMs + SPAN_MS ? current : begin()
    current = begin()
    turnAtMs = nowMs() + SPAN_MS
  }
  return {
    read: () => {
      turn()
      const delays = createHistogram()
      delays.add(current.delays)
      if (previous !== current) delays.add(previous.delays)
      const inMs = (microseconds: number): number =>
        delays.count === 0 ? 0 : microseconds / MICROSECONDS_PER_MS
      return {
        p50Ms: inMs(delays.percentile(50)),
        p99Ms: inMs(delays.percentile(99)),
        maxMs: inMs(delays.max),
        busyRatio: performance.eventLoopUtilization(previous.atStart).utilization,
      }
    },
    timerFired: (lateMs) => {
      turn()
      current.delays.record(Math.max(1, Math.round(lateMs * MICROSECONDS_PER_MS)))
    },
  }
}
