/**
 * The source of a node's logical time: the wall clock plus an offset (docs/internals/design/cluster-time.md#the-clock-offset).
 *
 * Logical time cannot follow a wall clock that is set back, and waiting for that clock would stop every TTL, delay and lease.
 * A backward step therefore raises the offset, and logical time keeps running. A forward step counts as elapsed time, as after
 * a suspend, unless it looks like the correction of a backward step. It then lowers the offset again.
 */
import type { ClockRecord } from '../../base/clock-offset.ts'
import type { Clock, LogicalTime } from '../../env/clock.ts'

/** Logical time waits out a backward step of up to this size, such as an ordinary correction by NTP. */
export const STEP_TOLERANCE_MS = 5_000
const REPORTED_DRIFT_MS = 100

export class LogicalClock implements LogicalTime {
  /** Whether this node decides the offset. A node with peers may not exceed the recorded one, because all must agree. */
  decidesOffset: () => boolean = () => false
  /** Called at a reading if the offset has changed since the previous call, or logical time has moved against monotonic time. */
  onChange: (nowMs: number, offsetMs: number) => void = () => {}
  readonly #clock: Pick<Clock, 'wallMs' | 'monotonicMs'>
  #record: ClockRecord = { revision: 0, offsetMs: 0, acceptedMs: 0, timeMs: 0 }
  #offsetMs = 0
  /** Logical time minus monotonic time at the last reading. It changes when the wall clock steps. Null before `start`. */
  #originMs: number | null = null
  /** The sum of the forward steps since the last stamp. No entry depends on them, so a backward step can undo them. */
  #unstampedMs = 0
  #reported = { originMs: Number.NEGATIVE_INFINITY, offsetMs: 0 }

  constructor(clock: Pick<Clock, 'wallMs' | 'monotonicMs'>) {
    this.#clock = clock
  }

  get offsetMs(): number {
    return this.#offsetMs
  }

  /** The part of the offset that a forward step can still remove. */
  get unacceptedMs(): number {
    return this.#offsetMs - this.#record.acceptedMs
  }

  /** Continues from the latest logical time on disk. The next reading treats the downtime as a step of the clock. */
  start(record: ClockRecord | undefined, latestMs: number): void {
    this.#record = record ?? this.#record
    this.#offsetMs = this.#record.offsetMs
    this.#originMs = Math.max(latestMs, this.#record.timeMs) - this.#clock.monotonicMs()
  }

  nowMs(): number {
    const wallMs = this.#clock.wallMs()
    if (this.#originMs === null) return wallMs
    const monotonicMs = this.#clock.monotonicMs()
    const stepMs = Math.round(wallMs + this.#offsetMs - monotonicMs - this.#originMs)
    if (stepMs > STEP_TOLERANCE_MS) this.#onForwardStep(stepMs)
    else if (stepMs < -STEP_TOLERANCE_MS) this.#onBackwardStep(-stepMs)
    const offsetMs = this.#offsetMs
    const originMs = wallMs + offsetMs - monotonicMs
    this.#originMs = originMs
    if (
      offsetMs !== this.#reported.offsetMs ||
      Math.abs(originMs - this.#reported.originMs) > REPORTED_DRIFT_MS
    ) {
      this.#reported = { originMs, offsetMs }
      this.onChange(wallMs + offsetMs, offsetMs)
    }
    return wallMs + offsetMs
  }

  onStamped(): void {
    this.#unstampedMs = 0
  }

  /** Takes note of a time that a group has reached. This detects small backward steps that add up. */
  observe(timeMs: number): void {
    if (timeMs - this.nowMs() <= STEP_TOLERANCE_MS) return
    this.#originMs = timeMs - this.#clock.monotonicMs()
    this.#unstampedMs = 0
    this.nowMs()
  }

  /** Takes over a record from the catalog. The node that decides the offset keeps its own, which is at least as recent. */
  adopt(record: ClockRecord): void {
    if (record.revision <= this.#record.revision) return
    const offsetMs = this.decidesOffset() ? Math.max(this.#offsetMs, record.acceptedMs) : record.offsetMs
    if (this.#originMs !== null) this.#originMs += offsetMs - this.#offsetMs
    this.#offsetMs = offsetMs
    this.#record = record
  }

  #onForwardStep(stepMs: number): void {
    const { unacceptedMs } = this
    // If a correction counted as elapsed time, keys would expire early. The opposite mistake only delays them, so any step
    // that is nearer to the offset than to zero counts as a correction.
    let correctedMs = stepMs >= unacceptedMs / 2 ? stepMs : 0
    if (correctedMs >= unacceptedMs - STEP_TOLERANCE_MS) correctedMs = unacceptedMs
    this.#offsetMs -= correctedMs
    this.#unstampedMs += Math.max(0, stepMs - correctedMs)
  }

  #onBackwardStep(stepMs: number): void {
    const undoneMs = Math.min(stepMs, this.#unstampedMs)
    this.#unstampedMs -= undoneMs
    if (stepMs - undoneMs <= STEP_TOLERANCE_MS) return
    const offsetMs = this.#offsetMs + stepMs - undoneMs
    this.#offsetMs = this.decidesOffset() ? offsetMs : Math.min(offsetMs, this.#record.offsetMs)
  }
}
