/** The last few durations of an operation. They expire, so that an idle node does not report a past problem. */

export type DurationSummary = { readonly samples: number; readonly medianMs: number; readonly maxMs: number }

const SAMPLE_TTL_MS = 300_000

export class RecentDurations {
  readonly #durationsMs: Float64Array
  readonly #timesMs: Float64Array
  #added = 0

  constructor(capacity: number) {
    this.#durationsMs = new Float64Array(capacity)
    this.#timesMs = new Float64Array(capacity)
  }

  add(durationMs: number, nowMs: number): void {
    this.#timesMs[this.#added % this.#timesMs.length] = nowMs
    this.#durationsMs[this.#added % this.#durationsMs.length] = durationMs
    this.#added += 1
  }

  /** Null without a recent sample. Rounded to microseconds. */
  summary(nowMs: number): DurationSummary | null {
    const sorted = this.#durationsMs
      .subarray(0, this.#added)
      .filter((_, index) => nowMs - (this.#timesMs[index] as number) < SAMPLE_TTL_MS)
      .sort()
    const samples = sorted.length
    const at = (index: number): number => Math.round((sorted[index] as number) * 1_000) / 1_000
    return samples === 0 ? null : { samples, medianMs: at(samples >> 1), maxMs: at(samples - 1) }
  }
}
