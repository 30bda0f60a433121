/**
 * BM25 as Milvus and Lucene define it. A query term t adds
 *
 *   ln(1 + (N - df + 0.5) / (df + 0.5)) * tf * (k1 + 1) / (tf + k1 * (1 - b + b * length / averageLength))
 *
 * to a row's score, once for each time it occurs in the query. N, df and averageLength cover the live rows of all shards.
 */
import type { Corpus } from './inverted-index.ts'
import type { TermQuery } from './rank-postings.ts'

export type Bm25Parameters = { readonly k1: number; readonly b: number }

/** Plain data, because it travels between nodes. */
export type TermStatistics = {
  readonly documentCount: number
  readonly tokenCount: number
  readonly documentFrequencies: readonly (readonly [term: string, count: number])[]
}

export function statisticsOf(indexes: readonly Corpus[], terms: Iterable<string>): TermStatistics {
  const sum = (of: (index: Corpus) => number): number =>
    indexes.reduce((total, index) => total + of(index), 0)
  return {
    documentCount: sum(({ documentCount }) => documentCount),
    tokenCount: sum(({ tokenCount }) => tokenCount),
    documentFrequencies: Array.from(terms, (term) => [term, sum((index) => index.documentFrequency(term))]),
  }
}

export function mergeStatistics(parts: readonly TermStatistics[]): TermStatistics {
  const frequencies = new Map<string, number>()
  for (const { documentFrequencies } of parts)
    for (const [term, count] of documentFrequencies)
      frequencies.set(term, (frequencies.get(term) ?? 0) + count)
  return {
    documentCount: parts.reduce((sum, { documentCount }) => sum + documentCount, 0),
    tokenCount: parts.reduce((sum, { tokenCount }) => sum + tokenCount, 0),
    documentFrequencies: [...frequencies],
  }
}

/** Returns a function from the term frequencies of a query to its weighted terms. */
export function bm25Weigher(
  { k1, b }: Bm25Parameters,
  { documentCount, tokenCount, documentFrequencies }: TermStatistics,
): (query: ReadonlyMap<string, number>) => TermQuery {
  const frequencies = new Map(documentFrequencies)
  // Statistics can be empty although rows match, if those were written after the statistics were read.
  const averageLength = tokenCount === 0 ? 1 : tokenCount / documentCount
  const saturation = { base: k1 * (1 - b), perToken: (k1 * b) / averageLength }
  return (query) => {
    const terms = Array.from(query, ([term, repeats]) => {
      const frequency = frequencies.get(term) ?? 0
      const idf = Math.log(1 + (documentCount - frequency + 0.5) / (frequency + 0.5))
      return { term, weight: repeats * idf * (k1 + 1) }
    })
    return { terms: terms.toSorted((left, right) => right.weight - left.weight), saturation }
  }
}
