/** The dashboard in Chromium, on a real cluster. With `SCREENSHOTS=DIRECTORY`, it also saves a picture of each stage. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { DataType } from '@zilliz/milvus2-sdk-node'
import type { Page } from 'playwright-core'
import type { DashboardState } from '../../../src/dashboard/state.ts'
import { RECOVERY } from '../../support/node-status.ts'
import { runHoldfast } from '../holdfast-process.ts'
import { succeeded } from '../milvus-client.ts'
import { openPage, rowOf, shows } from './browser.ts'
import { killNode, type LoadedCluster, PASSWORD, startLoadedCluster } from './loaded-cluster.ts'

const SCREENSHOTS = process.env['SCREENSHOTS']
const MARKUP = '<img src=x onerror=alert(1)><b>bold</b> & "quotes" Grüße'

test('the dashboard', { timeout: 480_000 }, async (t) => {
  const cluster = await startLoadedCluster(t)
  const httpCredentials = { username: 'anyone', password: PASSWORD }
  const { page, violations } = await openPage(t, cluster.origin, { httpCredentials, colorScheme: 'light' })
  await page.goto(cluster.origin, { waitUntil: 'commit' })
  await t.test('shows nodes, groups, collections and live traffic', () => showsCluster(page))
  await t.test('shows the costliest queries', () => showsActivity(page))
  await t.test('shows names and descriptions as text', () => showsText(t, page, cluster))
  await t.test('shows replica moves', () => showsReplicaMoves(page))
  await t.test('works by keyboard, in both themes and on a narrow screen', () => worksByKeyboard(page))
  await t.test('updates after kill -9 of a leader', () => followsFailover(t, page, cluster))
  await t.test('reports a kill -9 of its own node, and reconnects', () => reconnects(t, page, cluster))
  await t.test('requires the current password', async () => {
    for (const path of ['/dashboard/', '/dashboard/state', '/dashboard/main.js'])
      assert.equal((await fetch(cluster.origin + path)).status, 401, path)
    await cluster.redis.connect()
    await cluster.redis.config('SET', 'requirepass', 'another')
    await shows(page.getByRole('alert'), 'rejected the password')
  })
  assert.deepEqual(violations, [])
})

/** The whole page, or the part above the element that `end` selects. */
async function screenshot(page: Page, name: string, end?: string): Promise<void> {
  if (SCREENSHOTS === undefined) return
  await page.evaluate('scrollTo(0, 0)')
  const box = end === undefined ? null : await page.locator(end).boundingBox()
  const clip = box === null ? {} : { clip: { x: 0, y: 0, width: 1_440, height: box.y - 1 } }
  await page.screenshot({ path: join(SCREENSHOTS, `${name}.png`), fullPage: true, ...clip })
}

