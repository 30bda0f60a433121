/**
 * The posting lists of all terms of one index, in two shared arrays. A list occupies a block whose capacity is a power of
 * two, and moves to a block of twice the size when it is full. Vacated blocks are reused.
 */
import { withCapacity } from './with-capacity.ts'

/** Ascending row numbers and the term's weight in each. Valid until the next `add`. */
export type Postings = { readonly rows: Uint32Array; readonly weights: Float32Array }

const NO_BLOCK = -1
/** A binary search costs about as much as scanning this many postings. */
export const PROBE_COST = 8

export class PostingLists {
  #rows = new Uint32Array(0)
  #weights = new Float32Array(0)
  #used = 0
  #starts = new Uint32Array(0)
  #lengths = new Uint32Array(0)
  /**
   * The head of the free list for each block capacity, indexed by log2 of the capacity. The first row slot of a free block
   * links to the next free block.
   */
  readonly #vacant = new Int32Array(32).fill(NO_BLOCK)

  get memoryBytes(): number {
    return 2 * (this.#rows.byteLength + this.#starts.byteLength)
  }

  of(term: number): Postings {
    const start = this.#starts[term] as number
    const end = start + (this.#lengths[term] as number)
    return { rows: this.#rows.subarray(start, end), weights: this.#weights.subarray(start, end) }
  }

  /** Rows come in ascending order. Weights for the same row and term add up. */
  add(term: number, row: number, weight: number): void {
    if (term >= this.#starts.length) {
      this.#starts = withCapacity(this.#starts, term + 1)
      this.#lengths = withCapacity(this.#lengths, term + 1)
    }
    const length = this.#lengths[term] as number
    const last = (this.#starts[term] as number) + length - 1
    if (length > 0 && this.#rows[last] === row) {
      this.#weights[last] = (this.#weights[last] as number) + weight
      return
    }
    if ((length & (length - 1)) === 0) this.#enlarge(term, length)
    const at = (this.#starts[term] as number) + length
    this.#rows[at] = row
    this.#weights[at] = weight
    this.#lengths[term] = length + 1
  }

  #enlarge(term: number, length: number): void {
    const sizeClass = 32 - Math.clz32(length)
    const from = this.#starts[term] as number
    const to = this.#allocate(sizeClass)
    this.#starts[term] = to
    if (length === 0) return
    this.#rows.copyWithin(to, from, from + length)
    this.#weights.copyWithin(to, from, from + length)
    this.#rows[from] = this.#vacant[sizeClass - 1] as number
    this.#vacant[sizeClass - 1] = from
  }

  #allocate(sizeClass: number): number {
    const vacant = this.#vacant[sizeClass] as number
    if (vacant !== NO_BLOCK) {
      this.#vacant[sizeClass] = this.#rows[vacant] as number
      return vacant
    }
    const start = this.#used
    this.#used += 2 ** sizeClass
    this.#rows = withCapacity(this.#rows, this.#used)
    this.#weights = withCapacity(this.#weights, this.#used)
    return start
  }
}

/** The postings of the rows below `rowCount`. */
export function postingsBelow(postings: Postings, rowCount: number): Postings {
  const { rows, weights } = postings
  return (rows.at(-1) ?? -1) < rowCount
    ? postings
    : { rows: rows.subarray(0, lowerBound(rows, rowCount)), weights }
}

/** The postings of the ascending `wanted` rows. The cost follows the shorter of the two lists. */
export function postingsAmong({ rows, weights }: Postings, wanted: Uint32Array): Postings {
  const kept = new Uint32Array(Math.min(rows.length, wanted.length))
  const keptWeights = new Float32Array(kept.length)
  let count = 0
  for (let at = 0, next = 0; at < rows.length && next < wanted.length; ) {
    const [row, other] = [rows[at] as number, wanted[next] as number]
    if (row < other) at = lowerBound(rows, other, at + 1, Math.min(rows.length, at + other - row))
    else if (other < row)
      next = lowerBound(wanted, row, next + 1, Math.min(wanted.length, next + row - other))
    else {
      kept[count] = row
      keptWeights[count++] = weights[at++] as number
      next += 1
    }
  }
  return { rows: kept.subarray(0, count), weights: keptWeights }
}

/** The first index in [from, to) at which `rows` holds `row` or a higher one, or else `to`. */
export function lowerBound(rows: Uint32Array, row: number, from = 0, to: number = rows.length): number {
  let low = from
  let high = to
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((rows[middle] as number) < row) low = middle + 1
    else high = middle
  }
  return low
}
