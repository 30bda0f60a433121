/** Queries rows for the library. Reads are strongly consistent. */

import { FEATURE_VERSIONS } from '../../base/feature-versions.ts'
import type { Collection } from '../../collections/catalog/collections.ts'
import { sliceRows } from '../../collections/gather-rows.ts'
import { primaryKeyOf } from '../../collections/schema.ts'
import { shardKeyOf } from '../../collections/sharding.ts'
import type { RowRequest } from '../../server/collections/commits/resolve-statements.ts'
import { type Action, type Call, requireVersion } from '../../server/collections/service/call.ts'
import { queryRows, requireCursors, withSeed } from '../../server/collections/service/query-rows.ts'
import { planAggregate, runRead } from '../../server/collections/statements/read-statements.ts'
import type { Filter, Id, QueryOptions, Row, RowKey } from '../api.ts'
import { checkOptions, invalidArgument } from '../arguments.ts'
import { packRows, type ResultRows } from '../packed-rows.ts'
import type { OrderBy, RowPage } from '../schema-types.ts'
import type { GroupCount } from '../where-types.ts'
import {
  type AggregateQuery,
  type AggregateResult,
  aggregate,
  checkAggregateOptions,
  prepareAggregate,
} from './reads/aggregate.ts'
import { forwardRead } from './reads/forward-read.ts'
import { countBy, type GroupOptions } from './reads/grouped-counts.ts'
import { cursorAt } from './reads/query-cursor.ts'
import { byIds, countOption, FILTER_OPTIONS } from './reads/read-options.ts'
import { type Cursor, type Page, readBucketPage, readPage } from './reads/row-pages.ts'
import {
  type DrawSeed,
  type OrderedQuery,
  planQuery,
  type ReadArguments,
  type RowRead,
  rowReadOf,
} from './reads/row-reads.ts'
import type { ReadClient, ServiceClient } from './service-client.ts'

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

const DEFAULT_PAGE_ROWS = 100

export function rowOperations(caller: Omit<ReadClient, 'targetOf'>): RowOperations {
  const run = <Result>(name: string, ...args: ReadArguments): Promise<Result> => {
    const read = rowReadOf(args)
    const planHere: Action<Collection, Result> = async (call, collection) =>
      read.output(collection, await runRead(call, collection, read.planner(call, collection))) as Result
    const forward: typeof planHere = (call, collection) => forwardRead(call, collection, args, planHere)
    return caller.read('Query', name, caller.forwardsReads ? forward : planHere, args[1])
  }
  return {
    get: (name, ids, options, mayPack) => run(name, 'get', ids, options, mayPack),
    query: (name, options, mayPack) => run(name, 'query', options, undefined, mayPack),
    count: async (name, options) => run(name, 'count', options, undefined, false),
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

export function aggregateRead(options: AggregateQuery, drawSeed: DrawSeed): Pick<RowRequest, keyof RowRead> {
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