async function showsCluster(page: Page): Promise<void> {
  await shows(page.getByRole('status'), 'Healthy')
  for (const node of ['n1', 'n2', 'n3']) await shows(rowOf(page, 'Nodes', node), /serving.*MiB/)
  await shows(rowOf(page, 'Nodes', 'n2'), 'control, data, gatewayzone-b')
  await shows(rowOf(page, 'Nodes', 'n4'), /serving.*gateway only/)
  await shows(page.locator('#balancing'), 'balancedNo replicas are moving.')
  await shows(rowOf(page, 'Groups', '1'), /n1n2n30–5460/)
  await shows(rowOf(page, 'Tables', 'products'), /loaded.*vector \(16.*1,200$/)
  for (const series of ['Key reads', 'Key writes', 'Row reads', 'Row writes']) {
    await shows(page.locator('#throughput .legend div'), new RegExp(`^${series}[0-9.]*[1-9]`))
    await shows(page.locator('#latency .legend div'), new RegExp(`^${series}[0-9.]+ m?s`))
  }
  await shows(page.locator('#lag .legend div'), /^Replication\d/)
  assert.equal(await page.locator('canvas').count(), 3)
  // Wait for the plots to fill before taking the screenshot.
  if (SCREENSHOTS !== undefined) await sleep(32_000)
  await screenshot(page, 'dashboard', '#snapshots')
}

async function showsActivity(page: Page): Promise<void> {
  await shows(rowOf(page, 'Activity', 'orders'), /query.*status == \?.*shop@.*status, total$/)
  await shows(rowOf(page, 'Load by bucket', 'visits'), /\d m?s$/)
  for (const title of ['Load by bucket', 'Running calls']) await shows(page.getByRole('heading'), title)
  await shows(page.locator('#activity th'), 'Slowest client')
  await screenshot(page, 'activity')
}

async function showsText(t: TestContext, page: Page, { milvus, nodes, store }: LoadedCluster): Promise<void> {
  const cli = async (...words: readonly string[]): Promise<void> => {
    const environment = { HOLDFAST_PASSWORD: PASSWORD, HOLDFAST_DATA_DIR: nodes[0].data }
    const { code, err } = await runHoldfast(t, words, { environment })
    assert.equal(code, 0, err)
  }
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true },
    { name: 'embedding', data_type: DataType.FloatVector, dim: 2 },
  ]
  await succeeded(milvus.createCollection({ collection_name: 'notes', fields, description: MARKUP }))
  await cli('snapshot', 'create', 'products', 'nightly', '--description', MARKUP)
  await cli('snapshot', 'restore', 'products', 'nightly', '--to', 'products_copy')
  await cli('backup', 'create', '--to', pathToFileURL(store).href)
  await shows(rowOf(page, 'Tables', 'notes'), MARKUP)
  await shows(rowOf(page, 'Snapshots', 'nightly'), `${MARKUP}default.productscommitted`)
  await shows(page.locator('#restore-jobs'), /nightlydefault\.products_copycompleted/)
  await shows(rowOf(page, 'Backups', 'written'), store)
  assert.equal(await page.locator('main img, main b').count(), 0)
}

/**
 * Uses a mocked state, because a real move of so little data finishes between two polls. balance-scenarios.test.ts checks
 * the state of a real, stalled move.
 */
async function showsReplicaMoves(page: Page): Promise<void> {
  const state: DashboardState = await (await page.waitForResponse('**/state')).json()
  const json: DashboardState = {
    ...state,
    timeMs: state.timeMs + 1,
    balancing: { state: 'moving', detail: 'a new replica is catching up', mode: 'full', unreachable: [] },
    changes: ['replica of group 1 is moving from n1 to n5'],
    replicaMoves: [
      { group: 1, from: 'n1', to: 'n5', snapshotBytes: 3 * 2 ** 20, stalledMs: 0 },
      { group: 2, from: null, to: 'n6', snapshotBytes: null, stalledMs: 45_000 },
    ],
    recoveries: [RECOVERY, { ...RECOVERY, group: 2, node: 'n6', remainingMs: null, obstacle: 'stalled' }],
  }
  await page.route('**/state', (route) => route.fulfill({ json }))
  await shows(rowOf(page, 'Replica moves', '1'), /n1n5copying a snapshot3.* MiB/)
  await shows(rowOf(page, 'Replica moves', '2'), 'n6stalled for 45 s')
  await shows(rowOf(page, 'Recoveries', '1'), 'n2n1copy25%1 GiB16 MiB/s3 min')
  await shows(rowOf(page, 'Recoveries', '2'), 'copy: stalled')
  await screenshot(page, 'moves')
  await page.unrouteAll({ behavior: 'wait' })
  await shows(page.locator('#balancing'), 'No replicas are moving.')
}

