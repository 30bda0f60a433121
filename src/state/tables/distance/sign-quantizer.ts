/**
 * One-bit quantisation with an error bound, after RaBitQ (Gao and Long, SIGMOD 2024). A row's code is the signs of its residual
 * (the row minus a centre) after a fixed random rotation. From the code, the kernel computes
 *
 *   bound = constant + weight × term − scale × ⟨signs, rotated query⟩ − deviation × margin
 *
 * where `term`, `scale` and `deviation` belong to the row. With high probability, this is a lower bound of the row's distance: its
 * score for L2, and its negated score otherwise. The probability holds for any centre; a poor one only loosens the bounds.
 *
 * A group of 16 rows stores byte 0 of each code, then byte 1 and so on, followed by 16 terms, 16 scales and 16 deviations as f32.
 */
import type { Metric } from './metric.ts'
import { QUERY_BYTES_MAX, type Region, WIDE_ADDRESS } from './region.ts'

export const GROUP_ROWS = 16
/** The largest entry of a lookup table. The kernel adds four entries in 8 bits. */
const LEVEL_MAX = 63
/** The kernel adds one entry per four dimensions in 16 bits. */
export const CODE_DIMENSION_MAX = 4_096
/** The margin in standard deviations. A row that ties with the last hit is missed with a probability of 1%, and nearer rows less often. */
const MARGIN_DEVIATIONS = 2.33
/** The variance that rounding the lookup tables adds, relative to the squared lengths. */
const TABLE_VARIANCE = 0.002
/** Allowances for rounding and underflow in f32, which matter when the estimate itself has no error. */
const ROUNDING_SHARE = 1e-5
const UNDERFLOW = 1e-36
/** The centre ignores vectors that are this many times as long as the median. */
const OUTLIER_FACTOR = 8

export type CodeQuery = {
  /** For every four dimensions, the quantised product with each of the 16 combinations of signs. */
  readonly tables: Uint8Array
  /** `step` × the sum of a code's table entries + `offset` is its product with the rotated query. */
  readonly factors: readonly [constant: number, weight: number, step: number, offset: number, margin: number]
}

export function groupBytesOf(dimension: number): number {
  return GROUP_ROWS * (bitsOf(dimension) / 8 + 3 * Float32Array.BYTES_PER_ELEMENT)
}

function bitsOf(dimension: number): number {
  return Math.ceil(dimension / 16) * 16
}

export class SignQuantizer {
  /** The size of a group without its factors. */
  readonly codeBytes: number
  readonly #metric: Metric
  readonly #bits: number
  /** log2(bits) stages mix each component into all others. Three such rounds approximate a uniformly random rotation. */
  readonly #stages: number
  readonly #centre: Float32Array
  readonly #centreSquares: number
  readonly #residual: Float32Array

