/**
 * Plans and runs the statements of a transaction beside the views. The planner is the one that the gateway uses, so a statement
 * has the same result and the same errors on both threads.
 */

import type { RowRequest } from '../../server/tables/commits/resolve-statements.ts'
import { type PlanContext, type RowPlan, shardsOfPlan } from '../../server/tables/statements/row-plan.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import type { Task } from '../../state/tables/common/task.ts'
import type { Draft } from '../../state/tables/executor/draft.ts'
import { runStatement } from '../../state/tables/executor/execute.ts'
import type { RowOperation } from '../../state/tables/executor/program.ts'
import type { ReferenceKeeper } from '../../state/tables/executor/reference-keeper.ts'
import { type Statement, statementRequest } from './transaction-statements.ts'
import { BY_NAME, type Use } from './write-operations.ts'

/** The tables and shards that the gateway has authorized. Each method throws if a statement reaches beyond them. */
export type StatementScope = PlanContext & {
  readonly drafts: readonly Draft[]
  readonly keeper: ReferenceKeeper | null
  /** Returns the table on which the statement may use `method`. With `revealsRows`, it also needs the privilege of `Query`. */
  tableOf(request: Pick<RowRequest, 'name' | 'method' | 'revealsRows'>): Table
  /** Returns the position in `drafts` of a shard that the plan uses. */
  draftOf(table: Table, number: number, plan: RowPlan): number
  /** Returns the first of `count` consecutive keys that no row has. */
  generateKeys(table: Table, count: number): number
}

const IN_TRANSACTION: Use = { kind: 'transaction' }

/** Runs one statement on the scope's drafts, and returns the result that a preview would. */
export function* executeStatement(scope: StatementScope, statement: Statement): Task<unknown> {
  const request = statementRequest(BY_NAME, statement, {}, IN_TRANSACTION)
  const table = scope.tableOf(request)
  if (request.planner === undefined) return request.emptyOutput
  const related = request.related?.map(({ name }) => scope.tableOf({ name, method: 'Query' }))
  const plan = request.planner(scope, table, related)
  if (related !== undefined)
    for (const one of shardsOfPlan(table, plan)) scope.draftOf(one.table, one.number, plan)
  const sharedKey = plan.sharedKeys && scope.generateKeys(table, plan.sharedKeys.count)
  const operations: RowOperation[] = []
  for (const number of plan.shards) {
    const firstKey = plan.countNewKeys ? scope.generateKeys(table, plan.countNewKeys(number)) : sharedKey
    const shard = { table, number, draft: scope.draftOf(table, number, plan) }
    operations.push(
      plan.operationIn(shard, firstKey === undefined ? undefined : { firstKey, onTakenKey: undefined }),
    )
  }
  const effects = yield* runStatement({ operations }, scope.drafts, scope.keeper)
  return request.output?.(table, plan.summarize(effects))
}
