/** How the data browser keeps its place, applies its forms and moves the focus. `SCREENSHOTS=DIRECTORY` saves pictures. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Locator, Page } from 'playwright-core'
import { type Database, open } from '../../../src/index.ts'
import { firstColumn, openPage, region, rowOf, shows, submit, turn } from './browser.ts'

const SCREENSHOTS = process.env['SCREENSHOTS']
const NUMBERS = Array.from({ length: 160 }, (_, at) => at)
const LONG_KEY = `long:${'x'.repeat(3_000)}`
const [DESKTOP, PHONE] = [
  { width: 1_440, height: 900 },
  { width: 390, height: 800 },
]

test('navigation in the data browser', { timeout: 480_000 }, async (t) => {
  await using db = await open({ dataDir: ':memory:', listen: { http: 0 } })
  const users = await db.tables.create('users', { schema: { name: 'string', credits: 'integer' } })
  await users.insert(NUMBERS.map((id) => ({ id, name: `user ${id}`, credits: 1_000 - id })))
  await Promise.all(NUMBERS.map((at) => db.keys.command('rpush', `list:${at}`, ...NUMBERS)))
  await db.keys.setFields(LONG_KEY, { field: 'y'.repeat(3_000) })
  const origin = `http://127.0.0.1:${db.endpoints.http?.port}`
  const { page, violations } = await openPage(t, origin, { viewport: DESKTOP })
  const step = (
    title: string,
    fragment: string,
    run: (page: Page, db: Database) => Promise<void>,
    size = DESKTOP,
  ) =>
    t.test(title, async () => {
      await page.setViewportSize(size)
      await page.goto(`${origin}/data/#${fragment}`)
      await page.reload()
      await run(page, db)
    })
  await step('the URL holds the page of sorted rows', 'view=collections', keepsRowPage)
  await step('the URL holds the pages of keys and of a value', 'pattern=list:*', keepsKeyPages)
  await step('a choice applies the typed pattern', '', appliesPattern)
  await step('Apply reads the rows, the open row and the counts again', 'view=collections&id=1', refreshesAll)
  await step('Next is within reach of the keyboard, and keeps the focus', 'view=collections', reachesNext)
  for (const size of [DESKTOP, PHONE])
    await step(
      `a closed panel returns the focus at ${size.width} px`,
      'view=collections&id=7',
      returnsFocus,
      size,
    )
  await step('a phone shortens long keys and elements', 'pattern=long:*', shortens, PHONE)
  await step('a TTL counts down', '', countsDown)
  assert.deepEqual(violations, [])
})

async function pageOf(area: Locator): Promise<unknown> {
  return [await firstColumn(area), await area.getByText(/^Page \d+$/).textContent()]
}

async function keepsRowPage(page: Page): Promise<void> {
  const rows = region(page, 'Rows')
  await submit(page, 'Filter', 'id >= 10')
  await shows(rows.getByRole('status'), '150 rows')
  await rows.getByRole('link', { name: 'credits' }).click()
  await shows(rows.locator('tbody tr:first-child'), 'user 159')
  const second = await turn(rows, 'Next', 2)
  const third = await turn(rows, 'Next', 3)
  await rows.getByRole('link', { name: '42', exact: true }).click()
  // A new document has only the URL, as a new tab does.
  const url = page.url()
  await page.goto(new URL('/livez', url).href)
  await page.goto(url)
  await shows(region(page, 'Row'), 'user 42')
  assert.deepEqual(await pageOf(rows), [third, 'Page 3'])
  assert.deepEqual(await turn(rows, 'Previous', 2), second)
  await page.goBack()
  await shows(rows, 'Page 3')
  assert.deepEqual(await firstColumn(rows), third)
  if (SCREENSHOTS !== undefined) await page.screenshot({ path: join(SCREENSHOTS, 'third-page.png') })
  await rows.getByRole('link', { name: 'credits' }).click()
  await shows(rows, 'Page 1')
  assert.equal((await firstColumn(rows))[0], '10')
  await turn(rows, 'Next', 2)
  await submit(page, 'Filter', 'id >= 20')
  await shows(rows, 'Page 1')
  assert.equal((await firstColumn(rows))[0], '20')
}

async function keepsKeyPages(page: Page): Promise<void> {
  const [keys, value] = [region(page, 'Keys'), region(page, 'Value')]
  await firstColumn(keys)
  const names = await turn(keys, 'Next', 2)
  await keys.getByRole('link').first().click()
  await firstColumn(value)
  const elements = await turn(value, 'Next', 2)
  await page.reload()
  assert.deepEqual(await pageOf(keys), [names, 'Page 2'])
  assert.deepEqual(await pageOf(value), [elements, 'Page 2'])
  await keys.getByRole('button', { name: 'Scan' }).click()
  assert.deepEqual(await pageOf(value), [elements, 'Page 2'])
  await keys.getByRole('link').last().click()
  await shows(value, 'Page 1')
  assert.deepEqual(await pageOf(keys), [names, 'Page 2'])
}

async function appliesPattern(page: Page): Promise<void> {
  for (const [pattern, label, option] of [
    ['list:7?', 'Type', 'list'],
    ['list:15?', 'Database', '1'],
  ] as const) {
    await page.getByLabel('Pattern').fill(pattern)
    const request = page.waitForRequest((each) =>
      [...new URL(each.url()).searchParams.values()].includes(option),
    )
    await page.getByLabel(label).selectOption(option)
    assert.equal(new URL((await request).url()).searchParams.get('pattern'), pattern)
  }
  await page.goBack()
  await shows(region(page, 'Keys').getByRole('status'), '10 keys')
  assert.equal(await page.getByLabel('Pattern').inputValue(), 'list:7?')
}

async function refreshesAll(page: Page, { tables }: Database): Promise<void> {
  const sidebar = page.getByRole('navigation', { name: 'Tables' })
  await shows(region(page, 'Row'), 'user 1')
  await shows(sidebar, '160 rows')
  await tables.get('users').update([1], { name: 'renamed' })
  await tables.get('users').delete([2])
  await page.getByRole('button', { name: 'Apply' }).click()
  for (const area of [region(page, 'Rows'), region(page, 'Row')]) await shows(area, 'renamed')
  for (const area of [region(page, 'Rows'), sidebar]) await shows(area, '159 rows')
}

async function reachesNext(page: Page): Promise<void> {
  const rows = region(page, 'Rows')
  await firstColumn(rows)
  await page.getByRole('button', { name: 'Apply' }).focus()
  for (const key of ['Tab', 'Tab']) await page.keyboard.press(key)
  assert.equal(await page.locator(':focus').getAttribute('type'), 'button')
  await page.keyboard.press('Enter')
  await shows(rows, 'Page 2')
  assert.equal(await page.locator(':focus').textContent(), 'Next')
  await submit(page, 'Filter', 'id < 60')
  await shows(rows.getByRole('status'), /^(59|60) rows/)
  await firstColumn(rows)
  await turn(rows, 'Next', 2)
  await turn(rows, 'Previous', 1)
  assert.equal(await page.locator(':focus').textContent(), 'Previous')
}

/** The first panel was opened by its URL, and the second by its link. */
async function returnsFocus(page: Page): Promise<void> {
  await page.locator('td a', { hasText: /^7$/ }).waitFor({ state: 'attached' })
  for (const keys of [['Escape'], ['Tab', 'Enter']]) {
    await page.locator('.panel:focus').waitFor()
    for (const key of keys) await page.keyboard.press(key)
    await region(page, 'Row').waitFor({ state: 'detached' })
    await shows(page.locator('a:focus'), /^7$/)
    await page.keyboard.press('Enter')
  }
}

async function shortens(page: Page): Promise<void> {
  for (const [label, heightMax] of [
    ['Keys', 100],
    ['Value', 300],
  ] as const) {
    const row = region(page, label).locator('tbody tr')
    const { height } = (await row.boundingBox()) ?? assert.fail()
    assert.ok(height < heightMax, `a row of ${label} has ${height} px`)
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), PHONE.width)
    if (SCREENSHOTS !== undefined) await page.screenshot({ path: join(SCREENSHOTS, `long-${label}.png`) })
    if (label === 'Keys') await row.getByRole('link').click()
  }
}

/** Replaces the page's clock, so it must be the last step. */
async function countsDown(page: Page, { keys }: Database): Promise<void> {
  await keys.set('expiring', 'soon', { ttlMs: 3_600_000 })
  await page.clock.install()
  await page.goto(`${page.url().split('#')[0]}#pattern=expiring&key=expiring`)
  await page.reload()
  for (const text of [/5\d min/, /[23]\d min/, 'Expired']) {
    for (const area of [rowOf(page, 'Keys', 'expiring'), region(page, 'Value')]) await shows(area, text)
    await page.clock.fastForward(1_800_000)
  }
}
