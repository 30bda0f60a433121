/**
 * Pages by `offset` through an approximate or fused ranking without repeats.
 *
 * Such a ranking changes with its depth: a deeper search finds rows that a shallower one missed. So the pages come from searches of
 * fixed depths, `limit` times a power of two, and a page omits the hits that the shallower searches supplied to earlier pages. The
 * gateway keeps no state, and repeats those searches instead. If the ranking is exact, the result is its plain slice.
 */
import assert from 'node:assert/strict'
import { RESULTS_MAX } from '../../../state/tables/request/read-plans.ts'
import { isResultSizeError } from '../../../state/tables/view/result-size.ts'
import { groupName } from '../../../state/tables/view/search/group-hits.ts'
import type { Hits } from '../../views/view-messages.ts'
import { selectHits } from './reorder-hits.ts'
import type { Batch } from './search-batches.ts'

export type OffsetPage = {
  readonly limit: number
  readonly offset: number
  /** The field whose distinct values `limit` and `offset` count: the grouping field, or else the primary key. */
  readonly countedField: number
}

/** `search` returns the best `depth` hits or groups of each query. It needs the output fields only if `isFinal`. */
export async function readOffsetPage(
  { limit, offset, countedField }: OffsetPage,
  search: (depth: number, isFinal: boolean) => Promise<Hits>,
): Promise<Batch> {
  /** The values on earlier pages, for each query. */
  const returned: Set<unknown>[] = []
  let depth = limit
  for (; depth <= offset; depth *= 2) {
    const hits = await search(depth, false)
    const valueAt = valuesOf(hits, countedField)
    let first = 0
    for (const [query, count] of hits.counts.entries()) {
      const values = returned[query] ?? new Set()
      for (let row = first; row < first + count && values.size < depth; row++) values.add(valueAt(row))
      returned[query] = values
      first += count
    }
  }
  const hits = await search(Math.max(offset + limit, Math.min(depth, RESULTS_MAX)), true).catch(
    (error: unknown) => {
      // Rounding the depth up must not fail a page that fits the result size limit.
      if (isResultSizeError(error) && depth > offset + limit) return search(offset + limit, true)
      throw error
    },
  )
  const valueAt = valuesOf(hits, countedField)
  const page = selectHits(hits, (rows, query) => {
    const values = returned[query] ?? new Set()
    const remaining = rows.filter((row) => !values.has(valueAt(row)))
    const start = offset - values.size
    return [...Map.groupBy(remaining, valueAt).values()].slice(start, start + limit).flat()
  })
  return { hits: page, examined: hits.rows.count }
}

function valuesOf({ rows }: Hits, field: number): (row: number) => unknown {
  const column = rows.columns.get(field) ?? assert.fail('the hits lack the counted field')
  return (row) => groupName(column, row)
}
