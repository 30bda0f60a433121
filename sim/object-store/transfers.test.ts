/** Backups and index files over slow links, long round trips and throttling, with the production guard on virtual time. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { describe, test } from 'node:test'
import { StateHash } from '../../src/base/hash64.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { Compression } from '../../src/env/compression.ts'
import type { Logger } from '../../src/env/logger.ts'
import type { ObjectStore } from '../../src/env/object-store.ts'
import { createBackup } from '../../src/server/backup/create/create-backup.ts'
import { storedOffers, uploadIndexes } from '../../src/server/backup/create/stored-indexes.ts'
import { Archive } from '../../src/server/backup/format/archive.ts'
import type { Manifest } from '../../src/server/backup/format/manifest.ts'
import { verifyState } from '../../src/server/backup/format/verify-backup.ts'
import type { RunSource } from '../../src/server/backup/objects/run-reader.ts'
import type { StoredFile } from '../../src/server/backup/objects/stored-file.ts'
import { installIndexes } from '../../src/server/tables/index-copies/copy-indexes.ts'
import { IndexDirectory } from '../../src/server/tables/index-copies/index-directory.ts'
import type { IndexOffer } from '../../src/server/tables/index-copies/index-offer.ts'
import { formatIndexFile } from '../../src/server/views/vector-indexes/index-file-name.ts'
import { archiveOf, CLUSTER } from '../../test/support/archive-of.ts'
import { named } from '../../test/support/conformance/object-store-suite.ts'
import { createSimDisk } from '../disk/disk.ts'
import { createSimClock } from '../world/clock.ts'
import { driveUntilSettled } from '../world/drive.ts'
import { createSimRandom } from '../world/random.ts'
import { createScheduler } from '../world/scheduler.ts'
import { type Conditions, LinkedService, oneWritePerSecondAndName } from './linked-service.ts'

const MIB = 1024 * 1024
const BLOCK = Buffer.alloc(MIB / 4, 'block')
/** Makes every chunk incompressible, at no cost in CPU time. */
const NO_COMPRESSION: Compression = {
  compress: async (bytes) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length),
  decompress: () => assert.fail('no chunk is compressed'),
}
const failOnLog = (message: string, fields?: unknown): never =>
  assert.fail(`${message}: ${JSON.stringify(fields)}`)
const STRICT_LOGGER = { info: failOnLog, warning: failOnLog } as unknown as Logger

type World = RunSource & {
  readonly clock: Clock
  readonly service: LinkedService
  /** The virtual seconds that `work` takes. */
  readonly secondsOf: (work: () => Promise<unknown>) => Promise<number>
}

function overLink(conditions: Partial<Conditions>, body: (world: World) => Promise<void>): Promise<void> {
  const scheduler = createScheduler()
  const clock = createSimClock(scheduler)
  const service = new LinkedService(clock, conditions)
  const secondsOf: World['secondsOf'] = async (work) => {
    const startMs = scheduler.nowMs
    await work()
    return (scheduler.nowMs - startMs) / 1_000
  }
  const codec = { compression: NO_COMPRESSION, key: null }
  return driveUntilSettled(scheduler, () =>
    body({ clock, service, secondsOf, codec, store: service.connect() }),
  )
}

/** A full backup of one group, without the read-back. */
async function backUp(world: World, bytes: number): Promise<Manifest> {
  const value = 'v'.repeat(100_000)
  const records = Array.from({ length: bytes / value.length }, (_, at) => ({ key: `d${1e6 + at}`, value }))
  const hash = new StateHash()
  for (const { key } of records) hash.add(0, key, value)
  async function* pages(): AsyncGenerator<typeof records> {
    yield records
  }
  const source = { group: 0, applied: '', digest: hash.digest(), partitionOf: () => 0, pages }
  const random = createSimRandom('backup')
  const { manifest, problem } = await createBackup(
    { ...world, random, disk: createSimDisk({ random: random.fork('disk') }).disk() },
    {
      ...{ holder: 'holder', clusterId: 'cluster', nodeId: 'n1', version: '0' },
      ...{ isFull: true, verifies: 'none', keepMs: null },
      freeze: async () => ({ sources: [source] }),
      assertSound: async () => undefined,
      yieldLoop: async () => undefined,
      onProgress: () => undefined,
    },
  )
  assert.equal(problem, null)
  return manifest
}

