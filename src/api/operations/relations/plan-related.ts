/**
 * Plans a read with relations as one operation of the executor, and builds the client's result from its effect. The views, the
 * gateway, previews and commits all use this plan, so they agree on what the read means.
 */

import { routeKeys } from '../../../server/tables/shards/shard-routing.ts'
import type { PlanContext, RowPlan, StatementResult } from '../../../server/tables/statements/row-plan.ts'
import type { ReadStep } from '../../../server/views/read-planner.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { totalOrder } from '../../../state/tables/executor/relations/ranking.ts'
import type { Found } from '../../../state/tables/executor/relations/related-effect.ts'
import {
  type Goal,
  isRelatedKey,
  NO_LIMIT,
  type Output,
  type SortKey,
  type Step,
} from '../../../state/tables/executor/relations/related-plan.ts'
import { tableLayoutOf } from '../../../state/tables/executor/table.ts'
import { ORDER_KEYS_MAX, parseOrderBy } from '../../../state/tables/request/order-by.ts'
import { invalidArgument } from '../../arguments.ts'
import { packBlock } from '../../packed-rows.ts'
import type {
  RelatedOrder,
  RelatedOutput,
  RelatedRead,
  RelatedResult,
  RelatedRows,
} from '../../related-arguments.ts'
import { checkAggregateOptions, prepareAggregate, requireDistinctSupport } from '../reads/aggregate.ts'
import { identifyRow } from '../reads/identified-row.ts'
import { decodeCursor, describeOrder, encodeCursor, parseCursor } from '../reads/query-cursor.ts'
import { countOption, keysOfIds, largeOffsetOf, numberOption } from '../reads/read-options.ts'
import { comparedOf, DEFAULT_PAGE_ROWS, projectionOf } from '../reads/row-reads.ts'
import { storedIds } from '../row-keys.ts'
import { malformed, type Outer, requireList, requireObject, StepPlanner } from './plan-steps.ts'

export type RelatedPlan = RowPlan & {
  readonly steps: readonly ReadStep[]
  resultOf(summary: StatementResult): RelatedResult
}

type PlannedGoal = {
  readonly root: Step
  readonly goal: Goal
  readonly resultOf: RelatedPlan['resultOf']
}
type PlannedOutput = { readonly output: Output; readonly pack: (found: Found | undefined) => RelatedRows }

const NO_ROWS: RelatedRows = [[], [], []]

/** `tables` has the read's own table, and then one for each of `read.tables`. Throws if the read is invalid. */
export function planRelated(
  call: PlanContext,
  tables: readonly Table[],
  read: RelatedRead,
  drawSeed: () => number,
): RelatedPlan {
  const planner = new StepPlanner(tables, drawSeed)
  const { root, goal, resultOf } = planGoal(planner, tables[0] as Table, read)
  if (goal.kind === 'aggregate') requireDistinctSupport(call, goal.aggregation)
  const { steps, warnings } = planner
  const related = planner.selectionOf(root)
  return {
    // The one operation stands for all shards. A read that can match nothing has none.
    shards: root.shards.slice(0, 1),
    shardValues: root.shardValues,
    related: planner.accesses,
    steps,
    operationIn: ({ draft }) => ({ kind: 'related', draft, related, goal }),
    summarize: ([effect]) => ({
      count: effect?.result ?? 0,
      rows: null,
      groups: effect?.groups ?? [],
      related: effect?.related,
    }),
    resultOf: (summary) => (warnings.length === 0 ? resultOf(summary) : { ...resultOf(summary), warnings }),
  }
}

function planGoal(planner: StepPlanner, table: Table, read: RelatedRead): PlannedGoal {
  const { method } = read
  if (method === 'get' || method === 'query' || method === 'page') return planRows(planner, table, read)
  const [root] = planner.root(read)
  if (method === 'filter')
    return {
      root,
      goal: { kind: method },
      resultOf: ({ related }) => ({ filter: related?.filter ?? root.filter }),
    }
  planner.recordKind(root, method)
  if (method === 'count')
    return { root, goal: { kind: method }, resultOf: ({ count }) => ({ count: count ?? 0 }) }
  if (method !== 'aggregate') malformed()
  const options = read.aggregate ?? {}
  checkAggregateOptions(options)
  const { aggregation, resultOf } = prepareAggregate(table, options)
  return {
    root,
    goal: { kind: method, aggregation },
    resultOf: ({ groups = [] }) => ({ aggregate: resultOf(groups) }),
  }
}

