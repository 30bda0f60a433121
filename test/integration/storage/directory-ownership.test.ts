/** A data directory has one writer, whatever happens to its path. src/env-node/locks/directory-fence.test.ts has more cases. */
import assert from 'node:assert/strict'
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { connect, type Database, open } from '../../../src/index.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { listTree } from '../../support/list-tree.ts'
import {
  ANY_PORTS,
  isListening,
  readEndpointsJson,
  runHoldfast,
  startNodeProcess,
  temporaryDirectory,
} from '../holdfast-process.ts'

const recursive = true
const LOST = { code: 'dataDirectoryLost' }

async function openQuietly(t: TestContext, dataDir: string): Promise<Database> {
  const db = await open({ dataDir, listen: { redis: 0 }, onLog: () => {} })
  t.after(() => db.close())
  return db
}

test('an open directory stays locked after a copy, and holds every acknowledged write after a rename', async (t) => {
  const root = await temporaryDirectory(t)
  const [dataDir, moved, cwd] = [join(root, 'data'), join(root, 'moved'), process.cwd()]
  process.chdir(root)
  const opening = openQuietly(t, 'data')
  process.chdir(cwd)
  const db = await opening
  cpSync(join(dataDir, '.lock'), join(root, 'copy'))
  assert.match(
    (await runHoldfast(t, ['start', '--data-dir', dataDir, ...ANY_PORTS])).err,
    /dataDirectoryInUse/,
  )
  const rows = await db.tables.create('rows', { dimension: 2 })
  await rows.insert([{ id: 1, vector: [1, 2] }])
  await rows.search([1, 2])
  await db.keys.set('k', 'acknowledged')
  renameSync(dataDir, moved)
  await assert.rejects(db.keys.set('k', 'refused'), LOST)
  await assert.rejects(db.keys.get('k'), LOST)
  await waitFor(
    'the port to close',
    async () => !(await isListening(db.endpoints.redis?.port ?? assert.fail())),
  )
  await db.close()
  assert(!existsSync(dataDir))
  const again = await openQuietly(t, moved)
  assert.equal(await again.keys.get('k'), 'acknowledged')
  assert.equal((await again.tables.get('rows').search([1, 2]))[0]?.id, 1)
  await again.close()
})

test('open() of a directory that was deleted or emptied while open returns a new database', async (t) => {
  const dataDir = join(await temporaryDirectory(t), 'data')
  const visible = (): string[] => readdirSync(dataDir).filter((name) => !name.startsWith('.'))
  let db = await openQuietly(t, dataDir)
  for (const names of [() => ['.'], visible]) {
    const old = db
    await old.keys.set('k', 'old')
    for (const name of names()) rmSync(join(dataDir, name), { recursive, force: true, maxRetries: 5 })
    db = await openQuietly(t, dataDir)
    assert.equal(await db.keys.get('k'), null)
    await assert.rejects(old.keys.set('k', 'late'), LOST)
    await old.close()
  }
  await db.keys.set('k', 'new')
  rmSync(dataDir, { recursive, force: true, maxRetries: 5 })
  await db.close()
  assert(!existsSync(dataDir))
})

test('a server whose directory was deleted exits without changing the directory of its successor', async (t) => {
  const dataDir = join(await temporaryDirectory(t), 'data')
  const old = await startNodeProcess(t, dataDir)
  old.kill('SIGSTOP')
  rmSync(dataDir, { recursive, force: true, maxRetries: 5 })
  const successor = await startNodeProcess(t, dataDir)
  successor.kill('SIGKILL')
  await successor.exited
  const before = listTree(dataDir)
  old.kill('SIGCONT')
  assert.equal((await old.exited).code, 1)
  assert.match(old.err(), /9012 dataDirectoryLost/)
  assert.doesNotMatch(old.err(), /shutdown failed|unhandled error/)
  assert.deepEqual(listTree(dataDir), before)
})

for (const kind of ['embedded', 'shared', 'server'])
  test(`a database keeps its directory while a symlink in its path is replaced (${kind})`, async (t) => {
    const root = await temporaryDirectory(t)
    const [link, dataDir] = [join(root, 'current'), join(root, 'current/data')]
    for (const name of ['v1', 'v2']) mkdirSync(join(root, name))
    symlinkSync('v1', link)
    if (kind === 'server') await startNodeProcess(t, dataDir)
    const db = await (kind === 'server'
      ? connect(`holdfast://127.0.0.1:${(await readEndpointsJson(dataDir)).redis.port}`)
      : open({ dataDir, shared: kind === 'shared' }))
    t.after(() => db.close())
    rmSync(link)
    assert.equal(await db.keys.command('INCR', 'n'), 1)
    symlinkSync('v2', link)
    assert.equal(await db.keys.command('INCR', 'n'), 2)
    await db.close()
    assert.deepEqual(readdirSync(link), [])
  })
