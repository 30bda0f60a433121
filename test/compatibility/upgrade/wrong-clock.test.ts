/** A node's clock runs two days ahead during one write, in this build and in release 0.8.0. This build restores and continues both. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { type Database, open } from '../../../src/index.ts'
import { entryPointOf, RELEASE_0_8 } from '../../../tools/previous-release.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import {
  ANY_PORTS,
  type HoldfastProcess,
  hasEndpoints,
  readEndpointsJson,
  runHoldfast,
  startHoldfast,
  temporaryDirectory,
} from '../../integration/holdfast-process.ts'
import { MAIN } from '../../support/cli-main.ts'
import { archiveStatusOf, untilArchived } from '../../support/until-archived.ts'

/** Each SIGWINCH switches the clock of the process between right and two days ahead. */
const FAKE_CLOCK = `
  const now = Date.now
  let switches = 0
  Date.now = () => now() + (switches % 2) * 2 * 86_400_000
  process.on('SIGWINCH', () => console.log('clock switch', ++switches))`

async function start(
  t: TestContext,
  main: string,
  dataDir: string,
  ...flags: string[]
): Promise<HoldfastProcess> {
  const environment = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(FAKE_CLOCK)}` }
  const node = startHoldfast(t, ['start', '--data-dir', dataDir, ...ANY_PORTS, ...flags], {
    main,
    environment,
  })
  while (!hasEndpoints(dataDir)) await setTimeout(20, null, { signal: t.signal })
  return node
}

/** Increments `n` once before the jump, once during it and four times after it. Returns a time at which `n` was 5. */
async function writeAroundJump(
  node: HoldfastProcess,
  dataDir: string,
  isArchivedAhead: boolean,
): Promise<string> {
  const connection = await connectResp((await readEndpointsJson(dataDir)).redis)
  const increment = async (): Promise<void> => {
    await connection.call('INCR', 'n')
    // The status has the time of the last round, which may still be ahead.
    while (Number((await archiveStatusOf(dataDir))?.restorableUntilMs) > Date.now()) await setTimeout(20)
    await untilArchived(dataDir)
  }
  await increment()
  node.kill('SIGWINCH')
  await node.waitForOutput(/clock switch 1/)
  await connection.call('INCR', 'n')
  if (isArchivedAhead) await untilArchived(dataDir)
  node.kill('SIGWINCH')
  await node.waitForOutput(/clock switch 2/)
  for (let count = 3; count <= 5; count++) await increment()
  const at = new Date().toISOString()
  await untilArchived(dataDir)
  await increment()
  connection.close()
  return at
}

async function assertDelayElapses(db: Database): Promise<void> {
  const queue = db.queues.get('delayed')
  await queue.add(1, { delayMs: 100 })
  await new Promise((resolve) => queue.work(resolve))
}

for (const [writer, isArchivedAhead] of [
  ['this build', true],
  ['0.8.0', true],
  ['0.8.0', false],
] as const) {
  const jump = isArchivedAhead ? 'that includes an upload' : 'between two uploads'
  test(`no write is silently omitted and time passes after a jump ${jump} in ${writer}`, {
    timeout: 180_000,
  }, async (t) => {
    const root = await temporaryDirectory(t)
    const [dataDir, url] = [join(root, 'data'), `file://${await temporaryDirectory(t)}`]
    const main = writer === '0.8.0' ? entryPointOf(RELEASE_0_8) : MAIN
    const node = await start(t, main, dataDir, '--backup-to', url, '--archive-interval', '1s')
    const at = await writeAroundJump(node, dataDir, isArchivedAhead)
    node.kill('SIGTERM')
    await node.exited

    const restore = async (name: string, ...flags: string[]) => {
      const { code, out, err } = await runHoldfast(t, [
        'backup',
        'restore',
        '--from',
        url,
        '--data-dir',
        join(root, name),
        ...flags,
      ])
      assert.equal(code, 0, err)
      await using db = await open({ dataDir: join(root, name), onLog: () => {} })
      await assertDelayElapses(db)
      return { count: await db.keys.get('n'), reached: /^reached (\S+Z)/m.exec(out)?.[1] ?? '', err }
    }
    const timed = await restore('timed', '--at', at)
    t.diagnostic(JSON.stringify(timed))
    // Release 0.8.0 loses the true times if it uploads during the jump, which can also happen by chance.
    if (writer === '0.8.0' && timed.count !== '5')
      assert(timed.reached < at && /clock jumped/.test(timed.err), JSON.stringify(timed))
    else assert.equal(timed.count, '5')
    if (writer !== '0.8.0') assert.equal(timed.reached, at)
    const whole = await restore('whole')
    assert(whole.count === '6' && whole.reached < new Date().toISOString(), JSON.stringify(whole))

    await (await start(t, MAIN, dataDir)).waitForOutput(/the clock was set back/, 'err')
    const run = async (...words: string[]): Promise<string> =>
      (await runHoldfast(t, [...words, '--data-dir', dataDir])).out
    assert.match(await run('doctor'), /the clock was set back by /)
    assert.match(await run('cluster', 'accept-clock'), /accepted as correct/)
    assert.doesNotMatch(await run('doctor'), /clock was set back/)
  })
}