function readBack(world: World, manifest: Manifest): Promise<void> {
  return verifyState(world, manifest, manifest.groups[0] ?? assert.fail(), () => 0)
}

function uploadFiles(world: World, count: number, sizeBytes: number): Promise<StoredFile[]> {
  async function* blocks(): AsyncGenerator<Buffer> {
    for (let at = 0; at < sizeBytes; at += BLOCK.length) yield BLOCK.subarray(0, sizeBytes - at)
  }
  const offers = Array.from({ length: count }, (_, at): IndexOffer => {
    const name = formatIndexFile({
      shard: '0'.repeat(20),
      start: at,
      field: 1,
      metric: 'L2',
      count: 1,
      sequence: 1,
    })
    return { name, sizeBytes, open: async () => ({ name, sizeBytes, blocks, close: async () => {} }) }
  })
  let runs = 0
  const hooks = {
    nextRunId: () => String(runs++).padStart(24, '0'),
    beforeChunk: async () => {},
    onStored: () => {},
  }
  return uploadIndexes({ ...world, ...hooks, verifies: 'none', previous: [] }, offers, STRICT_LOGGER)
}

/** Installs the files on a disk that discards them. */
async function downloadFiles(world: World, indexFiles: readonly StoredFile[]): Promise<void> {
  const nothing = async (): Promise<void> => {}
  const file = { write: nothing, close: nothing, read: assert.fail, size: assert.fail }
  const disk = { list: async () => [], rename: nothing, remove: nothing, makeDirectory: nothing }
  const directory = new IndexDirectory(
    { ...disk, open: async () => file as never },
    world.clock,
    async () => 1e12,
  )
  const offers = storedOffers(world, { indexFiles })
  assert.equal(offers.length, indexFiles.length)
  assert(await installIndexes(directory, offers, STRICT_LOGGER, () => {}))
}

function retriesOf({ service }: World): number {
  return service.events.filter(({ kind }) => kind === 'retry').length
}

function putChunk(store: ObjectStore, name: string): Promise<unknown> {
  return store.put(name, Buffer.alloc(MIB))
}

describe('a slow link', () => {
  for (const bytesPerSecond of [20_000, 125_000, 250_000, 500_000]) {
    test(`at ${bytesPerSecond / 1_000} kB/s, 16 MB go up and down at the rate of the link, without a retry`, (t) =>
      overLink({ bytesPerSecond, latencyMs: 100 }, async (world) => {
        const manifests: Manifest[] = []
        const up = await world.secondsOf(async () => manifests.push(await backUp(world, 16e6)))
        const down = await world.secondsOf(() => readBack(world, manifests[0] as Manifest))
        const ratios = [up, down].map((seconds) => seconds / (16e6 / bytesPerSecond))
        t.diagnostic(`ratios to the time of the link: ${ratios.map((ratio) => ratio.toFixed(2)).join(', ')}`)
        assert(Math.max(...ratios) < 1.1, String(ratios))
        assert.equal(retriesOf(world), 0)
      }))
  }

  test('small writes are not held up by a backup, which keeps its lease', () =>
    overLink({ bytesPerSecond: 125_000, latencyMs: 100 }, async (world) => {
      const backup = Promise.allSettled([backUp(world, 32e6)])
      for (let at = 0; at < 50; at++) {
        const seconds = await world.secondsOf(() => world.store.put(`log/${at}`, Buffer.alloc(50_000)))
        assert(seconds < 3, `write ${at} took ${seconds} s`)
        await sleep(world.clock, 3_000)
      }
      assert.equal((await backup)[0].status, 'fulfilled')
      const renewals = world.service.requests.filter(({ key }) => key === 'job').map(({ atMs }) => atMs)
      assert(
        renewals.every((atMs, at) => atMs - (renewals[at - 1] ?? 0) < 90_000),
        String(renewals),
      )
    }))

  test('a backup survives a link that collapses while the window is wide open', () =>
    overLink({ latencyMs: 100 }, async (world) => {
      const { conditions, requests } = world.service
      conditions.faultOf = () => {
        if (requests.length === 45) conditions.bytesPerSecond = 125_000
        return null
      }
      await readBack(world, await backUp(world, 70e6))
      assert(world.service.peakBytes > 24 * MIB, `${world.service.peakBytes} bytes in flight`)
    }))

  test('a backup survives a link whose queue delays every request by 12 s', () =>
    overLink({ bytesPerSecond: 125_000, latencyMs: 12_000 }, async (world) => {
      await readBack(world, await backUp(world, 8e6))
    }))

  test('a backup survives an outage of half a minute', () =>
    overLink({ bytesPerSecond: 50_000, latencyMs: 100 }, async (world) => {
      world.service.conditions.faultOf = ({ atMs }) => (atMs > 100_000 && atMs < 130_000 ? 'hang' : null)
      await readBack(world, await backUp(world, 16e6))
      assert(retriesOf(world) > 0)
    }))
})

