/**
 * Adapts an inner-product graph to its vectors. The graph links each vector to those with which it has the largest products,
 * which fails in two cases:
 *
 *   - The vectors have similar directions but different lengths, so they all link to the longest. That suits only queries in
 *     the same direction. The index returns no candidates for other queries, and the caller falls back to a scan.
 *   - The vectors share a large offset, so they all link to the same few. The index then stores them centred, and appends
 *     components that give them equal lengths. A query is 0 in those, so all its products change by one constant and keep
 *     their order.
 *
 * Stored as little-endian f32: the kind (0 neither, 1 and 2 the cases above), the bound, and the axis.
 */
import {
  type Candidates,
  type IndexShape,
  type NearestIndex,
  NO_CANDIDATES,
} from '../../env/nearest-index.ts'

const Kind = { plain: 0, oneSided: 1, centred: 2 } as const

/** The vectors count as having similar directions if their mean pairwise cosine exceeds this. */
const MEAN_COSINE_MIN = 0.25
/** Lengths are unequal if their 95th and 5th percentiles differ by this factor. */
const LENGTH_RATIO_MIN = 1.5
const CENTRED_LENGTH_RATIO_MIN = 2
/**
 * The graph answers a query only if its cosine with the mean direction is at least this fraction of the vectors' 5th
 * percentile cosine.
 */
const COSINE_SHARE_MIN = 0.8
/** The mean counts as a shared offset if its squared length exceeds this fraction of the vectors' mean squared length. */
const OFFSET_SHARE_MIN = 0.8
/**
 * The number of components appended to equalise lengths. A single one would be much larger than the others, and would widen
 * the range of the 8-bit codes.
 */
const APPENDED_COMPONENTS = 16

export class ProductSpace {
  readonly #kind: number
  /**
   * For `oneSided`, the minimum product of a normalised query with the axis for the graph to answer it. For `centred`, the
   * common squared length.
   */
  readonly #bound: number
  /** One-sided: the mean of the normalised vectors. Centred: the mean of the vectors. */
  readonly #axis: Float32Array

  private constructor(kind: number, bound: number, axis: Float32Array) {
    this.#kind = kind
    this.#bound = Math.fround(bound)
    this.#axis = axis
  }

  /** `sample` holds at least one vector. */
  static train(dimension: number, sample: Float32Array): ProductSpace {
    const vectors = Array.from({ length: sample.length / dimension }, (_, row) =>
      sample.subarray(row * dimension, (row + 1) * dimension),
    )
    const units = vectors.flatMap((vector) => {
      const length = lengthOf(vector)
      return length === 0 ? [] : [vector.map((value) => value / length)]
    })
    const direction = meanOf(units, dimension)
    if (
      spreadOf(vectors.map(lengthOf)) > LENGTH_RATIO_MIN &&
      product(direction, direction) > MEAN_COSINE_MIN
    ) {
      const cosine = percentile(
        units.map((unit) => product(unit, direction)),
        0.05,
      )
      return new ProductSpace(Kind.oneSided, COSINE_SHARE_MIN * cosine, direction)
    }
    const mean = meanOf(vectors, dimension)
    if (product(mean, mean) * vectors.length <= OFFSET_SHARE_MIN * product(sample, sample))
      return new ProductSpace(Kind.plain, 0, mean)
    const lengths = vectors.map((vector) => lengthOf(vector.map((value, at) => value - (mean[at] as number))))
    // Lengthening very short vectors would gather them in one dense cluster, so vectors of unequal length are only centred.
    const common = spreadOf(lengths) > CENTRED_LENGTH_RATIO_MIN ? 0 : percentile(lengths, 1) ** 2
    return new ProductSpace(Kind.centred, Number.isFinite(Math.fround(common)) ? common : 0, mean)
  }

