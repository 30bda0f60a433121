/** Data directories of earlier releases open with every value intact (test/compatibility/fixtures). */

import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { HOLD_FILE } from '../../../src/server/control/upgrade/version-hold.ts'
import { environmentOf, FIXTURES } from '../../compatibility/fixtures/contents.ts'
import { containsTail, extract } from '../extract-fixture.ts'
import { startNodeProcess } from '../holdfast-process.ts'

for (const [fixture, contents] of Object.entries(FIXTURES)) {
  const options = { environment: environmentOf(contents) }

  test(`${fixture}: the data directory opens and its WAL tail is replayed`, async (t) => {
    const data = await extract(t, fixture, 'data')
    assert(containsTail(join(data, 'log'), contents.tailMarker))
    assert(!containsTail(join(data, 'engines'), contents.tailMarker))
    // A stored hold below cluster version 11 refuses the start (upgrade/old-versions.test.ts).
    if (contents.commands?.includes('upgrade hold')) rmSync(join(data, HOLD_FILE))
    await startNodeProcess(t, data, [], options)
    await contents.check(data)
  })
}
