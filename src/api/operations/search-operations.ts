/** Searches for the library: by dense vector, sparse vector or text, and several of these fused. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { ConsistencyLevel } from '../../milvus/consistency.ts'
import { decodeFilter, withTimeZone } from '../../milvus/filter.ts'
import { encodeIds } from '../../milvus/ids.ts'
import { idsFromMessage, narrow, rowsFromMessages } from '../../milvus/json/row-objects.ts'
import { unpackFloats } from '../../milvus/packed.ts'
import { timeZoneOf } from '../../milvus/properties.ts'
import { decodeQueryVectors, type PlaceholderGroup } from '../../milvus/query-vectors.ts'
import { encodeRows } from '../../milvus/rows-encoder.ts'
import type { SearchInputs } from '../../milvus/search-inputs.ts'
import {
  decodeSearch,
  type HybridSearchRequestMessage,
  type SearchRequest,
  type SearchRequestMessage,
} from '../../milvus/search-request.ts'
import type { SearchResultDataMessage } from '../../milvus/search-results.ts'
import type { OfCollection } from '../../server/vector/milvus/call.ts'
import type { Found } from '../../server/vector/search/run-search.ts'
import { UTC } from '../../vector/filter/time-zone.ts'
import {
  DataType,
  type Field,
  isDenseVector,
  isVector,
  primaryKeyOf,
  type Schema,
} from '../../vector/schema.ts'
import type { HybridSearchOptions, Id, QueryOptions, SearchOptions } from '../api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../arguments.ts'
import type { FlatHits } from '../flat-hits.ts'
import { type MilvusCaller, parameters } from './milvus-caller.ts'
import { encodeVector } from './row-encoding.ts'
import { filterOf, outputOf, QUERY_OPTIONS } from './row-operations.ts'

const SEARCH_LIMIT = 10
const ALL_FIELDS = ['*']
const CANDIDATES_MIN = 50
const SEARCH_OPTIONS = [...QUERY_OPTIONS, 'vectorField', 'ef']

export type SearchOperations = {
  search(name: string, query: unknown, options: SearchOptions): Promise<FlatHits>
  hybridSearch(name: string, queries: readonly unknown[], options: HybridSearchOptions): Promise<FlatHits>
}

export function searchOperations(call: MilvusCaller): SearchOperations {
  return {
    async search(name, query, options) {
      checkOptions('search()', options, SEARCH_OPTIONS)
      const found = await call.search({
        collection: name,
        key: planKey(query, options),
        plan: ({ schema, properties }) =>
          decodeSearch(schema, searchRequest(schema, name, query, options), timeZoneOf(properties)),
        inputs: ({ plan }) => inputsOf(plan, query, options),
      })
      return flatten(found)
    },
    async hybridSearch(name, queries, options) {
      checkOptions('hybridSearch()', options, [...QUERY_OPTIONS, 'vectorFields', 'weights', 'candidates'])
      if (!Array.isArray(queries)) throw invalidArgument('queries must be an array')
      const { limit = SEARCH_LIMIT, offset = 0, vectorFields, weights } = options
      for (const [option, values] of Object.entries({ vectorFields, weights }))
        if (values !== undefined && !(Array.isArray(values) && values.length === queries.length))
          throw invalidArgument(`${option} must be an array with one item for each query`)
      if (weights?.some((weight) => typeof weight === 'bigint'))
        throw invalidArgument('weights must be numbers')
      const each = {
        ...options,
        limit: options.candidates ?? Math.max(CANDIDATES_MIN, limit + offset),
        offset: 0,
      }
      const strategy = weights === undefined ? 'rrf' : 'weighted'
      const { results } = await call.direct<{ results: SearchResultDataMessage }>(
        'HybridSearch',
        name,
        (schema) => ({
          requests: queries.map((query, at) => searchRequest(schema, name, query, each, vectorFields?.[at])),
          rank_params: parameters({ strategy, params: JSON.stringify({ weights }), limit, offset }),
          ...commonFields(schema, name, options),
        }),
      )
      const scores = [...unpackFloats(results.scores)]
      return [idsFromMessage(results.ids), scores, rowsFromMessages(results.fields_data)]
    },
  }
}

/**
 * The cache key of a search plan. It covers everything that `searchRequest` reads, except the query and filter inputs. Null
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

function inputsOf(
  { search: { field }, output }: SearchRequest,
  query: unknown,
  options: SearchOptions,
): SearchInputs {
  const { expr, expr_template_values } = filterOf(options)
  return {
    queries: {
      kind: 'vectors',
      column: decodeQueryVectors(field, { placeholders: [placeholderOf(field, query)] }),
    },
    filter: withTimeZone(decodeFilter(expr, expr_template_values), output.time?.zone ?? UTC),
  }
}

function flatten({ prepared: { collection, plan }, hits }: Found): FlatHits {
  const key = primaryKeyOf(collection.schema)
  const keys = hits.rows.columns.get(key.id) ?? assert.fail('hits have the primary key')
  const ids: Id[] = keys.kind === 'longs' ? [] : idsFromMessage(encodeIds(keys))
  if (keys.kind === 'longs') for (const id of keys.values) ids.push(narrow(id))
  const scores: number[] = []
  for (const score of hits.scores) scores.push(score)
  const { output } = plan
  return [
    ids,
    scores,
    output.fields.length === 1 ? key.name : rowsFromMessages(encodeRows(hits.rows, output)),
  ]
}

function searchRequest(
  schema: Schema,
  name: string,
  query: unknown,
  options: SearchOptions,
  fieldName = options.vectorField,
): SearchRequestMessage {
  const field = searchedField(schema, query, fieldName)
  const { expr, expr_template_values } = filterOf(options)
  return {
    dsl: expr,
    expr_template_values,
    search_params: parameters({
      anns_field: field.name,
      topk: options.limit ?? SEARCH_LIMIT,
      offset: options.offset,
      ef: options.ef,
    }),
    placeholder_group: { placeholders: [placeholderOf(field, query)] },
    ...commonFields(schema, name, options),
  }
}

function commonFields(
  schema: Schema,
  name: string,
  options: QueryOptions,
): OfCollection & Omit<HybridSearchRequestMessage, 'requests' | 'rank_params'> {
  return {
    db_name: '',
    collection_name: name,
    partition_names: [],
    output_fields: [primaryKeyOf(schema).name, ...outputOf(options).map(String)],
    consistency_level: ConsistencyLevel.strong,
    use_default_consistency: false,
  }
}

function placeholderOf(field: Field, query: unknown): PlaceholderGroup['placeholders'][number] {
  if (field.bm25 === undefined)
    return { type: field.type, values: [encodeVector(field, query, 'the search vector')] }
  if (typeof query !== 'string') throw invalidArgument(`field '${field.name}' is searched with a string`)
  return { type: DataType.varChar, values: [Buffer.from(query)] }
}

/**
 * Selects the vector field to search: the one named `wanted`, or else the one that fits the query's type (text, sparse or
 * dense).
 */
function searchedField({ fields }: Schema, query: unknown, wanted: string | undefined): Field {
  const vectors = fields.filter(({ type }) => isVector(type))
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