async function worksByKeyboard(page: Page): Promise<void> {
  const focused = page.locator(':focus')
  const tabTo = async (name: string): Promise<void> => {
    for (let presses = 0; presses < 30; presses++) {
      await page.keyboard.press('Tab')
      if (((await focused.getAttribute('aria-label')) ?? (await focused.innerText())).startsWith(name)) return
    }
    assert.fail(`Tab does not reach ${name}`)
  }
  const hasTheme = (theme: string): Promise<void> => page.locator(`html[data-theme=${theme}]`).waitFor()
  await page.emulateMedia({ colorScheme: 'dark' })
  await hasTheme('dark')
  await page.emulateMedia({ colorScheme: 'light' })
  await hasTheme('light')
  await tabTo('Pause')
  await page.keyboard.press('Space')
  await shows(focused, 'Resume')
  await page.keyboard.press('Space')
  await tabTo('Dark theme')
  await page.keyboard.press('Enter')
  await hasTheme('dark')
  await tabTo('Throughput plot')
  await page.keyboard.press('ArrowLeft')
  await shows(page.locator('#throughput header'), /at \d\d:\d\d:\d\d/)
  await tabTo('Backups table')
  await page.setViewportSize({ width: 390, height: 800 })
  await page.waitForFunction(() => (globalThis as unknown as PageGlobals).document.body.scrollWidth <= 390)
  await screenshot(page, 'narrow')
  await page.setViewportSize({ width: 1_440, height: 1_050 })
}

type PageGlobals = { readonly document: { readonly body: { readonly scrollWidth: number } } }

async function followsFailover(t: TestContext, page: Page, cluster: LoadedCluster): Promise<void> {
  const leaders = page.getByRole('table', { name: 'Groups' }).locator('td:nth-child(2)')
  // The mocked state has left a gap in the plots.
  if (SCREENSHOTS !== undefined) await page.reload().then(() => sleep(18_000))
  await shows(leaders, /^n2$/)
  const restart = await killNode(t, cluster.nodes[1])
  await shows(rowOf(page, 'Nodes', 'n2'), 'unreachable')
  await shows(page.getByRole('status'), 'Degraded')
  await leaders
    .filter({ hasNotText: /^n[13]$/ })
    .first()
    .waitFor({ state: 'detached' })
  await shows(page.locator('#health li'), 'node n2: unreachable: n1 has no connection to it')
  await shows(rowOf(page, 'Groups', '1'), 'n2 · down')
  await shows(page.locator('#alerts li'), /n3 \(node n2.*HoldfastNodeUnreachable/)
  await shows(
    page.locator('#balancing'),
    /waiting.*n2 has been unreachable.*4 replicas will be rebuilt in \d+ min/,
  )
  if (SCREENSHOTS !== undefined) await sleep(10_000)
  await shows(page.locator('#throughput .legend div'), /^Row writes[0-9.]*[1-9]/)
  await screenshot(page, 'degraded', '#tables')
  await cluster.stopLoad()
  const restartThird = await killNode(t, cluster.nodes[2])
  await shows(page.getByRole('status'), 'Unavailable')
  await shows(rowOf(page, 'Groups', '1'), 'no leader')
  await shows(rowOf(page, 'Queues', 'reminders'), /cannot be readcounts from \d+ s ago0[1-9]/)
  await Promise.all([restart(), restartThird()])
  for (const node of ['n2', 'n3']) await shows(rowOf(page, 'Nodes', node), 'serving')
  await shows(page.locator('#health dl'), 'Groups with a leader4 / 4')
  await rowOf(page, 'Queues', 'reminders').filter({ hasNotText: 'cannot be read' }).waitFor()
}

async function reconnects(t: TestContext, page: Page, { nodes }: LoadedCluster): Promise<void> {
  const restart = await killNode(t, nodes[0])
  await shows(page.getByRole('alert'), /does not respond.*another node: n2 n3 n4/)
  await screenshot(page, 'disconnected', '#groups')
  await restart()
  await page.getByRole('alert').waitFor({ state: 'detached' })
  await shows(page.locator('#health dl'), 'Nodes up4 / 4')
}
