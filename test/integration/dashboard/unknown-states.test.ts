/** What the pages show when data is old, sparse, unreadable or forbidden. `SCREENSHOTS=DIRECTORY` saves pictures. */
import assert from 'node:assert/strict'
import { globSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Redis } from 'ioredis'
import type { Page } from 'playwright-core'
import type { DashboardState } from '../../../src/dashboard/state.ts'
import { timeOfName } from '../../../src/server/backup/format/backup-name.ts'
import { type Running, startOne } from '../counting-clients.ts'
import { readEndpointsJson, runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { firstColumn, openPage, region, rowOf, shows } from './browser.ts'
import { killNode, PASSWORD } from './loaded-cluster.ts'

const SCREENSHOTS = process.env['SCREENSHOTS']
type Fixture = {
  readonly t: TestContext
  readonly page: Page
  readonly origin: string
  readonly node: Running
  readonly store: string
  /** Returns the command's output. */
  readonly cli: (...words: readonly string[]) => Promise<string>
  readonly redis: (name: string, ...args: readonly string[]) => Promise<unknown>
}

test('data that is not current or not available', { timeout: 480_000 }, async (t) => {
  const store = join(await temporaryDirectory(t), 'store')
  mkdirSync(store)
  // The node checks its store ten times within `backup-keep`.
  const backups = ['--backup-to', store, '--backup-interval=1h', '--backup-keep=30s']
  const quiet = '--alert-thresholds=DiskLow=off,EventLoopDelay=off'
  const node = await startOne(t, 'n1', null, 1, ['--password', PASSWORD, quiet, ...backups])
  const endpoints = await readEndpointsJson(node.data)
  const origin = `http://127.0.0.1:${endpoints.http.port}`
  const { page, violations } = await openPage(t, origin, {
    httpCredentials: { username: 'anyone', password: PASSWORD },
    colorScheme: 'light',
  })
  const cli: Fixture['cli'] = async (...words) => {
    const environment = { HOLDFAST_PASSWORD: PASSWORD }
    const { code, out, err } = await runHoldfast(t, [...words, '--data-dir', node.data], { environment })
    assert.equal(code, 0, err)
    return out
  }
  const redis: Fixture['redis'] = (name, ...args) => {
    const client = new Redis({ ...endpoints.redis, password: PASSWORD, retryStrategy: null })
    return client.call(name, ...args).finally(() => client.disconnect())
  }
  const fixture = { t, page, origin, node, store, cli, redis }
  await t.test('the latency of a single request is a visible point', () => plotsPoint(fixture))
  await t.test('a refusal names the missing grant', () => namesGrant(fixture))
  await t.test('a paused page reports no health', () => reportsPause(fixture))
  await t.test('the data browser says that the data of a frozen node is old', () => reportsFreeze(fixture))
  await t.test('only a backup with a current proof is green', () => reportsBackups(fixture))
  assert.deepEqual(violations, [])
})

async function screenshot(page: Page, name: string): Promise<void> {
  if (SCREENSHOTS !== undefined)
    await page.screenshot({ path: join(SCREENSHOTS, `${name}.png`), fullPage: true })
}

async function plotsPoint({ page, origin, redis }: Fixture): Promise<void> {
  await page.goto(`${origin}/dashboard/`)
  await shows(page.locator('#throughput .legend div'), /^Key writes0$/)
  await redis('SET', 'app:a', 'first')
  // A function, because the page's policy forbids evaluating text. #0d9488 is the colour of key writes.
  await page.waitForFunction(
    () => {
      const canvas = (globalThis as unknown as PageGlobals).document.querySelector('#latency canvas')
      const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height)
      return new Uint32Array(data.buffer).filter((pixel) => pixel === 0xff_88_94_0d).length >= 9
    },
    undefined,
    { polling: 500 },
  )
}

type Canvas = {
  readonly width: number
  readonly height: number
  getContext(kind: '2d'): { getImageData(...box: readonly number[]): { readonly data: Uint8ClampedArray } }
}
type PageGlobals = { readonly document: { querySelector(selector: string): Canvas } }

