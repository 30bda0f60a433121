/**
 * A call runs beside the views, where it cannot wait for the catalog to allocate keys. The gateway therefore allocates them in advance,
 * as many as the recent calls of the procedure have used. A call that needs more is rolled back, and runs again with those.
 */

import { type Table, tableWithId } from '../../../state/tables/catalog/tables.ts'
import type { CallBatch, KeyNeeds, ProcedureCall } from '../../../state/tables/executor/procedure-calls.ts'
import type { ProcedureInfo } from '../../views/procedure-module.ts'
import type { Call } from '../call/call.ts'
import { allocateRowIds, declareGivenKeys } from '../statements/auto-ids.ts'
import type { ShardAttempts } from '../statements/run-statements.ts'

/** A procedure, and the table to which each of its declared names refers. */
export type Resolved = { readonly info: ProcedureInfo; readonly tables: readonly Table[] }

/** After each frame, an estimate falls to this share unless the frame has needed more. Unused keys are lost. */
const DECAY = 7 / 8

/** The keys to allocate for one call of a procedure, by the position of the table among its declared ones. */
const estimates = new WeakMap<ProcedureInfo, number[]>()

/** `minimums` has the fewest keys to allocate in a table. */
export async function allocateKeys(
  attempts: ShardAttempts,
  procedures: ReadonlyMap<string, Resolved>,
  calls: readonly ProcedureCall[],
  minimums: ReadonlyMap<number, number>,
): Promise<CallBatch['newKeys']> {
  const counts = new Map<number, number>()
  for (const { name } of calls) {
    const { info, tables } = procedures.get(name) as Resolved
    estimates.get(info)?.forEach((estimate, at) => {
      const id = tables[at]?.id as number
      counts.set(id, (counts.get(id) ?? 0) + Math.ceil(estimate))
    })
  }
  const ranges: CallBatch['newKeys'][number][] = []
  for (const [id, estimate] of counts) {
    const count = Math.max(estimate, minimums.get(id) ?? 0)
    const own = attempts.all.filter(({ table }) => table.id === id)
    ranges.push([id, (await allocateRowIds(own, count)).firstKey, count])
  }
  return ranges
}

export async function meetNeeds(
  call: Call,
  procedures: ReadonlyMap<string, Resolved>,
  { generated, undeclared }: KeyNeeds,
): Promise<void> {
  for (const { info } of procedures.values())
    estimates.get(info)?.forEach((estimate, at, own) => (own[at] = Math.max(DECAY * estimate, 1)))
  for (const [name, id, count] of generated) {
    const { info, tables } = procedures.get(name) as Resolved
    const own = estimates.get(info) ?? []
    const at = tables.findIndex((table) => table.id === id)
    own[at] = Math.max(count, own[at] ?? 1)
    estimates.set(info, own)
  }
  const table = undeclared && tableWithId(call.catalog.known, undeclared[0])
  if (table) await declareGivenKeys(call, table, { givenKeys: undeclared[1] })
}
