/** Queries rows for the library. Reads are strongly consistent. */

import type { Collection } from '../../collections/catalog/collections.ts'
import { sliceRows } from '../../collections/gather-rows.ts'
import { parseOrderBy } from '../../collections/request/order-by.ts'
import { resolveQueryOutput } from '../../collections/request/output-fields.ts'
import { timeZoneOf } from '../../collections/request/property-values.ts'
import { ConsistencyLevel, type QueryRequest, withTimeZone } from '../../collections/request/read-plans.ts'
import { primaryKeyOf } from '../../collections/schema.ts'
import { idFieldOf, shardKeyOf } from '../../collections/sharding.ts'
import type { Action, Call } from '../../server/collections/service/call.ts'
import { PlanCache } from '../../server/collections/service/plan-cache.ts'
import { queryRows, requireCursors } from '../../server/collections/service/query-rows.ts'
import { askForRows, partitionIdsOf, requireLoaded } from '../../server/collections/service/read-rows.ts'
import type { Filter, Id, QueryOptions, Row, RowKey } from '../api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../arguments.ts'
import { packRows, type ResultRows, unpackRows } from '../packed-rows.ts'
import type { OrderBy, RowPage } from '../schema-types.ts'
import type { GroupCount } from '../where-types.ts'
import { AGGREGATE_FUNCTIONS, type AggregateQuery, type AggregateResult, aggregate } from './aggregate.ts'
import { countBy, type GroupOptions } from './grouped-counts.ts'
import { cursorAt, parseCursor } from './query-cursor.ts'
import {
  byIds,
  countOption,
  FILTER_OPTIONS,
  filterOf,
  numberOption,
  offsetOf,
  outputOf,
  QUERY_OPTIONS,
  sortedKeys,
} from './read-options.ts'
import { storedIds, visibleOutput } from './row-keys.ts'
import { type Cursor, type Page, readBucketPage, readPage } from './row-pages.ts'
import type { ServiceClient } from './service-client.ts'

type OrderedQuery = QueryOptions & { readonly orderBy?: OrderBy; readonly after?: string | null | undefined }

type ResultPage = { readonly rows: ResultRows; readonly next: RowPage<Row>['next'] }

export type RowOperations = {
  get(
    name: string,
    ids: readonly RowKey[],
    options?: Pick<QueryOptions, 'fields'>,
    mayPack?: boolean,
  ): Promise<ResultRows>
  query(name: string, options: Omit<OrderedQuery, 'after'>, mayPack?: boolean): Promise<ResultRows>
  page(name: string, options: Omit<OrderedQuery, 'offset'>): Promise<ResultPage>
  scan(
    name: string,
    options: Omit<QueryOptions, 'limit' | 'offset'>,
    cursor: Cursor | null,
    mayPack?: boolean,
  ): Promise<Page<ResultRows>>
  count(name: string, options: Filter): Promise<number>
  aggregate(name: string, options: AggregateQuery): Promise<AggregateResult>
  countBy(name: string, field: string, options: GroupOptions): Promise<GroupCount[]>
}

export const ORDERED_QUERY_OPTIONS: readonly ((typeof QUERY_OPTIONS)[number] | 'orderBy')[] = [
  ...QUERY_OPTIONS,
  'orderBy',
]

const DEFAULT_PAGE_ROWS = 100

const INVALID_ORDER = "orderBy must map fields to 'asc' or 'desc', for example { year: 'desc' }"

type Projection = Pick<QueryRequest, 'output' | 'orderBy'>

const projections = new PlanCache<Projection>()

export function rowOperations(caller: Pick<ServiceClient, 'read'>): RowOperations {
  const query: RowOperations['query'] = (name, options, mayPack) =>
    caller.read('Query', name, (call, collection) => runQuery(call, collection, options, mayPack), options)
  return {
    query(name, options, mayPack) {
      checkOptions('query()', options, ORDERED_QUERY_OPTIONS)
      return query(name, options, mayPack)
    },
    get(name, ids, options = {}, mayPack = false) {
      checkOptions('get()', options, ['fields'])
      return caller.read(
        'Query',
        name,
        (call, collection) => runGet(call, collection, storedIds(collection.schema, ids), options, mayPack),
        ids,
      )
    },
    page(name, options) {
      checkOptions('page()', options, [...FILTER_OPTIONS, 'fields', 'orderBy', 'limit', 'after'])
      return caller.read('Query', name, (call, collection) => runPage(call, collection, options), options)
    },
    scan(name, options, cursor, mayPack) {
      checkOptions('scan()', options, [...FILTER_OPTIONS, 'fields'])
      const read: Action<Collection, Page<ResultRows>> = (call, collection) =>
        shardKeyOf(collection.schema) !== null
          ? readBucketPage(
              (page, bucket) => runQuery({ ...call, shards: [bucket] }, collection, page, mayPack),
              collection,
              options,
              cursor,
            )
          : readPage(
              (page) => runQuery(call, collection, page, mayPack),
              primaryKeyOf(collection.schema).name,
              options,
              cursor,
            )
      return caller.read('Query', name, read, options)
    },
    async count(name, options) {
      checkOptions('count()', options, FILTER_OPTIONS)
      const [row] = unpackRows(await query(name, { fields: ['count(*)'], ...options }))
      return row?.['count(*)'] as number
    },
    aggregate(name, options) {
      checkOptions('aggregate()', options, [...FILTER_OPTIONS, ...AGGREGATE_FUNCTIONS, 'groupBy'])
      return caller.read('Query', name, (call, collection) => aggregate(call, collection, options), options)
    },
    countBy(name, field, options) {
      checkOptions('countBy()', options, [...FILTER_OPTIONS, 'limit'])
      return caller.read(
        'Query',
        name,
        (call, collection) => countBy(call, collection, field, options),
        options,
      )
    },
  }
}

