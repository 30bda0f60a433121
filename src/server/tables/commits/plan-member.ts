/** Turns the planned statements of a single write, an atomic commit or a transaction into a member of a frame. */

import { changedByDelete } from '../../../state/tables/catalog/references.ts'
import type { ProgramStatement, RowOperation } from '../../../state/tables/executor/program.ts'
import type { FrameMember } from '../queue/frame.ts'
import { comparedIn } from '../statements/row-plan.ts'
import type { ShardAttempts } from '../statements/run-statements.ts'
import type { ShardAttempt } from '../statements/shard-attempt.ts'
import type { MemberRequest } from './commit-request.ts'
import type { PlannedStatement } from './resolve-statements.ts'

/** Adds the shards that the member uses to `attempts`. */
export async function planMember(
  attempts: ShardAttempts,
  { kind, isAborted, priority }: MemberRequest,
  all: readonly PlannedStatement[],
): Promise<FrameMember> {
  // In an atomic commit a delete by filter runs first, so that it matches the rows as they were before the commit.
  const early = kind === 'commit' ? all.filter(({ plan }) => plan.deletesByFilter === true) : []
  const ordered = (early.length === 0 ? all : early.concat(all.filter((one) => !early.includes(one)))).filter(
    ({ shards }) => shards.length > 0,
  )
  const statements: ProgramStatement[] = []
  for (const planned of ordered) {
    const operations = attempts.operationsOf(planned.call, planned.collection, planned.plan)
    statements.push(statementOf(attempts, planned, Array.isArray(operations) ? operations : await operations))
  }
  const message = overtakenUpdate(all, early)
  const draft = statements[0]?.operations[0]?.draft
  if (message !== null && draft !== undefined)
    return { goal: 'write', statements: [{ operations: [{ kind: 'reject', draft, message }] }] }
  const member: FrameMember = { goal: isAborted ? 'read' : 'write', statements }
  if (priority !== undefined) return attempts.link({ ...member, priority, isWatching: true })
  const isReordered = kind !== 'transaction' && ordered.some((one, at) => one !== all[at])
  return attempts.link(
    isReordered ? { ...member, positions: ordered.map((one) => all.indexOf(one)) } : member,
  )
}

function statementOf(
  attempts: ShardAttempts,
  planned: PlannedStatement,
  operations: readonly RowOperation[],
): ProgramStatement {
  const { expected } = planned.request
  if (typeof expected !== 'string') return expected === undefined ? { operations } : { operations, expected }
  const first = operations[0] as RowOperation
  if (first.kind === 'reject') return { operations, expected }
  // If the schema has changed since the statement was planned, compare the fields of the new schema. Otherwise use the
  // planned collection, because the rows lack any field that was added since.
  const { collection } = attempts.all[first.draft] as ShardAttempt
  const isReplanned = collection.schema.revision !== planned.collection.schema.revision
  return {
    operations,
    expected,
    compared: comparedIn(planned, isReplanned ? collection : planned.collection),
  }
}

/**
 * An early delete applies `cascade` and `setNull` early too, so it would delete the children that an earlier update of the
 * commit moves to another parent. Returns the message that rejects such a commit, or null.
 */
function overtakenUpdate(
  all: readonly PlannedStatement[],
  early: readonly PlannedStatement[],
): string | null {
  for (const deletion of early) {
    const changed = changedByDelete(deletion.call.catalog.known, deletion.collection)
    if (changed.length === 0) continue
    const update = all
      .slice(0, all.indexOf(deletion))
      .find(
        ({ request: { method }, collection, shards }) =>
          (method === 'UpdateRows' || method === 'Upsert') &&
          shards.length > 0 &&
          changed.includes(collection.id),
      )
    if (update !== undefined)
      return (
        `a delete by filter runs first in a commit, so the delete from '${deletion.collection.name}' and its onDelete would run before the earlier change of '${update.collection.name}'; ` +
        'to keep the order of the calls, delete by ID or use db.transaction(), or else call deleteManyRows() first'
      )
  }
  return null
}
