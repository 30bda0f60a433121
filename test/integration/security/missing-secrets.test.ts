/** A node that has lost its password serves no port, and one that has lost its backup key writes no clear text. */
import assert from 'node:assert/strict'
import { globSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { open } from '../../../src/index.ts'
import { BACKUP_KEY_REQUIRED_FILE } from '../../../src/server/control/access/required-secrets.ts'
import { withRedis } from '../../compatibility/fixtures/clients.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { SERVING } from '../../support/launch-holdfast.ts'
import {
  ANY_PORTS,
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'

const LISTEN = { listen: { redis: 0 } }
const KEY = '07'.repeat(32)
const CLEAR_TEXT = /refusing to write data in clear text/

async function assertStartRefused(t: TestContext, directory: string, reason: RegExp): Promise<void> {
  const started = startHoldfast(t, ['start', '--data-dir', directory, ...ANY_PORTS])
  await assert.rejects(started.waitForOutput(SERVING))
  assert.match(started.err(), reason)
  assert.match(started.err(), /set allow-no-password/)
}

async function openAndClose(options: Parameters<typeof open>[0]): Promise<void> {
  await (await open(options)).close()
}

test('a directory that has had a password serves no port without one, until the operator allows it', async (t) => {
  const dataDir = join(await temporaryDirectory(t), 'node')
  await openAndClose({ dataDir })
  // The command opens the directory with a random password, which must not count.
  assert.equal((await runHoldfast(t, ['tables', 'list', '--data-dir', dataDir])).code, 0)
  await openAndClose({ dataDir, ...LISTEN })

  await openAndClose({ dataDir, ...LISTEN, password: 'secret' })
  await assertStartRefused(t, dataDir, /has had a password, but no password is set/)
  await openAndClose({ dataDir })
  await assert.rejects(openAndClose({ dataDir, ...LISTEN }), /has had a password/)

  await openAndClose({ dataDir, ...LISTEN, settings: { 'allow-no-password': true } })
  await openAndClose({ dataDir, ...LISTEN })
})

test('a directory with users serves no port without a password, even if they are only in the WAL', async (t) => {
  const dataDir = join(await temporaryDirectory(t), 'node')
  const change = async (words: readonly string[], ...flags: readonly string[]): Promise<void> => {
    const node = await startNodeProcess(t, dataDir, flags)
    await withRedis(dataDir, {}, async (redis) => void (await redis.call('ACL', ...words)))
    node.kill('SIGKILL')
    await node.exited
  }
  await change(['SETUSER', 'app', 'on', '>app-secret'])
  await assertStartRefused(t, dataDir, /has users, but no password is set/)
  // A clean stop moves the users from the WAL to the engine.
  await openAndClose({ dataDir })
  await assert.rejects(openAndClose({ dataDir, ...LISTEN }), /has users/)

  await change(['DELUSER', 'app'], '--allow-no-password')
  await openAndClose({ dataDir, ...LISTEN })
})

test('open() with ports refuses to ignore HOLDFAST_PASSWORD', async (t) => {
  process.env['HOLDFAST_PASSWORD'] = 'secret'
  t.after(() => delete process.env['HOLDFAST_PASSWORD'])
  const dataDir = join(await temporaryDirectory(t), 'node')
  await assert.rejects(
    openAndClose({ dataDir, ...LISTEN }),
    /HOLDFAST_PASSWORD: open\(\) does not read.*pass the option password/,
  )
  await openAndClose({ dataDir })
  await openAndClose({ dataDir, ...LISTEN, password: 'secret' })
})

test('without its backup key, a node writes no backup, archive or snapshot, until the operator allows it', async (t) => {
  const root = await temporaryDirectory(t)
  const [dataDir, to, elsewhere] = [join(root, 'node'), join(root, 'backups'), join(root, 'elsewhere')]
  mkdirSync(to)
  const logged: string[] = []
  const start = (settings: Readonly<Record<string, string | boolean>>) =>
    open({
      dataDir,
      settings: { 'backup-to': to, 'archive-interval': '1s', ...settings },
      onLog: ({ message, fields }) => void logged.push(`${message} ${JSON.stringify(fields)}`),
    })
  const countClearText = (): number =>
    globSync('{backups,elsewhere,node/snapshots}/**', { cwd: root, withFileTypes: true }).filter(
      (entry) =>
        entry.isFile() && readFileSync(join(entry.parentPath, entry.name)).includes('"keyCheck":null'),
    ).length
  {
    await using db = await start({ 'backup-key': KEY })
    await db.tables.create('notes', { schema: { text: 'string' } })
    await db.backup()
  }
  {
    await using db = await start({})
    await db.keys.set('key', 'value')
    await assert.rejects(db.backup(), CLEAR_TEXT)
    await assert.rejects(db.backup({ to: elsewhere }), CLEAR_TEXT)
    await assert.rejects(db.snapshots.create('notes', 'first'), CLEAR_TEXT)
    await waitFor('the error of the archive', () =>
      logged.some((line) => /archiv/.test(line) && CLEAR_TEXT.test(line)),
    )
  }
  {
    // A new member and a directory of release 0.11 have no record of the key.
    rmSync(join(dataDir, BACKUP_KEY_REQUIRED_FILE))
    await using db = await start({})
    await assert.rejects(db.backup(), /backup \S+ is encrypted, and no backup-key is set/)
  }
  assert.equal(countClearText(), 0)
  for (const settings of [{ 'allow-unencrypted-backups': true }, {}]) {
    await using db = await start(settings)
    await db.backup()
  }
  assert(countClearText() > 0)
})