  constructor(metric: Metric, dimension: number, sample: readonly Float32Array[]) {
    this.#metric = metric
    this.#bits = bitsOf(dimension)
    this.codeBytes = (GROUP_ROWS * this.#bits) / 8
    this.#stages = 2 * Math.ceil(1.5 * Math.log2(this.#bits))
    this.#residual = new Float32Array(dimension)
    this.#centre = this.#centreOf(sample)
    this.#centreSquares = product(this.#centre, this.#centre)
  }

  /** Writes the group of these 16 concatenated vectors. */
  encode(vectors: Float32Array, region: Region, address: number): void {
    const [bits, dimension, { bytes }] = [this.#bits, this.#centre.length, region]
    const factors = new Float32Array(bytes.buffer, address + this.codeBytes, 3 * GROUP_ROWS)
    for (let row = 0; row < GROUP_ROWS; row++) {
      const vector = vectors.subarray(row * dimension, (row + 1) * dimension)
      const { direction, length } = this.#rotateResidual(vector, 1, region)
      let sum = 0
      for (let first = 0; first < bits; first += 8) {
        let signs = 0
        for (let bit = 0; bit < 8; bit++) {
          const value = direction[first + bit] as number
          signs |= Number(value > 0) << bit
          sum += Math.abs(value)
        }
        bytes[address + (first >>> 3) * GROUP_ROWS + row] = signs
      }
      sum ||= 1
      factors[row] =
        this.#metric === 'L2' ? length ** 2 * (1 - ROUNDING_SHARE) : product(this.#residual, this.#centre)
      factors[GROUP_ROWS + row] = length / sum
      factors[2 * GROUP_ROWS + row] = length * Math.sqrt((bits / sum ** 2 - 1 + TABLE_VARIANCE) / (bits - 1))
    }
  }

  prepare(query: Float32Array, region: Region): CodeQuery {
    const isL2 = this.#metric === 'L2'
    const factor = this.#factorOf(query)
    const along = factor * product(query, this.#centre)
    // A row's term gives its exact product with any multiple of the centre, so only the rest of the query is estimated.
    const multiple = isL2 ? 1 : along / (this.#centreSquares || 1)
    const { direction, length } = this.#rotateResidual(query, multiple, region)
    const { tables, step, offset } = lookupTables(direction)
    const scale = isL2 ? 2 * length : length
    const rounding = isL2 ? 0 : ROUNDING_SHARE * factor * Math.sqrt(product(query, query))
    const constant = isL2
      ? length ** 2 * (1 - ROUNDING_SHARE)
      : -along - rounding * Math.sqrt(this.#centreSquares)
    const margin = MARGIN_DEVIATIONS * scale + rounding * Math.sqrt(this.#bits)
    return {
      tables,
      factors: [constant - UNDERFLOW, isL2 ? 1 : -multiple, scale * step, scale * offset, margin],
    }
  }

  /** Omits zero vectors, which also stand for null values. */
  #centreOf(sample: readonly Float32Array[]): Float32Array {
    const measured = sample
      .map((vector) => ({ vector, length: Math.sqrt(product(vector, vector)) }))
      .filter(({ length }) => length > 0 && Number.isFinite(length))
      .sort((left, right) => left.length - right.length)
    const lengthMax = OUTLIER_FACTOR * (measured[measured.length >>> 1]?.length ?? 0)
    const typical = measured.filter(({ length }) => length <= lengthMax)
    const sums = new Float64Array(this.#residual.length)
    for (const { vector } of typical) {
      const weight = this.#factorOf(vector) / typical.length
      for (let at = 0; at < sums.length; at++)
        sums[at] = (sums[at] as number) + weight * (vector[at] as number)
    }
    return new Float32Array(sums)
  }

  /** A cosine is the inner product of normalised vectors. */
  #factorOf(vector: Float32Array): number {
    return this.#metric === 'COSINE' ? 1 / Math.sqrt(product(vector, vector) || 1) : 1
  }

  /** Subtracts a multiple of the centre. `direction` is a unit or zero vector in the region's scratch area. */
  #rotateResidual(
    vector: Float32Array,
    multiple: number,
    { bytes, kernel }: Region,
  ): { readonly direction: Float32Array; readonly length: number } {
    const [centre, residual, factor] = [this.#centre, this.#residual, this.#factorOf(vector)]
    for (let at = 0; at < centre.length; at++)
      residual[at] = factor * (vector[at] as number) - multiple * (centre[at] as number)
    const length = Math.sqrt(product(residual, residual))
    const scale = 2 ** (-this.#stages / 2) / (length || 1)
    const direction = new Float32Array(bytes.buffer, WIDE_ADDRESS, this.#bits).fill(0, centre.length)
    for (let at = 0; at < centre.length; at++) direction[at] = scale * (residual[at] as number)
    kernel.rotate(WIDE_ADDRESS, WIDE_ADDRESS + QUERY_BYTES_MAX / 2, direction.byteLength, this.#stages)
    return { direction, length }
  }
}

/** Opposite signs round in opposite directions around the middle level, so the rounding is unbiased. */
function lookupTables(direction: Float32Array): { tables: Uint8Array; step: number; offset: number } {
  let largest = 0
  for (let first = 0; first < direction.length; first += 4) {
    let sum = 0
    for (let at = first; at < first + 4; at++) sum += Math.abs(direction[at] as number)
    largest = Math.max(largest, sum)
  }
  const step = (2 * largest) / LEVEL_MAX
  const tables = new Uint8Array(4 * direction.length)
  for (let first = 0; first < direction.length; first += 4)
    for (let signs = 0; signs < 8; signs++) {
      let sum = 0
      for (let bit = 0; bit < 4; bit++)
        sum += (2 * ((signs >>> bit) & 1) - 1) * (direction[first + bit] as number)
      const level = Math.floor((sum + largest) / step + 0.5)
      tables[4 * first + signs] = level
      tables[4 * first + 15 - signs] = LEVEL_MAX - level
    }
  return { tables, step, offset: (-largest * direction.length) / 4 }
}

function product(left: Float32Array, right: Float32Array): number {
  let sum = 0
  for (let at = 0; at < left.length; at++) sum += (left[at] as number) * (right[at] as number)
  return sum
}
