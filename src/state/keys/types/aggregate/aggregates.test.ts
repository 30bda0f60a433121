/** Tests the properties of every aggregate type: cost, copying, replay, limits and the required cluster version. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  createKvClient,
  type KvClient,
  showReply,
  TEST_START_MS,
} from '../../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../../test/support/kv-invariants.ts'
import { kvCommands } from '../../command-table.ts'
import { RecordReplay } from '../../replay/replay-records.ts'
import type { Reply } from '../../reply.ts'
import { ELEMENTS_MAX } from './limits.ts'

type Words = readonly string[]
type Kind = {
  readonly fill: (names: Words) => readonly Words[]
  /** Commands without their key. */
  readonly readAll: Words
  readonly readOne: readonly Words[]
}

const LARGE = 2_100
const KINDS: Readonly<Record<string, Kind>> = {
  list: {
    fill: (names) => [['rpush', 'k', ...names]],
    readAll: ['lrange', '0', '-1'],
    readOne: [['lindex', '1234'], ['lrange', '-2', '-1'], ['llen']],
  },
  hash: {
    fill: (names) => [['hset', 'k', ...names.flatMap((name) => [name, 'v'])]],
    readAll: ['hgetall'],
    readOne: [
      ['hget', 'm7'],
      ['hrandfield', '2'],
      ['hscan', '0'],
    ],
  },
  set: {
    fill: (names) => [['sadd', 'k', ...names]],
    readAll: ['smembers'],
    readOne: [['sismember', 'm7'], ['srandmember'], ['srandmember', '-3'], ['sscan', '0']],
  },
  zset: {
    fill: (names) => [['zadd', 'k', ...names.flatMap((name, at) => [String(at / 3), name])]],
    readAll: ['zrange', '0', '-1', 'withscores'],
    readOne: [['zscore', 'm7'], ['zrank', 'm1234'], ['zrevrange', '0', '1'], ['zrandmember'], ['zscan', '0']],
  },
  stream: {
    fill: (names) => [
      ...names.map((name) => ['xadd', 'k', '1-*', 'f', name]),
      ['xgroup|create', 'create', 'k', 'g', '0'],
      ['xreadgroup', 'group', 'g', 'c', 'count', '200', 'streams', 'k', '>'],
    ],
    readAll: ['xrange', '-', '+'],
    readOne: [
      ['xrange', '1-1234', '1-1234'],
      ['xrevrange', '+', '-', 'count', '1'],
      ['xpending', 'g'],
    ],
  },
}

function names(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `m${at}`)
}

function filled({ fill }: Kind, count: number, readBytesMax?: number): KvClient {
  const client = createKvClient(readBytesMax === undefined ? {} : { readBytesMax })
  for (const args of fill(names(count))) client.call(...args)
  return client
}

function on(client: KvClient, key: string, [name, ...rest]: Words): Reply {
  return client.call(name as string, key, ...rest)
}

function logged(client: KvClient, args: Words, machineVersion = 3) {
  const context = { timeMs: TEST_START_MS, seed: 1, machineVersion, scope: '', wantsEvents: true }
  return client.host.execute({ kind: 'client', args, session: null }, context)
}

function dataRecords(client: KvClient): number {
  return client.host.records().filter(({ key }) => !key.startsWith('\0')).length
}

for (const [type, kind] of Object.entries(KINDS)) {
  describe(type, () => {
    test('a small aggregate is one record', () => {
      const client = filled(kind, 20)
      assert.equal(dataRecords(client), 1)
      assert.equal(showReply(client.call('type', 'k')), type)
    })

    test('reading one member loads few bytes, and DEL writes only a few records', () => {
      const client = filled(kind, LARGE, type === 'stream' ? 32_000 : 8_000)
      for (const [name, ...rest] of kind.readOne)
        assert.doesNotMatch(showReply(client.log([name as string, 'k', ...rest])), /error|nil/, String(name))
      assert.match(showReply(client.log([kind.readAll[0] as string, 'k', ...kind.readAll.slice(1)])), /8008/)
      assert(Number(client.call('memory|usage', 'usage', 'k')) > LARGE * 3)
      assert(logged(client, ['del', 'k']).writes.length <= 4)
      while (client.maintain({ kind: 'collectGarbage', limit: 20_000 }) !== 0);
      assert.equal(dataRecords(client), 0)
    })

    for (const count of [3, LARGE]) {
      test(`COPY, RENAME, RESTORE and backup replay keep ${count} members and the expiry`, () => {
        const client = filled(kind, count)
        const expected = on(client, 'k', kind.readAll)
        const dump = client.call('dump', 'k') as string
        client.call('pexpire', 'k', '5000')
        client.call('copy', 'k', 'copy')
        client.call('restore', 'restored', '5000', dump)
        const replay = new RecordReplay('old:', null)
        const commands = [
          ...client.host.records().flatMap((record) => replay.commandsFor(record)),
          ...replay.finish(),
        ]
        for (const [name, ...rest] of commands) {
          const row = name === 'XGROUP' ? `xgroup|${rest[0]}` : (name as string)
          assert.doesNotMatch(showReply(client.call(row.toLowerCase(), ...rest)), /error/)
        }
        client.call('rename', 'k', 'renamed')
        for (const key of ['copy', 'restored', 'old:k', 'renamed']) {
          assert.deepEqual(on(client, key, kind.readAll), expected, key)
          assert.equal(client.call('pttl', key), 5_000)
          assert.equal((client.call('dump', key) as string).length, dump.length)
        }
        checkKeyRecords(client.host.records())
      })
    }
  })
}

