import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { SYNC_COMPRESSION } from '../../../../sim/backup/sync-compression.ts'
import { createIndexDisk } from '../../../../sim/cluster/sim-index-disk.ts'
import { createSimObjectStore } from '../../../../sim/object-store/object-store.ts'
import { createSimClock } from '../../../../sim/world/clock.ts'
import { createSimLog } from '../../../../sim/world/logger.ts'
import { createSimRandom } from '../../../../sim/world/random.ts'
import { createScheduler } from '../../../../sim/world/scheduler.ts'
import type { Clock } from '../../../env/clock.ts'
import type { FileUpload } from '../../backup/create/create-backup.ts'
import { storedOffers, uploadIndexes } from '../../backup/create/stored-indexes.ts'
import { makeRunId } from '../../backup/format/backup-name.ts'
import { formatIndexFile } from '../../views/vector-indexes/index-file-name.ts'
import { installIndexes } from './copy-indexes.ts'
import { IndexDirectory } from './index-directory.ts'
import { asOfSequence, type IndexOffer, planCopy } from './index-offer.ts'

const SHARD = '00000000000000070000'
const POSTINGS = `${SHARD}-0-102-0123456789abcdef.postings`
const logger = createSimLog(createScheduler()).logger('node')
const random = createSimRandom(1)
const instantClock: Clock = {
  ...createSimClock(createScheduler()),
  monotonicMs: () => 0,
  setTimer: (_delayMs, run) => {
    queueMicrotask(run)
    return { cancel: () => {} }
  },
}

const nameOf = (start: number, count: number, sequence = 10): string =>
  formatIndexFile({ shard: SHARD, field: 101, metric: 'L2', start, count, sequence })
const offerOf = (start: number, count: number, sequence?: number): IndexOffer => ({
  name: nameOf(start, count, sequence),
  sizeBytes: count,
  open: () => assert.fail(),
})

function createDirectory(contents: Record<string, string> = {}, availableBytes = 1e9) {
  const files = new Map<string, Buffer>(
    Object.entries(contents).map(([name, text]) => [name, Buffer.from(text)]),
  )
  const disk = createIndexDisk(files, instantClock, random, () => 0)
  return { files, disk, directory: new IndexDirectory(disk, instantClock, async () => availableBytes) }
}

function createUpload(): FileUpload {
  return {
    store: createSimObjectStore().connect(),
    codec: { compression: SYNC_COMPRESSION, key: null },
    verifies: 'new',
    previous: [],
    nextRunId: () => makeRunId(random),
    beforeChunk: async () => {},
    onStored: () => {},
  }
}

async function restore(upload: FileUpload, indexFiles: unknown, availableBytes?: number): Promise<object> {
  const { files, directory } = createDirectory({}, availableBytes)
  await installIndexes(directory, storedOffers(upload, { indexFiles }), logger, () => {})
  return Object.fromEntries([...files].map(([name, bytes]) => [name, String(bytes)]))
}

test('a file that is replaced before or during its upload arrives whole, with the listed sequence', async () => {
  const long = 'abcdefg'.repeat(200_000)
  const { files, directory } = createDirectory({ [nameOf(0, 100)]: 'old', [POSTINGS]: long })
  const offers = (await directory.offers('')).map((offer) => asOfSequence(offer))
  files.delete(nameOf(0, 100))
  files.set(nameOf(0, 200, 20), Buffer.from('successor'))
  const upload = { ...createUpload(), beforeChunk: async () => files.clear() }
  assert.deepEqual(await restore(upload, await uploadIndexes(upload, offers, logger)), {
    [nameOf(0, 200)]: 'successor',
    [POSTINGS]: long,
  })
})

test('a backup keeps the previous file while it is stored and covers nearly all rows', async () => {
  const upload = createUpload()
  const offersOf = (name: string): Promise<IndexOffer[]> =>
    createDirectory({ [name]: name }).directory.offers('')
  const previous = await uploadIndexes(upload, await offersOf(nameOf(0, 1_000)), logger)
  const isKept = async (name: string): Promise<boolean> =>
    (await uploadIndexes({ ...upload, previous }, await offersOf(name), logger))[0] === previous[0]
  assert(await isKept(nameOf(0, 1_050, 20)))
  for (const name of [nameOf(0, 1_100, 20), nameOf(0, 990, 20), nameOf(0, 1_000, 500), nameOf(5, 1_000)])
    assert(!(await isKept(name)), name)
  await upload.store.delete(previous.map(({ run }) => `runs/${run.id}/${run.list}`))
  assert(!(await isKept(nameOf(0, 1_000))))
})

