/**
 * Limits how much of one connection's work is in the cluster at a time. The log is a FIFO queue, so another client waits behind
 * at most one window per connection (docs/internals/design/flow-control.md).
 *
 * The window adapts to the measured latency, like TCP Vegas: it covers the round trip without queueing, plus a small
 * backlog. It adapts only while commands wait for it, so a short pipeline costs no clock reading.
 */
import type { Clock } from '../../../env/clock.ts'

/** The minimum window size. One unit is the cost of one small command. */
const WINDOW_UNITS_MIN = 128
/** The backlog that keeps the leader busy between two rounds. */
const BACKLOG_UNITS = 512
/**
 * The backlog shrinks when the queueing delay exceeds the base latency, clamped to this range. A busy host has a high base and as
 * much jitter, which a smaller window would not reduce.
 */
const TOLERANCE_MS_MIN = 25
const TOLERANCE_MS_MAX = 150

export class CommandWindow<Command> {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #unitsMax: number
  #units = WINDOW_UNITS_MIN
  #usedUnits = 0
  /** The shortest round trip, which estimates the latency without queueing. */
  #baseMs = Number.POSITIVE_INFINITY
  /** The command that filled the window. Its latency is the next sample. */
  #probe: Command | null = null
  #probeStartedMs = 0

  constructor(clock: Pick<Clock, 'monotonicMs'>, unitsMax: number) {
    this.#clock = clock
    this.#unitsMax = unitsMax
  }

  /** A command of any size may start while this is false. */
  get isFull(): boolean {
    return this.#usedUnits >= this.#units
  }

  start(command: Command, units: number): void {
    this.#usedUnits += units
    if (this.#probe !== null || !this.isFull) return
    this.#probe = command
    this.#probeStartedMs = this.#clock.monotonicMs()
  }

  finish(command: Command, units: number): void {
    this.#usedUnits -= units
    if (this.#probe !== command) return
    this.#probe = null
    this.#adapt(this.#clock.monotonicMs() - this.#probeStartedMs)
  }

  #adapt(latencyMs: number): void {
    // The smallest window adds almost no queueing delay, so take its latency as the new base latency, even if that is higher.
    const isSmallest = this.#units === WINDOW_UNITS_MIN
    this.#baseMs = isSmallest ? latencyMs : Math.min(this.#baseMs, latencyMs)
    const delayMs = latencyMs - this.#baseMs
    const inTransit = delayMs === 0 ? this.#units : (this.#units * this.#baseMs) / latencyMs
    const toleranceMs = Math.min(TOLERANCE_MS_MAX, Math.max(TOLERANCE_MS_MIN, this.#baseMs))
    const backlog = BACKLOG_UNITS * Math.min(1, toleranceMs / delayMs)
    const units = Math.min(inTransit + backlog, 2 * this.#units, this.#unitsMax)
    this.#units = Math.max(WINDOW_UNITS_MIN, units)
  }
}
