/**
 * The data browser in Chromium, on a real node. `BROWSER_KEYS` and `BROWSER_ROWS` choose the size of the data, and
 * `SCREENSHOTS=DIRECTORY` saves a picture of each stage.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Redis } from 'ioredis'
import type { Locator, Page } from 'playwright-core'
import { connect, type Database } from '../../../src/index.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { addUser, type RbacNode, ROOT_PASSWORD, startRbacNode } from '../rbac-node.ts'
import { firstColumn, openPage, region, rowOf, shows, submit, turn } from './browser.ts'

const KEYS = Number(process.env['BROWSER_KEYS'] ?? 20_000)
const ROWS = Number(process.env['BROWSER_ROWS'] ?? 3_000)
const SCREENSHOTS = process.env['SCREENSHOTS']
const MARKUP = '<img src=x onerror=alert(1)><b>bold</b> & "quotes" Grüße'
const PAGE_ITEMS = 50
const PAGES = 12
const BATCH = 1_000
const TOPICS = ['glacier', 'harbour', 'meadow', 'volcano', 'desert', 'forest', 'river']

test('the data browser', { timeout: 900_000 }, async (t) => {
  const node = await startRbacNode(t)
  const { redis, http } = await readEndpointsJson(node.directory)
  const origin = `http://127.0.0.1:${http.port}`
  const db = await connect(`holdfast://:${ROOT_PASSWORD}@127.0.0.1:${redis.port}`, {
    deadlineMs: 120_000,
  })
  t.after(() => db.close())
  await Promise.all([loadKeys(db), loadRows(db)])
  const httpCredentials = { username: 'anyone', password: ROOT_PASSWORD }
  const { page, violations } = await openPage(t, origin, {
    httpCredentials,
    viewport: { width: 1_440, height: 900 },
  })
  await page.goto(`${origin}/dashboard/`)
  await page.getByRole('link', { name: 'Browse data' }).click()
  await t.test(`pages through ${KEYS} keys, and finds a rare one`, (inner) => pagesKeys(inner, page))
  await t.test('shows and pages values of every type', () => showsValues(page))
  await t.test(`pages and filters ${ROWS} rows, and shows errors inline`, (inner) => pagesRows(inner, page))
  await t.test('searches by text and for similar rows', () => searches(page))
  await t.test('shows markup in keys, values and rows as text', () => showsText(page))
  await t.test('fits a phone screen', () => fitsPhone(page))
  await t.test('shows a restricted user only their own keys and rows', (inner) =>
    restricts(inner, node, origin, redis.port),
  )
  assert.deepEqual(violations, [])
})

async function loadKeys({ keys }: Database): Promise<void> {
  for (let first = 0; first < KEYS; first += BATCH) {
    // A hash tag keeps each batch in one slot.
    const names = Array.from(
      { length: Math.min(BATCH, KEYS - first) },
      (_, at) => `item:{${first / BATCH}}:${first + at}`,
    )
    await keys.command('mset', ...names.flatMap((name) => [name, `value of ${name}`]))
  }
  const numbers = Array.from({ length: 600 }, (_, at) => at)
  await keys.command('hset', 'app:hash', ...numbers.flatMap((at) => [`field ${at}`, `value ${at}`]))
  await keys.command('rpush', 'app:list', ...numbers.map((at) => `job ${at}`))
  await keys.command('sadd', 'app:set', ...numbers.map((at) => `tag ${at}`))
  await keys.command('zadd', 'app:zset', ...numbers.flatMap((at) => [at / 2, `player ${at}`]))
  await Promise.all(numbers.map((at) => keys.command('xadd', 'app:stream', `1-${at}`, 'event', at)))
  await keys.set('app:json', '{"id":9007199254740993,"tags":["a","b"],"address":{"city":"Oslo"}}', {
    ttlMs: 7_200_000,
  })
  await keys.set('app:long', '€'.repeat(30_000))
  await keys.set(Uint8Array.of(0x61, 0x70, 0x70, 0x3a, 0xff), Uint8Array.of(0, 0xfe))
  await keys.setFields(`markup:${MARKUP}`, { [MARKUP]: MARKUP })
  await keys.set('markup:string', MARKUP)
}

async function loadRows({ tables }: Database): Promise<void> {
  const schema = { topic: 'string', year: 'integer' } as const
  const articles = await tables.create('articles', { dimension: 4, analyzer: 'english', schema })
  for (let first = 0; first < ROWS; first += BATCH) {
    const ids = Array.from({ length: Math.min(BATCH, ROWS - first) }, (_, at) => first + at)
    await articles.insert(
      ids.map((id) => {
        const topic = TOPICS[id % TOPICS.length] as string
        const text = `Notes on the ${topic}, part ${id}${id === 1_234 ? ', with walruses' : ''}`
        return {
          id,
          topic,
          year: 1_990 + (id % 35),
          text,
          vector: [1, 2, 3, 5].map((k) => Math.sin(k * id + k)),
        }
      }),
    )
  }
  await tables.addReference('articles', { from: 'year', table: 'articles' })
  const notes = await tables.create('notes', { dimension: 2, id: 'string' })
  await notes.insert([{ id: MARKUP, vector: [0.1, 0.2], [MARKUP]: MARKUP, big: 2n ** 63n - 1n }])
}

async function screenshot(page: Page, name: string): Promise<void> {
  if (SCREENSHOTS !== undefined) await page.screenshot({ path: join(SCREENSHOTS, `data-${name}.png`) })
}

/** Pages forward, then one page back. The request latency is reported but not asserted, because it varies on a busy host. */
async function readPages(t: TestContext, page: Page, area: Locator): Promise<string[]> {
  const pages = [await firstColumn(area)]
  await page.evaluate('performance.clearResourceTimings()')
  for (let number = 2; number <= PAGES; number++) pages.push(await turn(area, 'Next', number))
  assert.deepEqual(await turn(area, 'Previous', PAGES - 1), pages.at(-2))
  assert.deepEqual(new Set(pages.map(({ length }) => length)), new Set([PAGE_ITEMS]))
  const durations = await page.evaluate<number[]>(
    `performance.getEntriesByType('resource').filter(({ name }) => name.includes('cursor=')).map(({ duration }) => Math.round(duration))`,
  )
  t.diagnostic(`milliseconds per page: ${durations.join(', ')}`)
  return pages.flat()
}

