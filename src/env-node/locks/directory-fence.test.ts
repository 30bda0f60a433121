import assert from 'node:assert/strict'
import { cpSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryDirectory } from '../../../test/integration/holdfast-process.ts'
import { listTree } from '../../../test/support/list-tree.ts'
import { createRocksEngineStore } from '../engine/rocksdb-store.ts'
import { createNodeDisk } from '../files/node-disk.ts'
import { createDirectoryStore } from '../object-store/directory-store.ts'
import { LOCK_FILE, lockDataDirectory } from './directory-lock.ts'

const recursive = true
const OPTIONS = { walDirectory: 'log' }
const STALE = { errno: 'ESTALE' }

/** Opens what a node writes through, and writes `value` to the WAL and the engine. */
async function occupy(directory: string, value: string) {
  mkdirSync(directory, { recursive })
  const lock = await lockDataDirectory(directory, process.pid, OPTIONS)
  const { fence } = lock
  const disk = createNodeDisk({ directory, fence })
  await disk.makeDirectory('log')
  const wal = await disk.open(`log/${value}`, 'create', { dedicated: true })
  await wal.writeAndSync([Buffer.from(value)], 0)
  const engines = createRocksEngineStore({ directory: join(directory, 'engines'), fence })
  const engine = await engines.open('g')
  await engine.write([{ kind: 'put', key: 'k', value }])
  const close = async (): Promise<void> => {
    await Promise.allSettled([engine.close(), wal.close()])
    await disk.close()
    lock.release()
  }
  return { fence, disk, wal, engines, engine, close }
}

/** The node's path is `ROOT/link/data`, where `link` points to `first`. */
const DISPLACEMENTS: Readonly<Record<string, (path: string, root: string) => void>> = {
  deleted: (path) => rmSync(path, { recursive }),
  emptied: (path) => {
    for (const name of [LOCK_FILE, 'log', 'engines']) rmSync(join(path, name), { recursive })
  },
  renamed: (path) => renameSync(path, `${path}.old`),
  'behind a retargeted symlink': (_path, root) => {
    mkdirSync(join(root, 'second'))
    rmSync(join(root, 'link'))
    symlinkSync('second', join(root, 'link'))
  },
}

for (const [name, displace] of Object.entries(DISPLACEMENTS)) {
  test(`the owner of a directory that is ${name} changes nothing in its successor`, async (t) => {
    const root = await temporaryDirectory(t)
    mkdirSync(join(root, 'first'))
    symlinkSync('first', join(root, 'link'))
    const path = join(root, 'link/data')
    const old = await occupy(path, 'old')
    // Advance the file numbers, so that RocksDB would take the successor's files for obsolete ones of its own.
    for (const key of ['a', 'b', 'c']) {
      await old.engine.persist()
      await old.engine.write([{ kind: 'put', key, value: 'old' }])
    }
    displace(path, root)
    await (await occupy(path, 'new')).close()
    const before = listTree(path)
    await assert.rejects(old.wal.writeAndSync([Buffer.from('late')], 0), STALE)
    assert.equal((await old.fence.lost).name, 'dataDirectoryLost')
    await assert.rejects(old.disk.remove('log/new'), STALE)
    await assert.rejects(old.disk.open('log/new', 'read'), STALE)
    await assert.rejects(old.engine.persist(), STALE)
    await assert.rejects(createDirectoryStore(path, old.fence).put('snapshot', Buffer.of(1)))
    await old.close()
    await assert.rejects(old.engines.destroy('g'), STALE)
    assert.deepEqual(listTree(path), before)
  })
}

test('an owner that was suspended after its check changes nothing in the successor', async (t) => {
  const path = join(await temporaryDirectory(t), 'data')
  const old = await occupy(path, 'old')
  const check = t.mock.method(old.fence, 'verify', async () => {})
  rmSync(path, { recursive })
  await (await occupy(path, 'new')).close()
  const before = listTree(path)
  const gone = { errno: 'ENOENT' }
  await assert.rejects(old.disk.open('late', 'create'), gone)
  await assert.rejects(old.disk.remove('log/new'), gone)
  await assert.rejects(old.disk.rename('log/new', 'log/late'), gone)
  await assert.rejects(old.disk.makeDirectory('late/inner'), gone)
  await old.disk.removeDirectory('log')
  check.mock.restore()
  await old.close()
  assert.deepEqual(listTree(path), before)
})

test('a directory whose lock file was replaced stays locked until its owner has stopped', async (t) => {
  const path = await temporaryDirectory(t)
  const old = await occupy(path, 'old')
  rmSync(join(path, LOCK_FILE))
  writeFileSync(join(path, LOCK_FILE), 'not a database')
  await assert.rejects(lockDataDirectory(path, process.pid, OPTIONS), { name: 'dataDirectoryInUse' })
  await assert.rejects(old.wal.writeAndSync([Buffer.from('late')], 0), STALE)
  await old.close()
  assert.equal(readFileSync(join(path, 'log/old'), 'utf8'), 'old')
  ;(await lockDataDirectory(path, process.pid, OPTIONS)).release()
})

test('a copy leaves the owner running, but a displaced WAL directory stops it, even if it is moved back', async (t) => {
  const root = await temporaryDirectory(t)
  const path = join(root, 'data')
  const owner = await occupy(path, 'old')
  cpSync(path, join(root, 'copy'), { recursive })
  await owner.wal.writeAndSync([Buffer.from('two')], 0)
  renameSync(join(path, 'log'), join(root, 'log'))
  await assert.rejects(owner.wal.writeAndSync([Buffer.from('late')], 0), STALE)
  renameSync(join(root, 'log'), join(path, 'log'))
  await assert.rejects(owner.wal.writeAndSync([Buffer.from('late')], 0), STALE)
  await assert.rejects(owner.disk.list('log'), STALE)
  await owner.close()
})