async function namesGrant({ t, origin, cli, redis }: Fixture): Promise<void> {
  const password = (await cli('user', 'create', 'app', '--keys', 'app:*=read')).trim()
  await redis('SET', 'other', 'hidden')
  const { page, violations } = await openPage(t, origin, { httpCredentials: { username: 'app', password } })
  const refusal = await page.goto(`${origin}/dashboard/`)
  assert.deepEqual([refusal?.status(), refusal?.headers()['content-type']], [403, 'text/html; charset=utf-8'])
  await shows(
    page.getByRole('paragraph'),
    'user app needs the admin role, or ListDatabases and ShowCollections',
  )
  await page.getByRole('link', { name: 'Browse data' }).click()
  await shows(region(page, 'Keys').getByRole('alert'), /ACL SETUSER app \+@read$/)
  await page.goto(`${origin}/data/#key=app:a`)
  await shows(region(page, 'Value').getByRole('alert'), /ACL SETUSER app \+@read$/)
  await screenshot(page, 'missing-grant')
  await redis('ACL', 'SETUSER', 'app', '+@read')
  await page.getByRole('button', { name: 'Scan' }).click()
  await shows(region(page, 'Value').locator('pre'), 'first')
  assert.deepEqual(await firstColumn(region(page, 'Keys')), ['app:a'])
  assert.deepEqual(violations, [])
  await page.close()
}

async function reportsFreeze({ page, origin, node }: Fixture): Promise<void> {
  const keys = region(page, 'Keys')
  await page.goto(`${origin}/data/`)
  const before = await firstColumn(keys)
  node.process.kill('SIGSTOP')
  try {
    await page.getByRole('button', { name: 'Scan' }).click()
    await shows(keys.getByRole('alert'), /not responded.*is old: it is from \d\d:\d\d:\d\d/)
    assert.doesNotMatch(await keys.innerText(), /Loading/)
  } finally {
    node.process.kill('SIGCONT')
  }
  assert.deepEqual(await firstColumn(keys), before)
  assert.equal(await keys.getByRole('alert').count(), 0)
}

async function reportsPause({ t, page, origin, node }: Fixture): Promise<void> {
  const verdict = page.getByRole('status')
  await page.goto(`${origin}/dashboard/`)
  await shows(verdict, /^Healthy/)
  await shows(page.locator('#queues'), 'No queues.')
  await page.getByRole('button', { name: 'Pause' }).click()
  const restart = await killNode(t, node)
  try {
    await shows(page.getByRole('alert'), /^Paused.*is old: it is from \d\d:\d\d:\d\d/)
    await shows(verdict, /^Unknown.*last known state.*was healthy/)
    await screenshot(page, 'paused')
    await page.getByRole('button', { name: 'Resume' }).click()
    await shows(page.getByRole('alert'), 'does not respond')
    await shows(verdict, /^Unknown/)
  } finally {
    await restart()
  }
  await shows(verdict, /^Healthy/)
}

async function reportsBackups({ t, page, origin, node, store, cli }: Fixture): Promise<void> {
  const green = page.locator('#backups .good')
  const backUp = async (): Promise<string> => {
    await cli('backup', 'create', '--to', store)
    return basename(globSync(join(store, 'backups/*')).sort().at(-1) ?? '')
  }
  const newest = await backUp()
  await (await killNode(t, node))()
  await page.goto(`${origin}/dashboard/`)
  await shows(
    rowOf(page, 'Backups', 'sound'),
    new RegExp(`${newest}.*Backup taken .* ago.*Proof dates from .* ago`),
  )
  const { backups }: DashboardState = await (await page.waitForResponse('**/state')).json()
  assert.deepEqual(backups[0]?.times[0], { label: 'Backup taken', timeMs: timeOfName(newest) })

  const manual = await temporaryDirectory(t)
  await cli('backup', 'create', '--to', manual)
  rmSync(join(manual, 'backups'), { recursive: true })
  await shows(rowOf(page, 'Backups', 'written'), 'not checked since')
  assert.deepEqual(await green.allTextContents(), ['sound'])
  await screenshot(page, 'backups')

  const deleted = await backUp()
  await shows(rowOf(page, 'Backups', 'sound'), deleted)
  rmSync(join(store, 'backups', deleted))
  await shows(rowOf(page, 'Backups', 'lost'), deleted)
  await rowOf(page, 'Backups', 'sound').filter({ hasNotText: deleted }).waitFor()
  assert.equal(await page.locator('#backups tr', { hasText: deleted }).count(), 1)

  renameSync(store, `${store}-moved`)
  writeFileSync(store, 'not a directory')
  await shows(rowOf(page, 'Backups', 'unknown'), 'the stored backups cannot be read')
  assert.equal(await green.count(), 0)
}
