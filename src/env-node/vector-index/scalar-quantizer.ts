/**
 * Scalar quantisation (SQ8): one signed byte per component, `round((component - centre) * scale)`. All dimensions share the
 * scale, so distances between codes are proportional to distances between vectors.
 *
 *   L2       Each dimension is centred on the middle of its range in a sample.
 *   COSINE   As L2, after normalising: L2 distance ranks unit vectors in the same order as cosine.
 *   IP       Not centred here (see product-space.ts). Each query has its own scale, which does not change the order.
 *
 * Stored little-endian: the scale (f32), the number of clipped vectors (u32), and the centre of each dimension (f32).
 *
 * Failure model: components outside the sampled range are clipped, and close vectors can get equal codes. `fits`, `resolves` and
 * `isReliable` detect when that would cost recall.
 */
import { Buffer } from 'node:buffer'
import { pooledArray } from '../../base/pooled-array.ts'
import type { IndexMetric, IndexShape } from '../../env/nearest-index.ts'

const CODE_MAX = 127
const HEADER_BYTES = 8
/**
 * The minimum dimension for quantisation. Vectors of lower dimension would save little memory, and lie too close together
 * for 8 bits.
 */
const DIMENSION_MIN = 16
/** Widens the sampled range for the vectors that the sample missed. */
const HEADROOM = 1.1
/** A vector counts as clipped if clipping moves it by more than this many code steps. */
const CLIPPED_STEPS = 32
const CLIPPED_SHARE_MAX = 0.005
/** The maximum distance by which clipping may move a query, as a fraction of the distance to its farthest candidate. */
const QUERY_SHIFT_SHARE_MAX = 0.2
/** The standard deviation, in code steps, that rounding two vectors adds to their difference along any direction. */
const ROUNDING_NOISE = Math.sqrt(2 / 12)
/** The maximum rounding error of a score, as a fraction of the gap between a vector and its neighbours. */
const NOISE_SHARE_MAX = 0.02
/** The rounding check needs at least this many candidates, because fewer can have similar scores by chance. */
const COMPARED_CANDIDATES_MIN = 10
/** The inner products of a query's candidates must span this many times their rounding error. */
const PRODUCT_SPAN_MIN = 8
/** The largest error of one operation on 32-bit floats: relative, and absolute for a result that underflows. */
const FLOAT_ERROR = 2 ** -24
const UNDERFLOW_ERROR = 2 ** -149
/** A bound on the operations whose errors add up in a score, beyond one for each component. */
const SCORE_OPERATIONS = 16

export type EncodedQuery = {
  readonly codes: Int8Array
  /** See `CodeDistances`. Only for L2 and COSINE. */
  readonly distanceMaxFor: (score: number) => number
  /** Converts a usearch distance between codes to an approximate score. */
  scoreOf(distance: number): number
  /**
   * False if clipping or rounding errors may have determined which candidates were found. `distances` are their usearch
   * distances in ascending order.
   */
  isReliable(distances: Float32Array): boolean
}

/** How far clipping and then rounding have moved a vector, in code steps. */
type EncodingError = { readonly shift: number; readonly rounding: number }

export function canQuantize({ metric, dimension, count }: IndexShape): boolean {
  return metric !== 'HAMMING' && dimension >= DIMENSION_MIN && count > 0
}

function quantizerBytes(dimension: number): number {
  return HEADER_BYTES + 4 * dimension
}

export class ScalarQuantizer {
  readonly #metric: IndexMetric
  readonly #centres: Float32Array
  readonly #scale: number
  #clippedCount: number
  /** A vector was encoded whose code would displace true neighbours or hide a best match. */
  #hasOutOfRange = false

  private constructor(metric: IndexMetric, centres: Float32Array, scale: number, clippedCount: number) {
    this.#metric = metric
    this.#centres = centres
    this.#scale = scale
    this.#clippedCount = clippedCount
  }

