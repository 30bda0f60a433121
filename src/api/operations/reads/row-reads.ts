/**
 * A transaction's commit must reproduce the results that its callback saw. Single calls, previews and commits therefore
 * all interpret the options of a read here, on the gateway and beside the views.
 *
 * The fields and the order of a read are resolved once for each version of its table.
 */

import assert from 'node:assert/strict'
import { PlanCache } from '../../../server/tables/catalog/plan-cache.ts'
import { withSeed } from '../../../server/tables/reads/query-rows.ts'
import { planAggregate, planLookup, planRowQuery } from '../../../server/tables/statements/read-statements.ts'
import type { PlanContext, ResultShape, RowPlan } from '../../../server/tables/statements/row-plan.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { sliceRows } from '../../../state/tables/columns/gather-rows.ts'
import { primaryKeyOf } from '../../../state/tables/columns/schema.ts'
import { idFieldOf } from '../../../state/tables/columns/sharding.ts'
import type { Compared } from '../../../state/tables/executor/row-selection.ts'
import { idsOfFields, tableLayoutOf, withKeyField } from '../../../state/tables/executor/table.ts'
import { parseOrderBy } from '../../../state/tables/request/order-by.ts'
import type { OutputFields } from '../../../state/tables/request/output-fields.ts'
import { resolveQueryOutput } from '../../../state/tables/request/output-fields.ts'
import { timeZoneOf } from '../../../state/tables/request/property-values.ts'
import {
  ConsistencyLevel,
  type QueryRequest,
  withTimeZone,
} from '../../../state/tables/request/read-plans.ts'
import { toRows } from '../../../state/tables/values/row-block.ts'
import type { Filter, QueryOptions, RowKey } from '../../api.ts'
import { checkOptions, invalidArgument, isPlainObject, orderListError } from '../../arguments.ts'
import { type MayPack, packBlock, packRows } from '../../packed-rows.ts'
import type { OrderBy } from '../../schema-types.ts'
import { storedIds, visibleOutput } from '../row-keys.ts'
import {
  type AggregateQuery,
  checkAggregateOptions,
  prepareAggregate,
  requireDistinctSupport,
} from './aggregate.ts'
import { type IdentifyingQuery, identifyRow } from './identified-row.ts'
import { cursorAt, parseCursor } from './query-cursor.ts'
import {
  countOption,
  FILTER_OPTIONS,
  filterOf,
  keysOfIds,
  largeOffsetOf,
  numberOption,
  offsetOf,
  outputOf,
  QUERY_OPTIONS,
} from './read-options.ts'

export type OrderedQuery = QueryOptions & {
  readonly orderBy?: OrderBy
  readonly after?: string | null | undefined
}

export const ORDERED_QUERY_OPTIONS: readonly ((typeof QUERY_OPTIONS)[number] | 'orderBy')[] = [
  ...QUERY_OPTIONS,
  'orderBy',
]

const OPTIONS = {
  get: ['fields'],
  getBy: ['where', 'by', 'limit', 'fields'],
  query: ORDERED_QUERY_OPTIONS,
  page: [...FILTER_OPTIONS, 'fields', 'orderBy', 'limit', 'after'],
  count: FILTER_OPTIONS,
}
export const DEFAULT_PAGE_ROWS = 100
const INVALID_ORDER = "orderBy must map fields to 'asc' or 'desc', for example { year: 'desc' }"

type Projection = Pick<QueryRequest, 'output' | 'orderBy'> & {
  /** The IDs of the output's fields and of the primary key. */
  readonly fields: readonly number[]
  /** What a digest covers if the read has no offset. */
  readonly compared: Compared | undefined
}

const projections = new PlanCache<Projection>()

