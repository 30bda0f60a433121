/** Compares commands that run in parts with the same commands at cluster version 3, which never splits them. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createKvClient, type KvClient, TEST_START_MS } from '../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../test/support/kv-invariants.ts'
import { createKvMachine } from '../machine.ts'
import { isError, type Reply } from '../reply.ts'

type Words = readonly string[]

const COUNT = 2_500

function many(count: number, wordsOf: (at: number) => Words): Words {
  return Array.from({ length: count }, (_, at) => wordsOf(at)).flat()
}

/**
 * Runs each command at version 3 and at the current version, and compares the replies. `inParts` also asserts that only the
 * current version split the command.
 */
function createPair() {
  const [whole, split] = [createKvClient(), createKvClient({ isCold: true })]
  whole.machineVersion = 3
  const both = (run: (client: KvClient) => Reply, what: string): Reply => {
    const expected = run(whole)
    assert.deepEqual(run(split), expected, what)
    return expected
  }
  const call = (...words: Words): Reply =>
    both((client) => client.call(...words), words.slice(0, 6).join(' '))
  const inParts = (...words: Words): Reply => {
    const reply = call(...words)
    assert.ok(split.host.pauses >= 2 && whole.host.pauses === 0, `${words[0]} ran in parts`)
    checkKeyRecords(split.host.records())
    return reply
  }
  return { split, both, call, inParts }
}

test('commands with many keys or elements give the same replies and data when they run in parts', () => {
  const { call, inParts } = createPair()
  // Names repeat, so that duplicates fall into different parts.
  const names = many(COUNT, (at) => [`n${at % 2_200}`])
  const pairs = many(COUNT, (at) => [`n${at % 2_200}`, `v${at}`])
  const removed = many(COUNT, (at) => [`n${(at * 2) % 3_000}`])
  assert.equal(inParts('msetnx', ...pairs), 1)
  assert.equal(inParts('msetnx', ...many(COUNT, (at) => [`n${4_000 - at}`, ''])), 0)
  inParts('del', ...removed)
  call('mget', ...names)
  inParts('mset', ...pairs)
  inParts('hset', 'h', ...pairs)
  inParts('hdel', 'h', ...removed)
  inParts('sadd', 's', ...names)
  inParts('srem', 's', ...removed)
  inParts('zadd', 'z', 'gt', 'ch', ...many(COUNT * 2, (at) => [String(at % 77), `n${at % 4_400}`]))
  inParts('zrem', 'z', ...removed)
  inParts('zremrangebyscore', 'z', '10', '50')
  inParts('lpush', 'l', ...names)
  inParts('rpushx', 'l', ...names)
  inParts('lpushx', 'absent', ...names)
  inParts('pfadd', 'p', ...names)
  for (const read of [
    'hgetall h',
    'smembers s',
    'zrange z 0 -1 withscores',
    'lrange l 0 -1',
    'pfcount p',
    'dbsize',
  ])
    call(...read.split(' '))
})

test('an error in a late part changes nothing, also inside a transaction', () => {
  const { split, both, call } = createPair()
  const bad = ['zadd', 'z', ...many(COUNT, (at) => [at === COUNT - 1 ? 'x' : '1', `m${at}`])]
  assert.ok(isError(call(...bad)))
  assert.deepEqual(split.host.records(), [])
  both((client) => client.transact([['set', 'a', '1'], bad, ['exists', 'z', 'a']]), 'EXEC')
  assert.equal(call('dbsize'), 1)
})

test('a retry of a command that ran in parts gets the reply stored in its session', () => {
  const client = createKvClient({ isCold: true })
  const tag = { id: 'x'.repeat(16), startedMs: TEST_START_MS, sequence: 1, lowestUnacknowledged: 1 }
  const push = ['rpush', 'l', ...many(COUNT, () => ['a'])]
  assert.deepEqual(
    [client.log(push, tag), client.log(push, tag), client.call('llen', 'l')],
    [COUNT, COUNT, COUNT],
  )
})

