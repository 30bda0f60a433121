/**
 * Starts the system's Chromium (`CHROMIUM`, or else found on the path) and records violations, such as uncaught errors and
 * requests to other origins.
 */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import type { TestContext } from 'node:test'
import { type BrowserContextOptions, chromium, type Locator, type Page } from 'playwright-core'

const TIMEOUT_MS = 60_000

export type WatchedPage = {
  readonly page: Page
  /** Uncaught errors, policy violations, dialogs and requests to other origins. */
  readonly violations: readonly string[]
}

export async function openPage(
  t: TestContext,
  origin: string,
  options: BrowserContextOptions,
): Promise<WatchedPage> {
  const browser = await chromium.launch({
    executablePath: findChromium(),
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--disable-background-networking',
      '--disable-component-update',
    ],
  })
  t.after(() => browser.close())
  const page = await browser.newPage({ viewport: { width: 1_440, height: 1_050 }, ...options })
  page.setDefaultTimeout(TIMEOUT_MS)
  const violations: string[] = []
  page.on('pageerror', (error) => violations.push(`uncaught: ${error.stack}`))
  page.on('console', (message) => {
    if (message.text().includes('Content Security Policy')) violations.push(message.text())
  })
  page.on('dialog', (dialog) => {
    violations.push(`dialog: ${dialog.message()}`)
    void dialog.dismiss()
  })
  page.on('request', (request) => {
    if (new URL(request.url()).origin !== origin) violations.push(`request to ${request.url()}`)
  })
  return { page, violations }
}

/** The row of a table that has a cell with exactly this text in its first column. */
export function rowOf(page: Page, table: string, first: string): Locator {
  const has = page.locator('td:first-child').getByText(first, { exact: true })
  return page.getByRole('table', { name: table, exact: true }).getByRole('row').filter({ has })
}

/** Waits until the element's text matches. */
export function shows(locator: Locator, hasText: string | RegExp): Promise<void> {
  return locator.filter({ hasText }).first().waitFor()
}

export function region(page: Page, name: string): Locator {
  return page.getByRole('region', { name, exact: true })
}

export async function submit(page: Page, label: string, text: string): Promise<void> {
  await page.getByLabel(label, { exact: true }).fill(text)
  await page.keyboard.press('Enter')
}

/** Waits until the data browser has loaded the area. */
export async function firstColumn(area: Locator): Promise<string[]> {
  await area.locator('[aria-busy=false]').waitFor()
  return area.locator('td:first-child').allTextContents()
}

export async function turn(area: Locator, button: 'Next' | 'Previous', to: number): Promise<string[]> {
  await area.getByRole('button', { name: button }).click()
  await area.getByText(`Page ${to}`, { exact: true }).waitFor()
  return firstColumn(area)
}

/** With `SCREENSHOTS=DIRECTORY`, saves a picture of the page at its present width, and one at that of a phone. */
export async function screenshots(page: Page, name: string): Promise<void> {
  const directory = process.env['SCREENSHOTS']
  if (directory === undefined) return
  const size = page.viewportSize() ?? assert.fail('the page has no viewport')
  await page.screenshot({ path: join(directory, `${name}.png`), fullPage: true })
  await page.setViewportSize({ width: 390, height: 800 })
  await page.screenshot({ path: join(directory, `${name}-phone.png`), fullPage: true })
  await page.setViewportSize(size)
}

function findChromium(): string {
  const directories = (process.env['PATH'] ?? '').split(delimiter)
  const candidates = ['chromium', 'chromium-browser'].flatMap((name) =>
    directories.map((each) => join(each, name)),
  )
  return (
    process.env['CHROMIUM'] ??
    candidates.find((path) => existsSync(path)) ??
    assert.fail('Chromium is not installed; run bash tools/setup-debian.sh or set CHROMIUM')
  )
}