async function pagesKeys(t: TestContext, page: Page): Promise<void> {
  const keys = region(page, 'Keys')
  assert.equal(new Set(await readPages(t, page, keys)).size, PAGES * PAGE_ITEMS)
  const startedMs = performance.now()
  await submit(page, 'Pattern', `*}:${KEYS - 1}`)
  await shows(keys.getByRole('status'), '1 key on')
  t.diagnostic(`milliseconds to find one key by a pattern: ${Math.round(performance.now() - startedMs)}`)
  await keys.getByRole('link').click()
  await shows(region(page, 'Value').locator('pre'), new RegExp(`^value of item:.*:${KEYS - 1}$`))
  await submit(page, 'Pattern', 'item:*')
  await page.getByLabel('Database').selectOption('3')
  await shows(keys, 'No keys match')
  await page.getByLabel('Database').selectOption('0')
  assert.equal((await firstColumn(keys)).length, PAGE_ITEMS)
}

async function showsValues(page: Page): Promise<void> {
  const value = region(page, 'Value')
  const open = async (key: string): Promise<void> => {
    await submit(page, 'Pattern', key)
    await page.getByRole('link', { name: key, exact: true }).click()
    await shows(value.getByRole('heading'), key)
  }
  const cells = {
    hash: /field (\d+)value \1$/,
    list: /^50job 50$/,
    set: /^tag \d+$/,
    zset: /^player 5125\.5$/,
    stream: /^1-50event: 50$/,
  }
  for (const [type, second] of Object.entries(cells)) {
    await open(`app:${type}`)
    await shows(rowOf(page, 'Keys', `app:${type}`), new RegExp(`${type}600 `))
    const both = [...(await firstColumn(value)), ...(await turn(value, 'Next', 2))]
    assert.equal(new Set(both).size, 2 * PAGE_ITEMS, type)
    await shows(value.getByRole('row'), second)
  }
  await open('app:long')
  await shows(value.locator('pre'), /^€{17066}$/)
  await turn(value, 'Next', 2)
  await shows(value.locator('pre'), /^€{12934}$/)
  await open('"app:\\xff"')
  await shows(value.locator('pre'), '"\\x00\\xfe"')
  await open('app:json')
  await shows(value, /Expires in 1 h \d+ min.*"id": 9007199254740993/s)
  if (SCREENSHOTS === undefined) return
  await submit(page, 'Pattern', 'app:*')
  await page
    .getByRole('link', { name: /^app:[^j]/ })
    .first()
    .click()
  await firstColumn(value)
  await screenshot(page, 'keys')
}

