/**
 * Plans an update or delete whose `where` tests relations. Such a condition is often a permission check, so the commit queue
 * evaluates it in the round of the write, and the group applies the write only if none of the tested shards has changed since.
 */

import assert from 'node:assert/strict'
import { storageError } from '../../../base/errors/errors.ts'
import type { Route } from '../../../server/tables/shards/shard-routing.ts'
import type { PlanContext, Planner, RowPlan } from '../../../server/tables/statements/row-plan.ts'
import type { RowsNamed } from '../../../server/tables/statements/select-rows.ts'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { Step } from '../../../state/tables/executor/relations/related-plan.ts'
import { checkOptions, invalidArgument } from '../../arguments.ts'
import type { RelatedCondition, RelatedTests } from '../../related-arguments.ts'
import { FILTER_OPTIONS } from '../reads/read-options.ts'
import { malformed, StepPlanner } from './plan-steps.ts'

/** `planPlain` plans the same write for a plain filter. */
export function planRelatedWrite(
  what: string,
  selection: RelatedCondition,
  { tests }: RelatedTests,
  planPlain: (call: PlanContext, table: Table, filter: RowsNamed) => RowPlan,
): Planner {
  checkOptions(what, selection as object, FILTER_OPTIONS)
  if (!Array.isArray(tests) || tests.length === 0) malformed()
  const planSteps = (tables: readonly Table[], route?: Route): [StepPlanner, Step] => {
    const planner = new StepPlanner(tables, refuseSample)
    const [root] = planner.root({ ...selection, tests }, route)
    // Like the rule for transactions, this ignores where the buckets are, so a write that works on one node works on every cluster.
    if (planner.leavesTenant !== null)
      throw storageError('crossShard', {
        message: `${what} can test ${planner.leavesTenant} only if both tables are sharded, and it joins their shard keys`,
        hint: 'Shard both tables by the same value, or query the related table first and pass the IDs.',
      })
    return [planner, root]
  }
  return (call, table, related = []) => {
    const [planner, { filter }] = planSteps([table, ...related])
    // The plain plan validates the write, and chooses its shards.
    const plan = planPlain(call, table, {
      expression: filter.expression || 'true',
      values: new Map(filter.values) as never,
    })
    const operationIn: RowPlan['operationIn'] = (attempt) => {
      const [own, root] = planSteps([attempt.table, ...related], {
        shards: [attempt.number],
        shardValues: plan.shardValues,
      })
      const operation = plan.operationIn(attempt)
      return 'selection' in operation
        ? { ...operation, selection: [], related: own.selectionOf(root) }
        : assert.fail('the write reads no rows')
    }
    return { ...plan, related: planner.accesses, operationIn }
  }
}

function refuseSample(): never {
  throw invalidArgument('a write cannot combine a random sample with a condition on a relation')
}