  /** `sample` holds at least one vector. */
  static train({ metric, dimension }: IndexShape, sample: Float32Array): ScalarQuantizer {
    const lows = new Float32Array(dimension).fill(Number.POSITIVE_INFINITY)
    const highs = new Float32Array(dimension).fill(Number.NEGATIVE_INFINITY)
    for (let from = 0; from < sample.length; from += dimension) {
      const vector = sample.subarray(from, from + dimension)
      const factor = factorOf(metric, vector)
      for (let at = 0; at < dimension; at++) {
        const value = (vector[at] as number) * factor
        if (value < (lows[at] as number)) lows[at] = value
        if (value > (highs[at] as number)) highs[at] = value
      }
    }
    const centres = lows.map((low, at) => (metric === 'IP' ? 0 : (low + (highs[at] as number)) / 2))
    const radius = centres.reduce(
      (widest, centre, at) => Math.max(widest, (highs[at] as number) - centre, centre - (lows[at] as number)),
      0,
    )
    return new ScalarQuantizer(metric, centres, scaleFor(radius * HEADROOM), 0)
  }

  /** Null unless `stored` holds a valid quantiser for vectors of this shape. */
  static fromBytes({ metric, dimension }: IndexShape, stored: Uint8Array): ScalarQuantizer | null {
    if (stored.length !== quantizerBytes(dimension)) return null
    const bytes = Buffer.from(stored)
    const centres = Float32Array.from({ length: dimension }, (_, at) =>
      bytes.readFloatLE(HEADER_BYTES + 4 * at),
    )
    const scale = bytes.readFloatLE(0)
    if (scale <= 0 || !Number.isFinite(scale) || !centres.every(Number.isFinite)) return null
    return new ScalarQuantizer(metric, centres, scale, bytes.readUInt32LE(4))
  }

