/**
 * Commands of 100,000 elements and more on three real nodes, beside a client that writes throughout. It prints the duration of
 * each command and the longest wait for a PING, which measures the event loop's stalls.
 *
 * `BUSY_CORES=N` keeps N cores busy meanwhile and uses the default election timeout.
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { Redis } from 'ioredis'
import { askStatus } from '../../../src/cli-support/fetch-status.ts'
import { DumpWriter, RdbType } from '../../../src/state/keys/dump/dump-writer.ts'
import { writeListpack } from '../../../src/state/keys/dump/listpack.ts'
import { makeId } from '../../../src/state/keys/types/stream/stream-ids.ts'
import { connectResp, type TestConnection } from '../../faults/nemesis/resp-connection.ts'
import { count, startOne } from '../counting-clients.ts'
import { readEndpointsJson } from '../holdfast-process.ts'

const BUSY_CORES = process.env['BUSY_CORES']
const COUNT = 100_000
const ENTRIES = 260_000
/** Longer than the delay before leader balancing starts. */
const SETTLE_MS = 4_000

function many(length: number, wordsOf: (at: number) => readonly string[]): string[] {
  return Array.from({ length }, (_, at) => wordsOf(at)).flat()
}

/** A list of `length` zeros as one LZF-compressed listpack: two literal bytes per entry, repeated by back references. */
function compressedList(length: number): Buffer {
  const bytes = 6 + 2 * length + 1
  const header = Buffer.alloc(6, 0xff)
  header.writeUInt32LE(bytes)
  let packed = `\x07${header.toString('latin1')}\x00\x01`
  const [longestRun, rest] = ['\xe0\xff\x01', '\x01\x00\x01']
  packed += longestRun.repeat(Math.floor((length - 1) / 132)) + rest.repeat((length - 1) % 132)
  packed += '\x00\xff'
  const wide = (value: number): string =>
    `\x80${Buffer.from(value.toString(16).padStart(8, '0'), 'hex').toString('latin1')}`
  const writer = new DumpWriter(RdbType.listListpacks)
  writer.addRaw(`\x01\x02\xc3${wide(packed.length)}${wide(bytes)}${packed}`)
  return payloadOf(writer)
}

async function startCluster(t: TestContext) {
  const flags = BUSY_CORES === undefined ? ['--election-timeout=500ms'] : []
  const first = await startOne(t, 'n1', null, 1, flags)
  const nodes = [first, await startOne(t, 'n2', first, 1, flags), await startOne(t, 'n3', first, 1, flags)]
  const endpoints = await Promise.all(nodes.map(({ data }) => readEndpointsJson(data)))
  const leadership = async (): Promise<string> => {
    const { groups } = (await askStatus({ address: endpoints[0]?.http ?? assert.fail(), who: 'n1' })).status
    return groups
      .map(({ term, leader, replicas }) => `${term} ${leader} ${replicas.map(({ role }) => role).join()}`)
      .join('; ')
  }
  let settled = ''
  while (settled !== (await leadership()) || settled.includes('learner')) {
    settled = await leadership()
    await sleep(SETTLE_MS)
  }
  const logs = (): string => nodes.map((node) => node.process.err()).join('\n')
  return { addresses: endpoints.map(({ redis }) => redis), leadership, settled, logs }
}

/**
 * Measures a command's duration and the longest PING latency during it. `send` encodes its request before it returns, so the
 * PING latency excludes this process's encoding time.
 */
async function measure(
  t: TestContext,
  pinger: TestConnection,
  what: string,
  send: () => Promise<unknown>,
): Promise<unknown> {
  const result = send()
  const startMs = performance.now()
  let [isDone, longestMs] = [false, 0]
  result
    .finally(() => {
      isDone = true
    })
    .catch(() => {})
  while (!isDone) {
    const sentMs = performance.now()
    await pinger.call('PING')
    if (!isDone) longestMs = Math.max(longestMs, performance.now() - sentMs)
    await sleep(2)
  }
  t.diagnostic(
    `${what}: ${Math.round(performance.now() - startMs)} ms, longest PING ${Math.round(longestMs)} ms`,
  )
  return result
}

