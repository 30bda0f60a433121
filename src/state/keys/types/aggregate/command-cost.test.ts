/** Bounds on the fetches, work and reply size of aggregate commands with many keys or repetitions. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createKvClient, type KvClient, showReply } from '../../../../../test/support/kv-client.ts'
import { checkKeyRecords } from '../../../../../test/support/kv-invariants.ts'

type Words = readonly string[]

/** A value large enough to fill a page. */
const LARGE = 'x'.repeat(2_100)
const FETCHES_MAX = 12

function numbered(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}${at}`)
}

function repeated<Item>(item: Item, count: number): Item[] {
  return Array.from({ length: count }, () => item)
}

function assertFewFetches({ host }: KvClient, what: string): void {
  assert(host.rounds <= FETCHES_MAX, `${what} took ${host.rounds} fetches`)
}

test('a transaction of many pops reads ahead', () => {
  const client = createKvClient({ isCold: true })
  const elements = numbered(LARGE, 500)
  client.call('rpush', 'k', ...elements)
  assert.deepEqual(client.transact(repeated(['lpop', 'k'], 200)), elements.slice(0, 200))
  assertFewFetches(client, 'LPOP')
  assert.deepEqual(client.transact(repeated(['rpop', 'k'], 200)), elements.slice(300).reverse())
  assertFewFetches(client, 'RPOP')
})

test('commands on many cold keys fetch them together', () => {
  const client = createKvClient({ isCold: true })
  const [sets, sorted, streams] = [numbered('set', 30), numbered('sorted', 30), numbered('stream', 30)]
  const members = numbered(LARGE, 3)
  for (const key of sets) client.call('sadd', key, ...members)
  for (const key of sorted) client.call('zadd', key, ...members.flatMap((member) => ['1', member]))
  for (const key of streams) {
    for (const member of members) client.call('xadd', key, '1-*', 'f', member)
    client.call('xgroup|create', 'create', key, 'g', '0')
  }
  const expectations: readonly (readonly [Words, number])[] = [
    [['sinterstore', 'out', ...sets], 3],
    [['sunionstore', 'out', ...sets], 3],
    [['sunionstore', 'out', ...sets, ...sets], 3],
    [['sdiffstore', 'out', ...sets], 0],
    [['zinterstore', 'out', '30', ...sorted], 3],
    [['zunionstore', 'out', '30', ...sorted], 3],
    [['zdiffstore', 'out', '30', ...sorted], 0],
    [['sort', 'set0', 'alpha', ...sets.flatMap((key) => ['get', `${key}*`])], 90],
    [['xread', 'streams', ...streams, ...repeated('0', 30)], 30],
    [
      ['xreadgroup', 'group', 'g', 'c', 'count', '1', 'streams', ...streams, 'stream0', ...repeated('>', 31)],
      31,
    ],
  ]
  for (const [args, size] of expectations) {
    const reply = client.call(...args) as number | Words | { entries: Words }
    const found = typeof reply === 'number' ? reply : 'length' in reply ? reply.length : reply.entries.length
    assert.equal(found, size, String(args[0]))
    assertFewFetches(client, args[0] as string)
  }
  checkKeyRecords(client.host.records())
})

test('repeated keys or elements cannot make the work or the reply exceed their limits', () => {
  const client = createKvClient()
  const value = 'x'.repeat(500_000)
  client.call('sadd', 'many', ...numbered('m', 1_001))
  client.call('sadd', 'set', value)
  client.call('zadd', 'sorted', '1', value)
  client.call('hset', 'hash', 'f', value)
  client.call('rpush', 'list', ...repeated('string', 600))
  client.call('set', 'string', value)
  client.call('xadd', 'stream', '1-0', 'f', value)
  client.call('xgroup|create', 'create', 'stream', 'g', '0')
  const before = client.host.records()
  const refusals: readonly (readonly [Words, RegExp])[] = [
    [['sdiff', ...repeated('many', 1_001)], /look up more than 1000000/],
    [['zinter', '1001', ...repeated('many', 1_001)], /look up more than 1000000/],
    [['srandmember', 'set', '-600'], /reply would exceed/],
    [['zrandmember', 'sorted', '-600'], /reply would exceed/],
    [['hrandfield', 'hash', '-600', 'withvalues'], /reply would exceed/],
    [['sort', 'list', 'by', 'none', 'get', '*', 'store', 'out'], /reply would exceed/],
    [['xclaim', 'stream', 'g', 'c', '0', ...repeated('1-0', 600), 'force'], /reply would exceed/],
    [['xread', 'streams', ...repeated('stream', 102), ...repeated('0', 102)], /repeat stream keys/],
  ]
  for (const [args, expected] of refusals)
    assert.match(showReply(client.call(...args)), expected, String(args[0]))
  assert.deepEqual(client.host.records(), before)
})

test('SORT with a constant BY pattern reads only the LIMIT range', () => {
  const client = createKvClient({ readBytesMax: 20_000 })
  const elements = numbered(LARGE, 100)
  client.call('rpush', 'k', ...elements)
  assert.deepEqual(client.call('sort', 'k', 'by', 'none', 'desc', 'limit', '1', '2'), [
    elements[98],
    elements[97],
  ])
})

test('one garbage collection step covers the trimmed pages of many lists', () => {
  const client = createKvClient()
  for (const key of numbered('list', 200)) {
    client.call('rpush', key, ...numbered(LARGE, 4))
    client.call('ltrim', key, '1', '-1')
  }
  client.maintain({ kind: 'collectGarbage', limit: 2_000 })
  assert.equal(client.maintain({ kind: 'collectGarbage', limit: 2_000 }), 0)
  checkKeyRecords(client.host.records())
})
