import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import type { LinkConditions } from '../../../sim/network/network-link.ts'
import { createSimRandom } from '../../../sim/world/random.ts'
import { recordingLogger } from '../../../test/support/replica-helpers.ts'
import { createTestNetwork, type TestNetworkNode } from '../../../test/support/replica-network.ts'
import type { ByteReader } from '../../base/byte-reader.ts'
import { Cancellation } from '../../base/cancellation.ts'
import { storageError } from '../../base/errors/errors.ts'
import { RequestKind } from '../transport/request-kinds.ts'
import { ByteStreams } from './byte-streams.ts'
import { CopyPacer } from './copy-pacer.ts'
import { GeneratedSource } from './generated-source.ts'
import { CHUNK_BYTES_MAX, type ChunkRange, WINDOW_BYTES_MAX, writeRequest } from './stream-codec.ts'
import type { ReadOptions } from './stream-reader.ts'
import type { StreamSource } from './stream-server.ts'

const MIB = 1024 * 1024
const IDLE_MS = 60_000
const RETRY = { retryMs: 30_000 }
const ECHO = 77

/** Every source repeats these bytes. Their count is prime, so a chunk at a wrong offset has other contents. */
const PERIOD = 65_521
const PATTERN = Buffer.alloc(PERIOD + MIB, Buffer.from(Uint8Array.from({ length: PERIOD }, nextByte())))

function nextByte(): () => number {
  const random = createSimRandom(1)
  return () => random.below(256)
}

function bytesAt(offset: number, bytes: number): Buffer {
  return PATTERN.subarray(offset % PERIOD, (offset % PERIOD) + bytes)
}

function fileOf(sizeBytes: number): StreamSource & { readBytes: number; closes: number } {
  return {
    readBytes: 0,
    closes: 0,
    async read(_part, offset, bytes) {
      const data = bytesAt(offset, Math.max(0, Math.min(bytes, sizeBytes - offset)))
      this.readBytes += data.length
      return data
    },
    async close() {
      this.closes += 1
    },
  }
}

async function* blocksOf(sizeBytes: number, blockBytes = 100_003): AsyncGenerator<Buffer> {
  for (let offset = 0; offset < sizeBytes; offset += blockBytes)
    yield bytesAt(offset, Math.min(blockBytes, sizeBytes - offset))
}

type Lab = Awaited<ReturnType<typeof startLab>>

/** Node 1 sends and node 2 reads. */
async function startLab(wire: ReturnType<typeof createTestNetwork>, link: Partial<LinkConditions>) {
  const [one, two] = [await wire.add(1), await wire.add(2)]
  const limit = { bytesPerSecond: Number.POSITIVE_INFINITY }
  const pacer = new CopyPacer(one.clock, () => limit.bytesPerSecond)
  // The simulated TCP has a window of 256 KiB, so the latency of a link would also limit its throughput.
  const latency = { roundTripMs: 0 }
  const streamsOf = ({ clock, transport, id }: TestNetworkNode): ByteStreams =>
    new ByteStreams({
      clock,
      pacer,
      random: createSimRandom(id),
      logger: recordingLogger([]),
      transport: {
        handle: (kind, handler) => transport.handle(kind, handler),
        request: (kind, to, write, onResponse) =>
          transport.request(kind, to, write, (body) =>
            clock.setTimer(latency.roundTripMs, () => onResponse(body)),
          ),
      },
    })
  const [sender, reader] = [streamsOf(one), streamsOf(two)]
  wire.network.setLink('n1', 'n2', { tailProbability: 0, ...link })
  wire.network.setLink('n2', 'n1', { tailProbability: 0, ...link })
  wire.connect([one, two])
  await wire.wait(1_000)
  /** Checks every byte. `progress.offset` follows the read. */
  const copy = async (handle: number, options: ReadOptions = RETRY, progress = { offset: 0 }) => {
    progress.offset = options.offset ?? 0
    for await (const chunk of reader.read(one.id, handle, options)) {
      assert(chunk.equals(bytesAt(progress.offset, chunk.length)), `wrong bytes at ${progress.offset}`)
      progress.offset += chunk.length
    }
    return progress.offset
  }
  const serve = (source: StreamSource): number => sender.serve(source, IDLE_MS).handle
  const reconnect = (): void => {
    two.transport.setPeers(new Map())
    wire.connect([one, two])
  }
  const nowMs = (): number => wire.clock.monotonicMs()
  return { ...wire, one, two, limit, latency, pacer, sender, reader, serve, copy, reconnect, nowMs }
}

function labTest(title: string, link: Partial<LinkConditions>, body: (lab: Lab) => Promise<void>): void {
  test(title, () => {
    const wire = createTestNetwork(1)
    return wire.run(async () => body(await startLab(wire, link)))
  })
}

/** Runs an endless copy, and returns a function that measures its bytes per second. */
function startCopy(lab: Lab): (durationMs: number) => Promise<number> {
  const progress = { offset: 0 }
  void lab.copy(lab.serve(fileOf(2 ** 40)), RETRY, progress)
  return async (durationMs) => {
    const before = progress.offset
    await lab.wait(durationMs)
    return ((progress.offset - before) * 1_000) / durationMs
  }
}