test('a command that runs in parts emits each keyspace notification once', () => {
  const context = { timeMs: 1, seed: 1, machineVersion: 4, scope: '', wantsEvents: true }
  const args = ['sadd', 's', ...many(COUNT, (at) => [`m${at}`])]
  const view = { get: () => null, range: () => undefined }
  const outcome = createKvMachine().execute(view, { kind: 'client', args, session: null }, context)
  assert.ok(outcome.kind === 'done')
  assert.deepEqual(
    outcome.events?.map((event) => event.kind === 'key' && event.name),
    ['new', 'sadd'],
  )
})

test('consumer groups deliver, redeliver and drop the same entries when commands run in parts', () => {
  const { both, call, inParts } = createPair()
  for (const key of ['a', 'b']) {
    const entries = Array.from({ length: 3 * COUNT }, (_, at) => [
      'xadd',
      key,
      `${at + 1}-0`,
      'f',
      String(at),
    ])
    both((client) => client.transact([...entries, ['xgroup|create', 'create', key, 'g', '0']]), 'fill')
  }
  // The first entries alternate between two consumers, and the rest belong to one.
  for (let turn = 0; turn < 40; turn++)
    call('xreadgroup', 'group', 'g', `c${turn % 2}`, 'count', '30', 'streams', 'a', '>')
  inParts('xreadgroup', 'group', 'g', 'c0', 'count', '1500', 'streams', 'a', 'b', '>', '>')
  inParts('xreadgroup', 'group', 'g', 'c0', 'streams', 'a', '>')
  inParts('xdel', 'a', ...many(1_500, (at) => [`${at * 3}-0`]))
  inParts('xreadgroup', 'group', 'g', 'c0', 'streams', 'b', 'a', '1400', '0')
  inParts('xack', 'b', 'g', ...many(1_200, (at) => [`${at}-0`]))
  assert.ok(isError(call('xreadgroup', 'group', 'g', 'c2', 'streams', 'b', 'absent', '>', '>')))
  assert.equal(inParts('xgroup|delconsumer', 'delconsumer', 'a', 'g', 'c0'), 3 * COUNT - 600)
  for (const key of ['a', 'b']) call('xinfo|stream', 'stream', key, 'full', 'count', '0')
})

test('RESTORE stores the same value when it runs in parts, for every type', () => {
  const { both, call, inParts } = createPair()
  const size = 9_000
  call('rpush', 'list', ...many(size, (at) => [`e${at}`]))
  call('hset', 'hash', ...many(size, (at) => [`f${at}`, `v${at}`]))
  call('sadd', 'set', ...many(size, (at) => [`m${at}`]))
  call('zadd', 'zset', ...many(size, (at) => [String(at % 100), `m${at}`]))
  call('set', 'string', 'x'.repeat(size))
  both(
    (client) => client.transact(Array.from({ length: size }, () => ['xadd', 'stream', '*', 'f', 'v'])),
    'fill',
  )
  call('xgroup|create', 'create', 'stream', 'g', '0')
  call('xreadgroup', 'group', 'g', 'c', 'count', '2500', 'streams', 'stream', '>')
  for (const key of ['list', 'hash', 'set', 'zset', 'string', 'stream']) {
    const payload = call('dump', key) as string
    inParts('restore', 'copy', '5000', payload, 'replace')
    assert.deepEqual([call('dump', 'copy'), call('pttl', 'copy')], [payload, 5_000], key)
    assert.ok(isError(call('restore', 'copy', '0', payload)))
    assert.ok(isError(call('restore', 'other', '0', `${payload.slice(0, -1)}?`)))
    inParts('restore', 'copy', '1', payload, 'replace', 'absttl')
    assert.equal(call('exists', 'copy', 'other'), 0)
  }
})

test('a transaction does not start over after a cache miss', () => {
  const readsOf = (count: number): number => {
    const client = createKvClient({ isCold: true, readsPerRound: 4 })
    client.transact(Array.from({ length: count }, (_, at) => ['incr', `k${at}`]))
    assert.equal(client.call('dbsize'), count)
    assert.ok(client.host.pauses >= count)
    return client.host.reads
  }
  const [short, long] = [readsOf(2_000), readsOf(4_000)]
  assert.ok(long < 2.2 * short, `${short} and ${long} reads`)
})
