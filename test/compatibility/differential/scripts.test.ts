/** Scripts, functions, bitmaps and HyperLogLogs on redis-server 7.2 and on a real node. */
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { createSimRandom, type SimRandom } from '../../../sim/world/random.ts'
import { type RunningNodes, startNodes } from './node-endpoint.ts'
import { bitmapGenerators, hyperLogLogGenerators } from './random-bits.ts'
import type { Call } from './random-commands.ts'
import { type RunningServer, redisServerMissing, startRedisServer } from './redis-server.ts'
import { connectRespClient, type RespClient } from './resp-client.ts'
import type { WireReply } from './resp-reply.ts'
import { SCRIPT_CASES } from './script-cases.ts'

/**
 * The number of pipelines per protocol version, each of 50 calls. For a longer run: SCRIPT_PIPELINES=2000 node --test
 * test/compatibility/differential/scripts.test.ts
 */
const PIPELINES = Number(process.env['SCRIPT_PIPELINES'] ?? 40)
const RESET: readonly Call[] = [['flushall'], ['script', 'flush'], ['function', 'flush']]
const FORWARD = 'return redis.pcall(unpack(ARGV))'
const FORWARD_RESP3 = `redis.setresp(3) ${FORWARD}`
const LIBRARY =
  "#!lua name=forward\nredis.register_function('forward', function(_, args) return redis.pcall(unpack(args)) end)"

const key = (random: SimRandom): string => `key:${random.below(5)}`
const GENERATORS = Object.entries({
  ...bitmapGenerators(key),
  ...hyperLogLogGenerators(),
  set: (random: SimRandom) => [key(random), random.pick(['', '7', '\xff\xff\xff', '\0\0\x01', 'some text'])],
  get: (random: SimRandom) => [key(random)],
  incr: (random: SimRandom) => [key(random)],
  hset: (random: SimRandom) => [`key:${random.below(2)}`, 'f', 'v'],
  hgetall: (random: SimRandom) => [key(random)],
  del: (random: SimRandom) => [key(random), `hll:${random.below(5)}`],
})

/** A command, sent directly or through a script or function. */
function randomCall(random: SimRandom): Call {
  const [name, make] = random.pick(GENERATORS)
  const through = random.pick([
    [],
    [],
    ['eval', FORWARD, '0'],
    ['eval', FORWARD_RESP3, '0'],
    ['fcall', 'forward', '0'],
  ])
  return [...through, name, ...make(random)]
}

describe('the same replies as redis-server', { skip: redisServerMissing() ?? false }, () => {
  let reference: RunningServer
  let ours: RunningNodes
  let clients: readonly [RespClient, RespClient]
  before(async () => {
    ;[reference, ours] = await Promise.all([startRedisServer(), startNodes(1)])
    clients = await Promise.all([
      connectRespClient(reference.endpoint),
      connectRespClient(ours.endpoints[0] ?? assert.fail()),
    ])
  })
  after(async () => {
    for (const client of clients) client.close()
    await Promise.all([reference.stop(), ours.stop()])
  })

  async function compare(calls: readonly Call[]): Promise<void> {
    const [expected = [], found = []] = await Promise.all(clients.map((client) => client.pipeline(calls)))
    const differences = calls.flatMap((call, at) =>
      isDeepStrictEqual(found[at], expected[at]) || call[0] === 'hello'
        ? []
        : [[call.slice(0, 30), expected[at], found[at]].map((part) => JSON.stringify(part)).join('\n  ')],
    )
    assert.ok(differences.length === 0, `call, Redis, Holdfast:\n${differences.join('\n')}`)
  }

  for (const protocol of ['2', '3']) {
    for (const [name, calls] of Object.entries(SCRIPT_CASES))
      test(`${name}, RESP${protocol}`, () => compare([['hello', protocol], ...RESET, ...calls]))

    test(`random calls, alone and in MULTI, RESP${protocol}`, async () => {
      const random = createSimRandom(Number(protocol))
      await compare([['hello', protocol], ...RESET, ['function', 'load', LIBRARY]])
      for (let round = 0; round < PIPELINES; round++) {
        const calls = Array.from({ length: 50 }, () => randomCall(random))
        await compare(round % 4 === 0 ? [['multi'], ...calls, ['exec']] : calls)
      }
    })
  }

  const textOf = (reply: WireReply): string =>
    ('text' in reply ? reply.text : null) ?? assert.fail('not a string')

  test('each server reads the HyperLogLogs and function dumps of the other', async () => {
    for (const [from, to] of [clients, clients.toReversed()] as (typeof clients)[]) {
      await compare(RESET)
      for (const count of [0, 100, 20_000]) {
        await from.call('pfadd', 'h', ...Array.from({ length: count }, (_, at) => `element ${at}`))
        await to.call('set', 'h', textOf(await from.call('get', 'h')))
        await compare([
          ['pfcount', 'h'],
          ['pfadd', 'h', 'one more'],
          ['pfcount', 'h'],
          ['strlen', 'h'],
        ])
      }
      await from.call('function', 'load', `${LIBRARY}\n-- ${'compressible '.repeat(20)}`)
      await to.call('function', 'restore', textOf(await from.call('function', 'dump')))
      await compare([
        ['function', 'list', 'withcode'],
        ['fcall', 'forward', '0', 'ping'],
      ])
    }
  })

  test("hash field expiry and geospatial commands in a script see the script's own writes", async () => {
    const script = `redis.call('hsetex', 'fields', 'EX', 100, 'FIELDS', 2, 'a', 1, 'b', 2)
      redis.call('hpexpire', 'fields', 0, 'FIELDS', 1, 'b')
      redis.call('geoadd', 'places', 13.4, 52.5, 'near', 14.4, 52.5, 'far')
      local found = redis.call('geosearch', 'places', 'FROMLONLAT', 13.4, 52.5, 'BYRADIUS', 1, 'km')
      return table.concat(redis.call('httl', 'fields', 'FIELDS', 2, 'a', 'b'), ' ') .. ' ' .. table.concat(found, ' ')`
    assert.equal(textOf(await clients[1].call('eval', script, '0')), '100 -2 near')
  })

  test('invalid HyperLogLogs', () => {
    const corrupt = `HYLL\x01${'\0'.repeat(10)}\x80\x7f`
    const uses = (name: string): Call[] => [
      ['pfcount', name],
      // Skip PFADD on the corrupt value: Redis decodes only the start of a sparse value, so it can miss the corruption.
      ['pfadd', name === 'bad' ? 'good' : name, 'a'],
      ['pfmerge', 'new', name],
    ]
    return compare([
      ...RESET,
      ['mset', 'text', 'x', 'bad', corrupt],
      ['hset', 'h', 'f', 'v'],
      ...['text', 'bad', 'h'].flatMap(uses),
    ])
  })
})
