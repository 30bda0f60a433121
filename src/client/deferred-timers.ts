/**
 * Every call has a deadline, and a hedging delay if there are several hosts, but most calls end long before either. Starting and
 * cancelling real timers is a large part of a short call's cost. So a long timer is only recorded at first. One shared timer
 * fires a little later, and starts real timers for those that have not been cancelled. Each still fires at its own time.
 */
import { InFlight } from '../base/in-flight.ts'
import type { Clock, Timer } from '../env/clock.ts'

const DEFERRAL_MS = 20

type Deferred = { readonly dueMs: number; readonly run: () => void; timer: Timer | null }

export class DeferredTimers {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'setTimer'>
  readonly #deferred = new InFlight<Deferred>()
  #shared: Timer | null = null
  #sharedDueMs = 0

  constructor(clock: Pick<Clock, 'monotonicMs' | 'setTimer'>) {
    this.#clock = clock
  }

  setTimer(delayMs: number, run: () => void, nowMs: number = this.#clock.monotonicMs()): Timer {
    if (delayMs <= DEFERRAL_MS) return this.#clock.setTimer(delayMs, run)
    // An application's test can discard the shared timer together with its fake timers, so an overdue one is replaced.
    if (this.#shared !== null && Math.abs(nowMs - this.#sharedDueMs) > 2 * DEFERRAL_MS) this.startAll()
    const entry: Deferred = { dueMs: nowMs + delayMs, run, timer: null }
    this.#deferred.set(entry)
    if (this.#shared === null) {
      this.#sharedDueMs = nowMs + DEFERRAL_MS
      this.#shared = this.#clock.setTimer(DEFERRAL_MS, () => this.startAll())
    }
    return { cancel: () => (entry.timer === null ? void this.#deferred.delete(entry) : entry.timer.cancel()) }
  }

  /** Starts the real timers, and cancels the shared one. */
  startAll(): void {
    this.#shared?.cancel()
    this.#shared = null
    const nowMs = this.#clock.monotonicMs()
    for (const entry of this.#deferred.keys())
      entry.timer = this.#clock.setTimer(Math.max(0, Math.ceil(entry.dueMs - nowMs)), entry.run)
    this.#deferred.clear()
  }
}