function assertNear(actual: number, expected: number, share: number): void {
  assert(Math.abs(actual - expected) <= share * expected, `${actual} instead of ${expected}`)
}

labTest('a part of any size arrives whole, from any offset, with or without a known end', {}, async (lab) => {
  for (const size of [0, 1, 1_024, 4_096, 4_097, 3 * MIB + 1]) {
    const handle = lab.serve(fileOf(size))
    assert.equal(await lab.copy(handle), size)
    assert.equal(await lab.copy(handle, { ...RETRY, endOffset: size }), size)
    assert.equal(await lab.copy(handle, { ...RETRY, offset: size >> 1 }), size)
    assert.equal(await lab.copy(lab.serve(new GeneratedSource(() => blocksOf(size)))), size)
    await assert.rejects(lab.copy(handle, { ...RETRY, endOffset: size + 1 }), { name: 'peerProtocol' })
  }
})

labTest('streams share the copy rate with other senders, and a new rate applies at once', {}, async (lab) => {
  lab.limit.bytesPerSecond = MIB
  const rates = [startCopy(lab), startCopy(lab)]
  const total = async (durationMs: number): Promise<number> =>
    (await Promise.all(rates.map((rate) => rate(durationMs)))).reduce((sum, rate) => sum + rate)
  assertNear(await total(20_000), MIB, 0.05)
  const [shared] = await Promise.all([total(20_000), lab.pacer.take(10 * MIB, () => false)])
  assertNear(shared, MIB / 2, 0.1)
  lab.limit.bytesPerSecond = 20 * MIB
  assertNear(await total(1_000), 20 * MIB, 0.15)
  lab.limit.bytesPerSecond = MIB
  assert((await total(2_000)) <= 1.5 * MIB)
})

labTest('a stream reaches the default copy rate with round trips of 50 ms', {}, async (lab) => {
  lab.latency.roundTripMs = 50
  lab.limit.bytesPerSecond = 100 * MIB
  const rate = startCopy(lab)
  await rate(800)
  assertNear(await rate(500), 100 * MIB, 0.05)
})

for (const [streams, subject] of [
  [1, 'a stream fills'],
  [4, 'four streams fill'],
] as const)
  labTest(
    `${subject} a link of 125 kB/s, on which other messages still take less than an election timeout`,
    { bandwidthBytesPerMs: 125 },
    async (lab) => {
      lab.two.transport.handle(ECHO, (_from, _body, respond) => respond(() => {}))
      const measured = Promise.all(Array.from({ length: streams }, () => startCopy(lab)(20_000)))
      let longestMs = 0
      for (const endMs = lab.nowMs() + 20_000; lab.nowMs() < endMs; await lab.wait(20)) {
        const sentMs = lab.nowMs()
        await new Promise((resolve) => lab.one.transport.request(ECHO, lab.two.id, () => {}, resolve))
        longestMs = Math.max(longestMs, lab.nowMs() - sentMs)
      }
      const rates = await measured
      assertNear(
        rates.reduce((sum, rate) => sum + rate),
        125_000,
        0.1,
      )
      assert(Math.min(...rates) > 5_000, `a stream starves: ${rates.join()}`)
      assert(longestMs < 150, `a message took ${longestMs} ms`)
    },
  )

labTest('a stream recovers its rate under a delay that it does not cause', {}, async (lab) => {
  lab.limit.bytesPerSecond = 4 * MIB
  const rate = startCopy(lab)
  await rate(1_000)
  lab.latency.roundTripMs = 100
  await rate(8_000)
  assertNear(await rate(3_000), 4 * MIB, 0.1)
})

for (const [kind, sourceOf] of Object.entries({
  file: fileOf,
  'generated source': (size: number) => new GeneratedSource(() => blocksOf(size)),
}))
  labTest(`the copy of a ${kind} resumes after each lost connection`, {}, async (lab) => {
    lab.limit.bytesPerSecond = MIB
    const startMs = lab.nowMs()
    const copy = { isRunning: true }
    const copying = lab.copy(lab.serve(sourceOf(20 * MIB))).finally(() => (copy.isRunning = false))
    for (await lab.wait(5_000); copy.isRunning && lab.nowMs() < startMs + 25_000; await lab.wait(5_000))
      lab.reconnect()
    assert(!copy.isRunning, 'the requests of lost connections have used up the copy rate')
    assert.equal(await copying, 20 * MIB)
  })

labTest('a consumer that pauses holds at most one window, and blocks no other stream', {}, async (lab) => {
  const source = fileOf(2 ** 40)
  const chunks = lab.reader.read(lab.one.id, lab.serve(source), RETRY)
  let takenBytes = 0
  while (takenBytes < 2 * WINDOW_BYTES_MAX) takenBytes += ((await chunks.next()).value as Buffer).length
  await lab.wait(1_000)
  assert(source.readBytes - takenBytes <= WINDOW_BYTES_MAX)
  assert.equal(await lab.copy(lab.serve(fileOf(2 * MIB))), 2 * MIB)
})