function planRows(planner: StepPlanner, table: Table, read: RelatedRead): PlannedGoal {
  const { schema } = table
  const { method } = read
  const keys =
    method === 'get' ? [...new Set(keysOfIds(schema, storedIds(schema, read.ids as [])))] : undefined
  const [root, outer] = planner.root(identifyRow(table, read), keys && routeKeys(table, keys))
  const limit = method === 'page' ? (countOption('limit', read.limit, 1) ?? DEFAULT_PAGE_ROWS) : limitOf(read)
  if (keys !== undefined) planner.recordKind(root, 'get')
  else if (limit === NO_LIMIT && root.filter.expression === '' && root.tests.length === 0)
    throw invalidArgument('a query without a filter needs a limit')
  const { output, pack } = planOutput(planner, [root, outer], read, limit)
  // This checks the offset.
  largeOffsetOf(read as object)
  const goal = { kind: 'rows', output, keys, offset: numberOption('offset', read.offset) ?? 0 } as const
  if (method !== 'page') return { root, goal, resultOf: ({ related }) => ({ rows: pack(related?.found) }) }

  const { order } = output
  const hasRelatedKey = order.some(isRelatedKey)
  const described = hasRelatedKey ? read.order?.map(describeKey) : describeOrder(table, order)
  const { length } = totalOrder(tableLayoutOf(table), order)
  const cursor = read.after ?? ''
  // The executor only compares the position of a related order, so it may have values of any type.
  const after =
    cursor === ''
      ? null
      : hasRelatedKey
        ? decodeCursor(described, cursor, (position) => position.length === length)
        : parseCursor(table, order, cursor)
  return {
    root,
    goal: { ...goal, offset: 0, after },
    resultOf: ({ related }) => ({
      rows: pack(related?.found),
      next: related?.next === undefined ? null : encodeCursor(described, related.next),
    }),
  }
}

/** As in any query, -1 means no limit. */
function limitOf({ limit }: RelatedOutput): number {
  return numberOption('limit', limit) === -1 ? NO_LIMIT : (countOption('limit', limit, 1) ?? NO_LIMIT)
}

function planOutput(
  planner: StepPlanner,
  [step, outer]: readonly [Step, Outer],
  given: RelatedOutput,
  limit: number,
): PlannedOutput {
  const { schema } = outer.table
  const { output: fields, orderBy } = projectionOf(outer.table, given as object)
  if (fields === null) throw invalidArgument('a read with relations cannot return count(*); use count()')
  planner.recordOrder(step, orderBy)
  const order =
    given.order === undefined ? orderBy : requireList(given.order).map((key) => planKey(planner, outer, key))
  if (order.length > ORDER_KEYS_MAX) throw invalidArgument(`orderBy is limited to ${ORDER_KEYS_MAX} fields`)
  const packers: PlannedOutput['pack'][] = []
  const attachments = requireList(given.attachments).map((attachment) => {
    const planned = planner.join(outer, attachment)
    const { output, pack } = planOutput(planner, planned, attachment, limitOf(attachment))
    packers.push(pack)
    return { ...planned[0], output }
  })
  const counts = requireList(given.counts).map((join) => planner.join(outer, join)[0])
  const pack: PlannedOutput['pack'] = (found) =>
    found === undefined || found.rows.count === 0
      ? NO_ROWS
      : [
          packBlock(schema, found.rows, fields, true),
          found.attached.map(({ groups, sizes, found: own }, at) => [
            groups,
            sizes,
            (packers[at] as typeof pack)(own),
          ]),
          found.counts,
        ]
  return { output: { compared: comparedOf(fields), order, limit, attachments, counts }, pack }
}

function planKey(planner: StepPlanner, start: Outer, given: RelatedOrder): SortKey {
  const { field, counted, direction } = requireObject(given)
  if (direction !== 'asc' && direction !== 'desc') malformed()
  let outer = start
  const parents = requireList(given.parents).map((parent) => {
    const [join, inner] = planner.join(outer, parent)
    outer = inner
    return join
  })
  const path = parents.length > 0 && { parents }
  const isDescending = direction === 'desc'
  if (counted !== undefined)
    return {
      field: 0,
      path: [],
      isDescending,
      isNullFirst: isDescending,
      ...path,
      counted: planner.join(outer, counted)[0],
    }
  const keys = parseOrderBy(outer.table.schema, `${String(field)}:${direction}`, 'orderBy', true)
  return keys.length === 1 ? { ...(keys[0] as SortKey), ...path } : malformed()
}

/** What a cursor records of a sort key. */
function describeKey({ parents, field, counted, direction }: RelatedOrder): unknown {
  return [parents.map(({ label }) => label), field ?? counted?.label, direction]
}
