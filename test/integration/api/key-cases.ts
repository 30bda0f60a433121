/** Keys: replies, errors, order and bursts. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

const range = (length: number): number[] => Array.from({ length }, (_, at) => at)

export const KEY_CASES: Cases = {
  async 'keys hold text, bytes and 64-bit integers'({ keys }) {
    const binary = Uint8Array.of(0xff, 0, 13, 10, 0xc8)
    assert.equal(await keys.set('k:schlüssel', '値'), true)
    assert.equal(await keys.get('k:schlüssel'), '値')
    assert.equal(await keys.set('k:schlüssel', 'other', { onlyIf: 'absent' }), false)
    await keys.set(binary, binary)
    assert.deepEqual([...((await keys.getBytes(binary)) ?? [])], [...binary])
    assert.equal(await keys.command('INCRBY', 'k:wide', 2n ** 62n), 2n ** 62n)
    assert.equal(await keys.increment('k:negative', -5), -5)
    assert.deepEqual([await keys.delete('k:wide'), await keys.get('k:wide')], [1, null])
    const large = 'é'.repeat(1_500_000)
    await keys.set('k:large', large)
    assert((await keys.get('k:large')) === large)
  },

  async 'command() replies in the shape of RESP2, alone and in a transaction'({ keys }) {
    const commands = [
      ['ZADD', '{k}z', 1.5, 'a', 2, 'b'],
      ['ZRANGE', '{k}z', 0, -1, 'WITHSCORES'],
      ['XADD', '{k}s', '1-1', 'f', 'v'],
      ['XREAD', 'STREAMS', '{k}s', 0],
      ['XGROUP', 'CREATE', '{k}s', 'g', 0],
      ['TYPE', '{k}z'],
      ['LPOP', '{k}none', 2],
      ['DEL', '{k}z', '{k}s'],
    ] as const
    const expected = [
      2,
      ['a', '1.5', 'b', '2'],
      '1-1',
      [['{k}s', [['1-1', ['f', 'v']]]]],
      'OK',
      'zset',
      null,
      2,
    ]
    assert.deepEqual(
      await Promise.all(commands.map(([name, ...args]) => keys.command(name, ...args))),
      expected,
    )
    assert.deepEqual(await keys.transaction(commands), expected)
    assert.equal(await keys.command('EVAL', 'return redis.call("INCR", KEYS[1])', 1, 'k:script'), 1)
  },

  async 'an invalid command rejects with its code and leaves the handle usable'({ keys }) {
    await keys.set('k:text', 'x')
    await assert.rejects(keys.command('LPUSH', 'k:text', 1), { name: 'HoldfastError', code: 'WRONGTYPE' })
    await assert.rejects(keys.command('NOSUCH'), { code: 'ERR', message: /unknown command/ })
    await assert.rejects(keys.command('SET', 'k:text'), { code: 'ERR', message: /wrong number/ })
    for (const name of ['MULTI', 'SUBSCRIBE', 'SELECT', 'AUTH', 'QUIT'])
      await assert.rejects(keys.command(name, ...(name === 'MULTI' ? [] : [1])), { code: 'parameterInvalid' })
    // @ts-expect-error -- an object is not a value
    await assert.rejects(keys.set('k:text', {}), { code: 'parameterInvalid' })
    const [failed, applied] = await keys.transaction([
      ['INCR', 'k:text'],
      ['APPEND', 'k:text', 'y'],
    ])
    assert(failed instanceof Error)
    assert.equal(applied, 2)
  },

  async 'calls take effect in their order, whatever their kind'({ keys }) {
    const rounds = range(40).map((round) =>
      Promise.all([
        keys.get('k:order'),
        keys.increment('k:order'),
        keys.transaction([['INCR', 'k:order']]),
        keys.command('MGET', 'k:order'),
        keys.set('k:order', 3 * round + 3),
      ]),
    )
    for (const [round, results] of (await Promise.all(rounds)).entries()) {
      const start = 3 * round
      assert.deepEqual(results, [
        round === 0 ? null : `${start}`,
        start + 1,
        [start + 2],
        [`${start + 2}`],
        true,
      ])
    }
  },

  async 'a burst of 12,000 key calls waits and keeps its order'({ keys }) {
    const counts = await Promise.all(range(12_000).map(() => keys.increment('k:burst')))
    assert(counts.every((count, at) => count === at + 1))
  },

  async 'close() completes the calls in progress and rejects later ones'(db, reopen) {
    const other = await reopen()
    const written = other.keys.set('k:closing', 'v')
    await Promise.all([other.close(), other.close()])
    assert.equal(await written, true)
    assert.equal(await db.keys.get('k:closing'), 'v')
    await assert.rejects(other.keys.get('k:closing'), { code: 'closed' })
    await assert.rejects(other.tables.list(), { code: 'closed' })
    await assert.rejects(other.subscribe('news'), { code: 'closed' })
  },
}
