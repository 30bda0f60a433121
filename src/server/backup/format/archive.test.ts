import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { createSimObjectStore } from '../../../../sim/object-store/object-store.ts'
import { archiveOf, CLUSTER, compression } from '../../../../test/support/archive-of.ts'
import { OBJECT_BYTES_MAX } from '../../../env/object-store.ts'
import { BackupKey } from '../objects/backup-key.ts'
import { deleteArchive } from '../retention/expire-archive.ts'
import { Archive, listArchivedClusters } from './archive.ts'
import { archiveObject, sequenceOf } from './archive-object.ts'

async function readAll(archive: Archive): Promise<readonly Uint8Array[]> {
  const payloads: Uint8Array[] = []
  for await (const object of archive.read((await archive.bounds()) ?? assert.fail()))
    for (const { entries } of await archive.decode(object))
      payloads.push(...entries.map(({ payload }) => payload))
  return payloads
}

const SMALL = ['a', 'b', 'c', 'd'].map((text) => Buffer.from(`secret ${text}`))
const CORRUPT = { name: 'backupDamaged' }

test('an entry above the object size limit overflows into further objects', async () => {
  const large = Buffer.alloc(OBJECT_BYTES_MAX + 1, 'payload')
  const { bucket, archive } = await archiveOf([large])
  assert(large.equals((await readAll(archive))[0] as Uint8Array))
  bucket.lose(bucket.names().find((name) => name.startsWith('log-overflow/')) as string)
  await assert.rejects(readAll(archive), CORRUPT)
})

test('a flipped bit anywhere in an encrypted object is detected', async () => {
  const { bucket, store, archive } = await archiveOf(SMALL.slice(0, 1), BackupKey.parse('17'.repeat(32)))
  const name = archiveObject(CLUSTER, 1)
  const bytes = await store.get(name)
  assert(!bytes.includes('secret'))
  for (let offset = 0; offset < bytes.length; offset++) {
    bucket.flipBit(name, offset, offset % 8)
    await assert.rejects(readAll(archive), CORRUPT, `byte ${offset}`)
    bucket.flipBit(name, offset, offset % 8)
  }
  await assert.rejects(readAll(new Archive({ store, codec: { compression, key: null } }, CLUSTER)), {
    name: 'backupKeyMismatch',
  })
})

test('a missing, misplaced or foreign object fails a read, and a search skips it', async () => {
  const { bucket, store, archive } = await archiveOf(SMALL)
  const name = archiveObject(CLUSTER, 2)
  assert.deepEqual(await readAll(archive), SMALL)
  await store.put(name, await (await archiveOf(SMALL.toReversed())).store.get(name))
  await assert.rejects(readAll(archive), /does not follow the previous object/)
  await store.put(name, await store.get(archiveObject(CLUSTER, 3)))
  await assert.rejects(readAll(archive), /it was written as/)
  bucket.lose(name)
  await assert.rejects(readAll(archive), /it is missing/)
  const lastUntil = async (atMs: number) =>
    (await archive.findLast({ first: 1, last: 4 }, ({ timeMs }) => timeMs <= atMs))?.sequence
  assert.deepEqual(await Promise.all([0, 1_000, 2_000, 3_000, 9_000].map(lastUntil)), [undefined, 1, 1, 3, 4])
})

test('the end of a long archive is found with few requests', async () => {
  const names = Array.from({ length: 100_000 }, (_, at) => archiveObject(CLUSTER, at + 500))
  let requests = 0
  const list = async (_prefix: string, { after = '', limit = 0 } = {}) => {
    requests += 1
    const first = names.findIndex((name) => name > after)
    return (first < 0 ? [] : names.slice(first, first + limit)).map((name) => ({
      name,
      sizeBytes: 0,
      version: '',
      modifiedMs: 0,
    }))
  }
  const head = async (name: string) => {
    requests += 1
    return names.includes(name) ? { name, sizeBytes: 0, version: '', modifiedMs: 0 } : null
  }
  const store = Object.assign(createSimObjectStore().connect(), { list, head })
  assert.deepEqual(await new Archive({ store, codec: { compression, key: null } }, CLUSTER).bounds(), {
    first: 500,
    last: 100_499,
  })
  assert.deepEqual(await listArchivedClusters(store), [CLUSTER])
  assert(requests < 40, `${requests} requests`)
})

test('finding the end of a long archive takes three listings, and sees past missing objects', async () => {
  const { bucket, store, archive } = await archiveOf([])
  for (let sequence = 1; sequence <= 2_500; sequence++)
    await store.put(archiveObject(CLUSTER, sequence), Buffer.of())
  const operations: string[] = []
  bucket.setFaults(({ operation }) => {
    operations.push(operation)
    return null
  })
  assert.deepEqual(await archive.bounds(), { first: 1, last: 2_500 })
  assert.equal(operations.filter((operation) => operation === 'list').length, 3)
  for (let sequence = 1_500; sequence < 2_400; sequence++) bucket.lose(archiveObject(CLUSTER, sequence))
  assert.deepEqual(await archive.bounds(), { first: 1, last: 2_500 })
})

test('after retention, no listing starts among the deleted objects, and a wrong hint hides nothing', async (t) => {
  const { store, archive } = await archiveOf([])
  for (let sequence = 1; sequence <= 30; sequence++)
    await store.put(archiveObject(CLUSTER, sequence), Buffer.of())
  await deleteArchive(store, CLUSTER, 11)
  const list = t.mock.method(store, 'list')
  assert.deepEqual(await archive.bounds(), { first: 11, last: 30 })
  assert.deepEqual([await archive.lastSequence(0), await archive.lastSequence(99)], [30, 30])
  await deleteArchive(store, CLUSTER, 21)
  const starts = list.mock.calls.map(({ arguments: [, page] }) => sequenceOf(page?.after ?? ''))
  assert(starts.length > 0 && starts.every((start) => start >= 10), `listings started after ${starts.join()}`)

  for (const hint of ['', 'x', '1\n', '15\n', '25\n', '500\n']) {
    await store.put(`log-bounds/${CLUSTER}/first`, Buffer.from(hint))
    assert.deepEqual(await archive.bounds(), { first: 21, last: 30 }, hint)
  }
  await deleteArchive(store, CLUSTER, Number.POSITIVE_INFINITY)
  assert.deepEqual(await store.list(''), [])
})
