/** Searches for the library: by dense vector, sparse vector or text, and several of these fused. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Column } from '../../../collections/column.ts'
import { resolveOutputFields } from '../../../collections/request/output-fields.ts'
import { timeZoneOf } from '../../../collections/request/property-values.ts'
import {
  ConsistencyLevel,
  type HybridSearchRequest,
  QUERY_TEXTS_BYTES_MAX,
  RRF_K_DEFAULT,
  type SearchInputs,
  type SearchPlan,
  type VectorSearch,
  withTimeZone,
} from '../../../collections/request/read-plans.ts'
import {
  type Field,
  isDenseVector,
  isVector,
  primaryKeyOf,
  type Schema,
} from '../../../collections/schema.ts'
import { idFieldOf } from '../../../collections/sharding.ts'
import { storedValues } from '../../../collections/values/stored-values.ts'
import { readOffsetPage } from '../../../server/collections/search/offset-pages.ts'
import { searchCollection } from '../../../server/collections/search/prepared-searches.ts'
import { type Found, runHybridSearch } from '../../../server/collections/search/run-search.ts'
import type { Action, Call } from '../../../server/collections/service/call.ts'
import { explainRead } from '../../../server/collections/service/explain-read.ts'
import { queryRows } from '../../../server/collections/service/query-rows.ts'
import type { Hits } from '../../../server/collections/view-messages.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../../arguments.ts'
import type { FlatHits } from '../../flat-hits.ts'
import { HoldfastError } from '../../holdfast-error.ts'
import { packRows } from '../../packed-rows.ts'
import type { ExplainOptions } from '../../schema-types.ts'
import type { Explanation, HybridSearchOptions, Id, QueryOptions, SearchOptions } from '../../value-types.ts'
import { encodeVector } from '../row-encoding.ts'
import { visibleOutput, visiblePlan } from '../row-keys.ts'
import type { ReadClient } from '../service-client.ts'
import { countOption, filterOf, numberOption, offsetOf, outputOf, QUERY_OPTIONS } from './read-options.ts'
import { ORDERED_QUERY_OPTIONS, planQuery } from './row-reads.ts'

const SEARCH_LIMIT = 10
const ALL_FIELDS = ['*']
const CANDIDATES_MIN = 50
const SEARCH_OPTIONS = [...QUERY_OPTIONS, 'vectorField', 'ef'] as const

export type SearchOperations = {
  search(name: string, query: unknown, options: SearchOptions, mayPack?: boolean): Promise<FlatHits>
  hybridSearch(name: string, queries: readonly unknown[], options: HybridSearchOptions): Promise<FlatHits>
  explain(name: string, options: ExplainOptions): Promise<Explanation>
}

export function searchOperations(caller: ReadClient): SearchOperations {
  return {
    search(name, query, options, mayPack) {
      checkOptions('search()', options, SEARCH_OPTIONS)
      const read: Action<Collection, FlatHits> = async (call, collection) => {
        const { hits, prepared } = await search(call, collection, query, options)
        return flatten(collection, prepared.plan, hits, mayPack)
      }
      return caller.read('Search', name, read, undefined, options)
    },
    hybridSearch(name, queries, options) {
      checkOptions('hybridSearch()', options, [...QUERY_OPTIONS, 'vectorFields', 'weights', 'candidates'])
      const read: Action<Collection, FlatHits> = async (call, collection) => {
        const plan = planHybridSearch(collection, queries, options)
        if (plan.offset === 0) return flatten(collection, plan, await runHybridSearch(call, collection, plan))
        const page = { ...plan, countedField: primaryKeyOf(collection.schema).id }
        const { hits } = await readOffsetPage(page, (limit, isFinal) => {
          const best = { ...options, limit, offset: 0, ...(isFinal ? {} : { fields: [] }) }
          return runHybridSearch(call, collection, planHybridSearch(collection, queries, best))
        })
        return flatten(collection, plan, hits)
      }
      return caller.read('HybridSearch', name, read, undefined, options)
    },
    explain(name, options) {
      const isSearch = isPlainObject(options) && options.search !== undefined
      checkOptions('explain()', options, [
        ...(isSearch ? SEARCH_OPTIONS : [...ORDERED_QUERY_OPTIONS, 'after']),
        'search',
      ])
      const keysOnly = { fields: [], ...options }
      return caller.read(isSearch ? 'Search' : 'Query', name, (outer, collection) =>
        explainRead(outer, (call) =>
          isSearch
            ? search(call, collection, options.search, keysOnly)
            : queryRows(call, collection, planQuery(collection, keysOnly)),
        ).then((plan) => visiblePlan(collection.schema, plan)),
      )
    },
  }
}

function search(call: Call, collection: Collection, query: unknown, options: SearchOptions): Promise<Found> {
  return searchCollection(call, collection, {
    key: planKey(query, options),
    plan: () => ({
      ...planResult(collection, options),
      search: planSearch(collection, query, options),
      ranker: null,
    }),
    inputs: (plan) => inputsOf(collection, plan.search.field, query, options),
  })
}

function planHybridSearch(
  collection: Collection,
  queries: readonly unknown[],
  options: HybridSearchOptions,
): HybridSearchRequest {
  if (!Array.isArray(queries) || queries.length === 0)
    throw invalidArgument('a hybrid search needs an array of at least one query')
  const { vectorFields, weights } = options
  for (const [option, values] of Object.entries({ vectorFields, weights }))
    if (values !== undefined && !(Array.isArray(values) && values.length === queries.length))
      throw invalidArgument(`${option} must be an array with one item for each query`)
  for (const weight of weights ?? [])
    if (!(typeof weight === 'number' && weight >= 0 && weight <= 1))
      throw invalidArgument('weights must be numbers from 0 to 1')
  const limit = limitOf(options)
  const candidates =
    countOption('candidates', options.candidates ?? undefined, 1) ??
    Math.max(CANDIDATES_MIN, countOption('offset plus limit', limit + offsetOf(options, null), 1) as number)
  const each = { ...options, limit: candidates, offset: 0 }
  return {
    searches: Array.from(queries, (query, at) => planSearch(collection, query, each, vectorFields?.[at])),
    ranker:
      weights === undefined
        ? { kind: 'rrf', k: RRF_K_DEFAULT }
        : { kind: 'weighted', weights, isNormalized: true },
    groupBy: null,
    groupScorer: 'max',
    limit,
    offset: offsetOf(options, limit),
    ...planResult(collection, options),
  }
}

function limitOf({ limit }: QueryOptions): number {
  return countOption('limit', limit ?? undefined, 1) ?? SEARCH_LIMIT
}

/**
 * The cache key of a search plan. It covers everything that `planSearch` and `planResult` read, except the query and filter inputs. Null
 * if an option has the wrong type, which `plan` reports.
 */
