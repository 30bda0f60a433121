/** Limits the cached values that one execution of a query copies, because no lease covers them. Further lookups miss. */
import { PACED_BYTES_MIN } from '../../base/memory-lease.ts'

export class CopyLimit {
  bytes = 0
  hasRefused = false
  readonly #measure: () => number
  #bytesMax: number | null = null

  /** `measure` returns the limit. Only a large read calls it. */
  constructor(measure: () => number) {
    this.#measure = measure
  }

  reset(): void {
    this.bytes = 0
    this.hasRefused = false
    this.#bytesMax = null
  }

  /** Call before a lookup. */
  refuses(): boolean {
    if (this.bytes < PACED_BYTES_MIN) return false
    this.#bytesMax ??= this.#measure()
    this.hasRefused = this.bytes > this.#bytesMax
    return this.hasRefused
  }
}