async function pagesRows(t: TestContext, page: Page): Promise<void> {
  const rows = region(page, 'Rows')
  await page.getByRole('link', { name: 'Tables' }).click()
  await shows(rows.getByRole('status'), `${ROWS.toLocaleString('en')} rows`)
  await shows(
    page.getByRole('navigation', { name: 'Tables' }),
    `articles${ROWS.toLocaleString('en')} rowsnotes1 row`,
  )
  const expected = Array.from({ length: PAGES * PAGE_ITEMS }, (_, id) => String(id))
  assert.deepEqual(await readPages(t, page, rows), expected)
  await page.getByText('Schema: 6 fields').click()
  await shows(rowOf(page, 'Schema', 'vector'), /FloatVector\(4\).*COSINE/)
  await shows(page.getByText('Reference: '), /\(year\) to articles \(id\), onDelete restrict/)
  await screenshot(page, 'schema')
  await page.getByText('Schema: 6 fields').click()
  await submit(page, 'Filter', 'yaer > 2000')
  await shows(rows.getByRole('alert'), 'yaer')
  await rows.locator('input[aria-invalid=true]').waitFor()
  await screenshot(page, 'filter-error')
  await submit(page, 'Filter', `id >= ${ROWS - 60} or id == 3`)
  await shows(rows.getByRole('status'), '61 rows')
  await firstColumn(rows)
  const last = await turn(rows, 'Next', 2)
  assert.deepEqual([last.length, last.at(-1)], [11, String(ROWS - 1)])
  await rows.locator('button[aria-disabled=true]', { hasText: 'Next' }).waitFor()
}

