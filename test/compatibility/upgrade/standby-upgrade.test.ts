/** A primary that is upgraded first stops its standby. The new release must still promote that standby. */
import assert from 'node:assert/strict'
import { cpSync, globSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { entryPointOf, LATEST_RELEASE, RELEASE_0_4 } from '../../../tools/previous-release.ts'
import {
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../../integration/holdfast-process.ts'
import { untilArchived } from '../../support/until-archived.ts'

for (const release of [RELEASE_0_4, LATEST_RELEASE])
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
    // A standby of 0.4.0 does not record its backup location.
    const from = release === RELEASE_0_4 ? ['--from', store] : []
    const { code, err } = await runHoldfast(t, ['backup', 'promote', '--data-dir', standbyDir, ...from])
    assert.equal(code, 0, err)
    const promoted = await open({ dataDir: standbyDir })
    const value = await promoted.keys.get('k')
    await promoted.close()
    assert.equal(value, 'after the upgrade')
  })

test('the copy of a directory without a history record branches, and a standby warns of it', async (t) => {
  const root = await temporaryDirectory(t)
  const path = (name: string): string => join(root, name)
  mkdirSync(path('store'))
  const settings = { 'backup-to': path('store'), 'archive-interval': '200ms' }
  const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`)
  const original = await startNodeProcess(t, path('data'), flags, { main: entryPointOf(RELEASE_0_4) })
  await untilArchived(path('data'))
  original.kill('SIGTERM')
  await original.exited
  const histories = (): readonly string[] => globSync('*', { cwd: path('store/log') })
  const [id = ''] = histories()
  cpSync(path('data'), path('copy'), { recursive: true })
  for (const name of ['copy', 'data']) {
    await using db = await open({ dataDir: path(name), listen: { redis: 0, http: 0 }, settings })
    await untilArchived(path(name))
    await db.keys.set('k', name)
  }
  assert.equal(histories().length, 2)
  const target = ['--data-dir', path('standby')]
  const standby = startHoldfast(t, [
    'backup',
    'restore',
    '--follow',
    '--from',
    path('store'),
    '--cluster',
    id,
    ...target,
  ])
  await standby.waitForOutput(/was succeeded by .* is a copy/, 'err')
  assert.match((await runHoldfast(t, ['backup', 'promote', ...target])).err, /was succeeded by .* is a copy/)
  await standby.exited
  await using promoted = await open({ dataDir: path('standby') })
  assert.equal(await promoted.keys.get('k'), 'data')
})
