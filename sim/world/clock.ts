/**
 * The clock of one incarnation of a simulated process. All of the process's events pass through it: timers,
 * packets and disk completions.
 *
 * While frozen (SIGSTOP, a paused VM), time advances but no event is delivered. At the thaw the held events
 * arrive in order, before any newer one. Once killed, no event is ever delivered, so no timer, promise or
 * callback of that incarnation runs again.
 */
import assert from 'node:assert/strict'
import type { Clock, Timer } from '../../src/env/clock.ts'
import { eventTag, type Scheduled, type Scheduler } from './scheduler.ts'

/** What the wall clock of a node without skew shows at virtual time 0. */
export const WALL_START_MS = Date.UTC(2026, 0, 1)
/** The limit on events held for a frozen process. */
const MAX_BACKLOG = 1_000_000
const MONOTONIC_START_MS = 1

const TIMER = eventTag('timer')
const THAW = eventTag('thaw')

export type SimClockOptions = {
  /** How far the wall clock is ahead of the true time; negative: behind. */
  readonly skewMs?: number
  /** How much faster than true time both clocks run. */
  readonly driftPerMillion?: number
}

export interface Gate {
  readonly state: 'running' | 'frozen' | 'killed'
  /** Calls `run` now if the process is running, when it resumes if it is frozen, and never if it was killed. */
  deliver(run: () => void): void
}

export interface SimClock extends Clock, Gate {
  /**
   * The length of an event loop iteration. If it is positive, timers and I/O that are due within it run before its `endOfTurn`
   * callbacks, as they do in a busy Node.js process.
   */
  turnMs: number
  /** Moves the wall clock, backwards too. Monotonic time is not touched. */
  jump(byMs: number): void
  freeze(): void
  thaw(): void
  kill(): void
}

export function createSimClock(scheduler: Scheduler, options: SimClockOptions = {}): SimClock {
  return new IncarnationClock(scheduler, options)
}

class ClockTimer implements Timer {
  scheduled: Scheduled | null = null
  /** Null once it ran or was cancelled. */
  #run: (() => void) | null

  constructor(run: () => void) {
    this.#run = run
  }

  fire(): void {
    const run = this.#run
    this.#run = null
    run?.()
  }

  cancel(): void {
    this.#run = null
    this.scheduled?.cancel()
  }
}

class IncarnationClock implements SimClock {
  readonly #scheduler: Scheduler
  readonly #startMs: number
  readonly #rate: number
  #wallOffsetMs: number
  #state: 'running' | 'frozen' | 'killed' = 'running'
  #backlog: (() => void)[] = []
  #isThawScheduled = false
  #turnRuns: (() => void)[] = []
  turnMs = 0

  constructor(scheduler: Scheduler, options: SimClockOptions) {
    const driftPerMillion = options.driftPerMillion ?? 0
    assert(Math.abs(driftPerMillion) < 500_000, `clock drift out of range: ${driftPerMillion} ppm`)
    this.#scheduler = scheduler
    this.#startMs = scheduler.nowMs
    this.#rate = 1 + driftPerMillion / 1_000_000
    this.#wallOffsetMs = WALL_START_MS + scheduler.nowMs + (options.skewMs ?? 0)
  }

  get state(): 'running' | 'frozen' | 'killed' {
    return this.#state
  }

  wallMs(): number {
    return Math.floor(this.#wallOffsetMs + this.#elapsedMs())
  }

  monotonicMs(): number {
    return MONOTONIC_START_MS + this.#elapsedMs()
  }

  setTimer(delayMs: number, run: () => void): Timer {
    if (!(delayMs >= 0 && Number.isFinite(delayMs))) assert.fail(`timer delay out of range: ${delayMs} ms`)
    const timer = new ClockTimer(run)
    if (this.#state === 'killed') return timer
    timer.scheduled = this.#scheduler.after(delayMs / this.#rate, TIMER, () => {
      if (this.#isOpen()) timer.fire()
      else this.deliver(() => timer.fire())
    })
    return timer
  }

  endOfTurn(run: () => void): void {
    if (this.#state === 'killed') return
    if (this.turnMs > 0 || this.#turnRuns.length > 0) return this.#endLongTurn(run)
    this.#scheduler.endOfTurn(() => {
      if (this.#isOpen()) run()
      else this.deliver(run)
    })
  }

  deliver(run: () => void): void {
    if (this.#state === 'killed') return
    if (this.#isOpen()) return run()
    assert(this.#backlog.length < MAX_BACKLOG, 'the backlog of a frozen node is too large')
    this.#backlog.push(run)
  }

  jump(byMs: number): void {
    assert(Number.isFinite(byMs))
    this.#wallOffsetMs += byMs
  }

  freeze(): void {
    assert(this.#state === 'running')
    this.#state = 'frozen'
  }

  thaw(): void {
    assert(this.#state === 'frozen')
    this.#state = 'running'
    this.#scheduleThaw()
  }

  kill(): void {
    this.#state = 'killed'
    this.#backlog = []
  }

  /** Whether events can be delivered now. It is a method because a private getter costs 9 ns, and a method 1 ns. */
  #isOpen(): boolean {
    return this.#state === 'running' && this.#backlog.length === 0
  }

  #endLongTurn(run: () => void): void {
    if (this.#turnRuns.push(run) > 1) return
    this.setTimer(this.turnMs, () => {
      // The loop also visits the callbacks that these callbacks add.
      for (const queued of this.#turnRuns) if (this.#state !== 'killed') queued()
      this.#turnRuns = []
    })
  }

  #elapsedMs(): number {
    return (this.#scheduler.nowMs - this.#startMs) * this.#rate
  }

  // Each held event is delivered in its own turn. Events that arrive meanwhile queue behind them.
  #scheduleThaw(): void {
    if (this.#isThawScheduled || this.#backlog.length === 0) return
    this.#isThawScheduled = true
    this.#scheduler.after(0, THAW, () => {
      this.#isThawScheduled = false
      if (this.#state !== 'running') return
      const run = this.#backlog.shift()
      this.#scheduleThaw()
      run?.()
    })
  }
}
