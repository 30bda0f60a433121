/** Two processes reach one data directory through mounts that share no locks. Needs root, and bindfs for its cases. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Redis } from 'ioredis'
import { open } from '../../../src/index.ts'
import { listTree } from '../../support/list-tree.ts'
import { readEndpointsJson, startNodeProcess } from '../holdfast-process.ts'

const MOUNTS: Readonly<Record<string, readonly [string, ...string[]]>> = {
  bindfs: ['bindfs', 'real', 'view'],
  overlayfs: ['mount', '-t', 'overlay', '-o', 'lowerdir=lower,upperdir=real,workdir=work', 'overlay', 'view'],
}

/** Returns the two paths of the data directory, or null if this host cannot mount. */
function mountTwice(t: TestContext, [command, ...words]: readonly [string, ...string[]]) {
  const root = mkdtempSync(join(tmpdir(), 'holdfast-mounts-'))
  for (const name of ['real', 'real/data', 'view', 'lower', 'work']) mkdirSync(join(root, name))
  const isMounted = process.getuid?.() === 0 && spawnSync(command, words, { cwd: root }).status === 0
  t.after(() => {
    if (isMounted) execFileSync('umount', ['--lazy', join(root, 'view')])
    rmSync(root, { recursive: true, maxRetries: 5 })
  })
  return isMounted ? { real: join(root, 'real/data'), view: join(root, 'view/data') } : null
}

for (const [kind, command] of Object.entries(MOUNTS))
  test(`${kind}: a second process is refused, and a suspended owner stops without a write`, async (t) => {
    const paths = mountTwice(t, command)
    if (paths === null) return t.skip(`cannot mount ${kind}`)
    const owner = await startNodeProcess(t, paths.view)
    const client = new Redis({ port: (await readEndpointsJson(paths.view)).redis.port, retryStrategy: null })
    client.on('error', () => client.disconnect())
    t.after(() => client.disconnect())
    for (const shared of [false, true]) {
      await assert.rejects(open({ dataDir: paths.real, shared }), {
        code: 'dataDirectoryInUse',
        message: /through another mount/,
      })
      await client.incr('n')
    }

    owner.kill('SIGSTOP')
    const late = assert.rejects(client.incr('n'))
    const increment = async (): Promise<unknown> => {
      const db = await open({ dataDir: paths.real })
      const value = await db.keys.command('INCR', 'n')
      await db.close()
      return value
    }
    assert.equal(await increment(), 3)
    // The old owner still has RocksDB's text log open, which holds no data.
    const engines = (): unknown =>
      listTree(join(paths.real, 'engines')).filter((line) => !line.includes('LOG.old'))
    const before = engines()
    owner.kill('SIGCONT')
    await late
    assert.equal((await owner.exited).code, 1)
    assert.match(owner.err(), /another process took over/)
    assert.deepEqual(engines(), before)
    assert.equal(await increment(), 4)
  })
