/** Bugs that show when a log loses more entries while an earlier loss is being repaired. */
import { edit, type Mutant } from './mutant.ts'

const BUGS: readonly Mutant[] = [
  {
    name: 'known-damage-not-written-again',
    source: 'Holdfast: a WAL that was already known to be corrupt was assumed to have lost nothing more',
    edits: [
      edit(
        'src/replica/log/log-repair.ts',
        'this.#loss ??= corruption',
        'if (!this.#isCorruptionKnown) this.#loss ??= corruption',
      ),
    ],
  },
  {
    name: 'loss-during-opening-untold',
    source: 'Holdfast: a replica appended after entries that the WAL had lost while its engine was opening',
    edits: [
      edit('src/replica/host/group-host.ts', 'if (corruption !== null) group.resumeLog(corruption)', ''),
    ],
  },
]

export const SECOND_LOSS_MUTANTS: readonly Mutant[] = BUGS.map((bug) => ({ ...bug, extra: 'losses' }))