  toBytes(): Uint8Array {
    const bytes = Buffer.alloc(quantizerBytes(this.#centres.length))
    bytes.writeFloatLE(this.#scale, 0)
    bytes.writeUInt32LE(this.#clippedCount, 4)
    for (const [at, centre] of this.#centres.entries()) bytes.writeFloatLE(centre, HEADER_BYTES + 4 * at)
    return bytes
  }

  /** Encodes vectors for storage, and records those that do not fit. */
  encodeRows(vectors: Float32Array): Int8Array {
    const dimension = this.#centres.length
    const codes = new Int8Array(vectors.length)
    for (let from = 0; from < vectors.length; from += dimension) {
      const vector = vectors.subarray(from, from + dimension)
      const factor = factorOf(this.#metric, vector)
      const isClipped = this.#encode(vector, factor, this.#scale, codes, from).shift > CLIPPED_STEPS
      if (isClipped) this.#clippedCount += 1
      // Two cases make the codes unusable. For COSINE, a zero vector would appear to have a cosine of 0.5 with every query. For
      // IP, clipping shortens the longest vectors, which are the best matches.
      this.#hasOutOfRange ||= factor === 0 || (isClipped && this.#metric === 'IP')
    }
    return codes
  }

  encodeQuery(query: Float32Array): EncodedQuery {
    const metric = this.#metric
    const scale = metric === 'IP' ? scaleFor(largestMagnitude(query)) : this.#scale
    const codes = pooledArray(Int8Array, query.length)
    const { shift, rounding } = this.#encode(query, factorOf(metric, query), scale, codes, 0)
    const unit = 1 / (scale * this.#scale)
    return {
      codes,
      distanceMaxFor: (score) => this.#distanceMaxFor(score, rounding),
      scoreOf: (distance) => {
        if (metric === 'IP') return (1 - distance) * unit
        return metric === 'COSINE' ? 1 - (distance * unit) / 2 : distance * unit
      },
      isReliable: (distances) => {
        const farthest = distances.at(-1) ?? 0
        if (metric !== 'IP' && shift > QUERY_SHIFT_SHARE_MAX * Math.sqrt(farthest)) return false
        if (distances.length < COMPARED_CANDIDATES_MIN) return true
        // Require an average distance of one code step per dimension. Below that, rounding error is a large part of the distance.
        if (metric !== 'IP') return farthest >= codes.length
        return farthest - (distances[0] as number) >= PRODUCT_SPAN_MIN * ROUNDING_NOISE * lengthOf(codes)
      },
    }
  }

  /** Whether the trained range suits the `count` vectors that were encoded for the index. */
  fits(count: number): boolean {
    return !this.#hasOutOfRange && this.#clippedCount <= count * CLIPPED_SHARE_MAX
  }

  /** Whether the codes are precise enough to rank the neighbours of `vector`, whose scores span `gap`. */
  resolves(vector: Float32Array, gap: number): boolean {
    const noise = ROUNDING_NOISE / this.#scale
    if (this.#metric === 'IP') return noise * lengthOf(vector) <= NOISE_SHARE_MAX * gap
    const distance = Math.sqrt(this.#metric === 'COSINE' ? 2 * gap : gap)
    return 2 * noise <= NOISE_SHARE_MAX * distance
  }

  /**
   * The largest squared distance between the codes of a query and of a vector whose exact score is `score` or better.
   *
   * Encoding scales both vectors, clips them and rounds them. Clipping never increases a distance. Rounding has moved the query by
   * `queryRounding`, and the other vector by at most half a step in each dimension. By the triangle inequality, the codes are
   * at most these two lengths farther apart than the scaled vectors. The score itself is computed with 32-bit floats, so the bound
   * also allows for their errors.
   */
  #distanceMaxFor(score: number, queryRounding: number): number {
    const dimension = this.#centres.length
    const error = (dimension + SCORE_OPERATIONS) * FLOAT_ERROR
    const squared =
      this.#metric === 'COSINE' ? 2 * (1 - score + error) : score * (1 + error) + dimension * UNDERFLOW_ERROR
    return (Math.sqrt(squared) * this.#scale + queryRounding + Math.sqrt(dimension) / 2) ** 2 * (1 + error)
  }

  /** Writes the code of `vector * factor` at `from`. */
  #encode(
    vector: Float32Array,
    factor: number,
    scale: number,
    codes: Int8Array,
    from: number,
  ): EncodingError {
    const centres = this.#centres
    let clipped = 0
    let rounded = 0
    for (let at = 0; at < vector.length; at++) {
      let value = ((vector[at] as number) * factor - (centres[at] as number)) * scale
      if (Math.abs(value) > CODE_MAX) {
        clipped += (Math.abs(value) - CODE_MAX) ** 2
        value = Math.sign(value) * CODE_MAX
      }
      const code = Math.floor(value + 0.5)
      rounded += (code - value) * (code - value)
      codes[from + at] = code
    }
    return { shift: Math.sqrt(clipped), rounding: Math.sqrt(rounded) }
  }
}

/** The scale that maps `radius` to the largest code, or 1 if an f32 cannot hold it. */
function scaleFor(radius: number): number {
  const scale = Math.fround(CODE_MAX / radius)
  return Number.isFinite(scale) && scale > 0 ? scale : 1
}

/** The factor that normalises a vector for COSINE, or 0 for a zero vector. It is 1 for other metrics. */
function factorOf(metric: IndexMetric, vector: Float32Array): number {
  if (metric !== 'COSINE') return 1
  const length = lengthOf(vector)
  return length === 0 ? 0 : 1 / length
}

function lengthOf(vector: Float32Array | Int8Array): number {
  let squares = 0
  for (let at = 0; at < vector.length; at++) squares += (vector[at] as number) * (vector[at] as number)
  return Math.sqrt(squares)
}

function largestMagnitude(vector: Float32Array): number {
  let largest = 0
  for (let at = 0; at < vector.length; at++) largest = Math.max(largest, Math.abs(vector[at] as number))
  return largest
}
