/** Bugs in upserts by a unique field, which the `upserts` simulation must find. */
import { edit, type Mutant } from './mutant.ts'

const PLANNER = 'src/server/tables/statements/upsert-by.ts'

export const UPSERT_MUTANTS: readonly Mutant[] = [
  {
    name: 'upserts-default-overwrites',
    source: 'a matched row keeps its generated fields',
    edits: [edit(PLANNER, '!generated.includes(name)', 'true')],
  },
  {
    name: 'upserts-increment-of-given-row',
    source: "an upsert's increment adds to the stored row, not to the given one",
    edits: [
      edit('src/state/tables/executor/upsert-by.ts', 'changesTo(table, match,', 'changesTo(table, given,'),
    ],
  },
  {
    name: 'upserts-shared-write-unrecorded',
    source: 'upserts that share a command each keep a receipt for their retries',
    edits: [
      edit(
        'src/server/tables/queue/round-command.ts',
        'for (const receipt of receipts)',
        'for (const receipt of [])',
      ),
    ],
  },
  {
    name: 'upserts-ids-uncompared',
    source: 'a transaction is stale if its upsert matches another row than in the preview',
    edits: [
      edit('src/api/operations/write-operations.ts', '(options.returning ?? by) &&', 'options.returning &&'),
    ],
  },
]
