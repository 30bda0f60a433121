/** Queues in the dashboard and the data browser. With `SCREENSHOTS=DIRECTORY`, it also saves a picture. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from '../../../src/index.ts'
import { readEndpointsJson, startHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { openPage, rowOf, shows } from './browser.ts'

const SCREENSHOTS = process.env['SCREENSHOTS']
const NAME = '{app}:<b>Grüße</b> & #1'
const ERROR = '550 mailbox unavailable:\n<img src=x onerror=alert(1)>'

test('the dashboard links a queue to its failed jobs', { timeout: 240_000 }, async (t) => {
  const directory = await temporaryDirectory(t)
  const demo = startHoldfast(t, ['demo', '--nodes=1', '--random-ports', '--data-dir', directory])
  await demo.waitForOutput(/Stop: +Ctrl-C/)
  const { redis, http } = await readEndpointsJson(join(directory, 'n1'))
  const db = await connect(`holdfast://127.0.0.1:${redis.port}`)
  t.after(() => db.close())
  const queue = db.queues.get(NAME)
  const [id] = await Promise.all([0, 1e9, 1e9].map((delayMs) => queue.add({ order: 7 }, { delayMs })))
  queue.work((job) => job.fail(new TypeError('fetch failed', { cause: new Error(ERROR) })))
  const cron = db.queues.get('cron')
  await cron.schedule('<i>digest</i>', { cron: '* * * * * *', data: null })
  cron.work((job) =>
    cron.configure({ paused: true, rate: { max: 5, perMs: 60_000 } }).then(() => job.fail(ERROR)),
  )
  const origin = `http://127.0.0.1:${http.port}`
  const { page, violations } = await openPage(t, origin, {})
  await page.goto(origin)
  await shows(rowOf(page, 'Queues', NAME), `${NAME}02010`)
  await shows(rowOf(page, 'Queues', 'cron'), 'paused 5 per 60 s')
  assert.equal(await rowOf(page, 'Schedules', '<i>digest</i>').locator('.error-text').innerText(), ERROR)
  if (SCREENSHOTS !== undefined)
    await page.screenshot({ path: join(SCREENSHOTS, 'queues.png'), fullPage: true })
  await page.getByRole('link', { name: NAME }).click()
  await shows(rowOf(page, 'Keys', NAME), '3 jobs')
  const job = rowOf(page, 'Value', String(id))
  assert.equal(await job.locator('.error-text').innerText(), `fetch failed\ncaused by: ${ERROR}`)
  await shows(job, 'Data{"order":7}')
  if (SCREENSHOTS !== undefined) await page.screenshot({ path: join(SCREENSHOTS, 'queue.png') })
  assert.deepEqual(violations, [])
  await db.close()
  demo.kill('SIGTERM')
  await demo.exited
})
