/** A low-resource threshold with hysteresis: a shortage begins below the limit and ends at one and a half times the limit. */
import type { StorageError } from '../../base/errors/errors.ts'

const RESUME_FACTOR = 1.5

export class LowWatermark {
  readonly #makeError: (free: number, needed: number) => StorageError
  #shortage: StorageError | null = null

  /** `needed` is the amount at which the shortage ends. */
  constructor(makeError: (free: number, needed: number) => StorageError) {
    this.#makeError = makeError
  }

  /** The error for the current shortage, with the amounts from the latest update. Null if there is no shortage. */
  get shortage(): StorageError | null {
    return this.#shortage
  }

  update(free: number, limit: number): void {
    const needed = limit * RESUME_FACTOR
    const isShort = free < (this.#shortage === null ? limit : needed)
    this.#shortage = isShort ? this.#makeError(free, needed) : null
  }
}
