/**
 * Finds the nearest rows of one segment, by an exact scan or through an index, whichever is estimated to cost less.
 *
 * An index ignores filters. It proposes the nearest of all rows, so the allowed rows among them are the nearest allowed rows. A
 * selective filter therefore needs a larger proposal, while it makes the scan cheaper. The estimates depend only on the request and
 * the rows, never on a clock, so the choice is deterministic.
 */

import { countBits } from '../bitmap.ts'
import type { Bounds, Hits, Metric } from '../distance/metric.ts'
import { isLargerCloser } from '../distance/metric.ts'
import type { RowOrder } from '../distance/ranking.ts'
import type { VectorTable } from '../distance/vector-table.ts'
import type { Field } from '../schema.ts'
import type { Bm25Parameters, TermStatistics } from '../text/bm25.ts'
import type { Choice } from './choice.ts'
import type { Segment } from './segment.ts'

export type SearchRequest = Choice & {
  readonly field: Field
  readonly metric: Metric
  /** Concatenated, as in a vector column. */
  readonly queries: Uint8Array
  readonly queryCount: number
  /** Present if the field is sparse. */
  readonly sparse?: SparseSearch | undefined
  /** Hits per query. */
  readonly limit: number
  /** The number of candidates that an index examines. More candidates improve recall. */
  readonly expansion: number
  readonly bounds: Bounds | null
  /** The output fields. */
  readonly fields: readonly Field[]
  /** `allowedIn` for each segment, if it has already been evaluated. */
  readonly allowed?: readonly (Uint8Array | null)[] | undefined
}

/** The additional parameters of a search on a sparse field. Plain data, because it is sent between nodes. */
export type SparseSearch = {
  /** Query i is the request's `queries` from `offsets[i]` to `offsets[i + 1]`: a sparse vector, or UTF-8 for BM25. */
  readonly offsets: readonly number[]
  readonly bm25: Bm25Search | null
}

type Bm25Search = Bm25Parameters & {
  /** The text field that is searched. */
  readonly input: Field
  /** Statistics of the whole collection; null if it has only this shard. */
  readonly statistics: TermStatistics | null
}

/** An index's candidates for a query, drawn from the first `covered` rows of the segment. */
export type Proposal = { readonly rows: Uint32Array; readonly covered: number }

export type Proposer = {
  /** The cost of proposing and rescoring `count` rows, as the number of vector components that a scan compares in the same time. */
  readonly costOf: (count: number, dimension: number) => number
  /** Null: the segment has no index for such a search. */
  propose(segment: number, field: Field, metric: Metric, vector: Uint8Array, count: number): Proposal | null
  /** As `propose` for each vector, on up to `threads` threads. Null or absent: call `propose` instead. */
  proposeEach?(
    segment: number,
    field: Field,
    metric: Metric,
    vectors: readonly Uint8Array[],
    count: number,
    threads: number,
  ): readonly Proposal[] | null
}

/** The arguments of a call of `Proposer.propose`. */
export type Lookup = {
  readonly segment: number
  readonly field: Field
  readonly metric: Metric
  readonly vector: Uint8Array
  readonly count: number
}

/** Candidates per unit of `expansion`. The surplus makes up for the sparse graph and for the order that quantisation disturbs. */
const CANDIDATE_FACTOR = 2
/** Under a filter, a proposal should contain this many allowed rows per hit, and this many more per unit of `expansion`. */
const ALLOWED_PER_HIT = 2
const ALLOWED_PER_EXPANSION = 1 / 8
/** What a scan spends on a row besides comparing it, in vector components. */
const ROW_COST = 20

const NOTHING: Hits = { rows: new Uint32Array(0), scores: new Float32Array(0) }

export type SearchedSegment = {
  readonly segment: Segment
  readonly number: number
  /** Rows that may be returned; null: all. */
  readonly allowed: Uint8Array | null
  /** Breaks ties between equal scores: the lower primary key comes first. */
  readonly compareRows: RowOrder
}

export function searchSegment(
  searched: SearchedSegment,
  vector: Uint8Array,
  request: SearchRequest,
  proposer: Proposer | null,
): Hits {
  request.checkCancelled?.()
  const { segment, allowed, compareRows } = searched
  const { field, metric, limit, bounds } = request
  const table = segment.vectorsOf(field.id)?.table
  if (table === undefined) return NOTHING
  // A range search can match any number of rows, so it always scans.
  const indexed =
    bounds !== null || proposer === null ? null : searchIndex(table, searched, vector, request, proposer)
  if (indexed === null) return table.nearest(metric, vector, limit, allowed, bounds, compareRows)
  const { near, covered } = indexed
  if (covered === segment.count) return near
  const late = table.nearest(metric, vector, limit, allowed, null, compareRows, covered)
  return mergeTwo(near, late, metric, limit, compareRows)
}