/** A read whose option names have been checked. */
type RowRead = { readonly [Name in 'output' | 'compared']: NonNullable<ResultShape[Name]> } & {
  readonly planner: (call: PlanContext, table: Table) => RowPlan
}
/** Returns the seed of a random sample. */
export type DrawSeed = (call: PlanContext) => number
/** `selection` has the keys of a `get`, or the options of any other read. Only a `get` has separate `options`. */
export type ReadArguments = readonly [
  operation: 'get' | 'query' | 'page' | 'count' | 'aggregate',
  selection: unknown,
  options: unknown,
  mayPack: MayPack,
]

/** Rejects unknown options. It needs no table, so a caller can report them before it resolves the name. */
export function checkReadOptions(read: readonly [...ReadArguments, ...unknown[]]): void {
  const { 0: operation, 1: selection, 2: options = {} } = read
  const by = operation === 'query' && (selection as IdentifyingQuery | null)?.by
  if (operation === 'get') checkOptions('get()', options as object, OPTIONS.get)
  else if (operation === 'aggregate') checkAggregateOptions(selection as AggregateQuery)
  else if (by === true || by === 'unique') checkOptions('getBy()', selection as object, OPTIONS.getBy)
  else checkOptions(`${operation}()`, selection as object, OPTIONS[operation])
}

/** The arguments must have passed `checkReadOptions`. */
export function rowReadOf(
  { 0: operation, 1: selection, 2: options, 3: mayPack }: readonly [...ReadArguments, ...unknown[]],
  drawSeed: DrawSeed,
): RowRead {
  switch (operation) {
    case 'get':
      return lookupRead(selection as RowKey[], options as QueryOptions, mayPack)
    case 'query':
      return queryRead(selection as OrderedQuery, mayPack, drawSeed)
    case 'page':
      return pageRead(selection as OrderedQuery, drawSeed)
    case 'count':
      return countRead(selection as Filter, drawSeed)
    case 'aggregate':
      return aggregateRead(selection as AggregateQuery, drawSeed)
  }
}

function lookupRead(
  ids: readonly RowKey[],
  options: Pick<QueryOptions, 'fields'> = {},
  mayPack?: MayPack,
): RowRead {
  return readOf(options, mayPack, (_call, table, { fields }) =>
    planLookup(table, keysOfIds(table.schema, storedIds(table.schema, ids)), fields),
  )
}

function queryRead(options: Omit<OrderedQuery, 'after'>, mayPack: MayPack, drawSeed: DrawSeed): RowRead {
  return readOf(options, mayPack, (call, table, projection) =>
    planSeeded(call, table, options, projection, drawSeed),
  )
}

function planSeeded(
  call: PlanContext,
  table: Table,
  options: OrderedQuery,
  projection: Projection,
  drawSeed: DrawSeed,
): RowPlan {
  const skip = largeOffsetOf(options)
  const query = skip > 0 ? { ...options, offset: 0 } : identifyRow(table, options)
  const request = planQuery(table, query, projection)
  const filter = withSeed({ u32: () => drawSeed(call) }, request.filter)
  return planRowQuery(table, filter === request.filter ? request : { ...request, filter }, skip)
}

function countRead(options: Filter, drawSeed: DrawSeed): RowRead {
  return {
    ...queryRead({ fields: ['count(*)'], ...options }, false, drawSeed),
    output: (_, { count }) => count,
  }
}

function pageRead(options: OrderedQuery, drawSeed: DrawSeed): RowRead {
  let planned: Pick<QueryRequest, 'orderBy'> & { readonly output: OutputFields; readonly limit: number }
  return {
    planner(call, table) {
      const limit = countOption('limit', options.limit, 1) ?? DEFAULT_PAGE_ROWS
      const request = planQuery(table, { ...options, limit })
      const { output, orderBy, filter } = request
      if (output === null) throw invalidArgument('page() cannot count rows; use count()')
      planned = { output, orderBy, limit }
      // One more row shows whether another page follows.
      return planRowQuery(table, {
        ...request,
        filter: withSeed({ u32: () => drawSeed(call) }, filter),
        limit: limit + 1,
      })
    },
    output(table, result) {
      const { output, orderBy, limit } = planned
      const rows = toRows(table.schema, result.rows ?? assert.fail('a page has no columns'))
      return {
        rows: packRows(sliceRows(rows, 0, Math.min(limit, rows.count)), output, true),
        next: rows.count > limit ? cursorAt(table, orderBy, rows, limit - 1) : null,
      }
    },
    compared: (table) => projectionOf(table, options).compared ?? comparedOf(planned.output),
  }
}

