/** Serves the output of `npm run site` as plain files, and reads it in Chromium. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { serve } from '@hono/node-server'
import { serveStatic } from '@hono/node-server/serve-static'
import { Hono } from 'hono'
import type { BrowserContextOptions, Page } from 'playwright-core'
import { openPage, shows, type WatchedPage } from '../dashboard/browser.ts'

const SITE = join(import.meta.dirname, '../../../site/dist')
const PHONE = { viewport: { width: 375, height: 667 }, isMobile: true, hasTouch: true }

async function openSite(t: TestContext, options: BrowserContextOptions): Promise<WatchedPage> {
  const { fetch } = new Hono().use(serveStatic({ root: SITE }))
  const server = serve({ fetch, hostname: '127.0.0.1', port: 0 })
  t.after(() => void server.close())
  await once(server, 'listening')
  const baseURL = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return openPage(t, baseURL, { baseURL, ...options })
}

/** Opens a page, and waits until React has attached its event handlers. */
async function visit(page: Page, path: string): Promise<void> {
  await page.goto(path)
  await page.waitForFunction(
    "Object.keys(document.querySelector('.rp-search-button')).some((key) => key.startsWith('__reactProps'))",
  )
}

/** Searches for `words`, and opens the result that links to `target`. */
async function search(page: Page, words: string, target: string): Promise<void> {
  await page.locator('.rp-search-button:visible, .rp-search-button--mobile:visible').click()
  await page.locator('.rp-search-panel__input').fill(words)
  const result = page.locator(`.rp-suggest-item a[href*="${target}"]`).first()
  await result.waitFor()
  await savePicture(page, `search-${words}`)
  await result.click()
  await page.waitForURL((url) => url.href.includes(target))
}

async function savePicture(page: Page, name: string): Promise<void> {
  const directory = process.env['SCREENSHOTS']
  if (directory !== undefined)
    await page.screenshot({
      animations: 'disabled',
      path: join(directory, `${name.replace(/\W+/g, '-')}.png`),
    })
}

test('every link, anchor and image in the built pages resolves', () => {
  const pages = new Map(
    globSync('**/*.html', { cwd: SITE }).map((file) => [`/${file}`, readFileSync(join(SITE, file), 'utf8')]),
  )
  assert(
    pages.get('/docs/index.html')?.includes('href="/docs/reference/glossary.html"'),
    'run npm run site first',
  )
  const broken: string[] = []
  for (const [page, html] of pages)
    for (const [, link = ''] of html.matchAll(/<[^<>]* (?:href|src)="(?![a-z]+:)([^"]*)"/g)) {
      const { pathname, hash } = new URL(link, `file://${page}`)
      const file = pathname.replace(/\/$/, '/index.html')
      const resolves =
        hash === ''
          ? existsSync(join(SITE, file))
          : pages.get(file)?.includes(` id="${decodeURIComponent(hash.slice(1))}"`)
      if (!resolves) broken.push(`${page}: ${link}`)
    }
  assert.deepEqual(broken, [])
})

test('the sidebar and the search lead to pages, without requests to other hosts', async (t) => {
  const { page, violations } = await openSite(t, {})
  await visit(page, '/')
  await page.locator('.rp-doc-layout__sidebar').getByRole('link', { name: 'Quick start' }).click()
  await shows(page.locator('h1'), 'Quick start')
  await search(page, 'tombstone', '/reference/glossary')
  await shows(page.locator('h1'), 'Glossary')
  await search(page, 'addBatch', '/reference/api/Queue')
  await shows(page.locator('h3'), 'addBatch()')
  await savePicture(page, 'desktop')
  assert.deepEqual(violations, [])
})

test('a search result that the keyboard opens survives a reload', async (t) => {
  const { page } = await openSite(t, {})
  await visit(page, '/')
  await page.locator('.rp-search-button:visible').click()
  await page.locator('.rp-search-panel__input').fill('addBatch')
  await page.locator('.rp-suggest-item a').first().waitFor()
  await page.keyboard.press('Enter')
  await page.waitForURL(({ pathname }) => pathname !== '/')
  assert.equal((await page.reload())?.status(), 200)
})

test('the home page wraps code between words', async (t) => {
  const { page } = await openSite(t, {})
  await visit(page, '/')
  assert.equal(
    await page.evaluate("getComputedStyle(document.querySelector('pre code')).wordBreak"),
    'normal',
  )
  await savePicture(page, 'home')
})

test('on a phone, pages with wide tables and code fit the screen, and the menu and search work', async (t) => {
  const { page, violations } = await openSite(t, PHONE)
  for (const path of [
    '/',
    '/docs/reference/performance.html',
    '/docs/reference/api/holdfast.client.html',
    '/docs/reference/glossary.html',
  ]) {
    await visit(page, path)
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), PHONE.viewport.width, path)
    await savePicture(page, `phone${path}`)
  }
  await page.locator('.rp-sidebar-menu__left').tap()
  await page.locator('.rp-doc-layout__sidebar--open').getByRole('link', { name: 'Quick start' }).tap()
  await shows(page.locator('h1'), 'Quick start')
  await search(page, 'warm standby', '/operations/standby')
  await shows(page.locator('h1'), 'Warm standby')
  assert.deepEqual(violations, [])
})
