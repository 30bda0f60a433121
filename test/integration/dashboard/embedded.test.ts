/** The dashboard of an embedded node, and a table in the data browser. With `SCREENSHOTS=DIRECTORY`, it also saves pictures. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { openPage, rowOf, shows } from './browser.ts'

const SCREENSHOTS = process.env['SCREENSHOTS']

test('an embedded node leads with its tables, whose rows sort by a column', {
  timeout: 240_000,
}, async (t) => {
  await using db = await open({ dataDir: ':memory:', listen: { http: 0 } })
  const users = await db.tables.create('users', {
    schema: { email: 'string', role: 'string', credits: 'integer', joined: 'date', tags: 'string[]?' },
    defaults: { role: 'member' },
    unique: ['email'],
    indexes: [['role', 'joined']],
  })
  await users.insert(
    Array.from({ length: 60 }, (_, id) => ({
      id,
      email: `user${id}@example.com`,
      credits: (id + 7) % 60,
      joined: new Date(Date.UTC(2026, 0, id)),
    })),
  )
  await db.queues.get('mail').add({ to: 1 })
  const origin = `http://127.0.0.1:${db.endpoints.http?.port}`
  const { page, violations } = await openPage(t, origin, {})
  const save = async (name: string) =>
    SCREENSHOTS && page.screenshot({ path: join(SCREENSHOTS, `${name}.png`) })
  await page.goto(origin)
  await shows(rowOf(page, 'Tables', 'users'), '60')
  await rowOf(page, 'Queues', 'mail').waitFor()
  await users.count({ where: { credits: 7 } })
  await shows(rowOf(page, 'Activity', 'users'), 'where credits == ?')
  const titles = await page.locator('section.card > header h2').allTextContents()
  assert.deepEqual(titles.filter((title) => title !== 'Alerts').slice(0, 2), ['Tables', 'Queues'])
  assert.doesNotMatch(await page.locator('main').innerText(), /Vector reads|127\.0\.0\.1:1\b/)
  await save('embedded')

  await page.getByRole('link', { name: 'users' }).click()
  await page.getByText('Schema: 6 fields').click()
  await shows(rowOf(page, 'Schema', 'role'), /string.*default member/)
  await shows(page.getByRole('region', { name: 'Schema' }), /Unique: email.*Indexes: \(role, joined\)/)
  const top = page.getByRole('table', { name: 'Rows' }).locator('tbody tr:first-child')
  for (const email of ['user53@', 'user52@']) {
    await page.getByRole('link', { name: 'credits' }).click()
    await shows(top, email)
  }
  await shows(page.locator('[aria-sort=descending]'), 'credits')
  await save('sorted')
  await page.getByRole('button', { name: 'Next' }).click()
  await shows(top, 'user2@')
  assert.equal(await page.getByRole('link', { name: 'tags' }).count(), 0)
  assert.deepEqual(violations, [])
})
