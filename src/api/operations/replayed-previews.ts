/**
 * An ordinary preview receives the rows that its transaction has written. After a delete with `cascade` or `setNull`, the client
 * does not know those rows, because the node keeps them to itself. A later statement on such a table therefore carries the
 * transaction's earlier writes, which the node runs again before it (docs/internals/design/tables/references.md).
 */

import type { Action, Call, OfTable } from '../../server/tables/call/call.ts'
import { type PlannedStatement, resolveStatements } from '../../server/tables/commits/resolve-statements.ts'
import { runStatements, ShardAttempts } from '../../server/tables/statements/run-statements.ts'
import type { ProgramStatement } from '../../state/tables/executor/program.ts'
import type { RowKey } from '../api.ts'
import { planPreview } from './preview-plan.ts'
import { addWriteFacts, type Preview } from './previews.ts'
import type { ServiceClient } from './service-client.ts'
import {
  checkStatements,
  type Drawn,
  requestsOf,
  type Statement,
  type Statements,
  statementRequest,
} from './transaction-statements.ts'
import type { RowChange } from './write-operations.ts'

export type ReplayOperations = {
  /** Previews `statement` after the writes `earlier`, which have the form that a commit sends. */
  previewAfter(statement: Statement, earlier: Statements): Promise<Preview>
}

export function replayOperations(caller: ServiceClient): ReplayOperations {
  return {
    async previewAfter(statement, earlier) {
      checkStatements(earlier)
      const drawn: Drawn = {}
      const last = statementRequest(caller, statement, drawn, { kind: 'transaction' })
      const requests = [...requestsOf(caller, joinDeletes(earlier)), last]
      const run: Action<OfTable, Preview> = async (call) => {
        for (;;) {
          const resolved = await resolveStatements(call, await call.catalog.read(), requests, null)
          const reply = resolved && (await attemptAfter(call, resolved.statements, statement))
          if (reply === null) continue
          if (drawn.seed !== undefined) reply.observed.seed = drawn.seed
          return reply
        }
      }
      return caller.run(last.method, last.name, run, [statement, earlier])
    },
  }
}

/** A loop of deletes by ID repeats all the earlier ones for each later statement. As one statement, they cost far less. */
function joinDeletes(earlier: Statements): Statements {
  const joined: Statements[number][] = []
  let run: { readonly name: string; readonly ids: unknown[] } | undefined
  for (const one of earlier) {
    const [method, name, ids, , options] = Array.isArray(one[0]) ? (one[0] as RowChange) : []
    if (method !== 'Delete' || !Array.isArray(ids) || options?.limit !== undefined) {
      run = undefined
      joined.push(one)
      continue
    }
    if (run === undefined || run.name !== name) {
      run = { name, ids: [] }
      joined.push([['Delete', name, run.ids as RowKey[]], { digest: '' }])
    }
    for (const id of ids) run.ids.push(id)
  }
  return joined
}

/** Returns null if a generated key is already in use. The next attempt generates another. */
async function attemptAfter(
  outer: Call,
  all: readonly PlannedStatement[],
  statement: Statement,
): Promise<Preview | null> {
  const last = all.at(-1) as PlannedStatement
  const attempts = new ShardAttempts()
  const statements: ProgramStatement[] = []
  for (const { call, table, plan } of all.slice(0, -1))
    if (plan.shards.length > 0)
      statements.push({
        operations: await attempts.operationsOf(call, table, plan),
        // The commit compares the results of the earlier writes, so the preview need not.
        expected: null,
      })
  const preview = planPreview(outer, last, [[], [], false])
  const own = preview.programOf(await attempts.operationsOf(last.call, last.table, last.plan))
  const program = { ...own, statements: statements.concat(own.statements) }
  const execution = await runStatements(attempts.all, attempts.link(program))
  if (execution.conclusion.kind === 'keyTaken') return null
  const { reply } = preview.conclude(execution)
  if (statement[0] !== 'Query') addWriteFacts(reply, statement, last, execution.conclusion)
  return reply
}