labTest('a source is closed once: on release, when idle, or when its node stops', {}, async (lab) => {
  const [released, idle, touched, late] = [fileOf(1), fileOf(1), fileOf(1), fileOf(1)]
  const closes = (): number[] => [released, idle, touched, late].map((source) => source.closes)
  const handles = [lab.serve(released), lab.serve(idle)] as const
  const served = lab.sender.serve(touched, IDLE_MS)
  lab.reader.release(lab.one.id, handles[0])
  await lab.wait(IDLE_MS - 1_000)
  assert.deepEqual(closes(), [1, 0, 0, 0])
  served.touch()
  await lab.wait(2_000)
  assert.deepEqual(closes(), [1, 1, 0, 0])
  for (const handle of handles) await assert.rejects(lab.copy(handle), /has expired/)
  await lab.sender.stop()
  lab.serve(late)
  await lab.wait(2 * IDLE_MS)
  assert.deepEqual(closes(), [1, 1, 1, 1])
})

labTest('a source is neither idle nor closed during a read', {}, async (lab) => {
  const events: string[] = []
  const served = lab.sender.serve(
    {
      read: () => lab.wait(2 * IDLE_MS).then(() => (events.push('read'), bytesAt(0, 1))),
      close: async () => void events.push('close'),
    },
    IDLE_MS,
  )
  assert.equal(await lab.copy(served.handle, { ...RETRY, endOffset: 1 }), 1)
  const failing = assert.rejects(lab.copy(served.handle), /has expired/)
  await lab.wait(1_000)
  void served.close()
  await lab.sender.stop()
  assert.deepEqual(events, ['read', 'read', 'close'])
  await failing
})

labTest('a read ends at its timeouts, and at once when it is cancelled', {}, async (lab) => {
  const stalled = (): number => lab.serve({ ...fileOf(1), read: () => new Promise(() => {}) })
  await assert.rejects(lab.copy(stalled(), { ...RETRY, timeoutMs: 5_000 }), /has stopped sending/)
  const signal = new Cancellation()
  lab.clock.setTimer(1_000, () => signal.abort(new Error('no longer needed')))
  await assert.rejects(lab.copy(stalled(), { ...RETRY, signal }), /no longer needed/)
  const startMs = lab.nowMs()
  lab.network.partition([['n1'], ['n2']])
  await assert.rejects(lab.copy(lab.serve(fileOf(1))), /is unreachable/)
  assertNear(lab.nowMs() - startMs, RETRY.retryMs, 0.2)
})

labTest("a generator's error reaches every read, and never looks like the end", {}, async (lab) => {
  async function* failing(): AsyncGenerator<Buffer> {
    yield* blocksOf(2_000)
    throw storageError('backupSourceDamaged', { message: 'a corrupt table' })
  }
  const handle = lab.serve(new GeneratedSource((part) => (part === 0 ? failing() : blocksOf(20 * MIB))))
  for (const offset of [0, 2_000])
    await assert.rejects(lab.copy(handle, { ...RETRY, offset }), { name: 'backupSourceDamaged' })
  assert.equal(await lab.copy(handle, { ...RETRY, part: 1 }), 20 * MIB)
  // The source has forgotten the earlier part and the start of this one, and cannot skip ahead in the next.
  for (const options of [{ part: 0 }, { part: 1 }, { part: 2, offset: MIB }])
    await assert.rejects(lab.copy(handle, { ...RETRY, ...options }), /out of order/)
})

labTest('a generated source frees its window only once that part has ended', {}, async (lab) => {
  const source = new GeneratedSource(() => blocksOf(MIB))
  const handle = lab.serve(source)
  await lab.copy(handle, { ...RETRY, part: 1, endOffset: MIB / 2 })
  source.onReceived(1)
  assert.equal(await lab.copy(handle, { ...RETRY, part: 1 }), MIB)
  source.onReceived(0)
  assert.equal(await lab.copy(handle, { ...RETRY, part: 1 }), MIB)
  source.onReceived(1)
  await assert.rejects(lab.copy(handle, { ...RETRY, part: 1, offset: MIB - 1 }), /out of order/)
})

labTest('requests beyond the limits are refused without a read', {}, async (lab) => {
  const source = fileOf(2 ** 40)
  const handle = lab.serve(source)
  const ask = (range: ChunkRange): Promise<ByteReader | null> =>
    new Promise((resolve) => {
      const { transport } = lab.two
      transport.request(
        RequestKind.byteStream,
        lab.one.id,
        (to) => writeRequest(to, { handle, range }),
        resolve,
      )
    })
  for (const [offset, bytes] of [
    [0, 0],
    [0, CHUNK_BYTES_MAX + 1],
    [Number.MAX_SAFE_INTEGER, 1],
  ] as const) {
    assert.equal(await ask({ part: 0, offset, bytes }), null)
    await lab.wait(1_000)
  }
  assert.equal(source.readBytes, 0)
  lab.limit.bytesPerSecond = 1_000
  const flood = Array.from({ length: 1_000 }, (_, part) => ask({ part, offset: 0, bytes: 100 }))
  assert((await Promise.all(flood)).filter((body) => body !== null).length < 300)
})
