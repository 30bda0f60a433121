/**
 * Throttles a scrub to an average byte rate and to short time slices, because client requests share the event
 * loop.
 */
import { storageError } from '../../../base/errors/errors.ts'
import { type Clock, sleep } from '../../../env/clock.ts'

/** The work between two pauses. The last chunk of a slice may take as long again. */
const SLICE_MS = 2
/**
 * The pause between slices of a throttled scrub: nine times the length of a slice. It bounds CPU time, which depends more on
 * the number of frames than on their bytes.
 */
const PAUSE_MS = 18
/** Shorter pauses are accumulated, because each costs a timer. */
const PAUSE_MS_MIN = 4

export class ScrubPace {
  readonly #clock: Clock
  readonly #bytesPerSecond: number
  #sliceStartMs = Number.NEGATIVE_INFINITY
  /** The earliest time at which the configured rate would have allowed the bytes read so far. */
  #dueMs = Number.NEGATIVE_INFINITY
  #bytes = 0
  #isUnthrottled = false
  #isStopped = false

  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock
    this.#bytesPerSecond = bytesPerSecond
  }

  /** The total bytes read. */
  get bytes(): number {
    return this.#bytes
  }

  /** An unthrottled scrub ignores the byte rate and only yields between slices. */
  setUnthrottled(isUnthrottled: boolean): void {
    this.#isUnthrottled = isUnthrottled
  }

  /** Makes the next `step` throw. */
  stop(): void {
    this.#isStopped = true
  }

  readonly step = (bytes: number): Promise<void> | undefined => {
    this.#throwIfStopped()
    const nowMs = this.#clock.monotonicMs()
    this.#bytes += bytes
    const costMs = this.#isUnthrottled ? 0 : (bytes * 1_000) / this.#bytesPerSecond
    this.#dueMs = Math.max(this.#dueMs, nowMs) + costMs
    const aheadMs = this.#dueMs - nowMs
    const isSliceOver = nowMs - this.#sliceStartMs >= SLICE_MS
    if (aheadMs < PAUSE_MS_MIN && !isSliceOver) return undefined
    if (this.#isUnthrottled) return this.#pause(0)
    return this.#pause(isSliceOver ? Math.max(aheadMs, PAUSE_MS) : aheadMs)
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
