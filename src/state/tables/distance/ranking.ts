/**
 * Selects the best `limit` of many scores, using a heap with the worst on top, so that most scores are
 * rejected by one comparison.
 *
 * Ties are broken by the caller's row order, not by arrival, so the best ten are always a prefix of the best
 * twenty. NaN scores are never selected.
 */
import assert from 'node:assert/strict'
import { type Bounds, type Hits, isLargerCloser, type Metric } from './metric.ts'

/** Negative if the left row comes first. */
export type RowOrder = (left: number, right: number) => number

const BY_NUMBER: RowOrder = (left, right) => left - right

export class Ranking {
  readonly #limit: number
  /** Converts between a score and a key for which smaller is better. */
  readonly #sign: 1 | -1
  readonly #keys: Float32Array
  readonly #rows: Uint32Array
  readonly #compareRows: RowOrder
  /** Keys below this are outside the near bound of a range search. */
  readonly #keyMin: number
  /** Keys must be smaller than this, or equal once the heap is full. NaN accepts any key. */
  #keyEnd: number
  #size = 0

  /** `count` is an upper bound on the rows that will be offered. */
  constructor(
    metric: Metric,
    limit: number,
    count: number,
    bounds: Bounds | null,
    compareRows: RowOrder = BY_NUMBER,
  ) {
    assert(Number.isSafeInteger(limit) && limit > 0, `not a limit: ${limit}`)
    this.#limit = Math.min(limit, count)
    this.#compareRows = compareRows
    this.#sign = isLargerCloser(metric) ? -1 : 1
    this.#keys = new Float32Array(this.#limit)
    this.#rows = new Uint32Array(this.#limit)
    // Scores are f32, so round the bounds too: a bound taken from a score must compare equal to it.
    const radius = bounds?.radius ?? null
    this.#keyEnd = radius === null ? Number.NaN : this.#sign * Math.fround(radius)
    const rangeFilter = bounds?.rangeFilter ?? null
    this.#keyMin = rangeFilter === null ? Number.NEGATIVE_INFINITY : this.#sign * Math.fround(rangeFilter)
  }

  /** A row beyond this distance cannot become a hit. A distance is the score, negated if larger scores are closer. */
  get distanceMax(): number {
    return Number.isNaN(this.#keyEnd) ? Number.POSITIVE_INFINITY : this.#keyEnd
  }

  /** `scores[i]` belongs to row `first + i`, or to row `first + picks[i]` if `picks` is set. */
  offer(scores: Float32Array, count: number, first: number, picks: Uint32Array | null): void {
    const sign = this.#sign
    let keyEnd = this.#keyEnd
    for (let index = 0; index < count; index++) {
      const key = sign * (scores[index] as number)
      if (key > keyEnd || (key === keyEnd && this.#size < this.#limit)) continue
      this.#take(key, first + (picks === null ? index : (picks[index] as number)))
      keyEnd = this.#keyEnd
    }
  }

  /** Returns the hits, best first, and empties the ranking. */
  finish(): Hits {
    const rows = new Uint32Array(this.#size)
    const scores = new Float32Array(this.#size)
    while (this.#size > 0) {
      const last = --this.#size
      rows[last] = this.#rows[0] as number
      scores[last] = this.#sign * (this.#keys[0] as number)
      this.#siftDown(this.#keys[last] as number, this.#rows[last] as number)
    }
    return { rows, scores }
  }

  #take(key: number, row: number): void {
    if (!(key >= this.#keyMin)) return
    if (this.#size < this.#limit) {
      this.#siftUp(key, row)
      if (this.#size === this.#limit) this.#keyEnd = this.#keys[0] as number
    } else if (!this.#isWorse(key, row, 0)) {
      this.#siftDown(key, row)
      this.#keyEnd = this.#keys[0] as number
    }
  }

  #siftUp(key: number, row: number): void {
    let at = this.#size++
    while (at > 0) {
      const parent = (at - 1) >>> 1
      if (!this.#isWorse(key, row, parent)) break
      this.#move(parent, at)
      at = parent
    }
    this.#keys[at] = key
    this.#rows[at] = row
  }

  /** Replaces the worst row with this one and restores the heap order. */
  #siftDown(key: number, row: number): void {
    let at = 0
    for (;;) {
      let child = 2 * at + 1
      if (child >= this.#size) break
      if (
        child + 1 < this.#size &&
        this.#isWorse(this.#keys[child + 1] as number, this.#rows[child + 1] as number, child)
      )
        child++
      if (this.#isWorse(key, row, child)) break
      this.#move(child, at)
      at = child
    }
    this.#keys[at] = key
    this.#rows[at] = row
  }

  #isWorse(key: number, row: number, than: number): boolean {
    const other = this.#keys[than] as number
    return key > other || (key === other && this.#compareRows(row, this.#rows[than] as number) > 0)
  }

  #move(from: number, to: number): void {
    this.#keys[to] = this.#keys[from] as number
    this.#rows[to] = this.#rows[from] as number
  }
}