test('trimming a long list reads only its ends, and a copy inherits its uncollected garbage pages', () => {
  const client = filled(KINDS.list as Kind, 50_000)
  assert(logged(client, ['ltrim', 'k', '25000', '25999']).writes.length < 100)
  client.call('copy', 'k', 'copy')
  checkKeyRecords(client.host.records())
  while (client.maintain({ kind: 'collectGarbage', limit: 20_000 }) !== 0);
  checkKeyRecords(client.host.records())
  assert(dataRecords(client) < 50)
  assert.deepEqual(client.call('lrange', 'copy', '0', '-1'), names(26_000).slice(25_000))
})

test('a logged command over the element limit is refused, but a standalone read succeeds', () => {
  const client = filled(KINDS.list as Kind, 0)
  client.log(['rpush', 'k', ...Array.from({ length: ELEMENTS_MAX + 1 }, () => '')])
  assert.match(showReply(client.transact([['lrange', 'k', '0', '-1']])), /more than 250000 elements/)
  assert.match(showReply(client.call('lrem', 'k', '0', '')), /more than 250000 elements/)
  assert.equal((client.call('lrange', 'k', '0', '-1') as Words).length, ELEMENTS_MAX + 1)
})

test('SPOP empties a large set and returns each member once', () => {
  const client = filled(KINDS.set as Kind, 600)
  const popped = Array.from({ length: 13 }, () => client.call('spop', 'k', '50') as { members: Words })
  assert.deepEqual(popped.flatMap(({ members }) => members).sort(), names(600).sort())
  assert.equal(dataRecords(client), 0)
})

test('approximate trimming removes whole blocks and never more entries than requested', () => {
  const client = filled(KINDS.stream as Kind, 450)
  assert.equal(client.call('xtrim', 'k', 'maxlen', '~', '351'), 0)
  assert.equal(client.call('xtrim', 'k', 'maxlen', '~', '10', 'limit', '150'), 100)
  assert.equal(client.call('xtrim', 'k', 'minid', '~', '1-399'), 200)
})

test('below cluster version 3, hashes keep the old stored format and RESTORE rejects the new types', () => {
  const client = createKvClient()
  const version = '\0\0\0\0\0\0\0\x01'
  const { writes } = logged(client, ['hset', 'h', 'z', '1', 'a', '2'], 2)
  assert.equal(writes.find(({ key }) => key.startsWith('d'))?.value, `\x42${version}\0\0\0\x02${version}`)
  assert.deepEqual(
    writes.filter(({ key }) => key.startsWith('m')).map(({ value }) => value),
    ['\x001', '\x002'],
  )
  client.call('hset', 'h', 'm', '3')
  assert.deepEqual(client.call('hkeys', 'h'), ['a', 'm', 'z'])
  const list = filled(KINDS.list as Kind, 1).call('dump', 'k') as string
  assert.equal(showReply(logged(client, ['restore', 'l', '0', list], 2).reply), '(error) ERR Bad data format')
})

test('removals from lists, sets, sorted sets and streams work on a full disk', () => {
  const rows = [...kvCommands.values()].filter(({ info }) =>
    /^(list|set|sorted-set|stream)$/.test(info.docs.group),
  )
  assert.equal(rows.length, 95)
  const removals = rows.filter(({ info }) => /pop(min|max)?$|rem|trim|del|destroy|xack/.test(info.name))
  assert.deepEqual(
    removals.filter(({ info }) => info.flags.includes('denyoom')),
    [],
  )
})
