/** Starts the example application, and operates its page. */
import { readdirSync } from 'node:fs'
import type { TestContext } from 'node:test'
import type { Page } from 'playwright-core'
import { shows } from '../dashboard/browser.ts'
import { type SpawnOptions, startHoldfast } from '../holdfast-process.ts'

/** `options.cwd` is the directory that contains `rag`. */
export async function startApplication(t: TestContext, flags: readonly string[], options: SpawnOptions) {
  const started = startHoldfast(t, flags, { main: 'rag/main.ts', ...options })
  const origin = (await started.waitForOutput(/^Open .*\n/)).slice('Open '.length).trim()
  return { ...started, origin }
}

export async function enter(page: Page, action: 'Sign in' | 'Sign up', email: string): Promise<void> {
  await page.getByLabel('Email').fill(email)
  await page.getByLabel('Password').fill('a long passphrase')
  await page.getByRole('button', { name: action }).click()
  await shows(page.locator('header'), email)
}

/** Resolves when every sample is embedded. */
export async function addSamples(page: Page): Promise<void> {
  await page.getByRole('button', { name: 'Add sample documents' }).click()
  for (const name of readdirSync(new URL('../../../examples/rag/public/samples', import.meta.url)))
    await shows(page.getByRole('listitem').filter({ hasText: name }), /Ready · \d+ words/)
}
