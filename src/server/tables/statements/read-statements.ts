/**
 * The executor works on one shard and knows no names, whereas a read names fields and may span shards. These functions
 * route a validated read, give it one operation for each shard, and merge the shards' results.
 *
 * They run beside the views as well as on the gateway, so they must not use any part of the node.
 */

import type { Table } from '../../../state/tables/catalog/tables.ts'
import { consecutiveRows } from '../../../state/tables/columns/gather-rows.ts'
import { tableLayoutOf, withKeyField } from '../../../state/tables/executor/table.ts'
import type { Filter, QueryRequest } from '../../../state/tables/request/read-plans.ts'
import { gatherBlock } from '../../../state/tables/values/row-block.ts'
import type { Aggregation } from '../../../state/tables/view/group-table.ts'
import { requireLoaded } from '../reads/read-rows.ts'
import { routeValues, valuesOfFilter } from '../shards/shard-routing.ts'
import { mergeEffects, type RowPlan } from './row-plan.ts'
import { type RowsNamed, resolveSelection, rowFilterOf, selectionIn } from './select-rows.ts'

/** Plans a read by primary key. `fields` must include that key. */
export function planLookup(table: Table, keys: RowsNamed, fields: readonly number[]): RowPlan {
  const selected = resolveSelection(table, keys)
  return {
    shards: selected.route.shards,
    shardValues: selected.route.shardValues,
    operationIn(attempt) {
      const { draft } = attempt
      const selection = selectionIn(attempt, selected)
      return 'expression' in selection
        ? { kind: 'query', draft, filter: selection, fields, limit: Number.MAX_SAFE_INTEGER }
        : { kind: 'get', draft, keys: selection, fields }
    },
    summarize: (effects) => mergeEffects(table, effects),
  }
}

/**
 * Plans a query, or a count if `output` is null. A filter that takes a sample must already have its seed (`withSeed`).
 * `skip` takes the place of an offset that is too large for the shards to return its rows.
 */
export function planRowQuery(table: Table, request: QueryRequest, skip = 0): RowPlan {
  const { output, offset, after } = request
  const { shards, shardValues } = routeValues(table, valuesOfFilter(table.schema, request.filter))
  const orderBy = output === null || request.orderBy.length === 0 ? undefined : request.orderBy
  const limit = request.limit === null ? Number.MAX_SAFE_INTEGER : offset + request.limit
  const fields = withKeyField(tableLayoutOf(table), output?.fields ?? [])
  for (const { field } of request.orderBy) if (!fields.includes(field)) fields.push(field)
  return {
    shards,
    shardValues,
    operationIn({ draft, table: current }) {
      requireLoaded(current)
      const filter = rowFilterOf(current, request.filter)
      if (output === null) return { kind: 'count', draft, filter }
      const query = { kind: 'query', draft, filter, fields, limit, orderBy, after } as const
      return skip === 0 ? query : { ...query, skip }
    },
    summarize(effects) {
      const { count, rows } = mergeEffects(table, effects, limit, orderBy)
      return {
        count,
        rows:
          rows === null || offset === 0
            ? rows
            : gatherBlock(rows, consecutiveRows(offset, Math.max(0, rows.count - offset))),
      }
    },
  }
}

/** Plans an aggregate that must see its transaction's writes. The views compute any other aggregate without a plan. */
export function planAggregate(table: Table, filter: Filter, aggregation: Aggregation): RowPlan {
  return {
    ...routeValues(table, valuesOfFilter(table.schema, filter)),
    operationIn({ draft, table: current }) {
      requireLoaded(current)
      return { kind: 'aggregate', draft, filter: rowFilterOf(current, filter), ...aggregation }
    },
    summarize: (effects) => ({ count: 0, rows: null, groups: effects.flatMap(({ groups = [] }) => groups) }),
  }
}
