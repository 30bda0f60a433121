/**
 * Caches decoded search parameters, as a database caches prepared statements. An application repeats a few parameter sets, and
 * only the query vectors and the filter change between its searches.
 *
 * Failure model: only valid parameters are cached, so a request fails exactly as it does in `decodeSearch`. A schema change
 * creates a new schema object, which starts with an empty cache.
 */
import type { Schema } from '../vector/schema.ts'
import { decodeFilter, withTimeZone } from './filter.ts'
import {
  decodeQueries,
  decodeSearch,
  type SearchRequest,
  type SearchRequestMessage,
  type VectorSearch,
} from './search-request.ts'

const PLANS_PER_SCHEMA_MAX = 16
const KEY_CHARS_MAX = 1_024
/** Replaces the inputs of a cached plan, which can be megabytes. */
const NO_INPUTS: Pick<VectorSearch, 'queries' | 'filter'> = {
  queries: {
    kind: 'keys',
    column: { kind: 'longs', length: 0, validity: null, values: new BigInt64Array() },
  },
  filter: { expression: '', values: new Map() },
}

const plansBySchema = new WeakMap<Schema, Map<string, SearchRequest>>()

/** Returns what `decodeSearch` returns. */
export function planSearch(schema: Schema, message: SearchRequestMessage, timeZone: string): SearchRequest {
  const key = keyOf(message, timeZone)
  if (key === null) return decodeSearch(schema, message, timeZone)
  const cached = plansBySchema.get(schema)?.get(key)
  if (cached === undefined) return remember(schema, key, decodeSearch(schema, message, timeZone))
  const { search, output } = cached
  const queries = decodeQueries(schema, search.field, message)
  const filter = decodeFilter(message.dsl, message.expr_template_values)
  return {
    ...cached,
    search: { ...search, queries, filter: withTimeZone(filter, output.time?.zone ?? timeZone) },
  }
}

/** Covers every field that `decodeSearch` reads, except the queries and the filter. Null: the plan is not cached. */
function keyOf(message: SearchRequestMessage, timeZone: string): string | null {
  if ((message.function_score ?? null) !== null) return null
  const key = JSON.stringify([
    message.search_params,
    message.output_fields,
    message.partition_names,
    message.consistency_level,
    message.use_default_consistency,
    timeZone,
  ])
  return key.length <= KEY_CHARS_MAX ? key : null
}

function remember(schema: Schema, key: string, plan: SearchRequest): SearchRequest {
  const plans = plansBySchema.get(schema) ?? new Map<string, SearchRequest>()
  if (plans.size === PLANS_PER_SCHEMA_MAX) plans.clear()
  plansBySchema.set(schema, plans.set(key, { ...plan, search: { ...plan.search, ...NO_INPUTS } }))
  return plan
}
