/**
 * Runs the polls of an idle node without peers on one slow tick, because waking the thread costs more CPU time than a poll does.
 * Timeouts and other timers do not pass through here.
 *
 * A poll runs on the last tick within its interval, so it is never late. A poll whose interval is shorter than a tick runs on
 * every tick, and returns to its own interval at the first activity.
 */
import type { Clock, PollTimers, Timer } from './clock.ts'

export const IDLE_TICK_MS = 250
/** The time without activity after which a node is idle. */
const IDLE_AFTER_MS = 2_000

type Poll = {
  readonly startMs: number
  readonly intervalMs: number
  readonly run: () => void
  /** Set once activity has taken the poll off the tick. */
  timer: Timer | null
}

/** Ticks fall on multiples of their interval, so that a timer outside the node can share their wakeups. */
export function untilIdleTickMs(nowMs: number): number {
  return IDLE_TICK_MS - (Math.floor(nowMs) % IDLE_TICK_MS)
}

export class IdleTick implements PollTimers {
  readonly #clock: Clock
  readonly #polls = new Set<Poll>()
  #quiescentSinceMs = Number.POSITIVE_INFINITY
  #tick: Timer | null = null

  constructor(clock: Clock) {
    this.#clock = clock
  }

  setTimer(intervalMs: number, run: () => void): Timer {
    const startMs = this.#clock.monotonicMs()
    if (startMs - this.#quiescentSinceMs < IDLE_AFTER_MS) return this.#clock.setTimer(intervalMs, run)
    const poll: Poll = { startMs, intervalMs, run, timer: null }
    this.#polls.add(poll)
    this.#schedule()
    return {
      cancel: () => {
        poll.timer?.cancel()
        this.#polls.delete(poll)
        this.#schedule()
      },
    }
  }

  onQuiescent(): void {
    this.#quiescentSinceMs = Math.min(this.#quiescentSinceMs, this.#clock.monotonicMs())
  }

  onActivity(): void {
    if (this.#quiescentSinceMs === Number.POSITIVE_INFINITY) return
    this.#quiescentSinceMs = Number.POSITIVE_INFINITY
    for (const poll of this.#polls) {
      if (poll.intervalMs >= IDLE_TICK_MS) continue
      const elapsedMs = (this.#clock.monotonicMs() - poll.startMs) % poll.intervalMs
      poll.timer = this.#clock.setTimer(poll.intervalMs - elapsedMs, poll.run)
      this.#polls.delete(poll)
    }
    this.#schedule()
  }

  #schedule(): void {
    if (this.#polls.size > 0) {
      this.#tick ??= this.#clock.setTimer(untilIdleTickMs(this.#clock.monotonicMs()), () => this.#runDue())
      return
    }
    this.#tick?.cancel()
    this.#tick = null
  }

  #runDue(): void {
    const nowMs = this.#clock.monotonicMs()
    const nextTickMs = Math.floor(nowMs) + untilIdleTickMs(nowMs)
    const due = [...this.#polls].filter(({ startMs, intervalMs }) => startMs + intervalMs < nextTickMs)
    this.#tick = null
    // One poll may cancel another.
    for (const poll of due) if (this.#polls.delete(poll)) poll.run()
    this.#schedule()
  }
}
