/**
 * Searches each segment of a shard and merges the hits. The search is exact unless the caller supplies an
 * index that proposes candidates. Even then scores are exact, and rows that the index does not cover yet are
 * scanned.
 */

import assert from 'node:assert/strict'
import { intersect } from '../bitmap.ts'
import type { Column, Rows } from '../column.ts'
import { type Hits, isLargerCloser } from '../distance/metric.ts'
import type { RowOrder } from '../distance/ranking.ts'
import type { Field } from '../schema.ts'
import { chosenBits } from './choice.ts'
import { compareKeys, compareKeysOf } from './key-order.ts'
import { bytesPerRow, checkResultSize } from './result-size.ts'
import { gatherPlaces, placeOf } from './row-places.ts'
import { planSampledSearch } from './search-sampled.ts'
import type { SearchRequest } from './search-segment.ts'
import { type Proposer, type SearchedSegment, searchSegment } from './search-segment.ts'
import { sparseSearcher } from './search-sparse.ts'
import type { Segment } from './segment.ts'

/**
 * The hits of all queries, concatenated. Each query's hits are best first, with ties broken by the lower key.
 */
export type SearchResult = {
  readonly counts: Uint32Array
  readonly scores: Float32Array
  readonly rows: Rows
}

/** Row positions and their scores, best first. */
type Found = { readonly places: Uint32Array; readonly scores: Float32Array }

export function searchSegments(
  segments: readonly Segment[],
  keyField: Field,
  request: SearchRequest,
  proposer: Proposer | null,
): SearchResult {
  const { queries, queryCount } = request
  const keys = segments.map((segment) => keysIn(segment, keyField))
  const searched = segments.map((segment, number): SearchedSegment => {
    const own = keys[number] as Column
    const compareRows: RowOrder = (left, right) => compareKeys(own, left, right)
    return new LazySegment(segment, number, compareRows, request)
  })
  const sampled = searched.map(({ segment, number, compareRows }) =>
    proposer === null || request.allowed !== undefined
      ? null
      : planSampledSearch(segment, number, compareRows, request, proposer),
  )
  const width = queries.length / queryCount
  const searchSparse = request.sparse === undefined ? null : sparseSearcher(searched, request, request.sparse)
  const found: Found[] = []
  const rowBytes = bytesPerRow(segments, [keyField, ...request.fields])
  let total = 0
  for (let query = 0; query < queryCount; query++) {
    const vector = queries.subarray(query * width, (query + 1) * width)
    const hits =
      searchSparse?.(query) ??
      searched.map((one) => sampled[one.number]?.(vector) ?? searchSegment(one, vector, request, proposer))
    const best = merge(hits, keys, request)
    total += best.places.length
    checkResultSize(total, rowBytes)
    found.push(best)
  }
  return resultOf(segments, keyField, found, request)
}

/** Evaluates the filter on first use, because a sampled search does not need the bitmap. */
class LazySegment implements SearchedSegment {
  readonly segment: Segment
  readonly number: number
  readonly compareRows: RowOrder
  readonly #request: SearchRequest
  #allowed: Uint8Array | null | undefined

  constructor(segment: Segment, number: number, compareRows: RowOrder, request: SearchRequest) {
    this.segment = segment
    this.number = number
    this.compareRows = compareRows
    this.#request = request
    this.#allowed = request.allowed?.[number]
  }

  get allowed(): Uint8Array | null {
    if (this.#allowed === undefined) this.#allowed = allowedIn(this.segment, this.#request)
    return this.#allowed
  }
}

function keysIn(segment: Segment, { id }: Field): Column {
  return segment.rowsWith([id]).columns.get(id) ?? assert.fail('the segment lacks the primary key')
}

/** A bitmap of the rows that a search may return; null if it may return all. */
export function allowedIn(segment: Segment, request: SearchRequest): Uint8Array | null {
  const chosen = chosenBits(segment, request)
  const present = segment.vectorsOf(request.field.id)?.present ?? null
  if (present === null || chosen === null) return chosen ?? present
  return intersect(chosen, present, segment.count)
}

function merge(hits: readonly Hits[], keys: readonly Column[], { metric, limit }: SearchRequest): Found {
  const [first] = hits
  if (hits.length === 1 && first !== undefined) return { places: first.rows, scores: first.scores }
  const sign = isLargerCloser(metric) ? -1 : 1
  const all = hits.flatMap(({ rows, scores }, segment) =>
    Array.from(rows, (row, at) => ({ segment, row, score: scores[at] as number })),
  )
  all.sort(
    (left, right) =>
      sign * (left.score - right.score) ||
      compareKeysOf(keys[left.segment] as Column, left.row, keys[right.segment] as Column, right.row),
  )
  const best = all.slice(0, limit)
  return {
    places: Uint32Array.from(best, ({ segment, row }) => placeOf(segment, row)),
    scores: Float32Array.from(best, ({ score }) => score),
  }
}

function resultOf(
  segments: readonly Segment[],
  keyField: Field,
  found: readonly Found[],
  { fields }: SearchRequest,
): SearchResult {
  const total = found.reduce((sum, { places }) => sum + places.length, 0)
  const places = new Uint32Array(total)
  const scores = new Float32Array(total)
  let at = 0
  for (const one of found) {
    places.set(one.places, at)
    scores.set(one.scores, at)
    at += one.places.length
  }
  const counts = Uint32Array.from(found, (one) => one.places.length)
  return {
    counts,
    scores,
    rows: gatherPlaces(segments, [keyField, ...fields.filter(({ id }) => id !== keyField.id)], places),
  }
}
