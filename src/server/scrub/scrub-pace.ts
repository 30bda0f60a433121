/**
 * Sets the pace of reading everything again: so many bytes a second on average, and never long at a stretch, since
 * everybody's requests wait for the same thread.
 */
import { storageError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../env/clock.ts'

/** Work between two pauses; a piece may take as long again. */
const SLICE_MS = 2
/** Nine times as long as a slice, unless somebody waits: many small frames cost more time than bytes. */
const REST_MS = 18
/** Shorter pauses are saved up: each costs a timer. */
const PAUSE_MS_MIN = 4

export class ScrubPace {
  readonly #clock: Clock
  readonly #bytesPerSecond: number
  #sliceStartMs = Number.NEGATIVE_INFINITY
  /** When as much was to be read as has been. */
  #dueMs = Number.NEGATIVE_INFINITY
  #bytes = 0
  #isHurried = false
  #isStopped = false

  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock
    this.#bytesPerSecond = bytesPerSecond
  }

  /** Since it was made. */
  get bytes(): number {
    return this.#bytes
  }

  /** As fast as others can bear from here on, or as before. */
  hurry(isHurried: boolean): void {
    this.#isHurried = isHurried
  }

  /** Whoever reads is thrown out at the next step. */
  stop(): void {
    this.#isStopped = true
  }

  readonly step = (bytes: number): Promise<void> | undefined => {
    this.#throwIfStopped()
    const nowMs = this.#clock.monotonicMs()
    this.#bytes += bytes
    const costMs = this.#isHurried ? 0 : (bytes * 1_000) / this.#bytesPerSecond
    this.#dueMs = Math.max(this.#dueMs, nowMs) + costMs
    const aheadMs = this.#dueMs - nowMs
    const isSliceOver = nowMs - this.#sliceStartMs >= SLICE_MS
    if (aheadMs < PAUSE_MS_MIN && !isSliceOver) return undefined
    if (this.#isHurried) return this.#pause(0)
    return this.#pause(isSliceOver ? Math.max(aheadMs, REST_MS) : aheadMs)
  }

  async #pause(pauseMs: number): Promise<void> {
    await sleep(this.#clock, pauseMs)
    this.#sliceStartMs = this.#clock.monotonicMs()
    this.#throwIfStopped()
  }

  #throwIfStopped(): void {
    if (this.#isStopped) throw storageError('cancelled', { message: 'the scrub was stopped' })
  }
}