describe('a hung store', () => {
  test('fails an upload after about a minute, even on a link that is known to be slow', () =>
    overLink({ bytesPerSecond: 20_000 }, async ({ store, service, secondsOf }) => {
      await putChunk(store, 'first')
      service.conditions.faultOf = () => 'hang'
      const seconds = await secondsOf(() => assert.rejects(putChunk(store, 'a'), named('retriesExhausted')))
      assert(seconds < 70, `${seconds} s`)
    }))

  test('one dead connection on a fast link costs an upload 11 s', () =>
    overLink({ latencyMs: 100 }, async ({ store, service, secondsOf }) => {
      await putChunk(store, 'first')
      service.conditions.faultOf = () => (service.requests.length === 2 ? 'hang' : null)
      const seconds = await secondsOf(() => putChunk(store, 'a'))
      assert(seconds < 12, `${seconds} s`)
    }))

  test('a store that answers probes but no upload fails the upload after two attempts at the slowest rate', () =>
    overLink({ faultOf: ({ operation }) => (operation === 'put' ? 'hang' : null) }, async (world) => {
      const seconds = await world.secondsOf(() =>
        assert.rejects(putChunk(world.store, 'a'), named('retriesExhausted')),
      )
      assert(seconds < 160, `${seconds} s`)
    }))
})

describe('100 ms per request', () => {
  test('a large index file moves at over 150 MiB/s, with bounded bytes in flight', (t) =>
    overLink({ latencyMs: 100 }, async (world) => {
      let files: StoredFile[] = []
      const up = await world.secondsOf(async () => {
        files = await uploadFiles(world, 1, 192 * MIB)
      })
      const down = await world.secondsOf(() => downloadFiles(world, files))
      t.diagnostic(`${Math.round(192 / up)} MiB/s up, ${Math.round(192 / down)} MiB/s down`)
      assert(192 / Math.max(up, down) > 150, `${up} s up, ${down} s down`)
      assert(world.service.peakBytes <= 34 * MIB, `${world.service.peakBytes} bytes in flight`)
    }))

  test('a replay reads small archive objects at over 200 a second, and large ones within the window', () =>
    overLink({}, async (world) => {
      const payloads = Array.from({ length: 608 }, (_, at) => Buffer.alloc(at < 600 ? 100 : 8 * MIB))
      const { bucket, store } = await archiveOf(payloads)
      for (const name of bucket.names()) await world.store.put(name, await store.get(name))
      world.service.conditions.latencyMs = 100
      let count = 0
      const seconds = await world.secondsOf(async () => {
        for await (const { header } of new Archive(world, CLUSTER).read({ first: 1, last: 608 }))
          assert.equal(header.sequence, ++count)
      })
      assert(count === 608 && seconds < 3, `${count} objects in ${seconds} s`)
      assert(world.service.peakBytes <= 41 * MIB, `${world.service.peakBytes} bytes in flight`)
    }))

  test('small index files move several at a time', () =>
    overLink({ latencyMs: 100 }, async (world) => {
      let files: StoredFile[] = []
      const up = await world.secondsOf(async () => {
        files = await uploadFiles(world, 64, 100_000)
      })
      const down = await world.secondsOf(() => downloadFiles(world, files))
      assert(Math.max(up, down) < 1.5, `${up} s up, ${down} s down`)
    }))
})