function planKey(
  query: unknown,
  { limit = SEARCH_LIMIT, offset = 0, ef = 0, vectorField, fields = ALL_FIELDS }: SearchOptions,
): string | null {
  if (typeof limit !== 'number' || typeof offset !== 'number' || typeof ef !== 'number') return null
  if (!Array.isArray(fields) || fields.some((name) => typeof name !== 'string')) return null
  if (vectorField !== undefined && typeof vectorField !== 'string') return null
  const form = typeof query === 'string' ? 'text' : isPlainObject(query) ? 'sparse' : 'dense'
  return `${form} ${limit} ${offset} ${ef} ${JSON.stringify([vectorField, fields])}`
}

function planSearch(
  collection: Collection,
  query: unknown,
  options: SearchOptions,
  fieldName = options.vectorField,
): VectorSearch {
  const field = searchedField(collection.schema, query, fieldName)
  const limit = limitOf(options)
  return {
    field,
    limit,
    offset: offsetOf(options, limit),
    metric: null,
    expansion: numberOption('ef', options.ef),
    radius: null,
    rangeFilter: null,
    groupBy: null,
    iterator: null,
    isLegacyPage: false,
    boosts: null,
    ...inputsOf(collection, field, query, options),
  }
}

function planResult({ schema, properties }: Collection, options: QueryOptions): SearchPlan {
  const output = resolveOutputFields(schema, [primaryKeyOf(schema).name, ...outputOf(options)])
  return {
    partitions: [],
    output: { ...visibleOutput(schema, output), time: { zone: timeZoneOf(properties), parts: [] } },
    consistency: ConsistencyLevel.strong,
    roundDecimal: null,
    orderBy: [],
  }
}

function inputsOf(
  { schema, properties }: Collection,
  field: Field,
  query: unknown,
  options: SearchOptions,
): SearchInputs {
  const values =
    field.bm25 === undefined ? encodeVector(field, query, 'the search vector') : encodeText(field, query)
  const column: Column = isDenseVector(field.type)
    ? { kind: 'vectors', length: 1, validity: null, width: values.length, values }
    : { kind: 'texts', length: 1, validity: null, offsets: Int32Array.of(0, values.length), values }
  return {
    queries: { kind: 'vectors', column },
    filter: withTimeZone(filterOf(schema, options), timeZoneOf(properties)),
  }
}

function encodeText({ name }: Field, query: unknown): Uint8Array {
  if (typeof query !== 'string') throw invalidArgument(`field '${name}' is searched with a string`)
  const bytes = Buffer.from(query)
  if (bytes.length <= QUERY_TEXTS_BYTES_MAX) return bytes
  throw new HoldfastError({
    code: 'parameterTooLarge',
    message: `a search accepts up to ${QUERY_TEXTS_BYTES_MAX} bytes of query text`,
  })
}

function flatten({ schema }: Collection, { output }: SearchPlan, hits: Hits, mayPack?: boolean): FlatHits {
  const key = idFieldOf(schema)
  const keys = hits.rows.columns.get(key.id) ?? assert.fail('hits have the primary key')
  const scores: number[] = []
  for (const score of hits.scores) scores.push(score)
  const rows = output.fields.length === 1 ? key.name : packRows(hits.rows, output, mayPack)
  return [storedValues(key, keys) as Id[], scores, rows]
}

/**
 * Selects the vector field to search: the one named `wanted`, or else the one that fits the query's type (text, sparse or
 * dense).
 */
function searchedField({ fields }: Schema, query: unknown, wanted: string | undefined): Field {
  const vectors = fields.filter(({ type }) => isVector(type))
  if (vectors.length === 0) throw invalidArgument('the table has no vector or full-text field; use query()')
  const fits = ({ name, type, bm25 }: Field): boolean => {
    if (wanted !== undefined) return name === wanted
    if (vectors.length === 1) return true
    if (typeof query === 'string') return bm25 !== undefined
    return bm25 === undefined && isDenseVector(type) !== isPlainObject(query)
  }
  const [field, another] = vectors.filter(fits)
  if (field !== undefined && another === undefined) return field
  throw invalidArgument(`vectorField must be one of ${vectors.map(({ name }) => name).join(', ')}`)
}
