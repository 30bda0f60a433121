/**
 * Tracks which record each row of a shard came from, by storing the position at which each record's rows end.
 * Rows are only appended, so one position separates the rows up to a record from all later ones.
 */
import assert from 'node:assert/strict'
import { placeOf } from './row-places.ts'

const INITIAL_RECORDS = 64

export class RowOrigins {
  #count = 0
  #sequences = new Float64Array(INITIAL_RECORDS)
  /** The position after each record's last row. */
  #ends = new Float64Array(INITIAL_RECORDS)

  get memoryBytes(): number {
    return this.#sequences.byteLength + this.#ends.byteLength
  }

  /** Registers a record whose rows end before row `end` of a segment. */
  add(sequence: number, segment: number, end: number): void {
    if (this.#count === this.#sequences.length) this.#grow()
    this.#put(this.#count, sequence, placeOf(segment, end))
    this.#count += 1
  }

  /** The position after all rows from records up to `sequence`. */
  endOf(sequence: number): number {
    const records = firstWhere(this.#count, (at) => (this.#sequences[at] as number) > sequence)
    return records === 0 ? 0 : (this.#ends[records - 1] as number)
  }

  /** The first record boundary at or after `place`. One must exist. */
  endFrom(place: number): number {
    const at = firstWhere(this.#count, (one) => (this.#ends[one] as number) >= place)
    assert(at < this.#count, 'no record ends at or after the position')
    return this.#ends[at] as number
  }

  /** Keeps only these rows of a segment, renumbered in the same order. */
  keep(segment: number, rows: Uint32Array): void {
    const from = firstWhere(this.#count, (at) => (this.#ends[at] as number) > placeOf(segment, 0))
    const to = firstWhere(this.#count, (at) => (this.#ends[at] as number) > placeOf(segment + 1, 0))
    let next = from
    let end = 0
    for (let at = from; at < to; at++) {
      const first = end
      const endBefore = endRowOf(this.#ends[at] as number, segment)
      while (end < rows.length && (rows[end] as number) < endBefore) end += 1
      if (end === first) continue
      this.#put(next, this.#sequences[at] as number, placeOf(segment, end))
      next += 1
    }
    assert(end === rows.length, 'every row must belong to a record')
    this.#sequences.copyWithin(next, to, this.#count)
    this.#ends.copyWithin(next, to, this.#count)
    this.#count -= to - next
  }

  #put(at: number, sequence: number, end: number): void {
    this.#sequences[at] = sequence
    this.#ends[at] = end
  }

  #grow(): void {
    const [sequences, ends] = [this.#sequences, this.#ends]
    this.#sequences = new Float64Array(2 * sequences.length)
    this.#sequences.set(sequences)
    this.#ends = new Float64Array(2 * ends.length)
    this.#ends.set(ends)
  }
}

/**
 * Converts an end position to a row number. `rowOf` would be wrong here, because the end of a full segment equals the start
 * of the next.
 */
function endRowOf(end: number, segment: number): number {
  return end - placeOf(segment, 0)
}

/** Binary search for the first index that satisfies a monotonic predicate. Returns `count` if none does. */
function firstWhere(count: number, predicate: (at: number) => boolean): number {
  let [from, to] = [0, count]
  while (from < to) {
    const middle = (from + to) >>> 1
    if (predicate(middle)) to = middle
    else from = middle + 1
  }
  return from
}
