/** Runs a Milvus write or a batch of an import as a frame of one member. The dispatcher has authorized its call. */

import assert from 'node:assert/strict'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import type { HybridTime } from '../../../state/tables/common/hybrid-time.ts'
import type { Call, OfTable } from '../call/call.ts'
import type { Planner, StatementResult } from '../statements/row-plan.ts'
import { commitFrame } from './commit-frame.ts'
import type { RowRequest } from './resolve-statements.ts'

export type Written = StatementResult & { readonly time: HybridTime; readonly table: Table }

export async function writeOnce(
  call: Call,
  { database, name }: OfTable,
  planner: Planner,
  accept?: RowRequest['accept'],
): Promise<Written> {
  const output: RowRequest['output'] = (table, result) => ({ table, ...result })
  const rows = [{ database, name, method: 'Upsert', isGranted: true, planner, accept, output }]
  const { results } = await commitFrame(call, {
    members: [{ kind: 'write', rows, checks: [], commands: [] }],
    tag: null,
  })
  assert(results[0]?.kind === 'committed', 'a write that is alone succeeds or throws')
  return results[0].outputs[0] as Written
}
