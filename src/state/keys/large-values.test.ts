/** The read limit gives the same results whether records are cached or fetched incrementally. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { createKvClient, type KvClient } from '../../../test/support/kv-client.ts'
import { MEMORY_LIMIT_EXCEEDED } from './command-limits.ts'
import { TOO_MUCH_READ } from './errors.ts'
import type { Reply } from './reply.ts'

/** Scaled down, so that 60 kB stands for a value of 60 MB. */
const LIMITS = { maxValueBytes: 64_000, readBytesMax: 256_000, batchBytesMax: 32_000 }

function fill(
  client: KvClient,
  count: number,
  bytes: number,
  ...options: readonly string[]
): readonly string[] {
  const value = 'x'.repeat(bytes)
  const keys = Array.from({ length: count }, (_, at) => `key:${at}`)
  for (const key of keys) client.call('set', key, value, ...options)
  return keys
}

/** Runs maintenance until no work remains. Returns the number of calls that found work. */
function repeat(client: KvClient, kind: 'expireDue' | 'collectGarbage'): number {
  for (let calls = 0; ; calls++) if (client.maintain({ kind, limit: 200 }) === 0) return calls
}

/** The results of a full cursor scan, and the size of its largest page. */
function scanAll(client: KvClient, ...words: readonly string[]): { found: Reply[]; most: number } {
  const found: Reply[] = []
  let [cursor, most] = ['0', 0]
  do {
    const reply = client.call(...words.map((word) => (word === 'CURSOR' ? cursor : word)))
    const [next, page] = reply as [string, readonly Reply[]]
    most = Math.max(most, page.length)
    found.push(...page)
    cursor = next
  } while (cursor !== '0')
  return { found, most }
}

for (const options of [LIMITS, { ...LIMITS, isCold: true, readsPerRound: 2 }]) {
  describe('isCold' in options ? 'a few reads at a time' : 'all in memory', () => {
    test('a write over the read limit changes nothing, while a query reads incrementally', () => {
      const client = createKvClient(options)
      const keys = fill(client, 5, 60_000)
      const before = client.host.records().length
      assert.deepEqual(client.call('del', ...keys), TOO_MUCH_READ)
      const deletions = keys.map((key) => ['del', key])
      assert.deepEqual(client.transact(deletions), TOO_MUCH_READ)
      assert.deepEqual(client.transact([['set', 'a', 'b'], ...deletions]), TOO_MUCH_READ)
      assert.equal(client.host.records().length, before)
      assert.equal(client.call('exists', ...keys), 5)
      assert.deepEqual(
        (client.call('mget', ...keys) as readonly string[]).map(({ length }) => length),
        keys.map(() => 60_000),
      )
      assert.equal(client.call('del', ...keys.slice(1)), 4)
      assert.deepEqual(
        client.transact([
          ['set', 'a', 'b'],
          ['del', keys[0] as string],
        ]),
        [{ kind: 'status', text: 'OK' }, 1],
      )
    })

    test('a write over the memory limit of its entry changes nothing, and one key can always be deleted', () => {
      const client = createKvClient(options)
      const keys = fill(client, 4, 60_000)
      for (let at = 0; at < 8; at++) client.call('rpush', 'list', 'x'.repeat(10_000))
      const before = client.host.records()
      // 125,000 bytes may be read, and 50,000 written.
      client.memoryBytesMax = 250_000
      for (const args of [
        ['del', ...keys.slice(1)],
        ['del', ...keys, ...Array.from({ length: 1_000 }, (_, at) => String(at))],
        ['copy', 'key:0', 'copy'],
        ['getdel', 'key:0'],
        ['lpop', 'list', '3'],
        ['setrange', 'new', '50000', 'x'],
        ['setbit', 'new', '400000', '1'],
        ['bitfield', 'new', 'set', 'u8', '400000', '1'],
        ['restore', 'new', '0', client.call('dump', 'key:0') as string],
      ]) {
        assert.equal(client.call(...args), MEMORY_LIMIT_EXCEEDED, String(args[0]))
        assert.equal(client.transact([['set', 'a', 'b'], args]), MEMORY_LIMIT_EXCEEDED, String(args[0]))
      }
      assert.equal(client.transact(keys.map((key) => ['del', key])), MEMORY_LIMIT_EXCEEDED)
      assert.equal(
        client.transact(keys.map((key) => ['setrange', `new:${key}`, '13000', 'x'])),
        MEMORY_LIMIT_EXCEEDED,
      )
      assert.deepEqual(client.host.records(), before)
      assert.equal(client.call('setrange', 'new', '49000', 'x'), 49_001)
      assert.equal(client.call('del', 'key:0', 'key:1'), 2)
      client.memoryBytesMax = 5_000
      assert.equal(client.call('del', 'key:2'), 1)
    })

    test('a hash of large fields can be deleted, and read in a transaction up to the read limit', () => {
      const client = createKvClient(options)
      for (let at = 0; at < 30; at++) client.call('hset', 'h', `f${at}`, 'x'.repeat(10_000))
      assert.deepEqual(client.transact([['hgetall', 'h']]), TOO_MUCH_READ)
      const shortened = [
        ['hdel', 'h', 'f0'],
        ['hgetall', 'h'],
      ]
      assert.deepEqual(client.transact(shortened), TOO_MUCH_READ)
      assert.equal((client.call('hvals', 'h') as readonly Reply[]).length, 30)
      assert.equal(client.call('memory|usage', 'usage', 'h') !== null, true)
      assert.equal(client.call('del', 'h'), 1)
      const calls = repeat(client, 'collectGarbage')
      assert(calls >= 7 && calls <= 10, `${calls} calls`)
      // Only the key counter and the revision counter remain.
      assert.equal(client.host.records().length, 2)
    })

    test('values that expire together are deleted in batches, and the reply reports that more remain', () => {
      const client = createKvClient(options)
      fill(client, 40, 5_000, 'PX', '100')
      client.timeMs += 100
      assert.equal(client.maintain({ kind: 'expireDue', limit: 200 }), 200)
      assert.equal(client.host.records().length, 3 + 2 * 33)
      assert.equal(repeat(client, 'expireDue'), 5)
      assert.equal(client.call('dbsize'), 0)
    })

    test('SCAN and HSCAN return large values a few at a time, each exactly once', () => {
      const client = createKvClient(options)
      const keys = new Set([...fill(client, 12, 15_000), ...fill(client, 2, 64_000), 'small'])
      client.call('set', 'small', 'x')
      const { found, most } = scanAll(client, 'scan', 'CURSOR', 'count', '100')
      assert.deepEqual([new Set(found), found.length], [keys, keys.size])
      assert(most <= 6, `${most} at a time`)
      for (let at = 0; at < 9; at++) client.call('hset', 'h', `f${at}`, 'x'.repeat(64_000))
      assert.equal(scanAll(client, 'hscan', 'h', 'CURSOR', 'novalues').found.length, 9)
      assert(keys.has(client.call('randomkey') as string))
    })

    test('SCAN in a transaction sees the writes of earlier commands, also among large values', () => {
      const client = createKvClient(options)
      const keys = fill(client, 12, 15_000)
      const gone = scanAll(client, 'scan', 'CURSOR').found[1] as string
      const [, first, second] = client.transact([
        ['del', gone],
        ['scan', '0', 'count', '2'],
        ['scan', '0', 'count', '100'],
      ]) as readonly [Reply, [string, readonly Reply[]], [string, readonly Reply[]]]
      for (const [, page] of [first, second]) assert(page.length > 0 && !page.includes(gone))
      assert.equal(keys.length, 12)
    })
  })
}
