/**
 * Decides from samples whether the event loop and the WAL still make progress. Pure.
 *
 * The event loop's counter must always advance; the WAL's only while a write is in flight. A period in which
 * the watchdog itself did not run (the process was stopped, or the host slept) does not count as a stall.
 */
import assert from 'node:assert/strict'

export type ProgressSample = {
  readonly nowMs: number
  /** Event loop heartbeats; any counter that changes. */
  readonly beats: number
  /** WAL writes started and finished. The difference is the number in flight. */
  readonly logBegun: number
  readonly logFinished: number
}

export type ProgressLimits = {
  readonly mainLimitMs: number
  readonly logLimitMs: number
}

export type Verdict =
  | { readonly kind: 'alive' }
  | { readonly kind: 'wedged'; readonly part: 'main loop' | 'log'; readonly stuckMs: number }

/** A longer gap between samples means that the watchdog itself was suspended. */
export const MAX_SAMPLE_GAP_MS = 500

export interface ProgressMonitor {
  evaluate(sample: ProgressSample): Verdict
}

export function createProgressMonitor(limits: ProgressLimits): ProgressMonitor {
  assert(limits.mainLimitMs > 0 && limits.logLimitMs > 0)
  let last: ProgressSample | null = null
  let mainProgressMs = 0
  let logProgressMs = 0

  function note(sample: ProgressSample): void {
    const isLogIdle = sample.logBegun === sample.logFinished
    const isAbsent = last !== null && sample.nowMs - last.nowMs > MAX_SAMPLE_GAP_MS
    if (last === null || isAbsent || sample.beats !== last.beats) mainProgressMs = sample.nowMs
    if (last === null || isAbsent || isLogIdle || sample.logFinished !== last.logFinished) {
      logProgressMs = sample.nowMs
    }
    last = sample
  }

  return {
    evaluate: (sample) => {
      assert(last === null || sample.nowMs >= last.nowMs, 'time must not go backwards')
      note(sample)
      const mainStuckMs = sample.nowMs - mainProgressMs
      const logStuckMs = sample.nowMs - logProgressMs
      if (mainStuckMs > limits.mainLimitMs) return { kind: 'wedged', part: 'main loop', stuckMs: mainStuckMs }
      if (logStuckMs > limits.logLimitMs) return { kind: 'wedged', part: 'log', stuckMs: logStuckMs }
      return { kind: 'alive' }
    },
  }
}