/** The nearest of the first `covered` rows. Null: there is no index, or a scan costs less than finding enough allowed rows in it. */
function searchIndex(
  table: VectorTable,
  { segment, number, allowed, compareRows }: SearchedSegment,
  vector: Uint8Array,
  request: SearchRequest,
  proposer: Proposer,
): { readonly near: Hits; readonly covered: number } | null {
  const { field, metric, limit } = request
  let { size, budget } = planLookup(segment, allowed, request)
  for (;;) {
    const count = Math.ceil(size)
    budget -= proposer.costOf(count, field.dimension)
    const proposal = budget < 0 ? null : proposer.propose(number, field, metric, vector, count)
    if (proposal === null) return null
    const { rows, covered } = proposal
    // The last candidates only widen the walk through the graph, and rescoring them rarely changes the hits.
    const best =
      allowed === null ? rows.subarray(0, Math.max(request.expansion, ALLOWED_PER_HIT * limit)) : rows
    const near = table.nearestAmong(best, metric, vector, limit, allowed, compareRows)
    if (near.rows.length >= Math.min(limit, covered)) return { near, covered }
    if (rows.length < count) return null
    // Allowed rows are rarer near this query than in the segment. At least doubles the size, since fewer than `limit` were found.
    size *= allowedWanted(request) / Math.max(near.rows.length, 0.5)
  }
}

/** The candidates of the first lookup, and the cost that all lookups share, so that a search costs at most two scans. */
function planLookup(
  segment: Segment,
  allowed: Uint8Array | null,
  request: SearchRequest,
): { readonly size: number; readonly budget: number } {
  const allowedCount = allowed === null ? segment.count : countBits(allowed, segment.count)
  if (allowedCount === 0) return { size: 0, budget: -1 }
  return {
    size: proposalSize(request, allowedCount / segment.count),
    budget: scanCost(allowedCount, request.field),
  }
}

/** The candidates to ask for when `share` of the rows are allowed. */
export function proposalSize(request: SearchRequest, share: number): number {
  const unfiltered = CANDIDATE_FACTOR * Math.max(request.expansion, request.limit)
  // The second term is the expected number of rejected rows among those that contain enough allowed ones.
  return unfiltered + allowedWanted(request) * (1 / share - 1)
}

function allowedWanted({ limit, expansion }: SearchRequest): number {
  return ALLOWED_PER_HIT * limit + ALLOWED_PER_EXPANSION * expansion
}

/** In the unit of `Proposer.costOf`. */
export function scanCost(rows: number, { dimension }: Field): number {
  return rows * (dimension + ROW_COST)
}

/** The index lookups with which `searchSegment` will begin, one for each query. None if it will scan. */
export function firstLookups(
  { segment, number, allowed }: Omit<SearchedSegment, 'compareRows'>,
  request: SearchRequest,
  proposer: Proposer,
): Lookup[] {
  const { field, metric, queries, queryCount } = request
  const { size, budget } = planLookup(segment, allowed, request)
  const count = Math.ceil(size)
  if (budget < proposer.costOf(count, field.dimension)) return []
  const width = queries.length / queryCount
  return Array.from({ length: queryCount }, (_, query) => {
    const vector = queries.subarray(query * width, (query + 1) * width)
    return { segment: number, field, metric, vector, count }
  })
}

function mergeTwo(left: Hits, right: Hits, metric: Metric, limit: number, compareRows: RowOrder): Hits {
  const length = Math.min(limit, left.rows.length + right.rows.length)
  const rows = new Uint32Array(length)
  const scores = new Float32Array(length)
  const sign = isLargerCloser(metric) ? -1 : 1
  const isFirst = (one: number, other: number): boolean => {
    const [near, late] = [sign * (left.scores[one] as number), sign * (right.scores[other] as number)]
    if (near !== late) return near < late
    return compareRows(left.rows[one] as number, right.rows[other] as number) < 0
  }
  for (let at = 0, one = 0, other = 0; at < length; at++) {
    const isLeft = other === right.rows.length || (one < left.rows.length && isFirst(one, other))
    const from = isLeft ? left : right
    const next = isLeft ? one++ : other++
    rows[at] = from.rows[next] as number
    scores[at] = from.scores[next] as number
  }
  return { rows, scores }
}
