/** Query, Search and HybridSearch. */

import assert from 'node:assert/strict'
import type { Filter } from '../../../milvus/filter.ts'
import { timeZoneOf } from '../../../milvus/properties.ts'
import type { QueryRequestMessage } from '../../../milvus/query-request.ts'
import { decodeQuery } from '../../../milvus/query-request.ts'
import type { Ranker } from '../../../milvus/ranker.ts'
import { encodeCount, encodeRows } from '../../../milvus/rows-encoder.ts'
import { planSearch } from '../../../milvus/search-plan-cache.ts'
import {
  decodeHybridSearch,
  type HybridSearchRequest,
  type HybridSearchRequestMessage,
  type SearchPlan,
  type SearchRequestMessage,
  type VectorSearch,
} from '../../../milvus/search-request.ts'
import { encodeSearchResults, type ResultOptions } from '../../../milvus/search-results.ts'
import { MilvusError } from '../../../milvus/status.ts'
import type { Collection } from '../../../vector/catalog/collections.ts'
import { metricOf, metricsOf } from '../../../vector/catalog/index-types.ts'
import { type Column, hasValue } from '../../../vector/column.ts'
import { isCloser, isLargerCloser, type Metric } from '../../../vector/distance/metric.ts'
import { SEED_TEMPLATE } from '../../../vector/filter/parse-syntax.ts'
import { gatherColumn, sliceRows } from '../../../vector/gather-rows.ts'
import { hybridTime } from '../../../vector/hybrid-time.ts'
import { primaryKeyOf } from '../../../vector/schema.ts'
import { NO_ROW } from '../../../vector/view/key-index.ts'
import type { Hits } from '../collections/view-messages.ts'
import { type Call, type Method, type OfCollection, OK, requireVersion3 } from './call.ts'
import { fuse, isLargerFused } from './fuse-hits.ts'
import {
  askForHits,
  askForRows,
  choiceOf,
  iteratedCollection,
  mustBeFresh,
  placesOfKeys,
  refuseOwnPartitions,
  requireLoaded,
} from './read-rows.ts'
import { boostFields, boostHits, orderHits, rankGroups, skipHits, sortByScore } from './reorder-hits.ts'
import { countRows } from './row-counts.ts'
import { type SearchSize, searchInBatches } from './search-batches.ts'
import { nextPage } from './search-pages.ts'
import { encodeQueries } from './sparse-search.ts'

const ALL = Number.MAX_SAFE_INTEGER
/** The default `ef`, which gives a recall@100 of about 0.99. */
const EXPANSION_DEFAULT = 64
const EXPANSION_MAX = 32_768

export const query: Method<OfCollection & QueryRequestMessage> = async (call, request) => {
  const collection = await iteratedCollection(call, request, request.query_params)
  const { schema, name, properties } = collection
  const { partitions, filter, output, orderBy, limit, offset, consistency } = decodeQuery(
    schema,
    request,
    timeZoneOf(properties),
  )
  refuseOwnPartitions(collection, partitions, 'parameterInvalid')
  requireLoaded(collection)
  const head = {
    status: OK,
    collection_name: name,
    primary_field_name: primaryKeyOf(schema).name,
    session_ts: now(call),
  }
  const choice = choiceOf(call, collection, withSeed(call, filter), partitions)
  const isFresh = mustBeFresh(collection, consistency)
  if (output === null) {
    const count = await countRows(call, collection, choice, isFresh)
    return { ...head, fields_data: [encodeCount(BigInt(count))], output_fields: ['count(*)'] }
  }
  if (orderBy.length > 0) requireVersion3(call, 'a query with order_by_fields')
  const fields = [...output.fields.map(({ id }) => id), ...orderBy.map(({ field }) => field)]
  const wanted = {
    choice,
    fields,
    limit: limit === null ? ALL : offset + limit,
    ...(orderBy.length > 0 && { orderBy }),
  }
  const rows = await askForRows(call, collection, { kind: 'query', ...wanted }, isFresh)
  const shown = sliceRows(rows, Math.min(offset, rows.count), Math.max(0, rows.count - offset))
  return { ...head, fields_data: encodeRows(shown, output), output_fields: output.names }
}

function withSeed({ random }: Call, filter: Filter): Filter {
  if (!/random_sample/i.test(filter.expression)) return filter
  return { ...filter, values: new Map([...filter.values, [SEED_TEMPLATE, random.u32()]]) }
}

