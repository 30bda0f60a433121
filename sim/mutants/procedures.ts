/** Bugs in the receipts, the rollback and the privilege checks of procedure calls. */
import { type DirectedTest, edit, type Mutant } from './mutant.ts'

const GATEWAY = 'src/server/tables/procedures/call-procedures.ts'
const RUN = 'src/api/operations/procedures/call-run.ts'
const RETRIES = 'sim/regressions/library/procedure-retries.test.ts'
const GRANTS = 'sim/regressions/library/procedure-grants.test.ts'

type Bug = readonly [DirectedTest, ...Parameters<typeof edit>]

/** The title of each test states the rule that the bug breaks. The simulation `transactions` finds these bugs too. */
const SIMULATED: Readonly<Record<string, Bug>> = {
  'receipt-omitted': [
    { file: RETRIES, title: 'a lost reply gets the stored result' },
    GATEWAY,
    'receipts: recording.has(shard) ? receipts : []',
    'receipts: []',
  ],
  'rows-kept-after-throw': [
    { file: RETRIES, title: 'a call that throws is rolled back' },
    RUN,
    'rollBack(drafts, this.savepoint)',
    '',
  ],
  'jobs-kept-after-throw': [
    {
      file: 'sim/regressions/library/procedures.test.ts',
      title: 'jobs are added and completed with the rows',
    },
    RUN,
    'this.commands = []',
    '',
  ],
}

const DIRECTED: Readonly<Record<string, Bug>> = {
  'error-unguarded': [
    { file: RETRIES, title: 'runs again on the new rows' },
    'src/server/tables/queue/round-command.ts',
    '(isWritten || reads !== null)',
    "(isWritten || (reads !== null && frame.kind !== 'calls'))",
  ],
  'uncommitted-job-completed': [
    { file: RETRIES, title: 'a job is retried if the call that completes it fails to commit' },
    RUN,
    '{ error, completed })',
    '{ error })',
  ],
  'privilege-unchecked': [
    { file: GRANTS, title: 'a call needs each of the least grants' },
    GATEWAY,
    "['Query', 'Insert', 'Upsert', 'Delete']",
    "['Query', 'Insert', 'Upsert']",
  ],
  'cascade-privilege-unchecked': [
    { file: GRANTS, title: 'a call needs each of the least grants' },
    GATEWAY,
    "!isAuthorized(call, 'Delete', { database, name }, known)",
    'false',
  ],
  'queue-privilege-unchecked': [
    { file: GRANTS, title: 'a denied table or queue fails only the calls that declare it' },
    'src/api/operations/procedures/procedure-operations.ts',
    "if (!('kind' in parsed)) return",
    'if (true) return',
  ],
}

const BUGS = Object.entries({ ...SIMULATED, ...DIRECTED })
const nameOf = (bug: string): string => `transactions-procedure-${bug}`

export const PROCEDURE_MUTANTS: readonly Mutant[] = BUGS.map(([bug, [{ title }, ...change]]) => ({
  name: nameOf(bug),
  source: title,
  edits: [edit(...change)],
  isDirectedOnly: bug in DIRECTED,
}))

export const PROCEDURE_TESTS: Readonly<Record<string, DirectedTest>> = Object.fromEntries(
  BUGS.map(([bug, [test]]) => [nameOf(bug), test]),
)
