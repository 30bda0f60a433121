/** Turns the planned statements of a single write, an atomic commit or a transaction into a member of a frame. */

import type { ProgramStatement, RowOperation } from '../../../state/tables/executor/program.ts'
import type { FrameMember } from '../frames/frame.ts'
import { comparedIn } from '../statements/row-plan.ts'
import type { ShardAttempts } from '../statements/run-statements.ts'
import type { MemberRequest } from './commit-request.ts'
import type { PlannedStatement } from './resolve-statements.ts'

/** Keeps the statements in call order, and omits those that name no row. Adds the shards that the member uses to `attempts`. */
export async function planMember(
  attempts: ShardAttempts,
  { kind, isAborted, priority }: MemberRequest,
  all: readonly PlannedStatement[],
  isReturned: boolean,
): Promise<FrameMember> {
  // A member that returns to its handle unexecuted needs only its shards, and its tables may be released.
  if (isReturned) {
    for (const { call, table, shards } of all) for (const number of shards) attempts.on(call, table, number)
    return { goal: 'write', statements: [] }
  }
  const routed = all.filter(({ shards }) => shards.length > 0)
  const statements: ProgramStatement[] = []
  for (const planned of routed) {
    const operations = attempts.operationsOf(planned.call, planned.table, planned.plan)
    statements.push(statementOf(planned, Array.isArray(operations) ? operations : await operations))
  }
  const member: FrameMember = { goal: isAborted ? 'read' : 'write', statements }
  if (priority !== undefined) return attempts.link({ ...member, priority, isWatching: true })
  const hasGaps = kind !== 'transaction' && routed.some((one, at) => one !== all[at])
  return attempts.link(hasGaps ? { ...member, positions: routed.map((one) => all.indexOf(one)) } : member)
}

function statementOf(planned: PlannedStatement, operations: readonly RowOperation[]): ProgramStatement {
  const { expected, previewedMs } = planned.request
  if (typeof expected !== 'string') return expected === undefined ? { operations } : { operations, expected }
  if (operations[0]?.kind === 'reject') return { operations, expected }
  return {
    operations,
    expected,
    compared: comparedIn(planned, planned.table),
    ...(previewedMs !== undefined && { previewedMs }),
  }
}