export const search: Method<OfCollection & SearchRequestMessage> = async (call, request) => {
  const collection = await iteratedCollection(call, request, request.search_params)
  const plan = planSearch(collection.schema, request, timeZoneOf(collection.properties))
  refuseOwnPartitions(collection, plan.partitions, 'requestInvalid')
  requireLoaded(collection)
  const { search: wanted, ranker } = plan
  const metric = metricFor(collection, wanted)
  const fields = fieldsOf(plan, [wanted], ranker)
  if (wanted.iterator !== null) {
    const page = await nextPage(wanted, metric, (one) => hitsOf(call, collection, plan, one, fields))
    return results(call, collection, plan, page.hits, { groupBy: null, iterator: page.iterator })
  }
  const { groupBy, limit, offset } = wanted
  const resolved =
    wanted.queries.kind === 'vectors' ? wanted : await withVectors(call, collection, plan, wanted)
  const hits = await searchInBatches(sizeOf(collection, [wanted]), async (from, count) => {
    const found = await hitsOf(call, collection, plan, sliceQueries(resolved, from, count), fields)
    const ranked =
      ranker === null
        ? found
        : rerank(collection, [found], [metric], { ranker, groupBy, groupScorer: 'max', limit, offset })
    return { hits: pageOf(ranked, plan, wanted), examined: found.rows.count }
  })
  return results(call, collection, plan, hits, { groupBy: groupBy?.field ?? null, iterator: null })
}

export const hybridSearch: Method<OfCollection & HybridSearchRequestMessage> = async (call, request) => {
  const collection = await iteratedCollection(call, request, request.rank_params)
  const plan = decodeHybridSearch(collection.schema, request, timeZoneOf(collection.properties))
  refuseOwnPartitions(collection, plan.partitions, 'requestInvalid')
  requireLoaded(collection)
  const metrics = plan.searches.map((one) => metricFor(collection, one))
  const fields = fieldsOf(plan, plan.searches, plan.ranker)
  const searches = await Promise.all(plan.searches.map((one) => withVectors(call, collection, plan, one)))
  const hits = await searchInBatches(sizeOf(collection, searches), async (from, count) => {
    const lists = await Promise.all(
      searches.map((one) => hitsOf(call, collection, plan, sliceQueries(one, from, count), fields)),
    )
    return {
      hits: pageOf(rerank(collection, lists, metrics, plan), plan, plan),
      examined: lists.reduce((sum, { rows }) => sum + rows.count, 0),
    }
  })
  return results(call, collection, plan, hits, { groupBy: plan.groupBy?.field ?? null, iterator: null })
}

/** The output fields, and those that the gateway needs to group and reorder hits. */
function fieldsOf(
  { output, orderBy }: SearchPlan,
  searches: readonly VectorSearch[],
  ranker: Ranker | null,
): readonly number[] {
  const ids = output.fields.map(({ id }) => id)
  for (const { field } of orderBy) ids.push(field)
  for (const { groupBy, boosts } of searches) {
    if (boosts !== null) ids.push(...boostFields(boosts))
    if (groupBy !== null) ids.push(groupBy.field.id)
  }
  if (ranker?.kind === 'decay') ids.push(ranker.field)
  return ids
}

/** The best `offset` plus `limit` hits or groups. */
function rerank(
  { schema }: Collection,
  lists: readonly Hits[],
  metrics: readonly Metric[],
  {
    ranker,
    groupBy,
    groupScorer,
    limit,
    offset,
  }: Pick<HybridSearchRequest, 'ranker' | 'groupBy' | 'groupScorer' | 'limit' | 'offset'>,
): Hits {
  if (groupBy === null) return fuse(schema, lists, metrics, ranker, offset + limit)
  const grouping = { field: groupBy.field.id, size: groupBy.size, scorer: groupScorer }
  // Grouped hits arrive group by group, but RRF needs each hit's rank by score.
  const ranked = lists.map((hits, at) => sortByScore(hits, isLargerCloser(metrics[at] as Metric)))
  return rankGroups(
    fuse(schema, ranked, metrics, ranker, ALL),
    grouping,
    offset + limit,
    isLargerFused(ranker, metrics),
  )
}

function pageOf(
  hits: Hits,
  { orderBy }: SearchPlan,
  { groupBy, offset }: Pick<VectorSearch, 'groupBy' | 'offset'>,
): Hits {
  const groupField = groupBy?.field.id ?? null
  return skipHits(orderHits(hits, orderBy, groupField), offset, groupField)
}

function sizeOf({ shardCount }: Collection, searches: readonly VectorSearch[]): SearchSize {
  return {
    queryCount: searches[0]?.queries.column.length ?? 0,
    shardCount,
    hitsPerQuery: searches.reduce(
      (sum, { limit, offset, groupBy }) => sum + (limit + offset) * (groupBy?.size ?? 1),
      0,
    ),
    isUniform: searches.every(({ radius }) => radius === null),
  }
}

/** Resolves a search by ids once, so that a missing id is reported before any batch runs. */
async function withVectors(
  call: Call,
  collection: Collection,
  { consistency }: SearchPlan,
  wanted: VectorSearch,
): Promise<VectorSearch> {
  const column = await vectorsOf(call, collection, wanted, mustBeFresh(collection, consistency))
  return { ...wanted, queries: { kind: 'vectors', column } }
}

