/** `backup status`, `backup history` and the archiver's audit report an archive that cannot restore the present. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { once } from 'node:events'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { createSimRandom } from '../../../sim/world/random.ts'
import { backupManifest } from '../../../test/faults/fuzz/manifest-corpus.ts'
import { temporaryDirectory } from '../../../test/integration/holdfast-process.ts'
import { archiveOf, CLUSTER, compression } from '../../../test/support/archive-of.ts'
import { makeLogIndex, makeTerm } from '../../base/log-entry.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createDirectoryStore } from '../../env-node/object-store/directory-store.ts'
import { encodeApplied } from '../../replica/state/engine-records.ts'
import { ArchiveWriter } from '../../server/backup/archive/archive-writer.ts'
import { CHECKED_OBJECTS_MAX } from '../../server/backup/format/archive.ts'
import { archiveObject } from '../../server/backup/format/archive-object.ts'
import { manifestObject } from '../../server/backup/format/backup-objects.ts'
import { encodeManifest, type Manifest } from '../../server/backup/format/manifest.ts'
import { ManifestCache } from '../../server/backup/format/manifest-cache.ts'
import { appliedOf } from '../../server/backup/format/saved-state.ts'
import { deleteArchive } from '../../server/backup/retention/expire-archive.ts'
import { ChainBase } from '../../server/backup/service/chain-base.ts'
import { runProgram } from '../program.ts'

const IDLE = { running: null, last: null, failure: null, schedule: null }

async function backup(code: number, ...words: readonly string[]): Promise<string> {
  let text = ''
  const write = (part: string): void => void (text += part)
  const context = { environment: {}, processId: 1, write, writeError: write, exit: () => assert.fail() }
  assert.equal(await runProgram(['backup', ...words], context), code, text)
  return text
}

test('backup status exits with 1 while the archive lags, on any node', async (t) => {
  let reply = ''
  const server = createServer((socket) => socket.on('data', () => socket.write(`+${reply}\r\n`)))
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const healthy = { intervalMs: 300_000, isArchiver: true, restorableUntilMs: 1, problem: null, gap: null }
  for (const [change, code, expected] of [
    [{ lagMs: 301_000 }, 0, /archived until \S+\n$/],
    [{ lagMs: 59_000, problem: 'the store is down' }, 0, /LAGGING: the store is down/],
    [{ lagMs: 61_000, problem: 'the store is down' }, 1, /LAGGING: the store is down/],
    [{ lagMs: 361_000 }, 1, /LAGGING: the upload is slow/],
    [{ lagMs: 61_000, isArchiver: false }, 1, /LAGGING: the control leader is not archiving/],
  ] as const) {
    reply = JSON.stringify({ ...IDLE, archive: { ...healthy, ...change } })
    assert.match(await backup(code, 'status', '--address', address), expected)
  }
})

function backupAfterFirstObject(): Manifest {
  const manifest = backupManifest(createSimRandom(1))
  const saved = manifest.groups[0] ?? assert.fail()
  const position = { index: makeLogIndex(1), term: makeTerm(1) }
  const applied = btoa(encodeApplied({ ...appliedOf(saved), position, commandsAhead: 0 }))
  return { ...manifest, clusterId: CLUSTER, madeMs: 1_500, groups: [{ ...saved, group: 1, applied }] }
}

test('history and the audit check every object since the newest backup', async (t) => {
  const count = CHECKED_OBJECTS_MAX + 10
  const built = await archiveOf(Array.from({ length: count }, () => Buffer.of(1)))
  const manifest = backupAfterFirstObject()
  await built.store.put(manifestObject(manifest.name), encodeManifest(manifest, null))
  const directory = await temporaryDirectory(t)
  for (const name of built.bucket.names()) {
    mkdirSync(dirname(join(directory, name)), { recursive: true })
    writeFileSync(join(directory, name), await built.store.get(name))
  }
  const store = createDirectoryStore(directory)
  t.after(() => store.close())
  const writer = new ArchiveWriter({ store, codec: { compression, key: null } }, CLUSTER)
  const head = await writer.archive.header(count)
  const base = new ChainBase(createNodeClock(), {
    status: () => IDLE,
    begin: () => assert.fail(),
    manifests: new ManifestCache(),
  })
  assert(await base.findBase(writer, head))
  assert.equal(await base.audit(writer, head), null)
  const list = t.mock.method(store, 'list')
  for (let audits = 0; audits < 2; audits++) assert.equal(await base.audit(writer, head), null)
  assert.equal(list.mock.callCount(), 0, 'a repeated audit does not read the whole directory')

  rmSync(join(directory, archiveObject(CLUSTER, 5)))
  assert.equal(await base.audit(writer, head), 5)
  assert.match(await backup(1, 'history', '--from', directory), /00:00:04.000Z.*DAMAGED: .* with 5\n/s)
})

test('a directory archive is not listed, unless its hints are wrong', async (t) => {
  const built = await archiveOf(Array.from({ length: 110 }, () => Buffer.of(1)))
  const directory = await temporaryDirectory(t)
  const store = createDirectoryStore(directory)
  t.after(() => store.close())
  const writer = new ArchiveWriter({ store, codec: { compression, key: null } }, CLUSTER)
  for (let sequence = 1; sequence <= 110; sequence++) {
    const bytes = await built.store.get(archiveObject(CLUSTER, sequence))
    await writer.append({ header: await built.archive.header(sequence), bytes, overflow: [] })
  }
  await deleteArchive(store, CLUSTER, 3)
  for (let sequence = 90; sequence < 110; sequence++)
    rmSync(join(directory, archiveObject(CLUSTER, sequence)))
  const list = t.mock.method(Object.getPrototypeOf(store) as typeof store, 'list')
  assert.deepEqual(await writer.archive.bounds(), { first: 3, last: 110 })
  assert.equal(await writer.archive.lastSequence(88), 110, 'a standby sees past the missing objects')
  assert.match(await backup(1, 'history', '--from', directory), /DAMAGED: 20 /)
  assert.deepEqual(
    list.mock.calls.map(({ arguments: [prefix] }) => prefix),
    ['backups/'],
  )

  for (const hint of ['', 'x', '1\n', '31\n', '63\n', '500\n']) {
    for (const end of ['first', 'last']) writeFileSync(join(directory, 'log-bounds', CLUSTER, end), hint)
    assert.deepEqual(await writer.archive.bounds(), { first: 3, last: 110 }, hint)
  }
  await deleteArchive(store, CLUSTER, Number.POSITIVE_INFINITY)
  assert.deepEqual(await store.list(''), [])
})
