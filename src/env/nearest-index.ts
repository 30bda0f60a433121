/**
 * Approximate search among the vectors of one sealed segment. An index is a file that is built once and never changed; it
 * holds no truth: when one is damaged, missing or of an older kind, it is built again from the vectors.
 *
 * Everything here blocks its thread, for minutes when it builds, so it runs in workers. Vectors and queries are f32 for all
 * types; bits of binary ones are 0 and 1. Scores are approximate, in Milvus' sense of each metric, and both they and the
 * rows may differ between machines: ask for more rows than are wanted, and rank them by their exact scores.
 */

/** JACCARD has no index: it is scanned. */
export const INDEX_METRICS = ['L2', 'IP', 'COSINE', 'HAMMING'] as const
export type IndexMetric = (typeof INDEX_METRICS)[number]

export type IndexShape = {
  readonly metric: IndexMetric
  readonly dimension: number
  /** Vectors in it: fewer than the segment has rows when some have none. */
  readonly count: number
}

export type IndexSettings = {
  /** Neighbours of a vector in the graph. */
  readonly connectivity: number
  /** Candidates that are looked at for them. */
  readonly expansionAdd: number
  /** How an index without 8-bit codes stores components; the bits of HAMMING stay bits. */
  readonly quantization: 'bf16' | 'f16' | 'f32'
}

/** An index does without codes where 8 bits are too coarse. bf16 has no more significant bits, and f16 overflows. */
export const INDEX_SETTINGS: IndexSettings = { connectivity: 16, expansionAdd: 100, quantization: 'f32' }

export type BuildOptions = {
  readonly base?: IndexBase | null
  readonly settings?: IndexSettings
  /** Stores one byte per component where the metric and dimension allow it. Ignored with a `base`, whose encoding is kept. */
  readonly isQuantized?: boolean
  readonly threads?: number
}

export type VectorBatch = {
  /** The numbers by which a search returns the vectors; each may come once. */
  readonly rows: Uint32Array
  readonly vectors: Float32Array
  /**
   * Not to be added, and only in the first batch. A sample of the base, which checks that it is still searched well, or without a
   * base a sample of all vectors, which trains the quantiser.
   */
  readonly isSample?: boolean
}

/** An index that another one begins with: only what it lacks has to be added. Its rows keep their numbers. */
export type IndexBase = { readonly path: string; readonly shape: IndexShape }

export type BuildReport = {
  readonly sizeBytes: number
  /** Share of a sample of the vectors that a search for themselves finds. */
  readonly selfRecall: number
  /** The 8-bit codes represent these vectors too poorly. The caller should discard the file. */
  readonly isDistorted?: boolean
}

/** Below it the graph has parts that searches do not reach: scan the segment instead. */
export const SELF_RECALL_MIN = 0.99

/** Best first, by the approximate scores. */
export type Candidates = { readonly rows: Uint32Array; readonly scores: Float32Array }

export interface NearestIndexes {
  /**
   * Durable under its name when it returns; when it throws there is none. `batches` of a few thousand vectors keep memory
   * low; a vector with a number that is none is refused (`invalidFormat`). `shape`: with all that is in `base`.
   */
  build(path: string, shape: IndexShape, batches: Iterable<VectorBatch>, options?: BuildOptions): BuildReport
  /** Reads and checks every byte first. Throws a corruption for a file that is damaged or of another shape. */
  open(path: string, shape: IndexShape): NearestIndex
}

export interface NearestIndex {
  /**
   * Examines `expansion` candidates, more for a better recall, and returns the best `limit` of them. Returns none for a query that
   * its codes cannot represent, or whose candidates they cannot order; the caller must scan then.
   */
  search(query: Float32Array, limit: number, expansion: number): Candidates
  /** As `search` for each query, on up to `threads` threads. */
  searchEach?(
    queries: readonly Float32Array[],
    limit: number,
    expansion: number,
    threads: number,
  ): Candidates[]
  /** Lets go of the file. No search may follow. */
  close(): void
}

/** Builds one index at a time on background threads. */
export interface IndexBuilder {
  /** As `NearestIndexes.build`. `next`: called again and again, whenever the last batch is in; null: that was all. */
  build(
    path: string,
    shape: IndexShape,
    next: () => VectorBatch | null,
    base: IndexBase | null,
    isQuantized?: boolean,
  ): Promise<BuildReport>
  /** What is being built is given up. */
  close(): Promise<void>
}
