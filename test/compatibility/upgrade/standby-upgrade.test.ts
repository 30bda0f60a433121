/** A primary that is upgraded first stops its standby. The new release must still promote that standby. */
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { entryPointOf, RELEASE_0_4, releasesToUpgrade } from '../../../tools/previous-release.ts'
import {
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../../integration/holdfast-process.ts'
import { untilArchived } from '../../support/until-archived.ts'

for (const release of releasesToUpgrade(RELEASE_0_4))
  test(`a standby of ${release.name} is promoted after its primary was upgraded`, {
    timeout: 180_000,
  }, async (t) => {
    const root = await temporaryDirectory(t)
    const [store, dataDir, standbyDir] = [join(root, 'store'), join(root, 'data'), join(root, 'standby')]
    mkdirSync(store)
    const old = { main: entryPointOf(release) }
    const primary = await startNodeProcess(
      t,
      dataDir,
      ['--backup-to', store, '--archive-interval', '200ms'],
      old,
    )
    await untilArchived(dataDir)
    const standby = startHoldfast(
      t,
      ['backup', 'restore', '--follow', '--from', store, '--data-dir', standbyDir],
      old,
    )
    await standby.waitForOutput(/current to/, 'err')
    primary.kill('SIGTERM')
    await primary.exited

    const upgraded = await open({
      dataDir,
      listen: { redis: 0, http: 0 },
      settings: { 'backup-to': store, 'archive-interval': '200ms' },
    })
    await upgraded.keys.set('k', 'after the upgrade')
    await untilArchived(dataDir)
    await upgraded.close()
    await standby.exited
    assert.match(standby.err(), /newerFormat/)
    const from = release === RELEASE_0_4 ? ['--from', store] : []
    const { code, err } = await runHoldfast(t, ['backup', 'promote', '--data-dir', standbyDir, ...from])
    assert.equal(code, 0, err)
    const promoted = await open({ dataDir: standbyDir })
    const value = await promoted.keys.get('k')
    await promoted.close()
    assert.equal(value, 'after the upgrade')
  })