  /** Null unless `bytes` hold a valid product space for vectors of this shape. */
  static fromBytes({ metric, dimension }: IndexShape, bytes: Uint8Array): ProductSpace | null {
    if (metric !== 'IP' || bytes.length !== 4 * (2 + dimension)) return null
    const stored = new Float32Array(bytes.slice().buffer)
    const kind = Object.values(Kind).find((one) => one === stored[0])
    if (kind === undefined || !stored.every(Number.isFinite)) return null
    return new ProductSpace(kind, stored[1] as number, stored.subarray(2))
  }

  toBytes(): Uint8Array {
    return new Uint8Array(Float32Array.from([this.#kind, this.#bound, ...this.#axis]).buffer)
  }

  /** The dimension of the graph's entries. */
  get dimension(): number {
    return this.#axis.length + (this.#kind === Kind.centred ? APPENDED_COMPONENTS : 0)
  }

  /** Centres the vectors and pads them to the common length. A vector that already exceeds that length is padded with zeros. */
  transformRows(vectors: Float32Array): Float32Array {
    if (this.#kind !== Kind.centred) return vectors
    const [mean, dimension] = [this.#axis, this.dimension]
    const entries = new Float32Array((vectors.length / mean.length) * dimension)
    for (let from = 0, to = 0; from < vectors.length; from += mean.length, to += dimension) {
      const entry = entries.subarray(to, to + dimension)
      for (let at = 0; at < mean.length; at++)
        entry[at] = (vectors[from + at] as number) - (mean[at] as number)
      const missing = Math.max(0, this.#bound - product(entry, entry))
      entry.fill(Math.sqrt(missing / APPENDED_COMPONENTS), mean.length)
    }
    return entries
  }

  /** Wraps an index of the transformed vectors, so that it can be searched like an index of the original vectors. */
  wrap(graph: Required<NearestIndex>): NearestIndex {
    if (this.#kind === Kind.plain) return graph
    return {
      ...graph,
      search: (query, limit, expansion) =>
        this.#accepts(query)
          ? this.#restore(graph.search(this.#pad(query), limit, expansion), query)
          : NO_CANDIDATES,
      searchEach: (queries, limit, expansion, threads) => {
        const accepted = queries.filter((query) => this.#accepts(query))
        const found = graph.searchEach(
          accepted.map((query) => this.#pad(query)),
          limit,
          expansion,
          threads,
        )
        return queries.map((query) =>
          accepted.includes(query) ? this.#restore(found.shift() as Candidates, query) : NO_CANDIDATES,
        )
      },
    }
  }

  #accepts(query: Float32Array): boolean {
    return this.#kind !== Kind.oneSided || product(query, this.#axis) >= this.#bound * lengthOf(query)
  }

  #pad(query: Float32Array): Float32Array {
    const padded = new Float32Array(this.dimension)
    padded.set(query)
    return padded
  }

  #restore({ rows, scores }: Candidates, query: Float32Array): Candidates {
    const shift = this.#kind === Kind.centred ? product(query, this.#axis) : 0
    return { rows, scores: scores.map((score) => score + shift) }
  }
}

function meanOf(vectors: readonly Float32Array[], dimension: number): Float32Array {
  const sums = new Float64Array(dimension)
  for (const vector of vectors)
    for (let at = 0; at < dimension; at++) sums[at] = (sums[at] as number) + (vector[at] as number)
  return Float32Array.from(sums, (sum) => sum / Math.max(1, vectors.length))
}

function spreadOf(lengths: readonly number[]): number {
  return percentile(lengths, 0.95) / percentile(lengths, 0.05)
}

function percentile(values: readonly number[], share: number): number {
  return Float64Array.from(values).sort()[Math.round(share * (values.length - 1))] as number
}

function lengthOf(vector: Float32Array): number {
  return Math.sqrt(product(vector, vector))
}

export function product(left: Float32Array, right: Float32Array): number {
  let sum = 0
  for (let at = 0; at < left.length; at++) sum += (left[at] as number) * (right[at] as number)
  return sum
}
