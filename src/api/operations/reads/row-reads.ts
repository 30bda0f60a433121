/**
 * Plans the library's `get`, `query` and `count`. A transaction's commit must reproduce the results that its callback saw, so
 * single calls, previews and commits all use this planner, on the gateway and beside the views.
 */

import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Compared } from '../../../collections/executor/program.ts'
import { idsOfFields } from '../../../collections/executor/table.ts'
import { parseOrderBy } from '../../../collections/request/order-by.ts'
import type { OutputFields } from '../../../collections/request/output-fields.ts'
import { resolveQueryOutput } from '../../../collections/request/output-fields.ts'
import { timeZoneOf } from '../../../collections/request/property-values.ts'
import { ConsistencyLevel, type QueryRequest, withTimeZone } from '../../../collections/request/read-plans.ts'
import { primaryKeyOf } from '../../../collections/schema.ts'
import { idFieldOf } from '../../../collections/sharding.ts'
import type { RowRequest } from '../../../server/collections/commits/resolve-statements.ts'
import { withSeed } from '../../../server/collections/service/query-rows.ts'
import { PlanCache } from '../../../server/collections/statements/plan-cache.ts'
import type { PlanContext, ReadStatement } from '../../../server/collections/statements/read-statements.ts'
import { planLookup, planRowQuery } from '../../../server/collections/statements/read-statements.ts'
import type { Filter, QueryOptions, RowKey } from '../../api.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../../arguments.ts'
import { type MayPack, packBlock } from '../../packed-rows.ts'
import type { OrderBy } from '../../schema-types.ts'
import { storedIds, visibleOutput } from '../row-keys.ts'
import { parseCursor } from './query-cursor.ts'
import {
  countOption,
  FILTER_OPTIONS,
  filterOf,
  namedRows,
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

const INVALID_ORDER = "orderBy must map fields to 'asc' or 'desc', for example { year: 'desc' }"

type Projection = Pick<QueryRequest, 'output' | 'orderBy'>

const projections = new PlanCache<Projection>()

/** A read whose option names have been checked. */
export type RowRead = { readonly [Name in 'output' | 'compared']: NonNullable<RowRequest[Name]> } & {
  readonly planner: (call: PlanContext, collection: Collection) => ReadStatement
}
/** Returns the seed of a random sample. */
export type DrawSeed = (call: PlanContext) => number
/** `selection` has the keys of a `get`, or the options of a `query` or `count`. Only a `get` has separate `options`. */
export type ReadArguments = readonly [
  operation: 'get' | 'query' | 'count',
  selection: unknown,
  options: unknown,
  mayPack: MayPack,
]

export function rowReadOf(
  [operation, selection, options, mayPack]: readonly [...ReadArguments, unknown?],
  drawSeed?: DrawSeed,
): RowRead {
  if (operation === 'get') return lookupRead(selection as RowKey[], options as QueryOptions, mayPack)
  if (operation === 'count') return countRead(selection as Filter, drawSeed)
  return queryRead(selection as OrderedQuery, mayPack, drawSeed)
}

function lookupRead(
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

function queryRead(options: Omit<OrderedQuery, 'after'>, mayPack?: MayPack, drawSeed?: DrawSeed): RowRead {
  checkOptions('query()', options, ORDERED_QUERY_OPTIONS)
  return readOf(options, mayPack, (call, collection, projection) => {
    const request = planQuery(collection, options, projection)
    const filter = withSeed(drawSeed ? { u32: () => drawSeed(call) } : call.random, request.filter)
    return planRowQuery(call, collection, filter === request.filter ? request : { ...request, filter })
  })
}

function countRead(options: Filter, drawSeed?: DrawSeed): RowRead {
  checkOptions('count()', options, FILTER_OPTIONS)
  return {
    ...queryRead({ fields: ['count(*)'], ...options }, false, drawSeed),
    output: (_, { count }) => count,
  }
}

function readOf(
  options: OrderedQuery,
  mayPack: MayPack,
  plan: (call: PlanContext, collection: Collection, projection: Projection) => ReadStatement,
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

export function comparedOf({ fields, dynamicKeys }: OutputFields, offset: number): Compared {
  return { fields: idsOfFields(fields), dynamicKeys, offset }
}
