/** Bugs in upserts by a unique field, which the `upserts` simulation must find. */
import { edit, type Mutant } from './mutant.ts'

const PLANNER = 'src/server/tables/statements/upsert-by.ts'

export const UPSERT_MUTANTS: readonly Mutant[] = [
  {
    name: 'upserts-values-unwatched',
    source: 'an upsert conflicts with a concurrent insert of its unique values',
    edits: [edit('src/state/tables/executor/unique-rows.ts', '  watch(draft, rows, rule)\n', '')],
  },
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
    source: 'upserts that share a write each keep a receipt for their retries',
    edits: [
      edit('src/server/collections/commits/fold-updates.ts', '{ ...write.guards, requests }', 'write.guards'),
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
