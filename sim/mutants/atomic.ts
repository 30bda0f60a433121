/** Bugs in atomic commits. Each has a directed test (directed-tests.ts). */
import { type Edit, edit, type Mutant } from './mutant.ts'

const APPLY = 'src/state/keys/transactions/execute-atomic.ts'
const GATEWAY = 'src/server/tables/commits/resolve-statements.ts'

function bug(name: string, source: string, ...edits: readonly Edit[]): Mutant {
  return { name: `atomic-${name}`, source, edits, extra: 'documents' }
}

export const ATOMIC_MUTANTS: readonly Mutant[] = [
  bug(
    'rollback-skipped',
    'a command that fails discards the rows and the earlier commands',
    edit(APPLY, 'return finish(outer, reply, null)', 'return finish(outer, reply, run)'),
  ),
  bug(
    'scope-check-skipped',
    'a group applies a commit only if it serves the slots of its shards',
    edit('src/state/keys/slots/out-of-scope.ts', 'of command.atomic.shards)', 'of [])'),
  ),
  bug(
    'grant-check-skipped',
    'each row change needs its grant on the collection',
    edit(GATEWAY, 'missingPrivilege(call, catalog, one)', 'null'),
  ),
]
