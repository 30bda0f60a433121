/** Data directories of earlier releases open with every value intact. release-ends.test.ts has the oldest and the newest. */

import { test } from 'node:test'
import { DATA_FIXTURES, openDataDirectory } from './release-cases.ts'

for (const fixture of DATA_FIXTURES.others)
  test(`${fixture}: the data directory opens and its WAL tail is replayed`, (t) =>
    openDataDirectory(t, fixture))
