/** With `restore-if-empty`, a start that lacks a secret is refused before it asks for the lease, so the running instance serves on. */
import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { type Database, type OpenOptions, open } from '../../../src/index.ts'
import { withRedis } from '../../compatibility/fixtures/clients.ts'
import { SERVING } from '../../support/launch-holdfast.ts'
import { stallReads } from '../backups/stored-objects.ts'
import {
  ANY_PORTS,
  runHoldfast,
  startHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'

const OPTIONS = { timeout: 240_000 }
const LISTEN = { listen: { redis: 0 } }
const PASSWORD = 'a long enough password'
const [KEY, OTHER_KEY] = ['ab'.repeat(32), 'cd'.repeat(32)]

async function prepare(t: TestContext) {
  // Hooks run in order, and an instance that is still open writes to the directory.
  const opened: Database[] = []
  t.after(() => Promise.allSettled(opened.map((db) => db.close())))
  const root = await temporaryDirectory(t)
  const store = join(root, 'store')
  await mkdir(store)
  let count = 0
  const volume = (): string => join(root, `volume-${++count}`)
  const start = async (options: Partial<OpenOptions> = {}): Promise<Database> => {
    const settings = { 'backup-to': store, 'restore-if-empty': true, ...options.settings }
    const db = await open({ dataDir: volume(), onLog: () => {}, ...options, settings })
    opened.push(db)
    return db
  }
  return { store, volume, start }
}

test('the location learns of a password that only the directory has had', OPTIONS, async (t) => {
  const { volume, start } = await prepare(t)
  const dataDir = volume()
  await (await open({ dataDir, ...LISTEN, password: PASSWORD })).close()
  await (await start({ dataDir })).close()
  await assert.rejects(start(LISTEN), /has had a password/)
})

test('a directory that has had a secret does not displace an instance without it', OPTIONS, async (t) => {
  const { volume, start } = await prepare(t)
  const running = await start()
  for (const [secret, code] of [
    [{ password: PASSWORD }, 'unsafeExposure'],
    [{ settings: { 'backup-key': KEY } }, 'backupKeyMismatch'],
  ] as const) {
    const dataDir = volume()
    await (await open({ dataDir, ...LISTEN, ...secret })).close()
    const { hint } = await start({ dataDir }).then(
      () => assert.fail('the directory of another cluster was served'),
      (error: { hint: string }) => error,
    )
    const settings = { 'restore-cluster': /restore-cluster (\w+)/.exec(hint)?.[1] }
    await assert.rejects(start({ dataDir, ...LISTEN, settings }), { code })
    await running.keys.set('still', 'serving')
  }
})

test('a database with users refuses a start without a password', OPTIONS, async (t) => {
  const { volume, start } = await prepare(t)
  const dataDir = volume()
  const node = await startNodeProcess(t, dataDir)
  await withRedis(dataDir, {}, async (redis) => void (await redis.call('ACL', 'SETUSER', 'app', 'on', '>pw')))
  node.kill('SIGTERM')
  await node.exited
  const running = await start({ dataDir })
  await assert.rejects(start(LISTEN), /has users/)
  await running.keys.set('still', 'serving')
  const next = await start({ ...LISTEN, settings: { 'allow-no-password': true } })
  assert.equal(await next.keys.get('still'), 'serving')
})

test('a start without a password is refused if one is set during its restore', OPTIONS, async (t) => {
  const { store, volume, start } = await prepare(t)
  await start()
  const stalled = await stallReads(t)
  const flags = ['--data-dir', volume(), ...ANY_PORTS, `--backup-to=${store}`, '--restore-if-empty']
  const late = startHoldfast(t, ['start', ...flags], stalled.spawn)
  await stalled.reached()
  const running = await start({ ...LISTEN, password: PASSWORD })
  await stalled.resume()
  await assert.rejects(late.waitForOutput(SERVING))
  assert.match(late.err(), /has had a password/)
  await running.keys.set('still', 'serving')
})

for (const [name, settings] of [
  ['missing', {}],
  ['wrong', { 'backup-key': OTHER_KEY }],
] as const)
  test(`a ${name} backup key is refused on an empty and on a restored directory`, OPTIONS, async (t) => {
    const { store, volume, start } = await prepare(t)
    const running = await start({ settings: { 'backup-key': KEY } })
    const restored = volume()
    const { code, err } = await runHoldfast(
      t,
      ['backup', 'restore', '--from', store, '--data-dir', restored],
      {
        environment: { HOLDFAST_BACKUP_KEY: KEY },
      },
    )
    assert.equal(code, 0, err)
    for (const dataDir of [volume(), restored]) {
      await assert.rejects(start({ dataDir, settings }), { code: 'backupKeyMismatch' })
      await running.keys.set('still', 'serving')
    }
    const change = name === 'wrong' ? { 'backup-previous-key': KEY } : { 'allow-unencrypted-backups': true }
    await (await start({ dataDir: restored, settings: { ...settings, ...change } })).close()
    await start({ settings })
  })