test('a store that refuses index files fails no upload, but a cancellation does', async (t) => {
  const offers = await createDirectory({ [POSTINGS]: 'terms' }).directory.offers('')
  const upload = createUpload()
  const beforeChunk = (): Promise<void> => Promise.reject(new Error('cancelled'))
  await assert.rejects(uploadIndexes({ ...upload, beforeChunk }, offers, logger), /cancelled/)
  t.mock.method(upload.store, 'put', () => Promise.reject(new Error('quota exceeded')))
  assert.deepEqual(await uploadIndexes(upload, offers, logger), [])
})

test('an upload that fills the store frees the space again, so that the manifest fits', async (t) => {
  const offers = await createDirectory({ [POSTINGS]: 'terms'.repeat(400_000) }).directory.offers('')
  const upload = createUpload()
  const put = t.mock.method(upload.store, 'put')
  put.mock.mockImplementationOnce(() => Promise.reject(new Error('quota exceeded')), 2)
  assert.deepEqual(await uploadIndexes(upload, offers, logger), [])
  assert.deepEqual(await upload.store.list(''), [])
})

test('files that are downloaded together do not each count on the same free space', async () => {
  const text = 'x'.repeat(1_000)
  const { directory } = createDirectory({ [nameOf(0, 100)]: text, [nameOf(500, 100)]: text })
  const upload = createUpload()
  const indexFiles = await uploadIndexes(upload, await directory.offers(''), logger)
  assert.equal(Object.keys(await restore(upload, indexFiles, 2_999)).length, 1)
  assert.equal(Object.keys(await restore(upload, indexFiles, 3_000)).length, 2)
})

test('no unsafe name, wrong size or malformed entry of a manifest reaches the disk', async () => {
  const upload = createUpload()
  const { directory } = createDirectory({ [POSTINGS]: 'terms', '../identity': 'secret' })
  const [file] = await uploadIndexes(upload, await directory.offers(''), logger)
  const names = [
    '../identity',
    `../${POSTINGS}`,
    `/${POSTINGS}`,
    `${POSTINGS}/../../identity`,
    `..\\${POSTINGS}`,
    `${POSTINGS}\n`,
    `${SHARD}-1.vectors`,
    'empty.usearch',
    POSTINGS.replace('102', '1'.repeat(300)),
    nameOf(0, 1).replace('101', '0101'),
    nameOf(0, 2 ** 60),
    nameOf(0, 1).replace('L2-0', 'L2-1'),
  ]
  for (const name of names) await assert.rejects(directory.open(name), /not the name of an index file/)
  const changes = [
    ...names.map((name) => ({ name })),
    { sizeBytes: 4 },
    { sizeBytes: 6 },
    { run: { ...file?.run, id: '../..' } },
  ]
  for (const indexFiles of [...changes.map((change) => [{ ...file, ...change }]), [null], 'text'])
    assert.deepEqual(await restore(upload, indexFiles), {}, JSON.stringify(indexFiles))
  assert.deepEqual(await restore(upload, [file], 9), {}, 'the disk is nearly full')
  assert.deepEqual(await restore(upload, [7, file]), { [POSTINGS]: 'terms' })
  const indexFiles = Array.from({ length: 5_000 }, (_, start) => ({ ...file, name: nameOf(start, 1) }))
  assert.equal(storedOffers(upload, { indexFiles }).length, 1_024, 'names cannot exhaust the segments')
})

test('a replica copies only the files that it lacks, and never mixes the segments of two replicas', () => {
  const [first, second] = [offerOf(0, 1_000), offerOf(5, 1_000, 90)]
  const plan = (own: IndexOffer[], mayBeStale = false): unknown[] =>
    Object.values(planCopy(own, [first, second], mayBeStale))
  assert.deepEqual(plan([first]), [[second], []])
  assert.deepEqual(plan([first, offerOf(5, 400)]), [[second], []])
  assert.deepEqual(plan([first, offerOf(5, 800)]), [[], []], 'a restart')
  assert.deepEqual(plan([first, offerOf(5, 800)], true), [[second], []], 'a repair')
  const other = offerOf(6, 900)
  assert.deepEqual(plan([first, other]), [[], []])
  assert.deepEqual(plan([other]), [[first, second], [other]])
})

test('the shards of a large directory share one listing, which includes later copies', async (t) => {
  const shards = Array.from({ length: 300 }, (_, at) => String(at).padStart(SHARD.length, '0'))
  const { disk, directory } = createDirectory(
    Object.fromEntries(shards.map((shard) => [POSTINGS.replace(SHARD, shard), 'terms'])),
  )
  const list = t.mock.method(disk, 'list')
  assert.equal((await Promise.all(shards.map((shard) => directory.offers(shard)))).flat().length, 300)
  await installIndexes(
    directory,
    await createDirectory({ [POSTINGS]: 'terms' }).directory.offers(''),
    logger,
    () => {},
  )
  assert.deepEqual([(await directory.offers(SHARD)).length, list.mock.callCount()], [1, 1])
})
