/** Backups and log archives of earlier releases are restored with every value intact. release-ends.test.ts has the oldest and the newest. */

import { test } from 'node:test'
import { ARCHIVE_FIXTURES, DATA_FIXTURES, replayArchive, restoreBackup } from './release-cases.ts'

for (const fixture of DATA_FIXTURES.others)
  test(`${fixture}: the backup is restored`, (t) => restoreBackup(t, fixture))

for (const name of ARCHIVE_FIXTURES.others)
  test(`${name}: the archive replays to the moment before its FLUSHALL`, (t) => replayArchive(t, name))
