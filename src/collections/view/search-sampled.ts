/**
 * Filtered search that tests only a sample of the segment and the candidates of its index, instead of every row. The cost of a
 * search then does not grow with the segment, even if its filter is never repeated.
 *
 * Failure model: the sample only determines how many candidates are requested from the index. If too few candidates pass,
 * the caller evaluates the filter on all rows.
 */
import { hasValue } from '../column.ts'
import type { Hits } from '../distance/metric.ts'
import type { RowOrder } from '../distance/ranking.ts'
import { type Proposer, proposalSize, rescoredCount, type SearchRequest, scanCost } from './search-segment.ts'
import type { Segment, SegmentSnapshot } from './segment.ts'
import type { ShardRead } from './shard-read.ts'

const SAMPLE_ROWS = 512
/** The minimum segment size, in rows per query, for a sampled search. Below it, evaluating the filter on every row costs less. */
const ROWS_PER_QUERY_MIN = 32_768
/**
 * The maximum share of rows that the index does not cover yet. A sampled search tests these one by one, which pays off only
 * while they are few.
 */
const UNINDEXED_SHARE_MAX = 1 / 16
/**
 * The cost of evaluating a simple filter on one row, as the number of vector components that a scan compares in the same
 * time.
 */
const FILTER_ROW_COST = 5
/**
 * The sampling stride. Multiples of the golden ratio are evenly distributed and do not align with periodic patterns in the
 * data.
 */
const SAMPLE_STEP = (Math.sqrt(5) - 1) / 2

/** Returns null if the search must evaluate the filter on all rows. */
export type SampledSearch = (vector: Uint8Array) => Hits | null

/** Whether a search of this segment first tries sampling instead of evaluating the filter on every row. */
export function isSampled(
  segment: Segment,
  { filter, partitions, bounds, queryCount }: SearchRequest,
): boolean {
  if (bounds !== null || segment.count < ROWS_PER_QUERY_MIN * queryCount) return false
  return filter === null ? partitions !== null : segment.prefersSelecting(filter)
}

/** Null: evaluating the filter on all rows is estimated to cost less. */
export function planSampledSearch(
  read: ShardRead,
  number: number,
  compareRows: RowOrder,
  request: SearchRequest,
  proposer: Proposer,
): SampledSearch | null {
  const { field, metric, limit, filter } = request
  const { segment, count } = read.snapshots[number] as SegmentSnapshot
  const vectors = segment.vectorsOf(field.id)
  if (vectors === null || count === 0 || !isSampled(segment, request)) return null
  if (filter !== null) segment.countUse(filter)
  const { table, present } = vectors
  const allowedOf = (rows: Uint32Array): Uint32Array => {
    read.trace.rowsExamined += rows.length
    return read.select(number, present === null ? rows : rows.filter((row) => hasValue(present, row)), false)
  }
  const share = allowedOf(sampleOf(count)).length / SAMPLE_ROWS
  if (share === 0) return null
  const size = Math.ceil(proposalSize(request, share))
  const fullCost = scanCost(segment, share * count, field) + FILTER_ROW_COST * count
  if (proposer.costOf(size, field.dimension) > fullCost) return null
  return (vector) => {
    const proposal = proposer.propose(number, field, metric, vector, size)
    if (proposal === null || proposal.covered < count * (1 - UNINDEXED_SHARE_MAX)) return null
    const { rows: proposed, covered, skipped = new Uint32Array() } = proposal
    const candidates = allowedOf(proposed).subarray(0, rescoredCount(request))
    if (candidates.length < limit) return null
    if (covered === count && skipped.length === 0)
      return table.nearestAmong(candidates, metric, vector, limit, null, compareRows)
    const rows = new Uint32Array(candidates.length + skipped.length + count - covered)
    rows.set(candidates)
    rows.set(skipped, candidates.length)
    for (let row = covered; row < count; row++) rows[rows.length - count + row] = row
    return table.nearestAmong(allowedOf(rows), metric, vector, limit, null, compareRows)
  }
}

function sampleOf(count: number): Uint32Array {
  const rows = new Uint32Array(SAMPLE_ROWS)
  for (let at = 0; at < SAMPLE_ROWS; at++) {
    const turns = at * SAMPLE_STEP
    rows[at] = (turns - Math.floor(turns)) * count
  }
  return rows
}
