/** Prepares sparse vector and BM25 searches, which run on the segments' inverted indexes and are always exact. */
import assert from 'node:assert/strict'
import type { Hits } from '../distance/metric.ts'
import type { Field } from '../schema.ts'
import { analyzerOf } from '../text/analyzer.ts'
import { bm25Weigher, statisticsOf, type TermStatistics } from '../text/bm25.ts'
import {
  bytesAt,
  forEachDimension,
  type InvertedIndex,
  type TextColumn,
  textAt,
} from '../text/inverted-index.ts'
import { type QueryTerm, rankPostings, type TermQuery } from '../text/rank-postings.ts'
import type { SearchedSegment, SearchRequest, SparseSearch } from './search-segment.ts'
import type { Segment } from './segment.ts'

type SparseQueries = Pick<SearchRequest, 'queries'> & { readonly sparse: SparseSearch }

/** Returns a function that finds the hits of one query in each segment. */
export function sparseSearcher(
  searched: readonly SearchedSegment[],
  request: SearchRequest,
  sparse: SparseSearch,
): (query: number) => readonly Hits[] {
  const { limit, bounds, checkCancelled } = request
  const segments = searched.map(({ segment }) => segment)
  const indexes = indexesOf(segments, sparse.bm25?.input ?? request.field)
  const queryAt = termQueries(columnOf({ queries: request.queries, sparse }), sparse.bm25, indexes)
  return (number) => {
    const query = queryAt(number)
    return searched.map(({ allowed, compareRows }, at) =>
      rankPostings(indexes[at] as InvertedIndex, query, {
        limit,
        bounds,
        allowed,
        compareRows,
        checkCancelled,
      }),
    )
  }
}

/** This shard's share of the statistics that the queries of a BM25 search need. */
export function shardStatistics(segments: readonly Segment[], request: SparseQueries): TermStatistics {
  const { input } = request.sparse.bm25 ?? assert.fail('only BM25 has statistics')
  const analyzer = analyzerOf(input.analyzerParams ?? '')
  const queries = columnOf(request)
  const terms = new Set<string>()
  for (let query = 0; query < queries.length; query++)
    analyzer.forEachTerm(textAt(queries, query), (term) => terms.add(term))
  return statisticsOf(indexesOf(segments, input), terms)
}

function termQueries(
  queries: TextColumn,
  bm25: SparseSearch['bm25'],
  indexes: readonly InvertedIndex[],
): (query: number) => TermQuery {
  if (bm25 === null)
    return (query) => {
      const terms: QueryTerm[] = []
      forEachDimension(bytesAt(queries, query), (term, weight) => terms.push({ term, weight }))
      return { terms, saturation: null }
    }
  const analyzer = analyzerOf(bm25.input.analyzerParams ?? '')
  const applyWeight = bm25.statistics === null ? null : bm25Weigher(bm25, bm25.statistics)
  return (query) => {
    const frequencies = analyzer.frequencies(textAt(queries, query))
    return (applyWeight ?? bm25Weigher(bm25, statisticsOf(indexes, frequencies.keys())))(frequencies)
  }
}

function indexesOf(segments: readonly Segment[], { id, name }: Field): readonly InvertedIndex[] {
  return segments.map(({ indexes }) => indexes.get(id) ?? assert.fail(`field ${name} has no inverted index`))
}

function columnOf({ queries, sparse: { offsets } }: SparseQueries): TextColumn {
  const length = offsets.length - 1
  return { kind: 'texts', length, validity: null, offsets: Int32Array.from(offsets), values: queries }
}
