/**
 * Writes the pictures in docs/images that need the real models: a search in the example application, and one in the data browser.
 *
 *   npm ci --prefix examples/rag/models && node test/integration/rag/screenshot.ts
 */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { embed } from '../../../examples/rag/models/models.js'
import { open } from '../../../src/index.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { openPage } from '../dashboard/browser.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import { addSamples, enter, startApplication } from './application.ts'

// The test context stops the application and the browser.
test('the example application', async (t) => {
  const { origin } = await startApplication(t, ['--port', '0', '--data-dir', await temporaryDirectory(t)], {
    cwd: join(PROJECT_ROOT, 'examples'),
    environment: { NODE_OPTIONS: '--conditions=holdfast-source' },
  })
  const { page, violations } = await openPage(t, origin, {
    viewport: { width: 1_100, height: 600 },
    deviceScaleFactor: 1.5,
  })
  await page.goto(origin)
  await enter(page, 'Sign up', 'sales@example.com')
  await addSamples(page)
  await page.getByRole('button', { name: 'laptop' }).click()
  await page.locator('mark').first().waitFor()
  await page.mouse.move(0, 0)
  await page.screenshot({ path: join(PROJECT_ROOT, 'docs/images/example.png'), fullPage: true })
  assert.deepEqual(violations, [])
})

test('the data browser', async (t) => {
  await using db = await open({ dataDir: ':memory:', listen: { http: 0 } })
  const schema = { title: 'string' } as const
  const passages = await db.tables.create('passages', {
    id: 'auto',
    dimension: 384,
    analyzer: 'english',
    schema,
  })
  const corpus = join(import.meta.dirname, 'corpus')
  const documents = readdirSync(corpus).map((name) => readFileSync(join(corpus, name), 'utf8'))
  for (const [, title = '', text = ''] of documents.join('\n').matchAll(/^## (.*)\n\n(.*)/gm))
    await passages.insert([{ title, text, vector: await embed(`${title}. ${text}`) }])
  const { id } = (await passages.getBy({ title: 'Kneading' })) ?? assert.fail()
  const origin = `http://127.0.0.1:${db.endpoints.http?.port}`
  const { page, violations } = await openPage(t, origin, { viewport: { width: 1_440, height: 780 } })
  await page.goto(`${origin}/data/#view=collections&collection=passages&like=${id}`)
  await page.getByText('Score (COSINE)').waitFor()
  await page.screenshot({ path: join(PROJECT_ROOT, 'docs/images/data-browser.png') })
  assert.deepEqual(violations, [])
})