function aggregateRead(options: AggregateQuery, drawSeed: DrawSeed): RowRead {
  let prepared: ReturnType<typeof prepareAggregate>
  return {
    planner(call, table) {
      prepared = prepareAggregate(table, options)
      requireDistinctSupport(call, prepared.aggregation)
      const filter = withSeed({ u32: () => drawSeed(call) }, prepared.filter)
      return planAggregate(table, filter, prepared.aggregation)
    },
    output: (_, { groups = [] }) => prepared.resultOf(groups),
    compared: () => undefined,
  }
}

function readOf(
  options: OrderedQuery,
  mayPack: MayPack,
  plan: (call: PlanContext, table: Table, projection: Projection) => RowPlan,
): RowRead {
  let planned: Table | undefined
  let projection: Projection
  const projectionIn = (table: Table): Projection => {
    if (table !== planned) projection = projectionOf(table, options)
    planned = table
    return projection
  }
  return {
    planner: (call, table) => plan(call, table, projectionIn(table)),
    output(table, { count, rows }) {
      const { output } = projectionIn(table)
      if (output === null) return [{ 'count(*)': count }]
      return rows === null ? [] : packBlock(table.schema, rows, output, mayPack)
    },
    compared(table) {
      const { compared } = projectionIn(table)
      if (compared === undefined || options.offset === undefined || largeOffsetOf(options) > 0)
        return compared
      return { ...compared, offset: offsetOf(options, null) }
    },
  }
}

export function projectionOf(table: Table, options: OrderedQuery): Projection {
  const order = orderOf(options.orderBy)
  const key = options.fields === undefined ? `*${order}` : JSON.stringify(outputOf(options)) + order
  return projections.get(table, key) ?? projections.set(table, key, resolveProjection(table, options, order))
}

function resolveProjection(table: Table, options: OrderedQuery, order: string): Projection {
  const { schema, properties } = table
  const stored = resolveQueryOutput(schema, outputOf(options), { zone: timeZoneOf(properties), parts: [] })
  const output = stored && visibleOutput(schema, stored)
  // A composite key starts with the ID, and every index ends with that key.
  const orderBy = parseOrderBy(schema, order, 'orderBy', true).map((one, at, { length }) =>
    at === length - 1 && one.field === idFieldOf(schema).id && !one.isFolded
      ? { ...one, field: primaryKeyOf(schema).id }
      : one,
  )
  const fields = withKeyField(tableLayoutOf(table), output?.fields ?? [])
  return { output, orderBy, fields, compared: output === null ? undefined : comparedOf(output) }
}

export function planQuery(
  table: Table,
  options: OrderedQuery,
  { output, orderBy }: Projection = projectionOf(table, options),
): QueryRequest {
  const filter = withTimeZone(filterOf(table.schema, options), timeZoneOf(table.properties))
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
  return after === '' ? plan : { ...plan, after: parseCursor(table, orderBy, after) }
}

function orderOf(orderBy: OrderBy | undefined): string {
  if (orderBy === undefined) return ''
  if (!isPlainObject(orderBy))
    throw Array.isArray(orderBy) ? orderListError('orderBy', orderBy) : invalidArgument(INVALID_ORDER)
  let text = ''
  for (const field of Object.keys(orderBy)) {
    const order: unknown = orderBy[field]
    if (order === 'asc' || order === 'desc') text += `${text === '' ? '' : ','}${field}:${order}`
    else if (order !== undefined) throw invalidArgument(INVALID_ORDER)
  }
  return text
}

export function comparedOf({ fields, dynamicKeys }: OutputFields): Compared {
  return { fields: idsOfFields(fields), dynamicKeys, offset: 0 }
}
