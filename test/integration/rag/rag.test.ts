/**
 * The example application as docs/guide/example.md installs it from the tarball, in Chromium, with the real models. The corpus
 * and the questions are model-written, and the expected sections model-labelled. Both are frozen: never edit either to make the
 * test pass.
 */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import type { Page } from 'playwright-core'
import { splitChunks } from '../../../examples/rag/chunks.ts'
import type { Document } from '../../../examples/rag/knowledge-base.ts'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { openPage, shows } from '../dashboard/browser.ts'
import { readManualProgram } from '../library-manual.ts'
import { createProject, ROOT, run, writeSource } from '../package/consumer-project.ts'
import { PINNED, pack, scratch, shellIn } from '../package/installations.ts'
import { addSamples, enter, startApplication } from './application.ts'

const SHELL = shellIn('example', PINNED)
const CORPUS = readdirSync(join(import.meta.dirname, 'corpus')).map((name) =>
  fileOf(name, readFileSync(join(import.meta.dirname, 'corpus', name))),
)

/** The number of questions that may miss their section. */
const MISSES_MAX = 1
const PIPELINE_TIMEOUT_MS = 180_000

/** Each question, with the heading of the section that answers it. */
const QUESTIONS: readonly (readonly [string, RegExp])[] = [
  ['How do I fix a flat on my bike?', /Punctures/],
  ['My bread came out like a brick', /Dense loaves/],
  ['Tiny bugs are all over my plants', /Aphids/],
  ['Where do I shut off the water in an emergency?', /stopcock/],
  ['Why do my indoor photos look yellow?', /White balance/],
  ['My legs hurt after cycling', /Saddle height/],
  ['The heater is only warm at the bottom', /Bleeding radiators/],
  ['AUTOLYSE', /Autolyse/],
]

type Upload = { name: string; mimeType: string; buffer: Buffer }

function fileOf(name: string, content: string | Buffer): Upload {
  return { name, mimeType: 'text/markdown', buffer: Buffer.from(content) }
}

/** The first line of each passage. */
async function search(page: Page, question: string): Promise<string[]> {
  await page.getByLabel('Question').fill(question)
  await page.getByRole('button', { name: 'Search' }).click()
  await page.getByText('Searching…').waitFor({ state: 'hidden' })
  return (await page.locator('article p').allTextContents()).map((text) => text.split('\n')[0] ?? '')
}

/** Waits for the pipeline. Each original must be whole, and each chunk embedded once. */
async function verify(page: Page, files: readonly Upload[]): Promise<void> {
  page.setDefaultTimeout(PIPELINE_TIMEOUT_MS)
  for (const { name } of files) await shows(page.getByRole('listitem').filter({ hasText: name }), 'Ready')
  const url = `${page.url()}api/documents`
  const documents = (await (await page.request.get(url)).json()) as Document[]
  assert.equal(documents.length, files.length)
  for (const { name, buffer } of files) {
    assert.equal(
      documents.find((each) => each.name === name)?.embedded,
      splitChunks(buffer.toString()).length,
    )
    assert.deepEqual(await (await page.request.get(`${url}/${encodeURIComponent(name)}`)).body(), buffer)
  }
}

/** Uploads one text as Windows programs save it. Its markup must stay text. */
async function checkEncodings(page: Page): Promise<void> {
  const body = '<img src=x onerror=alert(1)> Crème brûlée'
  const text = `\ufeff# Menu\r\n\r\n${body}\r\n`
  const contents = [text, Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()]
  await page.getByLabel('Upload').setInputFiles(contents.map((content, at) => fileOf(`${at}.html`, content)))
  await page.getByRole('listitem').filter({ hasText: 'Ready' }).nth(2).waitFor()
  // The second question has no keyword.
  for (const question of ['brûlée', 'the "?']) {
    await search(page, question)
    assert.deepEqual(await page.locator('article p').allTextContents(), Array(3).fill(`Menu\n\n${body}`))
  }
  await search(page, '<img onerror>')
  const elements = page.locator('article p').first().locator('*')
  assert.deepEqual(await elements.allTextContents(), ['img', 'onerror'])
  const headers = (await page.request.get(`${page.url()}api/documents/0.html`)).headers()
  assert.match(
    `${headers['content-type']}, ${headers['cache-control']}`,
    /^text\/plain; ?charset=utf-8, no-store$/i,
  )
}

async function screenshot(page: Page, name: string): Promise<void> {
  const directory = process.env['SCREENSHOTS']
  if (directory !== undefined) await page.screenshot({ path: join(directory, `example-${name}.png`) })
}

before(async () => {
  await createProject(SHELL, await pack())
  const guide = readFileSync(join(ROOT, 'docs/guide/example.md'), 'utf8')
  await run(
    SHELL,
    'sh',
    '-ec',
    /^npm install .*\ncp .*$/m.exec(guide)?.[0] ?? assert.fail('the guide has no installation'),
  )
  // The download of the models can outlast the startup timeout.
  await run(SHELL, 'node', 'rag/models/models.js')
})
after(() => rmSync(scratch, { recursive: true, force: true }))

