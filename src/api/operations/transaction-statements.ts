/** The statements of a transaction as a client sends them, for a preview and again for the commit. */

import { isCount } from '../../base/json/json-shape.ts'
import type { MemberRequest } from '../../server/tables/commits/commit-request.ts'
import type { RowRequest } from '../../server/tables/commits/resolve-statements.ts'
import type { PlanContext } from '../../server/tables/statements/row-plan.ts'
import { invalidArgument, STATEMENTS_MAX } from '../arguments.ts'
import { STAGED_ROWS_MAX } from '../staged-writes.ts'
import type { Observed } from './preview-plan.ts'
import { plannerOf, type ReadStatement, readArgumentsOf } from './reads/read-statement.ts'
import { targetsOf } from './relations/related-targets.ts'
import { type Namer, type RowChange, requestOf, type Use } from './write-operations.ts'

export type { Observed }

export type Statement = RowChange | ReadStatement

/** A write that the client has answered without a preview is `'staged'`. */
export type Statements = readonly (readonly [Statement, Observed | 'staged'])[]

/** The random choices of a preview, which its commit repeats. */
export type Drawn = { firstKey?: number; seed?: number }

/** The maximum number of row changes per commit. Each may read its table. */
const ROW_CHANGES_MAX = 1_024

/** A query stores the seed of its sample in `drawn`, unless that has one. */
export function statementRequest(caller: Namer, statement: Statement, drawn: Drawn, use: Use): RowRequest {
  if (!isCount(use.firstKey ?? 0) || !isCount(drawn.seed ?? 0))
    throw invalidArgument('a generated key or a seed is a positive integer')
  if (statement?.[0] !== 'Query') return requestOf(caller, statement, use)
  const { 0: method, 1: name } = statement
  const target = caller.targetOf(method, name)
  const drawSeed = ({ random }: PlanContext): number => (drawn.seed ??= random.u32())
  const read = readArgumentsOf(statement, use.isLocal !== true)
  const related = read[0] === 'related' ? targetsOf(caller, read[1]) : undefined
  const { planner, output, compared } = plannerOf(read, drawSeed)
  return {
    database: target.database,
    name: target.name,
    method,
    revealsRows: false,
    related,
    planner,
    output,
    compared,
    expected: use.expected,
  }
}

/** Checks and converts the statements of a member. A single write has one `RowChange` instead of a list. */
export function requestsOfMember(
  caller: Namer,
  kind: MemberRequest['kind'],
  statements: unknown,
  { isAlone = false, isStarving = false }: { readonly isAlone?: boolean; readonly isStarving?: boolean } = {},
): RowRequest[] {
  if (kind === 'write')
    return [requestOf(caller, statements as RowChange, { kind: isAlone ? 'single' : 'framed' })]
  if (kind === 'transaction') {
    checkStatements(statements as Statements)
    return requestsOf(caller, statements as Statements, isStarving)
  }
  if (!Array.isArray(statements)) throw invalidArgument('a commit takes an array of row changes')
  if (statements.length > ROW_CHANGES_MAX)
    throw invalidArgument(
      `an atomic commit has at most ${ROW_CHANGES_MAX} row changes; pass many rows to one change`,
    )
  return statements.map((change: RowChange) => requestOf(caller, change, { kind: 'commit' }))
}

export function checkStatements(statements: Statements): void {
  if (
    !Array.isArray(statements) ||
    statements.length > STATEMENTS_MAX ||
    !statements.every((one): boolean => Array.isArray(one))
  )
    throw invalidArgument(`a transaction has an array of at most ${STATEMENTS_MAX} statements`)
}

/** If the transaction `isStarving`, each statement keeps the time of its preview. */
export function requestsOf(caller: Namer, statements: Statements, isStarving = false): RowRequest[] {
  return statements.map(({ 0: statement, 1: observed }) => {
    const drawn: Drawn = (observed === 'staged' ? null : observed) ?? {}
    const expected = expectedOf(statement, observed)
    const request = statementRequest(caller, statement, drawn, {
      kind: 'transaction',
      firstKey: drawn.firstKey,
      expected,
    })
    const previewedMs = isStarving && observed !== 'staged' ? observed?.nowMs : undefined
    if (previewedMs === undefined) return request
    if (typeof previewedMs !== 'number' || !isCount(Math.floor(previewedMs)))
      throw invalidArgument('the time of a preview is a positive number')
    return { ...request, previewedMs }
  })
}

/** Each row or ID of a staged write must change exactly one row. */
function expectedOf(statement: Statement, observed: Observed | 'staged'): string | number {
  if (observed !== 'staged') return typeof observed?.digest === 'string' ? observed.digest : ''
  const rows: unknown = statement?.[2]
  if (!Array.isArray(rows) || rows.length === 0 || rows.length > STAGED_ROWS_MAX)
    throw invalidArgument(`a staged write is a row change with 1 to ${STAGED_ROWS_MAX} rows or IDs`)
  return rows.length
}
