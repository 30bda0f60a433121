/** The oldest and the newest fixture of each kind open with every value intact (release-cases.ts). */

import { test } from 'node:test'
import {
  ARCHIVE_FIXTURES,
  DATA_FIXTURES,
  EXPORT_FIXTURES,
  openDataDirectory,
  replayArchive,
  restoreBackup,
  restoreSnapshotAndImport,
} from './release-cases.ts'

for (const fixture of DATA_FIXTURES.ends)
  test(`${fixture}: the data directory opens and its WAL tail is replayed`, (t) =>
    openDataDirectory(t, fixture))

for (const fixture of DATA_FIXTURES.ends)
  test(`${fixture}: the backup is restored`, (t) => restoreBackup(t, fixture))

for (const name of ARCHIVE_FIXTURES.ends)
  test(`${name}: the archive replays to the moment before its FLUSHALL`, (t) => replayArchive(t, name))

for (const fixture of EXPORT_FIXTURES.ends)
  test(`${fixture}: the snapshot is restored and the export is imported`, (t) =>
    restoreSnapshotAndImport(t, fixture))
