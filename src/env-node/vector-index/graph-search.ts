/** Searches a stored graph through either implementation: it encodes the queries, and converts the distances to scores. */
import assert from 'node:assert/strict'
import { pooledArray } from '../../base/pooled-array.ts'
import {
  type Candidates,
  type IndexShape,
  type NearestIndex,
  NO_CANDIDATES,
  type Shortlist,
} from '../../env/nearest-index.ts'
import type { EncodedQuery, ScalarQuantizer } from './scalar-quantizer.ts'

/** A query as 8-bit codes if the graph has codes, and otherwise as floats. */
export type GraphQuery = Float32Array | Int8Array

/** Labels with usearch's distances, in ascending order. */
export type Neighbours = { readonly labels: Uint32Array; readonly distances: Float32Array }

/** usearch, or the native kernels. `wanted` is positive and at most the number of vectors. */
export type StoredGraph = {
  readonly connectivity: number
  /** Walks the graph for each query, on up to `threads` threads. */
  walk(queries: readonly GraphQuery[], wanted: number, threads: number): readonly Neighbours[]
  /** Compares the query with the vector of each label. Returns none unless the graph's labels are consecutive from 0. */
  scan?(query: GraphQuery, wanted: number, labels: Uint32Array): Neighbours
  close(): void
}

/** A scan keeps this many labels for each hit, plus a surplus, so that the last of them is clearly not a hit. */
const SCANNED_PER_HIT = 4
const SCANNED_SURPLUS = 24
/** A clipped vector seems nearer than it is, so a scan returns at least this many labels for each hit. */
const RETURNED_PER_HIT_MIN = 2

export function searchesOf(
  graph: StoredGraph,
  { metric, dimension, count }: IndexShape,
  quantizer: ScalarQuantizer | null,
): Required<Pick<NearestIndex, 'connectivity' | 'search' | 'searchEach' | 'searchAmong' | 'close'>> {
  let isOpen = true
  const isSimilarity = metric === 'IP' || metric === 'COSINE'
  const encode = (query: Float32Array): EncodedQuery | null => {
    assert(isOpen, 'the index is closed')
    assert.equal(query.length, dimension)
    return quantizer?.encodeQuery(query) ?? null
  }
  const candidatesOf = (
    { labels, distances }: Neighbours,
    encoded: EncodedQuery | null,
    limit: number,
  ): Candidates => {
    if (encoded?.isReliable(distances) === false) return NO_CANDIDATES
    const length = Math.min(limit, labels.length)
    const [rows, scores] = [pooledArray(Uint32Array, length), pooledArray(Float32Array, length)]
    for (let at = 0; at < length; at++) {
      const distance = distances[at] as number
      rows[at] = labels[at] as number
      scores[at] = encoded?.scoreOf(distance) ?? (isSimilarity ? 1 - distance : distance)
    }
    return { rows, scores }
  }
  const searchEach: NonNullable<NearestIndex['searchEach']> = (queries, limit, expansion, threads) => {
    assert(limit > 0 && expansion > 0)
    const encodings = queries.map(encode)
    if (count === 0 || queries.length === 0) return queries.map(() => NO_CANDIDATES)
    const entries = queries.map((query, at) => encodings[at]?.codes ?? query)
    const wanted = Math.min(count, Math.max(limit, expansion))
    return graph
      .walk(entries, wanted, Math.min(threads, queries.length))
      .map((found, at) => candidatesOf(found, encodings[at] ?? null, limit))
  }
  return {
    connectivity: graph.connectivity,
    search: (query, limit, expansion) => searchEach([query], limit, expansion, 1)[0] as Candidates,
    searchEach,
    searchAmong: (query, limit, labels) => {
      const encoded = metric === 'IP' ? null : encode(query)
      return encoded && scanCodes(graph, encoded, limit, labels)
    },
    close: () => {
      isOpen = false
      graph.close()
    },
  }
}

/** See `NearestIndex.searchAmong`. */
function scanCodes(
  graph: StoredGraph,
  query: EncodedQuery,
  limit: number,
  among: Uint32Array,
): Shortlist | null {
  if (graph.scan === undefined || query.isClipped) return null
  const wanted = SCANNED_PER_HIT * limit + SCANNED_SURPLUS
  if (among.length <= wanted) return { labels: among, boundary: null }
  const { labels, distances } = graph.scan(query.codes, wanted, among)
  if (labels.length < wanted) return null
  const lastHit = distances[limit - 1] as number
  const cutoff = lastHit + query.roundingMarginAt(lastHit)
  const end = distances.findIndex((distance) => distance > cutoff)
  if (end === -1) return null
  const length = Math.max(end, RETURNED_PER_HIT_MIN * limit)
  const omitted = distances[length] as number
  // The boundary is the best exact score that an omitted vector can have. `roundingMarginAt` allows for the quantization errors
  // of two approximate distances. The caller compares the boundary with exact scores, so half of that margin is enough.
  return {
    labels: labels.slice(0, length),
    boundary: query.scoreOf(omitted - query.roundingMarginAt(omitted) / 2),
  }
}