function sliceQueries(wanted: VectorSearch, from: number, length: number): VectorSearch {
  const { kind, column } = wanted.queries
  if (length === column.length) return wanted
  const positions = Uint32Array.from({ length }, (_, at) => from + at)
  return { ...wanted, queries: { kind, column: gatherColumn(column, positions) } }
}

/** The merged hits of all shards, including the first `offset`. */
async function hitsOf(
  call: Call,
  collection: Collection,
  { partitions, consistency }: SearchPlan,
  wanted: VectorSearch,
  fields: readonly number[],
): Promise<Hits> {
  const { field, filter, limit, offset, radius, rangeFilter, groupBy, iterator, isLegacyPage, boosts } =
    wanted
  const metric = metricFor(collection, wanted)
  checkRange(metric, wanted)
  const isFresh = mustBeFresh(collection, consistency)
  const column =
    wanted.queries.kind === 'vectors'
      ? wanted.queries.column
      : await vectorsOf(call, collection, wanted, isFresh)
  const hits = await askForHits(
    call,
    collection,
    {
      kind: 'search',
      choice: choiceOf(call, collection, filter, partitions),
      field: field.id,
      metric,
      ...encodeQueries(call, collection, field, column),
      limit: limit + offset,
      expansion: expansionOf(wanted),
      bounds: radius === null && iterator === null && !isLegacyPage ? null : { radius, rangeFilter },
      groupBy: groupBy === null ? null : { ...groupBy, field: groupBy.field.id },
      fields,
    },
    isFresh,
  )
  return boosts === null ? hits : boostHits(hits, boosts, isLargerCloser(metric), call.random.u32())
}

/** Rejects a range whose bounds are reversed for the metric, which would be empty. Iterators may end on such a range. */
function checkRange(metric: Metric, { radius, rangeFilter, iterator, isLegacyPage }: VectorSearch): void {
  if (iterator !== null || isLegacyPage) return
  if (radius === null || rangeFilter === null || !isCloser(metric, radius, rangeFilter)) return
  const farther = isLargerCloser(metric) ? 'below' : 'above'
  throw new MilvusError(
    'parameterInvalid',
    `radius ${radius} must be ${farther} range_filter ${rangeFilter}: it is the far end, and with ${metric} the nearest have the ${isLargerCloser(metric) ? 'largest' : 'smallest'} scores`,
  )
}

function expansionOf({ expansion }: VectorSearch): number {
  return expansion !== null && expansion > 0
    ? Math.min(Math.ceil(expansion), EXPANSION_MAX)
    : EXPANSION_DEFAULT
}

/** The request's query vectors, or the stored vectors of the ids that it names. */
async function vectorsOf(
  call: Call,
  collection: Collection,
  { queries, field }: VectorSearch,
  isFresh: boolean,
): Promise<Column> {
  if (queries.kind === 'vectors') return queries.column
  const keys = queries.column
  const source = field.bm25?.input ?? field.id
  const found = await askForRows(call, collection, { kind: 'keys', keys, fields: [source] }, isFresh)
  // Each shard returns its own rows, but the hits must follow the order of the request.
  const places = placesOfKeys(collection, found, keys)
  const absent = places.filter((place) => place === NO_ROW).length
  if (absent > 0)
    throw new MilvusError('parameterInvalid', `${absent} of the ids to search by are not in the collection`)
  const vectors = gatherColumn(
    found.columns.get(source) ?? assert.fail('the field that was asked for'),
    places,
  )
  const empty = places.findIndex((_, row) => !hasValue(vectors.validity, row))
  if (empty >= 0)
    throw new MilvusError(
      'parameterInvalid',
      `a search by ids needs their vectors; the row of id number ${empty + 1} has none in '${field.name}'`,
    )
  return vectors
}

/** The request's metric must match the index's, so that scores always mean what the index's creator expects. */
function metricFor(collection: Collection, { field, metric }: VectorSearch): Metric {
  const index = collection.indexes.find((one) => one.field === field.id) ?? null
  const own = metricOf(field, index?.parameters ?? null)
  if (metric === null || metric === own) return own
  if (index?.parameters['metric_type'] !== undefined)
    throw new MilvusError(
      'parameterInvalid',
      `metric type not match: expected=${own}, actual=${metric}; the index of '${field.name}' has ${own}`,
    )
  if (!metricsOf(field).includes(metric))
    throw new MilvusError(
      'parameterInvalid',
      `'${field.name}' is searched by ${metricsOf(field).join(', ')}, not by ${metric}`,
    )
  return metric as Metric
}

function results(
  call: Call,
  { schema, name }: Collection,
  { output, roundDecimal }: SearchPlan,
  hits: Hits,
  { groupBy, iterator }: Pick<ResultOptions, 'groupBy' | 'iterator'>,
): object {
  const encoded = encodeSearchResults(schema, hits, { output, roundDecimal, groupBy, iterator })
  return { status: OK, results: encoded, collection_name: name, session_ts: now(call) }
}

function now({ clock }: Call): string {
  return String(hybridTime(clock.wallMs()))
}
