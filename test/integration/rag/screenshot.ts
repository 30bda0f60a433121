/**
 * Writes docs/images/example.png: the example application, from source and with the real models, after a search of its samples.
 *
 *   npm ci --prefix examples/rag/models && node test/integration/rag/screenshot.ts
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { openPage } from '../dashboard/browser.ts'
import { temporaryDirectory } from '../holdfast-process.ts'
import { addSamples, enter, startApplication } from './application.ts'

// The test context stops the application and the browser.
test('take the screenshot', async (t) => {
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
