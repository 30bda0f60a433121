/** Queries rows for the library. Reads are strongly consistent. */

import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type { Collection } from '../../collections/catalog/collections.ts'
import { sliceRows } from '../../collections/gather-rows.ts'
import { parseOrderBy } from '../../collections/request/order-by.ts'
import { resolveQueryOutput } from '../../collections/request/output-fields.ts'
import { timeZoneOf } from '../../collections/request/property-values.ts'
import { ConsistencyLevel, type QueryRequest, withTimeZone } from '../../collections/request/read-plans.ts'
import { primaryKeyOf } from '../../collections/schema.ts'
import { idFieldOf, shardKeyOf } from '../../collections/sharding.ts'
import type { RowRequest } from '../../server/collections/commits/resolve-statements.ts'
import { type Action, type Call, requireVersion } from '../../server/collections/service/call.ts'
import { queryRows, requireCursors, withSeed } from '../../server/collections/service/query-rows.ts'
import { PlanCache } from '../../server/collections/statements/plan-cache.ts'
import {
  planAggregate,
  planLookup,
  planRowQuery,
  runRead,
} from '../../server/collections/statements/read-statements.ts'
import type { RowPlan } from '../../server/collections/statements/row-plan.ts'
import type { Filter, Id, QueryOptions, Row, RowKey } from '../api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../arguments.ts'
import { type MayPack, packBlock, packRows, type ResultRows } from '../packed-rows.ts'
import type { OrderBy, RowPage } from '../schema-types.ts'
import type { GroupCount } from '../where-types.ts'
import {
  type AggregateQuery,
  type AggregateResult,
  aggregate,
  checkAggregateOptions,
  prepareAggregate,
} from './reads/aggregate.ts'
import { countBy, type GroupOptions } from './reads/grouped-counts.ts'
import { cursorAt, parseCursor } from './reads/query-cursor.ts'
import {
  byIds,
  countOption,
  FILTER_OPTIONS,
  filterOf,
  namedRows,
  numberOption,
  offsetOf,
  outputOf,
  QUERY_OPTIONS,
} from './reads/read-options.ts'
import { type Cursor, type Page, readBucketPage, readPage } from './reads/row-pages.ts'
import { storedIds, visibleOutput } from './row-keys.ts'
import type { ServiceClient } from './service-client.ts'
import { comparedOf } from './write-operations.ts'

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
  const run = <Result>(name: string, read: RowRead, input: unknown): Promise<Result> =>
    caller.read(
      'Query',
      name,
      async (call, collection) =>
        read.output(collection, await runRead(call, collection, read.planner(call, collection))) as Result,
      input,
    )
  return {
    get: (name, ids, options, mayPack) => run(name, lookupRead(ids, options, mayPack), ids),
    query: (name, options, mayPack) => run(name, queryRead(options, mayPack), options),
    count: async (name, options) => run(name, countRead(options), options),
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

    aggregate(name, options) {
      checkAggregateOptions(options)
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

/** A read with checked options. Single calls and transactions plan it alike. */
export type RowRead = { readonly [Name in 'planner' | 'output' | 'compared']: NonNullable<RowRequest[Name]> }
/** Returns the seed of a random sample. */
type DrawSeed = (call: Call) => number

export function lookupRead(
  ids: readonly RowKey[],
  options: Pick<QueryOptions, 'fields'> = {},
  mayPack?: MayPack,
): RowRead {
  checkOptions('get()', options, ['fields'])
  return readOf(options, mayPack, (_call, collection, { output }) => {
    const { schema } = collection
    return planLookup(collection, namedRows(schema, storedIds(schema, ids)), output)
  })
}

export function queryRead(
  options: Omit<OrderedQuery, 'after'>,
  mayPack?: MayPack,
  drawSeed?: DrawSeed,
): RowRead {
  checkOptions('query()', options, ORDERED_QUERY_OPTIONS)
  return readOf(options, mayPack, (call, collection, projection) => {
    const request = planQuery(collection, options, projection)
    const filter = withSeed(drawSeed ? { u32: () => drawSeed(call) } : call.random, request.filter)
    return planRowQuery(call, collection, filter === request.filter ? request : { ...request, filter })
  })
}

export function countRead(options: Filter, drawSeed?: DrawSeed): RowRead {
  checkOptions('count()', options, FILTER_OPTIONS)
  return {
    ...queryRead({ fields: ['count(*)'], ...options }, false, drawSeed),
    output: (_, { count }) => count,
  }
}

export function aggregateRead(options: AggregateQuery, drawSeed: DrawSeed): RowRead {
  checkAggregateOptions(options)
  let prepared: ReturnType<typeof prepareAggregate>
  return {
    planner(call, collection) {
      requireVersion(call, FEATURE_VERSIONS.executor, 'aggregate() in a transaction that can write')
      prepared = prepareAggregate(call, collection, options)
      const filter = withSeed({ u32: () => drawSeed(call) }, prepared.filter)
      return planAggregate(call, collection, filter, prepared.aggregation)
    },
    output: (_, { groups = [] }) => prepared.resultOf(groups),
    compared: () => undefined,
  }
}

function readOf(
  options: OrderedQuery,
  mayPack: MayPack,
  plan: (call: Call, collection: Collection, projection: Projection) => RowPlan,
): RowRead {
  let planned: Collection | undefined
  let projection: Projection
  const projectionIn = (collection: Collection): Projection => {
    if (collection !== planned) projection = projectionOf(collection, options)
    planned = collection
    return projection
  }
  return {
    planner: (call, collection) => plan(call, collection, projectionIn(collection)),
    output(collection, { count, rows }) {
      const { output } = projectionIn(collection)
      if (output === null) return [{ 'count(*)': count }]
      return rows === null ? [] : packBlock(collection.schema, rows, output, mayPack)
    },
    compared(collection) {
      const { output } = projectionIn(collection)
      return output === null ? undefined : comparedOf(output, offsetOf(options, null))
    },
  }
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

export function planQuery(
  collection: Collection,
  options: OrderedQuery,
  { output, orderBy }: Projection = projectionOf(collection, options),
): QueryRequest {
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
