/** The library's reads and searches with relations. Each is one call, whatever the number of its tables. */

import type { Action, Call } from '../../../server/tables/call/call.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { hasCompositeKey } from '../../../state/tables/columns/sharding.ts'
import type { Filter } from '../../../state/tables/request/read-plans.ts'
import { checkOptions, invalidArgument } from '../../arguments.ts'
import { type HitLists, toHits } from '../../flat-hits.ts'
import type { RelatedRead, RelatedResult } from '../../related-arguments.ts'
import type { HybridSearchOptions, SearchOptions } from '../../value-types.ts'
import { SEARCH_OPTIONS } from '../reads/plan-search.ts'
import type { ReadToken } from '../reads/read-only-operations.ts'
import { FILTER_OPTIONS } from '../reads/read-options.ts'
import { checkQueries, HYBRID_OPTIONS, searchHybrid, searchMany } from '../reads/search-operations.ts'
import type { ReadClient } from '../service-client.ts'
import { targetsOf } from './related-targets.ts'
import { runRelatedRead } from './run-related-read.ts'

export type SearchMethod = 'search' | 'searchMany' | 'hybridSearch'

export type RelatedOperations = {
  /** With `token`, it reads the snapshot of that read-only transaction. */
  related(name: string, read: RelatedRead, token?: ReadToken): Promise<RelatedResult>
  /**
   * Searches the rows that pass `options` and the tests of `read`. A snapshot cannot search, so it then reads the hits as a `get`
   * with the conditions and the output of `read`. That result omits the hits that have been deleted or no longer match.
   */
  searchRelated(
    name: string,
    method: SearchMethod,
    query: unknown,
    options: SearchOptions | HybridSearchOptions,
    read: RelatedRead,
  ): Promise<readonly [hits: HitLists, rows: RelatedResult]>
}

export function relatedOperations(caller: ReadClient): RelatedOperations {
  return {
    related(name, read, token) {
      const targets = [caller.targetOf('Query', name), ...targetsOf(caller, read)]
      const options = { acceptsEncoded: caller.forwardsReads, token }
      const action: Action<Table, unknown> = (call, table) =>
        runRelatedRead(call, table, targets, read, options)
      return caller.read('Query', name, action, read, read.ids ?? read) as Promise<RelatedResult>
    },
    searchRelated(name, method, query, options, read) {
      const targets = [caller.targetOf('Query', name), ...targetsOf(caller, read)]
      const search = searcherOf(method, query, options)
      const action: Action<Table, readonly [HitLists, RelatedResult]> = async (call, table) => {
        const run = (one: object, acceptsEncoded = false): Promise<RelatedResult> =>
          runRelatedRead(call, table, targets, one as RelatedRead, {
            acceptsEncoded,
          }) as Promise<RelatedResult>
        const { tables, tests } = read
        const { filter } =
          tests === undefined ? {} : await run({ ...conditionOf(options), method: 'filter', tables, tests })
        const hits = await search(
          call,
          table,
          filter && ({ expression: filter.expression, values: new Map(filter.values) } as Filter),
        )
        const ids = toHits(hits[1]).map(({ id, row }) => (hasCompositeKey(table.schema) ? row : id))
        return [hits, await run({ ...read, method: 'get', ids }, caller.forwardsReads)]
      }
      return caller.read(
        method === 'hybridSearch' ? 'HybridSearch' : 'Search',
        name,
        action,
        [query, read],
        options,
        true,
      )
    },
  }
}

function conditionOf(options: object): object {
  return Object.fromEntries(
    Object.entries(options).filter(([name]) => (FILTER_OPTIONS as readonly string[]).includes(name)),
  )
}

/** Checks the options of a search. The returned function runs it, and with `filter` in place of the conditions in its options. */
function searcherOf(
  method: SearchMethod,
  query: unknown,
  options: SearchOptions & HybridSearchOptions,
): (call: Call, table: Table, filter: Filter | undefined) => Promise<HitLists> {
  if (method === 'hybridSearch') {
    checkOptions('hybridSearch()', options as HybridSearchOptions, HYBRID_OPTIONS)
    return async (call, table, filter) => {
      const hits = await searchHybrid(call, table, query as unknown[], options, filter)
      return [[hits[0].length], hits]
    }
  }
  if (method !== 'search' && method !== 'searchMany')
    throw invalidArgument('the method of the search is unknown')
  checkOptions(`${method}()`, options as SearchOptions, SEARCH_OPTIONS)
  const queries = method === 'search' ? [query] : (query as unknown[])
  checkQueries(queries)
  return (call, table, filter) => searchMany(call, table, queries, options, filter)
}
