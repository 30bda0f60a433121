/** Queries rows for the library. Reads are strongly consistent. */

import type { Collection } from '../../collections/catalog/collections.ts'
import { parseOrderBy } from '../../collections/request/order-by.ts'
import { resolveQueryOutput } from '../../collections/request/output-fields.ts'
import { timeZoneOf } from '../../collections/request/property-values.ts'
import { ConsistencyLevel, type QueryRequest, withTimeZone } from '../../collections/request/read-plans.ts'
import { primaryKeyOf } from '../../collections/schema.ts'
import { objectsFromRows } from '../../collections/values/stored-values.ts'
import type { Action, Call } from '../../server/collections/service/call.ts'
import { PlanCache } from '../../server/collections/service/plan-cache.ts'
import { queryRows, requireCursors } from '../../server/collections/service/query-rows.ts'
import type { Filter, Id, QueryOptions, Row } from '../api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../arguments.ts'
import type { OrderBy, RowPage } from '../schema-types.ts'
import type { GroupCount } from '../where-types.ts'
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
} from './read-options.ts'
import { type Cursor, type Page, readPage } from './row-pages.ts'
import type { ServiceClient } from './service-client.ts'

type OrderedQuery = QueryOptions & { readonly orderBy?: OrderBy; readonly after?: string | null | undefined }

export type RowOperations = {
  get(name: string, ids: readonly Id[], options?: QueryOptions): Promise<Row[]>
  query(name: string, options: OrderedQuery): Promise<Row[]>
  page(name: string, options: OrderedQuery): Promise<RowPage<Row>>
  scan(name: string, options: QueryOptions, cursor: Cursor | null): Promise<Page>
  count(name: string, options: Filter): Promise<number>
  countBy(name: string, field: string, options: GroupOptions): Promise<GroupCount[]>
}

export const ORDERED_QUERY_OPTIONS: readonly string[] = [...QUERY_OPTIONS, 'orderBy']

const DEFAULT_PAGE_ROWS = 100

const projections = new PlanCache<Pick<QueryRequest, 'output' | 'orderBy'>>()

export function rowOperations(caller: Pick<ServiceClient, 'read'>): RowOperations {
  const query = (name: string, options: OrderedQuery): Promise<Row[]> =>
    caller.read('Query', name, (call, collection) => runQuery(call, collection, options), options)
  return {
    query(name, options) {
      checkOptions('query()', options, ORDERED_QUERY_OPTIONS)
      return query(name, options)
    },
    get(name, ids, options = {}) {
      checkOptions('get()', options, ['fields'])
      const read: Action<Collection, Row[]> = (call, collection) =>
        runQuery(call, collection, Object.assign(byIds(collection.schema, ids), options))
      return caller.read('Query', name, read, ids)
    },
    page(name, options) {
      checkOptions('page()', options, [...FILTER_OPTIONS, 'fields', 'orderBy', 'limit', 'after'])
      return caller.read('Query', name, (call, collection) => runPage(call, collection, options), options)
    },
    scan(name, options, cursor) {
      checkOptions('scan()', options, [...FILTER_OPTIONS, 'fields'])
      const read: Action<Collection, Page> = (call, collection) =>
        readPage(
          (page) => runQuery(call, collection, page),
          primaryKeyOf(collection.schema).name,
          options,
          cursor,
        )
      return caller.read('Query', name, read, options)
    },
    async count(name, options) {
      checkOptions('count()', options, FILTER_OPTIONS)
      const [row] = await query(name, { fields: ['count(*)'], ...options })
      return row?.['count(*)'] as number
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

async function runQuery(call: Call, collection: Collection, options: OrderedQuery): Promise<Row[]> {
  const plan = planQuery(collection, options)
  const rows = await queryRows(call, collection, plan)
  return plan.output === null ? [{ 'count(*)': rows.count }] : objectsFromRows(rows, plan.output)
}

async function runPage(call: Call, collection: Collection, options: OrderedQuery): Promise<RowPage<Row>> {
  requireCursors(call)
  const limit = countOption('limit', options.limit, 1) ?? DEFAULT_PAGE_ROWS
  const plan = planQuery(collection, { ...options, limit })
  if (plan.output === null) throw invalidArgument('page() cannot count rows; use count()')
  // One more row shows whether another page follows.
  const rows = await queryRows(call, collection, { ...plan, limit: limit + 1 })
  return {
    rows: objectsFromRows(rows, plan.output).slice(0, limit),
    next: rows.count > limit ? cursorAt(collection, plan.orderBy, rows, limit - 1) : null,
  }
}

export function planQuery(collection: Collection, options: OrderedQuery): QueryRequest {
  const { schema, properties } = collection
  const [fields, order, zone] = [outputOf(options), orderOf(options.orderBy), timeZoneOf(properties)]
  const key = JSON.stringify(fields) + order
  const { output, orderBy } =
    projections.get(collection, key) ??
    projections.set(collection, key, {
      output: resolveQueryOutput(schema, fields, { zone, parts: [] }),
      orderBy: parseOrderBy(schema, order, 'orderBy'),
    })
  const filter = withTimeZone(filterOf(schema, options), zone)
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
  const keys = isPlainObject(orderBy)
    ? Object.entries(orderBy).filter(([, order]) => order !== undefined)
    : null
  if (keys === null || keys.some(([, order]) => order !== 'asc' && order !== 'desc'))
    throw invalidArgument("orderBy must map fields to 'asc' or 'desc', for example { year: 'desc' }")
  return keys.map(([field, order]) => `${field}:${order}`).join(',')
}
