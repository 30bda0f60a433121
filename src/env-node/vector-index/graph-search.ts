/** Searches a stored graph through either implementation: it encodes the queries, and converts the distances to scores. */
import assert from 'node:assert/strict'
import { pooledArray } from '../../base/pooled-array.ts'
import {
  type Candidates,
  type IndexShape,
  type NearestIndex,
  NO_CANDIDATES,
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
  /** The query's distance to the vector of each label, of which there is at least one. Null unless the graph's labels are consecutive from 0. */
  compare?(query: GraphQuery, labels: Uint32Array): Float32Array | null
  close(): void
}

export function searchesOf(
  graph: StoredGraph,
  { metric, dimension, count }: IndexShape,
  quantizer: ScalarQuantizer | null,
): Required<Pick<NearestIndex, 'connectivity' | 'search' | 'searchEach' | 'compareCodes' | 'close'>> {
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
    compareCodes: (query, labels) => {
      const encoded = metric === 'IP' || labels.length === 0 ? null : encode(query)
      const distances = encoded && graph.compare?.(encoded.codes, labels)
      return encoded && distances ? { distances, distanceMaxFor: encoded.distanceMaxFor } : null
    },
    close: () => {
      isOpen = false
      graph.close()
    },
  }
}
