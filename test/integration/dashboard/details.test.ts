/** How the data browser finds and shows single keys, jobs and rows. `SCREENSHOTS=DIRECTORY` saves pictures. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Redis } from 'ioredis'
import type { Page } from 'playwright-core'
import { connect, type Database } from '../../../src/index.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { until } from '../indexed-notes.ts'
import { addUser, type RbacNode, ROOT_PASSWORD, startRbacNode } from '../rbac-node.ts'
import { firstColumn, openPage, region, rowOf, screenshots, shows, submit, turn } from './browser.ts'

const AWKWARD = '<b>a/b</b> "%_\\'

type Fixture = {
  readonly t: TestContext
  readonly node: RbacNode
  readonly db: Database
  readonly page: Page
  readonly origin: string
  readonly redisPort: number
}

test('the details of the data browser', { timeout: 480_000 }, async (t) => {
  const node = await startRbacNode(t)
  const { redis, http } = await readEndpointsJson(node.directory)
  const origin = `http://127.0.0.1:${http.port}`
  const db = await connect(`holdfast://:${ROOT_PASSWORD}@127.0.0.1:${redis.port}`, { deadlineMs: 120_000 })
  t.after(() => db.close())
  const { page, violations } = await openPage(t, origin, {
    httpCredentials: { username: 'anyone', password: ROOT_PASSWORD },
    locale: 'en-GB',
    timezoneId: 'Asia/Tokyo',
  })
  const fixture = { t, node, db, page, origin, redisPort: redis.port }
  await t.test('a key is found by its name, whatever its type and characters', () => findsByName(fixture))
  await t.test('jobs are filtered by state, and their times have a label and a zone', () =>
    filtersJobs(fixture),
  )
  await t.test('references link in both directions', () => linksRows(fixture))
  await t.test('a string differs from the value that it spells', () => quotesStrings(fixture))
  await t.test('a shortened value is shown in full on request', () => showsAll(fixture))
  await t.test('a restricted user gets what their grants allow', () => servesRestrictedUser(fixture))
  assert.deepEqual(violations, [])
})

async function findsByName({ db, page, origin }: Fixture): Promise<void> {
  const names = ['t:plain', 't:back\\slash', 't:list[0]']
  for (const name of names) await db.keys.set(name, 'x')
  for (const type of ['all', 'hash']) {
    await page.goto(`${origin}/data/`)
    await page.getByLabel('Type').selectOption(type)
    for (const name of names) {
      await submit(page, 'Pattern', name)
      await shows(rowOf(page, 'Keys', name), 'string')
      assert.deepEqual(await firstColumn(region(page, 'Keys')), [name])
    }
  }
  await submit(page, 'Pattern', 't:*')
  await shows(region(page, 'Keys'), 'No keys match')
}

async function filtersJobs({ db, page, origin }: Fixture): Promise<void> {
  const queue = db.queues.get<number>('mail')
  const runAt = new Date('2100-01-01T00:00:00Z')
  const addAll = (length: number, options = {}) =>
    Promise.all(Array.from({ length }, (_, at) => queue.add(at, options)))
  await addAll(200, { runAt })
  const failing = (await addAll(60)).map(String)
  // The retries are due after all other jobs.
  const worker = queue.work(() => Promise.reject(new Error('mailbox full')), {
    backoffMs: () => 4e12,
    onError: () => {},
  })
  await until('every attempt has failed', async () => (await queue.stats()).delayed === 260)
  await worker.stop()
  await addAll(3)

  const value = region(page, 'Value')
  const idsOf = (cells: readonly string[]): string[] => cells.map((cell) => /^\d+/.exec(cell)?.[0] ?? cell)
  await page.goto(`${origin}/data/#key=mail`)
  await page.getByLabel('State').selectOption('delayed')
  await shows(value.locator('tbody tr:first-child'), 'Due 1 Jan 2100, 09:00:00 GMT+9')
  await page.getByLabel('State').selectOption('retrying')
  await shows(value.locator('tbody tr:first-child'), 'mailbox full')
  await screenshots(page, 'retrying-jobs')
  const listed = [...(await firstColumn(value)), ...(await turn(value, 'Next', 2))]
  assert.deepEqual(idsOf(listed).sort(), failing.sort())
  await page.getByLabel('State').selectOption('waiting')
  await shows(value.locator('tbody tr:first-child'), 'waiting')
  assert.equal((await firstColumn(value)).length, 3)
}

async function linksRows({ db, page, origin }: Fixture): Promise<void> {
  const day = new Date('2026-03-04T05:06:07.008Z')
  const authors = await db.tables.create('authors', {
    id: 'string',
    schema: { joined: 'date', rank: 'integer' },
    unique: [['joined', 'rank']],
  })
  const posts = await db.tables.create('posts', {
    analyzer: 'english',
    schema: { author: 'string?', since: 'date?', level: 'integer?' },
    references: [
      { from: 'author', table: 'authors' },
      { from: ['since', 'level'], table: 'authors', to: ['joined', 'rank'] },
    ],
  })
  await authors.insert([
    { id: AWKWARD, joined: day, rank: 1 },
    { id: 'other', joined: day, rank: 2 },
  ])
  await posts.insert([
    { id: 1, text: 'glaciers', author: AWKWARD, since: day, level: 2 },
    { id: 2, text: 'rivers', author: AWKWARD },
    { id: 3, text: 'deserts', author: 'other' },
    { id: 4, text: 'anonymous' },
  ])
  const [row, rows] = [region(page, 'Row'), region(page, 'Rows')]
  const follow = (hasText: string): Promise<void> => row.locator('p', { hasText }).getByRole('link').click()
  const openPost = async (id: number, text: string): Promise<void> => {
    await page.goto(`${origin}/data/#view=collections&collection=posts&id=${id}`)
    await shows(row.locator('dl'), text)
  }
  await openPost(1, 'glaciers')
  await screenshots(page, 'references')
  await follow('author refers to')
  await shows(row.getByRole('heading'), AWKWARD)
  assert.deepEqual(await firstColumn(rows), [AWKWARD])
  assert.equal(await page.locator('main b').count(), 0)
  await follow('that refer to this one by author')
  await shows(rows.getByRole('status'), '2 rows')
  assert.deepEqual(await firstColumn(rows), ['1', '2'])
  await openPost(1, 'glaciers')
  await follow('since, level refers to')
  await rowOf(page, 'Rows', 'other').waitFor()
  assert.deepEqual(await firstColumn(rows), ['other'])
  await openPost(4, 'anonymous')
  assert.equal(await row.getByRole('link', { name: 'authors' }).count(), 0)
}

async function quotesStrings({ db, page, origin }: Fixture): Promise<void> {
  const table = await db.tables.create('values', { schema: { label: 'string?', data: 'json?' } })
  await table.insert([
    { id: 1, label: null, data: 123 },
    { id: 2, label: 'null', data: '123' },
    { id: 3, label: '123', data: 'text' },
    { id: 4, label: '"null"', data: '{"a":1}' },
  ])
  const expected = [
    ['1', 'null', '123'],
    ['2', '"null"', '"123"'],
    ['3', '123', 'text'],
    ['4', '"\\"null\\""', '"{\\"a\\":1}"'],
  ] as const
  for (const cells of expected) {
    await page.goto(`${origin}/data/#view=collections&collection=values&id=${cells[0]}`)
    await shows(region(page, 'Row').locator('dl'), `id${cells[0]}label`)
    assert.deepEqual(await region(page, 'Row').locator('dd').allTextContents(), cells)
    await rowOf(page, 'Rows', cells[0]).waitFor()
    assert.deepEqual(await rowOf(page, 'Rows', cells[0]).locator('td').allTextContents(), cells)
  }
}

async function showsAll({ db, page, origin }: Fixture): Promise<void> {
  const long = `${'word '.repeat(6_000)}THE END`
  await db.keys.setFields('long:hash', { a: 'short', b: long })
  await db.keys.command('rpush', 'long:list', long)
  await db.queues.get('long:queue').add(long)
  const table = await db.tables.create('long', { schema: { body: 'string' } })
  await table.insert([{ id: 1, body: `${'word '.repeat(210_000)}THE END` }])
  for (const [fragment, label] of [
    ['key=long:hash', 'Value'],
    ['key=long:list', 'Value'],
    ['key=long:queue', 'Value'],
    ['view=collections&collection=long&id=1', 'Row'],
  ] as const) {
    await page.goto(`${origin}/data/#${fragment}`)
    const button = region(page, label).getByRole('button', { name: 'Show all' })
    await button.waitFor()
    if (fragment.endsWith('hash')) await screenshots(page, 'shortened')
    await button.click()
    await shows(region(page, label), 'THE END')
    assert.equal(await button.count(), 0)
  }
}

async function servesRestrictedUser({ t, node, origin, redisPort }: Fixture): Promise<void> {
  await addUser(node, 'anna', [
    ['Search', 'default', 'posts'],
    ['CollectionReadOnly', 'default', 'authors'],
  ])
  const admin = new Redis({ port: redisPort, password: ROOT_PASSWORD, retryStrategy: null })
  await admin.call('ACL', 'SETUSER', 'anna', '+@read', '~own:*').finally(() => admin.disconnect())
  const { page, violations } = await openPage(t, origin, {
    httpCredentials: { username: 'anna', password: 'anna-secret' },
  })
  await page.goto(`${origin}/data/#key=t:plain`)
  await shows(region(page, 'Value').getByRole('alert'), /ACL SETUSER anna %R~PATTERN$/)
  await page.goto(`${origin}/data/#view=collections&collection=posts`)
  await shows(region(page, 'Rows').getByRole('alert'), 'lacks the privilege')
  await submit(page, 'Text search', 'glacier')
  await shows(rowOf(page, 'Rows', '1'), 'glaciers')
  await page.goto(`${origin}/data/#view=collections&collection=authors&id=other`)
  await shows(region(page, 'Row').locator('dl'), 'rank2')
  assert.doesNotMatch(await region(page, 'Row').innerText(), /posts/)
  assert.deepEqual(violations, [])
}