test('a user uploads through kill -9, loses nothing, and alone finds the answers', async (t) => {
  const first = await startApplication(t, ['--port', '0'], SHELL)
  const { page, violations } = await openPage(t, first.origin, {})
  await page.goto(first.origin)
  await page.getByLabel('Email').waitFor()
  await screenshot(page, 'sign-in')
  await enter(page, 'Sign up', 'sales@example.com')
  const ledger = Array.from({ length: 150 }, (_, at) => `## Invoice ${at}\n\nPaid in full.\n`).join('\n')
  const long = fileOf('<b>ledger 100% %20ü?#.md', ledger)
  await page.getByLabel('Upload').setInputFiles(long)
  await shows(page.getByRole('listitem'), /Embedded [1-9]\d* of 150/)

  // Two of these files are acknowledged, and the third is on its way.
  const third = page.waitForRequest(`**/${CORPUS[2]?.name}`).then(() => first.kill('SIGKILL'))
  await Promise.all([page.getByLabel('Upload').setInputFiles(CORPUS), third, first.exited])
  await page.getByText('The server is not responding').waitFor()
  await shows(page.getByRole('status'), 'Uploading')
  await screenshot(page, 'killed')
  const second = await startApplication(t, ['--port', new URL(first.origin).port], SHELL)
  await verify(page, [...CORPUS, long])

  const missed: string[] = []
  for (const [question, expected] of QUESTIONS)
    if (!expected.test((await search(page, question)).join())) missed.push(question)
  t.diagnostic(`missed: ${JSON.stringify(missed)}`)
  assert(missed.length <= MISSES_MAX)
  await screenshot(page, 'search')
  await page.getByRole('listitem').filter({ hasText: 'bread.md' }).getByRole('button').click()
  await page.getByRole('listitem').filter({ hasText: 'bread.md' }).waitFor({ state: 'detached' })
  assert.doesNotMatch((await search(page, 'AUTOLYSE')).join(), /Autolyse/)

  const status = async (): Promise<number> =>
    (await page.request.get(`${first.origin}/api/documents/garden.md`)).status()
  await page.getByRole('button', { name: 'Sign out' }).click()
  await page.getByLabel('Email').waitFor()
  assert.equal(await status(), 401)
  await enter(page, 'Sign up', 'support@example.com')
  assert.deepEqual([await search(page, 'Aphids'), await status()], [[], 404])
  await page
    .getByLabel('Upload')
    .setInputFiles([
      fileOf('empty.md', ' '),
      fileOf('photo.md', Buffer.of(0xff, 0xd8)),
      fileOf('huge.md', 'x'.repeat(6 << 20)),
    ])
  await shows(page.getByRole('alert'), /has no text.*not UTF-8.*larger than 5 MiB/s)
  await checkEncodings(page)
  assert.deepEqual(violations, [])
  second.kill('SIGTERM')
  assert.equal((await second.exited).code, 0, second.err())
})

test('a new user adds the samples, and each suggested question finds its answer', async (t) => {
  const { origin } = await startApplication(t, ['--port', '0', '--data-dir', 'samples-data'], SHELL)
  const { page, violations } = await openPage(t, origin, {})
  await page.goto(origin)
  await enter(page, 'Sign up', 'sales@example.com')
  await page.getByText('no documents yet').waitFor()
  await screenshot(page, 'empty')
  await addSamples(page)
  assert(await page.getByText('Add sample documents').isHidden())
  const answers = { laptop: 'Lost or stolen', vacation: 'Annual leave', hotels: 'Hotels' }
  for (const [name, heading] of Object.entries(answers)) {
    await page.getByRole('button', { name }).click()
    await shows(page.locator('article'), heading)
  }
  assert.deepEqual(await page.locator('article').first().locator('mark').allTextContents(), [
    'Hotels',
    'Book',
    'hotel',
  ])
  assert.deepEqual(violations, [])
})

test('the same application runs on three nodes, through the loss of their leader', async (t) => {
  const flags = [`--procedures=${join(SHELL.cwd, 'rag/procedures.ts')}`]
  const cluster = await startCluster({ nodes: 3, flags })
  t.after(() => cluster.destroy())
  const url = `holdfast://${cluster.endpoints.map(({ host, port }) => `${host}:${port}`).join()}`
  const application = await startApplication(t, ['--port', '0', '--url', url], SHELL)
  const origin = application.origin.replace('localhost', '127.0.0.1')
  const { page, violations } = await openPage(t, origin, {
    viewport: { width: 390, height: 1_200 },
    colorScheme: 'dark',
  })
  await page.goto(origin)
  await enter(page, 'Sign up', 'sales@example.com')
  const leader = await cluster.leader()
  const third = page.waitForRequest(`**/${CORPUS[2]?.name}`).then(() => leader.kill())
  await Promise.all([page.getByLabel('Upload').setInputFiles(CORPUS), third])
  await verify(page, CORPUS)
  await page.getByRole('button', { name: 'Sign out' }).click()
  await enter(page, 'Sign in', 'sales@example.com')
  assert.match((await search(page, 'AUTOLYSE')).join(), /Autolyse/)
  await screenshot(page, 'phone')
  assert.deepEqual(violations, [])
})

test('the examples of docs/guide/adapters.md compile and run', async () => {
  await run(
    SHELL,
    'npm',
    'install',
    '--ignore-scripts',
    '@langchain/langgraph@1.7.5',
    '@langchain/core@1.5.1',
  )
  await writeSource(SHELL, 'adapters.ts', readManualProgram('adapters.md'))
  const flags = '--strict --module nodenext --target es2024 --types node --skipLibCheck'.split(' ')
  await run(SHELL, join(ROOT, 'node_modules/.bin/tsc'), ...flags, 'adapters.ts')
  await run(
    { ...SHELL, variables: { LANGSMITH_TRACING: 'false', BETTER_AUTH_TELEMETRY: '0' } },
    'node',
    'adapters.js',
  )
})