async function runGet(
  call: Call,
  collection: Collection,
  ids: readonly Id[],
  options: QueryOptions,
  mayPack: boolean,
): Promise<ResultRows> {
  const { output } = projectionOf(collection, options)
  // A key lookup can neither count nor omit the rows of released and dropped partitions.
  if (output === null || partitionIdsOf(collection, []) !== null)
    return runQuery(call, collection, { ...byIds(collection.schema, ids), ...options }, mayPack)
  const request = {
    kind: 'keys',
    keys: sortedKeys(collection.schema, ids),
    fields: output.fields.map(({ id }) => id),
  } as const
  requireLoaded(collection)
  return packRows(await askForRows(call, collection, request, true), output, mayPack)
}

async function runQuery(
  call: Call,
  collection: Collection,
  options: OrderedQuery,
  mayPack?: boolean,
): Promise<ResultRows> {
  const plan = planQuery(collection, options)
  const rows = await queryRows(call, collection, plan)
  return plan.output === null ? [{ 'count(*)': rows.count }] : packRows(rows, plan.output, mayPack)
}

async function runPage(call: Call, collection: Collection, options: OrderedQuery): Promise<ResultPage> {
  requireCursors(call)
  const limit = countOption('limit', options.limit, 1) ?? DEFAULT_PAGE_ROWS
  const plan = planQuery(collection, { ...options, limit })
  if (plan.output === null) throw invalidArgument('page() cannot count rows; use count()')
  // One more row shows whether another page follows.
  const rows = await queryRows(call, collection, { ...plan, limit: limit + 1 })
  return {
    rows: packRows(sliceRows(rows, 0, Math.min(limit, rows.count)), plan.output, true),
    next: rows.count > limit ? cursorAt(collection, plan.orderBy, rows, limit - 1) : null,
  }
}

/** The cursor of a page that ends with this row, or null if the row does not exist. */
export function cursorOfRow(
  caller: Pick<ServiceClient, 'read'>,
  name: string,
  id: Id,
  orderBy: OrderBy,
): Promise<string | null> {
  return caller.read('Query', name, async (call, collection) => {
    const fields = [primaryKeyOf(collection.schema).name]
    const plan = planQuery(collection, { ...byIds(collection.schema, [id]), fields, orderBy, limit: 1 })
    const rows = await queryRows(call, collection, plan)
    return rows.count === 0 ? null : cursorAt(collection, plan.orderBy, rows, 0)
  })
}

function projectionOf(collection: Collection, options: OrderedQuery): Projection {
  const { schema, properties } = collection
  const order = orderOf(options.orderBy)
  const key = options.fields === undefined ? `*${order}` : JSON.stringify(outputOf(options)) + order
  const known = projections.get(collection, key)
  if (known) return known
  const output = resolveQueryOutput(schema, outputOf(options), { zone: timeZoneOf(properties), parts: [] })
  // A composite key starts with the ID, and every index ends with that key.
  const orderBy = parseOrderBy(schema, order, 'orderBy').map((one, at, { length }) =>
    at === length - 1 && one.field === idFieldOf(schema).id
      ? { ...one, field: primaryKeyOf(schema).id }
      : one,
  )
  return projections.set(collection, key, { output: output && visibleOutput(schema, output), orderBy })
}

export function planQuery(collection: Collection, options: OrderedQuery): QueryRequest {
  const { output, orderBy } = projectionOf(collection, options)
  const filter = withTimeZone(filterOf(collection.schema, options), timeZoneOf(collection.properties))
  // As in Milvus, -1 means no limit.
  const limit = numberOption('limit', options.limit) === -1 ? null : countOption('limit', options.limit, 1)
  if (limit === null && filter.expression === '' && output !== null)
    throw invalidArgument('a query without a filter needs a limit')
  const offset = offsetOf(options, limit)
  const plan = {
    partitions: [],
    filter,
    output,
    orderBy,
    limit,
    offset,
    consistency: ConsistencyLevel.strong,
  }
  const after = options.after ?? ''
  return after === '' ? plan : { ...plan, after: parseCursor(collection, orderBy, after) }
}

function orderOf(orderBy: OrderBy | undefined): string {
  if (orderBy === undefined) return ''
  if (!isPlainObject(orderBy)) throw invalidArgument(INVALID_ORDER)
  let text = ''
  for (const field of Object.keys(orderBy)) {
    const order: unknown = orderBy[field]
    if (order === 'asc' || order === 'desc') text += `${text === '' ? '' : ','}${field}:${order}`
    else if (order !== undefined) throw invalidArgument(INVALID_ORDER)
  }
  return text
}
