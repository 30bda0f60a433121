/** Plans the library's `get`, `query` and `count`, and runs them outside a transaction. */

import assert from 'node:assert/strict'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { type Execution, type RowOperation, soleEffect } from '../../../collections/executor/program.ts'
import { tableOf, withKeyField } from '../../../collections/executor/table.ts'
import { consecutiveRows } from '../../../collections/gather-rows.ts'
import type { OutputFields } from '../../../collections/request/output-fields.ts'
import type { Filter, QueryRequest } from '../../../collections/request/read-plans.ts'
import { gatherBlock } from '../../../collections/values/row-block.ts'
import type { Aggregation } from '../../../collections/view/group-table.ts'
import { type Call, requireVersion3 } from '../service/call.ts'
import { requireLoaded } from '../service/read-rows.ts'
import { mergeEffects, type RowPlan, type StatementResult } from './row-plan.ts'
import { programOf, runStatements } from './run-statements.ts'
import { type RowsNamed, resolveSelection, rowFilterOf, selectionIn } from './select-rows.ts'
import { type PlannedShard, ShardAttempt } from './shard-attempt.ts'
import { routeValues, valuesOfFilter } from './shard-routing.ts'

/** What the planning of a read uses of its call. The views' thread can supply it too. */
export type PlanContext = Pick<Call, 'clusterVersion'> & { readonly random: Pick<Call['random'], 'u32'> }
/** The plan of a read. Unlike that of a write, it never waits and needs no part of the node. */
export type ReadStatement = Omit<RowPlan, 'operationIn'> & { operationIn(shard: PlannedShard): RowOperation }

const NO_CONTENT = (): never => assert.fail('a read has no request tag')

/** Without `output`, the result is a count. */
export function planLookup(
  collection: Collection,
  ids: RowsNamed,
  output: OutputFields | null,
): ReadStatement {
  const selected = resolveSelection(collection, ids)
  const fields = withKeyField(tableOf(collection), output?.fields ?? [])
  return {
    shards: selected.route.shards,
    shardValues: selected.route.shardValues,
    content: NO_CONTENT,
    footprint: null,
    operationIn(attempt) {
      const { draft } = attempt
      const selection = selectionIn(attempt, selected)
      return 'expression' in selection
        ? { kind: 'query', draft, filter: selection, fields, limit: Number.MAX_SAFE_INTEGER }
        : { kind: 'get', draft, keys: selection, fields }
    },
    summarize: (effects) => mergeEffects(collection, effects),
  }
}

/** The filter must have its seed, if it takes a sample. */
export function planRowQuery(
  call: PlanContext,
  collection: Collection,
  request: QueryRequest,
): ReadStatement {
  const { output, offset } = request
  const { shards, shardValues } = routeValues(collection, valuesOfFilter(collection.schema, request.filter))
  const orderBy = output === null || request.orderBy.length === 0 ? undefined : request.orderBy
  if (orderBy !== undefined) requireVersion3(call, 'an ordered query')
  const limit = request.limit === null ? Number.MAX_SAFE_INTEGER : offset + request.limit
  const fields = withKeyField(tableOf(collection), output?.fields ?? [])
  for (const { field } of request.orderBy) if (!fields.includes(field)) fields.push(field)
  return {
    shards,
    shardValues,
    content: NO_CONTENT,
    footprint: null,
    operationIn({ draft, collection: current }) {
      requireLoaded(current)
      const filter = rowFilterOf(call, current, request.filter)
      return output === null
        ? { kind: 'count', draft, filter }
        : { kind: 'query', draft, filter, fields, limit, orderBy }
    },
    summarize(effects) {
      const { count, rows } = mergeEffects(collection, effects, limit, orderBy)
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

/** Only a transaction plans an aggregate as a statement. The filter must have its seed. */
export function planAggregate(
  call: Call,
  collection: Collection,
  filter: Filter,
  aggregation: Aggregation,
): RowPlan {
  return {
    ...routeValues(collection, valuesOfFilter(collection.schema, filter)),
    content: NO_CONTENT,
    footprint: null,
    operationIn({ draft, collection: current }) {
      requireLoaded(current)
      return { kind: 'aggregate', draft, filter: rowFilterOf(call, current, filter), ...aggregation }
    },
    summarize: (effects) => ({ count: 0, rows: null, groups: effects.flatMap(({ groups = [] }) => groups) }),
  }
}

/** Each shard runs a program of its own, because their views may be on different nodes. */
export async function runRead(
  call: Call,
  collection: Collection,
  plan: ReadStatement,
): Promise<StatementResult> {
  const run = (number: number): Promise<Execution> => {
    const attempt = new ShardAttempt(call, collection, number)
    return runStatements(
      [attempt],
      programOf('read', 'constraints', [{ operations: [plan.operationIn(attempt)] }]),
    )
  }
  try {
    // Even a read that can match nothing has its filter checked.
    const all =
      plan.shards.length < 2 ? [await run(plan.shards[0] ?? 0)] : await Promise.all(plan.shards.map(run))
    return plan.summarize(all.map(({ conclusion }) => soleEffect(conclusion)))
  } finally {
    // A later read of this call may go to another replica, and must not see an older state.
    call.earlySequences.discard()
  }
}