test('large commands succeed, cause no election and fail no other client', async (t) => {
  const { addresses, leadership, settled, logs } = await startCluster(t)
  const [one = assert.fail(), two = assert.fail(), three = assert.fail()] = addresses
  for (let core = 0; core < Number(BUSY_CORES ?? 0); core++) {
    const spinner = new Worker('for (;;);', { eval: true })
    t.after(() => spinner.terminate())
  }
  const redis = new Redis(one.port, one.host, { maxRetriesPerRequest: 0 })
  const [writer, pinger] = [await connectResp(two), await connectResp(three)]
  t.after(() => [redis.disconnect(), writer.close(), pinger.close()])
  let isFinished = false
  const counting = count(writer, ['a', 'b'], () => isFinished)
  counting.catch(() => {
    isFinished = true
  })
  const run = (what: string, send: () => Promise<unknown>): Promise<unknown> => measure(t, pinger, what, send)
  const exec = (commands: string[][]) => async () =>
    (await redis.multi(commands).exec())?.filter(([error]) => error === null).length

  const pairs = many(COUNT, (at) => [`key:${at}`, `value:${at}`])
  assert.equal(await run('MSET', () => redis.call('MSET', pairs)), 'OK')
  assert.equal(await run('HSET', () => redis.call('HSET', ['hash', ...pairs])), COUNT)
  assert.equal(
    await run('DEL', () =>
      redis.call(
        'DEL',
        many(COUNT, (at) => [`key:${at}`]),
      ),
    ),
    COUNT,
  )
  const sets = Array.from({ length: COUNT }, (_, at) => ['set', `cache:${at}`, 'value', 'EX', '300'])
  assert.equal(await run('EXEC', exec(sets)), COUNT)
  const payload = compressedList(4_000_000)
  assert.equal(await run(`RESTORE of ${payload.length} bytes`, () => redis.restore('list', 0, payload)), 'OK')
  assert.deepEqual([await redis.llen('list'), await redis.lindex('list', 3_999_999)], [4_000_000, '0'])

  await redis.restore('stream', 0, streamPayload(ENTRIES))
  await redis.xgroup('CREATE', 'stream', 'group', '0')
  const lengthsOf = (reply: unknown): readonly number[] =>
    (reply as [string, unknown[]][]).map(([, entries]) => entries.length)
  await redis.xadd('other', '1-0', 'f', 'v')
  assert.deepEqual(lengthsOf(await redis.xread('STREAMS', 'stream', 'other', '0', '0')), [10_000, 1])
  const delivered = await run('XREADGROUP', () =>
    redis.xreadgroup('GROUP', 'group', 'consumer', 'STREAMS', 'stream', '>'),
  )
  assert.deepEqual(lengthsOf(delivered), [ENTRIES])
  assert.deepEqual(await redis.xpending('stream', 'group', 'IDLE', 3_600_000, '-', '+', 10, 'consumer'), [])
  assert.equal(
    await run('XGROUP DELCONSUMER', () => redis.xgroup('DELCONSUMER', 'stream', 'group', 'consumer')),
    ENTRIES,
  )

  isFinished = true
  assert.ok((await counting) > 0)
  assert.equal(await leadership(), settled, `leadership changed:\n${logs()}`)
})

/** The DUMP of a stream with the IDs 1-0 to `length`-0, which loads much faster than as many XADDs. */
function streamPayload(length: number): Buffer {
  const writer = new DumpWriter(RdbType.stream1)
  const blockEntries = 100
  writer.addCount(length / blockEntries)
  for (let first = 1; first <= length; first += blockEntries) {
    const entries = Array.from({ length: blockEntries }, (_, at) => [2n, BigInt(at), 0n, 'v', 4n])
    writer.addString(makeId(first, 0))
    writer.addString(writeListpack([BigInt(blockEntries), 0n, 1n, 'f', 0n, ...entries.flat()]))
  }
  for (const value of [length, length, 0, 0]) writer.addCount(value)
  return payloadOf(writer)
}

function payloadOf(writer: DumpWriter): Buffer {
  for (;;) {
    const payload = writer.finish()
    if (payload !== undefined) return Buffer.from(payload, 'latin1')
  }
}
