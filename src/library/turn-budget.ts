/**
 * A read whose result arrives by polling continues its caller in a microtask. A loop of such reads would never return to the event
 * loop, and would starve the application's timers and sockets. So polling has a budget, which each turn of the event loop renews.
 *
 * The budget is a time, because the callers' own work between two reads delays the event loop too.
 */
import { performance } from 'node:perf_hooks'
import { setImmediate } from 'node:timers'

const TURN_MS_MAX = 2
/** Ends the turn even if an application's tests have stopped the clock. */
const TURN_READS_MAX = 256

export type TurnClock = {
  readonly nowMs: () => number
  readonly afterTurn: (run: () => void) => unknown
}

const SYSTEM_CLOCK: TurnClock = { nowMs: () => performance.now(), afterTurn: (run) => setImmediate(run) }

export class TurnBudget {
  readonly #clock: TurnClock
  /** The reads since the event loop last turned, and the time of the first. */
  #reads = 0
  #startedMs = 0

  constructor(clock: TurnClock = SYSTEM_CLOCK) {
    this.#clock = clock
  }

  /** Whether the next read may end in this turn. Otherwise it must wait in the event loop. */
  allows(): boolean {
    const nowMs = this.#clock.nowMs()
    if (this.#reads++ === 0) {
      this.#startedMs = nowMs
      this.#clock.afterTurn(this.#renew)
    }
    return this.#reads <= TURN_READS_MAX && nowMs - this.#startedMs < TURN_MS_MAX
  }

  readonly #renew = (): void => {
    this.#reads = 0
  }
}
