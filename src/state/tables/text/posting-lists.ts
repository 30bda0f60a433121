/**
 * The posting lists of all terms of one index. A list occupies a block whose capacity is a power of two, and moves to a block of
 * twice the size when it is full. Vacated blocks are reused. Blocks are cut from slabs, so that growth never copies the whole index.
 */
import { withCapacity } from './with-capacity.ts'

/** Ascending document numbers (document-rows.ts) and the term's weight in each. Valid until the next `add`. */
export type Postings = { readonly rows: Uint32Array; readonly weights: Float32Array }

const NO_BLOCK = 0xffff_ffff
/** A binary search costs about as much as scanning this many postings. */
export const PROBE_COST = 8
/** A block's address is its slab's number and its offset. The largest slab holds a posting for every row of a segment. */
const OFFSET_BITS = 20
const OFFSET_MASK = 2 ** OFFSET_BITS - 1
const SLAB_POSTINGS_MIN = 16

export class PostingLists {
  readonly #slabs: Postings[] = []
  #capacity = 0
  #starts = new Uint32Array(0)
  #lengths = new Uint32Array(0)
  /**
   * The head of the free list for each block capacity, indexed by log2 of the capacity. The first row slot of a free block
   * links to the next free block.
   */
  readonly #vacant = new Uint32Array(OFFSET_BITS + 1).fill(NO_BLOCK)

  get memoryBytes(): number {
    return 2 * (this.#capacity * Uint32Array.BYTES_PER_ELEMENT + this.#starts.byteLength)
  }

  of(term: number): Postings {
    const block = this.#starts[term] as number
    const { rows, weights } = this.#slabOf(block)
    const start = block & OFFSET_MASK
    const end = start + (this.#lengths[term] as number)
    return { rows: rows.subarray(start, end), weights: weights.subarray(start, end) }
  }

  /** Documents come in ascending order. Weights for the same document and term add up. */
  add(term: number, document: number, weight: number): void {
    if (term >= this.#starts.length) this.#addTerm(term)
    const length = this.#lengths[term] as number
    let block = this.#starts[term] as number
    const last = (block & OFFSET_MASK) + length - 1
    if (length > 0 && this.#slabOf(block).rows[last] === document) {
      const { weights } = this.#slabOf(block)
      weights[last] = (weights[last] as number) + weight
      return
    }
    if ((length & (length - 1)) === 0) block = this.#enlarge(term, length, length + 1)
    const { rows, weights } = this.#slabOf(block)
    rows[(block & OFFSET_MASK) + length] = document
    weights[(block & OFFSET_MASK) + length] = weight
    this.#lengths[term] = length + 1
  }

  /** Adds at least one posting. Throws unless the documents follow all that the term has, which a malformed file may violate. */
  append(term: number, { rows, weights }: Postings): void {
    if (term >= this.#starts.length) this.#addTerm(term)
    const length = this.#lengths[term] as number
    if (length > 0 && (this.of(term).rows[length - 1] as number) >= (rows[0] as number))
      throw new RangeError('the postings of a term are out of order')
    const total = length + rows.length
    if (length === 0 || sizeClassOf(total) > sizeClassOf(length)) this.#enlarge(term, length, total)
    const block = this.#starts[term] as number
    this.#slabOf(block).rows.set(rows, (block & OFFSET_MASK) + length)
    this.#slabOf(block).weights.set(weights, (block & OFFSET_MASK) + length)
    this.#lengths[term] = total
  }

  /** Removes the term's postings from `document` on, and vacates the part of its block that the rest does not need. */
  truncate(term: number, document: number): void {
    const { rows } = this.of(term)
    const length = lowerBound(rows, document)
    if (length === rows.length) return
    const block = this.#starts[term] as number
    this.#lengths[term] = length
    if (length === 0) return this.#vacate(block, sizeClassOf(rows.length))
    for (let sizeClass = sizeClassOf(length); sizeClass < sizeClassOf(rows.length); sizeClass++)
      this.#vacate(block + 2 ** sizeClass, sizeClass)
  }

  #addTerm(term: number): void {
    this.#starts = withCapacity(this.#starts, term + 1)
    this.#lengths = withCapacity(this.#lengths, term + 1)
  }

  #slabOf(block: number): Postings {
    return this.#slabs[block >>> OFFSET_BITS] as Postings
  }

  #enlarge(term: number, length: number, capacity: number): number {
    const block = this.#allocate(sizeClassOf(capacity))
    if (length > 0) {
      const { rows, weights } = this.of(term)
      this.#slabOf(block).rows.set(rows, block & OFFSET_MASK)
      this.#slabOf(block).weights.set(weights, block & OFFSET_MASK)
      this.#vacate(this.#starts[term] as number, sizeClassOf(length))
    }
    this.#starts[term] = block
    return block
  }

  /** Splits the smallest vacant block that is large enough. */
  #allocate(sizeClass: number): number {
    let found = sizeClass
    while (this.#vacant[found] === NO_BLOCK) found += 1
    if (found > OFFSET_BITS) found = this.#addSlab(sizeClass)
    const block = this.#vacant[found] as number
    this.#vacant[found] = this.#slabOf(block).rows[block & OFFSET_MASK] as number
    while (found-- > sizeClass) this.#vacate(block + 2 ** found, found)
    return block
  }

  /** Returns the size class of the new slab, which is vacant. */
  #addSlab(sizeClassMin: number): number {
    const wanted = Math.floor(Math.log2(Math.max(SLAB_POSTINGS_MIN, this.#capacity / 2)))
    const sizeClass = Math.max(sizeClassMin, Math.min(wanted, OFFSET_BITS))
    const length = 2 ** sizeClass
    this.#slabs.push({ rows: new Uint32Array(length), weights: new Float32Array(length) })
    this.#capacity += length
    this.#vacate((this.#slabs.length - 1) * 2 ** OFFSET_BITS, sizeClass)
    return sizeClass
  }

  #vacate(block: number, sizeClass: number): void {
    this.#slabOf(block).rows[block & OFFSET_MASK] = this.#vacant[sizeClass] as number
    this.#vacant[sizeClass] = block
  }
}

/** The log2 of the capacity of the block for a list that is not empty. */
function sizeClassOf(length: number): number {
  return 32 - Math.clz32(length - 1)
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
  for (let at = 0, next = 0; at < rows.length && next < wanted.length;) {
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