describe('throttling', () => {
  test('a store that accepts one request a second slows a backup down, but does not fail it', () => {
    let acceptedMs = Number.NEGATIVE_INFINITY
    const faultOf: Conditions['faultOf'] = ({ atMs }) => {
      if (atMs < acceptedMs + 1_000) return 'throttle'
      acceptedMs = atMs
      return null
    }
    return overLink({ latencyMs: 30, faultOf }, async (world) => {
      await readBack(world, await backUp(world, 40e6))
      assert(retriesOf(world) > 0, 'the store throttled no request')
    })
  })

  // The first moment catches the uploads of seven chunks, and the second a single request. Each request is repeated about 20 times.
  for (const [fromMs, retriesMax] of [
    [200, 175],
    [230, 25],
  ] as const)
    test(`a backup outlasts two minutes in which the store throttles every request after ${fromMs} ms`, () =>
      overLink(
        { latencyMs: 30, faultOf: ({ atMs }) => (atMs > fromMs && atMs < 120_000 ? 'throttle' : null) },
        async (world) => {
          await readBack(world, await backUp(world, 8e6))
          assert(retriesOf(world) < retriesMax, `${retriesOf(world)} retries`)
        },
      ))

  test('a lease renewal does not wait behind a large delete', () =>
    overLink({ latencyMs: 100, faultOf: oneWritePerSecondAndName() }, async ({ store, secondsOf, clock }) => {
      const deleting = store.delete(Array.from({ length: 1_000 }, (_, at) => `runs/a/${at}`))
      await sleep(clock, 10)
      const seconds = await secondsOf(() => store.put('job', Buffer.of(1)))
      assert(seconds < 0.3, `${seconds} s`)
      await deleting
    }))
})

describe('listings', () => {
  for (const [what, conditions] of [
    ['one page that takes four minutes', { listingMs: 240_000 }],
    ['250 empty pages of a second each', { listingMs: 1_000, emptyPages: 250 }],
    ['several empty pages of a minute each', { listingMs: 60_000, emptyPages: 8 }],
  ] as const)
    test(`a listing succeeds with ${what}`, () =>
      overLink({ latencyMs: 50, ...conditions }, async ({ store }) => {
        await store.put('log/1', Buffer.of(1))
        assert.deepEqual(
          (await store.list('log/')).map(({ name }) => name),
          ['log/1'],
        )
      }))

  for (const [what, hangs, secondsMax] of [
    ['a hung store fails a listing after about a minute', () => true, 70],
    [
      'a store that answers only probes fails a listing after two long attempts',
      (operation: string) => operation === 'list',
      700,
    ],
  ] as const)
    test(what, () =>
      overLink(
        { faultOf: ({ operation }) => (hangs(operation) ? 'hang' : null) },
        async ({ store, secondsOf }) => {
          const seconds = await secondsOf(() => assert.rejects(store.list('log/'), named('retriesExhausted')))
          assert(seconds < secondsMax, `${seconds} s`)
        },
      ),
    )

  test('one dead connection costs a listing 3 s', () =>
    overLink({ latencyMs: 50 }, async ({ store, service, secondsOf }) => {
      service.conditions.faultOf = () => (service.requests.length === 1 ? 'hang' : null)
      const seconds = await secondsOf(() => store.list('log/'))
      assert(seconds < 4, `${seconds} s`)
    }))
})
