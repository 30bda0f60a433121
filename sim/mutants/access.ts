/** Bugs in the replication and revocation of users. */
import { type Edit, edit, type Mutant } from './mutant.ts'

const DIRECTORY = 'src/server/access/user-directory.ts'

function bug(name: string, source: string, ...edits: readonly Edit[]): Mutant {
  return { name: `access-${name}`, source, edits, extra: 'users' }
}

export const ACCESS_MUTANTS: readonly Mutant[] = [
  bug(
    'change-ignores-its-revision',
    'a change applies only to the revision that it was planned on',
    edit('src/auth/access-machine.ts', 'if (command.baseRevision !== head.revision)', 'if (false)'),
  ),
  bug(
    'revocation-misses-open-sessions',
    'deleting or disabling a user revokes its sessions',
    edit(DIRECTORY, 'principal.revoke()', ''),
  ),
]
