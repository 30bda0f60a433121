/**
 * Tracks which record each row of a shard came from, by storing the position at which each record's rows end.
 * Rows are only appended, so one position separates the rows up to a record from all later ones.
 */
import assert from 'node:assert/strict'
import { placeOf } from './row-places.ts'

const INITIAL_RECORDS = 64
const MULTIPLIER_A = 0x2c1b3c6d
const MULTIPLIER_B = 0x5bd1b365
const LOW_BITS = 0xffff_ffffn

export class RowOrigins {
  #count = 0
  #sequences = new Float64Array(INITIAL_RECORDS)
  #times = new BigUint64Array(INITIAL_RECORDS)
  /** The position after each record's last row. */
  #ends = new Float64Array(INITIAL_RECORDS)

  get memoryBytes(): number {
    return this.#sequences.byteLength + this.#times.byteLength + this.#ends.byteLength
  }

  /** Registers a record whose rows end before row `end` of a segment. */
  add(sequence: number, time: bigint, segment: number, end: number): void {
    if (this.#count === this.#sequences.length) this.#grow()
    this.#put(this.#count, sequence, time, placeOf(segment, end))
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
      this.#put(next, this.#sequences[at] as number, this.#times[at] as bigint, placeOf(segment, end))
      next += 1
    }
    assert(end === rows.length, 'every row must belong to a record')
    this.#sequences.copyWithin(next, to, this.#count)
    this.#times.copyWithin(next, to, this.#count)
    this.#ends.copyWithin(next, to, this.#count)
    this.#count -= to - next
  }

  /**
   * Identifies the first `rows` rows of a segment. Equal fingerprints mean the same records, and therefore
   * the same rows. Null if no record ends at that row.
   */
  fingerprintOf(segment: number, rows: number): string | null {
    const end = placeOf(segment, rows)
    const at = firstWhere(this.#count, (one) => (this.#ends[one] as number) >= end)
    if (rows === 0 || at === this.#count || this.#ends[at] !== end) return null
    const start = placeOf(segment, 0)
    let [a, b] = [0, 0]
    for (let record = firstWhere(at, (one) => (this.#ends[one] as number) > start); record <= at; record++)
      for (const word of this.#wordsOf(record, start)) {
        a = Math.imul(a ^ word, MULTIPLIER_A)
        a ^= a >>> 15
        b = Math.imul(b ^ word, MULTIPLIER_B)
        b ^= b >>> 13
      }
    return [a, b].map((word) => (word >>> 0).toString(16).padStart(8, '0')).join('')
  }

  /** What a fingerprint hashes of a record, whose segment begins at position `start`. */
  #wordsOf(at: number, start: number): readonly number[] {
    // Hash the previous sequence too: a merge can move rows in from earlier records and drop equally many, which leaves the row
    // count unchanged.
    const before = this.#sequences[at - 1] ?? 0
    const [sequence, time] = [this.#sequences[at] as number, this.#times[at] as bigint]
    const rows = (this.#ends[at] as number) - Math.max(start, this.#ends[at - 1] ?? 0)
    const [low, high] = [Number(time & LOW_BITS), Number(time >> 32n)]
    return [before, before / 2 ** 32, sequence, sequence / 2 ** 32, low, high, rows]
  }

  #put(at: number, sequence: number, time: bigint, end: number): void {
    this.#sequences[at] = sequence
    this.#times[at] = time
    this.#ends[at] = end
  }

  #grow(): void {
    const [sequences, times, ends] = [this.#sequences, this.#times, this.#ends]
    this.#sequences = new Float64Array(2 * sequences.length)
    this.#sequences.set(sequences)
    this.#times = new BigUint64Array(2 * times.length)
    this.#times.set(times)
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
