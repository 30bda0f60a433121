/** What the dashboard and the commands report about a backup store that fails. `SCREENSHOTS=DIRECTORY` saves pictures. */
import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { Page } from 'playwright-core'
import { type Running, startOne } from '../counting-clients.ts'
import { readEndpointsJson, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { openPage, rowOf, screenshots, shows } from './browser.ts'
import { killNode } from './loaded-cluster.ts'

/** The node checks its store ten times within `backup-keep`. */
const FLAGS = [
  '--backup-interval=1h',
  '--backup-keep=20s',
  '--archive-interval=1s',
  '--alert-thresholds=DiskLow=off,EventLoopDelay=off,ArchiveGap=off',
]

type Fixture = {
  readonly t: TestContext
  readonly page: Page
  readonly node: Running
  readonly store: string
  /** Checks the exit code of a command on the node, and returns its output. */
  readonly cli: (code: number, ...words: readonly string[]) => Promise<string>
}

test('the backups of a node', { timeout: 480_000 }, async (t) => {
  const store = join(await temporaryDirectory(t), 'store')
  mkdirSync(store)
  const node = await startOne(t, 'n1', null, 1, ['--backup-to', store, ...FLAGS])
  const origin = `http://127.0.0.1:${(await readEndpointsJson(node.data)).http.port}`
  const { page, violations } = await openPage(t, origin, { colorScheme: 'light' })
  const cli: Fixture['cli'] = async (expected, ...words) => {
    const { code, out, err } = await runHoldfast(t, [...words, '--data-dir', node.data])
    assert.equal(code, expected, out + err)
    return out
  }
  const fixture = { t, page, node, store, cli }
  await page.goto(origin)
  await rowOf(page, 'Backups', 'sound').waitFor()
  await t.test('a missing store is a finding until it is back', () => reportsMissingStore(fixture))
  await t.test('an emptied store is a finding until the operator accepts the loss', () =>
    reportsLoss(fixture),
  )
  await t.test('without a quorum, the backups are unknown', () => reportsNoQuorum(fixture))
  assert.deepEqual(violations, [])
})

async function reportsMissingStore({ page, store, cli }: Fixture): Promise<void> {
  renameSync(store, `${store}-renamed`)
  await shows(page.locator('#health li'), /critical.*the store cannot be read/)
  await shows(page.getByRole('status'), /^Degraded/)
  assert.equal(await page.locator('#backups .good').count(), 0)
  assert.match(await cli(1, 'backup', 'status'), /the stored backups cannot be read/)
  assert.match(await cli(2, 'doctor'), /^CRITICAL .* the store cannot be read/m)
  renameSync(`${store}-renamed`, store)
  await shows(page.getByRole('status'), /^Healthy/)
}

async function reportsLoss({ t, page, node, store, cli }: Fixture): Promise<void> {
  const lost = readdirSync(join(store, 'backups')).sort().at(-1) ?? assert.fail()
  const restart = await killNode(t, node)
  renameSync(store, `${store}-old`)
  mkdirSync(store)
  await shows(page.getByRole('status'), /^Unknown/)
  await restart()
  await shows(page.locator('#health li'), `earlier backups are gone from the store, including ${lost}`)
  await rowOf(page, 'Backups', 'sound').waitFor()
  await shows(page.locator('#alerts li'), 'HoldfastBackupsLost')
  await shows(rowOf(page, 'Backups', 'lost'), lost)
  await screenshots(page, 'lost-backups')
  assert.match(await cli(1, 'backup', 'status'), new RegExp(`^LOST: .*\n.*delete --force ${lost}`, 'm'))
  assert.match(await cli(2, 'doctor'), /^CRITICAL .* earlier backups are gone/m)
  const accepted = await runHoldfast(t, ['backup', 'delete', '--force', lost, '--from', store])
  assert.match(accepted.out, /^deleted 0 backups.*\n.* was already missing/)
  await shows(page.getByRole('status'), /^Healthy/)
}

async function reportsNoQuorum({ t, page, node, store, cli }: Fixture): Promise<void> {
  const others = [
    await startOne(t, 'n2', node, 1, ['--backup-to', store, ...FLAGS]),
    await startOne(t, 'n3', node, 1, ['--backup-to', store, ...FLAGS]),
  ]
  await shows(rowOf(page, 'Groups', '0 (control)').filter({ hasNotText: 'learner' }), /n2.*n3/)
  for (const other of others) await killNode(t, other)
  await shows(
    rowOf(page, 'Backups', 'unknown'),
    /has no leader.*the last known backup is \d{8}T.*Backup taken/,
  )
  assert.equal(await page.locator('#backups .good').count(), 0)
  await screenshots(page, 'no-quorum')
  assert.match(await cli(1, 'backup', 'status'), /^proof: UNKNOWN: the control group has no leader/m)

  await killNode(t, node)
  await shows(page.getByRole('alert'), 'does not respond')
  assert.equal(await page.getByRole('alert').getByRole('link').count(), 0, 'n2 and n3 are known to be down')
}
