/** Bugs that let a node report that it is ready too early. */
import { edit, type Mutant } from './mutant.ts'

export const READINESS_MUTANTS: readonly Mutant[] = [
  {
    name: 'ready-before-catching-up',
    source: 'A follower that knows its leader may still lack most of the log',
    edits: [
      edit(
        'src/server/monitoring/readiness.ts',
        'if (!this.#catchUpOf(group).isCaughtUp)',
        'if (raft.leader === null)',
      ),
    ],
  },
]