async function searches(page: Page): Promise<void> {
  const rows = region(page, 'Rows')
  await page.getByLabel('Filter', { exact: true }).fill('')
  await submit(page, 'Text search', 'walrus')
  await shows(rows.getByRole('status'), '1 best of')
  await shows(rowOf(page, 'Rows', '1234'), /^1234\d+\.\d{4}.*walruses/)
  assert.deepEqual(await rows.locator('mark').allTextContents(), ['walruses'])
  await rows.getByRole('link', { name: 'Find similar' }).click()
  await shows(rows.getByRole('columnheader'), 'Score (COSINE)')
  const ids = await firstColumn(rows)
  const scores = (await rows.locator('td:nth-child(2)').allTextContents()).map(Number)
  assert.deepEqual([ids.length, ids.includes('1234')], [25, false])
  assert.deepEqual(
    scores,
    scores.toSorted((left, right) => right - left),
  )
  assert.ok((scores[0] as number) > 0.99)
  await rows.getByRole('link', { name: ids[0] as string, exact: true }).click()
  await shows(region(page, 'Row'), /vector\[-?[01]/)
  assert.equal(await rows.getByRole('link', { name: 'Find similar' }).count(), 0)
  await screenshot(page, 'similar')
  await page.keyboard.press('Escape')
  await region(page, 'Row').waitFor({ state: 'detached' })
}

async function showsText(page: Page): Promise<void> {
  const hasNoMarkup = async (): Promise<void> =>
    assert.equal(await page.locator('main img, main b').count(), 0)
  await page.getByRole('link', { name: 'notes' }).click()
  await page.getByRole('link', { name: MARKUP }).click()
  await shows(region(page, 'Rows').getByRole('columnheader'), MARKUP)
  for (const text of [MARKUP + MARKUP, '[0.1,0.2]', '9223372036854775807'])
    await shows(region(page, 'Row').locator('dl'), text)
  await hasNoMarkup()
  await page.getByRole('link', { name: 'Keys' }).click()
  for (const [key, text] of [
    ['markup:string', MARKUP],
    [`markup:${MARKUP}`, MARKUP + MARKUP],
  ] as const) {
    await submit(page, 'Pattern', key)
    await page.getByRole('link', { name: key }).click()
    await shows(region(page, 'Value').locator('.results'), text)
    await hasNoMarkup()
  }
  await page.emulateMedia({ colorScheme: 'dark' })
  await screenshot(page, 'markup-dark')
  await page.emulateMedia({ colorScheme: 'light' })
}

async function fitsPhone(page: Page): Promise<void> {
  await page.setViewportSize({ width: 390, height: 800 })
  for (const [name, fragment, label, text] of [
    ['keys', '', 'Keys', 'item:'],
    ['value', 'key=app:json', 'Value', 'Oslo'],
    ['rows', 'view=collections&text=glacier', 'Rows', 'glacier'],
    ['row', 'view=collections&id=7', 'Row', 'part 7'],
  ] as const) {
    await page.goto(`${page.url().split('#')[0]}#${fragment}`)
    await shows(region(page, label).locator('[aria-busy=false]'), text)
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390, name)
    await screenshot(page, `phone-${name}`)
  }
}

async function restricts(t: TestContext, node: RbacNode, origin: string, redisPort: number): Promise<void> {
  await addUser(node, 'anna', [['CollectionReadOnly', 'default', 'notes']])
  const admin = new Redis({ port: redisPort, password: ROOT_PASSWORD, retryStrategy: null })
  await admin.call('ACL', 'SETUSER', 'anna', '+@read', '~item:{1}:*', '%W~app:*')
  admin.disconnect()
  const httpCredentials = { username: 'anna', password: 'anna-secret' }
  const { page, violations } = await openPage(t, origin, { httpCredentials })
  const bodies: Promise<string>[] = []
  page.on('requestfinished', (request) => {
    if (request.url().includes('/api/'))
      bodies.push(request.response().then((response) => response?.text() ?? ''))
  })
  await page.goto(`${origin}/data/#key=app:json`)
  await shows(region(page, 'Value').getByRole('alert'), /no permissions/i)
  const keys = await firstColumn(region(page, 'Keys'))
  assert.ok(keys.length > 0 && keys.every((key) => key.startsWith('item:{1}:')), keys.join())
  await screenshot(page, 'restricted')
  await page.getByRole('link', { name: keys[0] as string }).click()
  await shows(region(page, 'Value').locator('pre'), `value of ${keys[0]}`)
  await page.getByLabel('Database').selectOption('1')
  await shows(region(page, 'Keys').getByRole('alert'), /no permissions.*select/i)
  await page.getByRole('link', { name: 'Tables' }).click()
  await shows(region(page, 'Rows').getByRole('row'), MARKUP)
  assert.deepEqual(await page.getByRole('navigation').getByRole('link').allTextContents(), [
    'Keys',
    'Tables',
    'notes',
  ])
  for (const [search, labels] of [
    ['id=1', ['Schema', 'Rows', 'Row']],
    ['text=glacier', ['Rows']],
    ['like=1', ['Rows']],
  ] as const) {
    await page.goto(`${origin}/data/#view=collections&collection=articles&${search}`)
    for (const label of labels) await shows(region(page, label).getByRole('alert'), 'lacks the privilege')
  }
  assert.doesNotMatch((await Promise.all(bodies)).join(), /Oslo|Notes on|app:hash/)
  assert.deepEqual(violations, [])
}
