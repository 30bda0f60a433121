/**
 * A sliding-window counter: a ring of buckets, one per slice of the period. Old counts expire a bucket at a
 * time, so the total covers the period and up to one more slice.
 */
import assert from 'node:assert/strict'

export class RecentCount {
  readonly #slices: Float64Array
  readonly #sliceMs: number
  #current = 0
  #sum = 0

  constructor(periodMs: number, slices: number) {
    assert(slices >= 1 && periodMs >= slices)
    this.#slices = new Float64Array(slices + 1)
    this.#sliceMs = periodMs / slices
  }

  add(nowMs: number, count = 1): void {
    this.#forget(nowMs)
    const at = this.#current % this.#slices.length
    this.#slices[at] = (this.#slices[at] as number) + count
    this.#sum += count
  }

  read(nowMs: number): number {
    this.#forget(nowMs)
    return this.#sum
  }

  #forget(nowMs: number): void {
    const now = Math.floor(nowMs / this.#sliceMs)
    const { length } = this.#slices
    for (let slice = Math.max(this.#current + 1, now - length + 1); slice <= now; slice++) {
      const at = slice % length
      this.#sum -= this.#slices[at] as number
      this.#slices[at] = 0
    }
    this.#current = Math.max(this.#current, now)
  }
}
