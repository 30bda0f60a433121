/**
 * The node's source of time. The simulator substitutes a virtual clock with per-node skew and freezes.
 *
 * `wallMs` may jump in either direction when an operator or NTP adjusts it; a node keeps it close to its
 * peers' (replica/transport/cluster-clock.ts). Measure every duration and timeout with `monotonicMs`.
 */
export interface Clock {
  /** Whole milliseconds since 1970-01-01 UTC. */
  wallMs(): number
  /** Milliseconds since an arbitrary origin, possibly fractional. Never decreases. */
  monotonicMs(): number
  /** Calls `run` once, in a later event loop turn, after at least `delayMs` (at most 24 days). */
  setTimer(delayMs: number, run: () => void): Timer
  /**
   * Calls `run` after the current event loop turn's events have been handled, and before any later event.
   * Callbacks that `run` queues here belong to the same turn. Connection writes are flushed after all of
   * them.
   */
  endOfTurn(run: () => void): void
}

export interface Timer {
  /** Prevents `run` from being called. Does nothing if the timer has fired or was already cancelled. */
  cancel(): void
}

/** Resolves after `delayMs`. Not for hot paths: it allocates a promise. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.setTimer(delayMs, resolve))
}
