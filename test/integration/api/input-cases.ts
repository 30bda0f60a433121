/** Values that the library converts or refuses before a write, and the wording of its errors. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

const vector = [1, 2]

class Money {
  readonly internals = 'not stored'
  readonly #cents: number

  constructor(cents: number) {
    this.#cents = cents
  }

  toJSON(): string {
    return (this.#cents / 100).toFixed(2)
  }
}

export const INPUT_CASES: Cases = {
  async 'every row write applies toJSON() as setJson does'(db) {
    const rows = await db.tables.create('i_json', { dimension: 2 })
    const value = {
      price: new Money(150),
      deep: [{ url: new URL('https://example.com/a') }, { toJSON: (key: string) => [key, new Money(1)] }],
      set: Object.assign(new Set([1]), { toJSON: () => [1] }),
      day: Object.assign(new Date(0), { toJSON: () => '1970-01-01' }),
      omitted: { toJSON: () => undefined },
    }
    await db.keys.setJson('i:json', value)
    const expected = await db.keys.getJson<object>('i:json')
    await rows.insert([
      { id: 1, vector, ...value },
      { id: 2, vector },
    ])
    await rows.update([2], value)
    await rows.upsert([{ toJSON: () => ({ id: 3, vector, ...value }) }])
    await db
      .atomic()
      .upsertRows(rows, [{ id: 4, vector, ...value }])
      .commit()
    const matching = { filter: 'price == {price}', values: { price: value.price as never } }
    assert.deepEqual(
      await rows.query(matching),
      [1, 2, 3, 4].map((id) => ({ id, vector, ...expected })),
    )

    const circular: Record<string, unknown> = {}
    circular['self'] = [circular, circular]
    for (const bad of [circular, { toJSON: () => assert.fail('broken') }, { toJSON: () => new Map() }])
      await assert.rejects(rows.insert([{ id: 5, vector, bad }]), { code: 'parameterInvalid' })
    await db.atomic().deleteManyRows(rows, matching).commit()
    assert.equal(await rows.count(), 0)
  },

  async 'a typed handle refuses a value that its reads would reject'(db) {
    const options = { dimension: 2, schema: { n: 'integer?', list: 'integer[]?', at: 'date?' } } as const
    await db.tables.create('i_columns', options)
    await db.tables.create('i_dynamic', { dimension: 2 })
    for (const name of ['i_columns', 'i_dynamic']) {
      const rows = db.tables.get(name, options)
      await rows.insert([{ id: 1, vector, n: 5n, list: [6n] } as never])
      for (const bad of [
        { n: 2n ** 60n },
        { n: -(2n ** 53n) },
        { n: 2 ** 60 },
        { n: '1' },
        { list: [1, 2n ** 60n] },
        { at: 5 },
      ]) {
        const row = { id: 1, vector, ...bad } as never
        const refusal = { code: 'parameterInvalid', message: /field '(n|list|at)' of row 0 must be/ }
        await assert.rejects(rows.insert([row]), refusal)
        await assert.rejects(rows.upsert([row]), refusal)
        await assert.rejects(rows.update([1], bad as never), refusal)
        await assert.rejects(async () => db.atomic().upsertRows(rows, [row]).commit(), refusal)
      }
      assert.deepEqual(await rows.get([1]), [{ id: 1, vector, n: 5, list: [6], at: null }])
    }
  },

  async 'errors name the options that the caller wrote'(db) {
    const { tables, keys } = db
    const rows = await tables.create('i_errors', { dimension: 2 })
    const cases: readonly (readonly [() => Promise<unknown>, RegExp, string?])[] = [
      [() => rows.search(vector, { limit: 0 }), /^limit must be an integer from 1 to 16384, not 0/],
      [() => rows.query({ limit: 0 }), /^limit must/],
      [
        () => rows.search(vector, { limit: 16_384, offset: 1 }),
        /^offset plus limit.*scan\(\)/,
        'parameterTooLarge',
      ],
      [() => rows.query({ limit: 1, orderBy: { vector: 'asc' } }), /^orderBy cannot/],
      [() => rows.hybridSearch([vector], { candidates: 0 }), /^candidates must/],
      [() => rows.hybridSearch([vector], { weights: [2] }), /^weights must/],
      [() => rows.get(['x']), /^ids\[0\] must be an integer.* not "x"/],
      [() => rows.delete([1, 'x']), /^ids\[1\] must/],
      [() => rows.update(['x'], {}), /^ids\[0\] must/],
      [() => tables.create('i_bad', { dimension: 0 }), /^dimension must/],
      [() => tables.create('i_bad', { dimension: 2, hashTag: '{a}' }), /^hashTag must/],
      [() => tables.create('i_bad', { analyzer: { type: 'none' } }), /^analyzer: /],
      [() => keys.set('i:ttl', 'v', { ttlMs: 1.5 }), /^ttlMs must/, 'ERR'],
      [() => keys.setJson('i:ttl', 1, { ttlMs: 0 }), /^ttlMs must be positive/, 'ERR'],
      [() => keys.set('i:ttl', 'v', { ttlMs: '1h' as never }), /^ttlMs must be an integer/, 'ERR'],
      [() => keys.set('i:ttl', 'v', { ttlMs: null as never }), /^ttlMs must be an integer/],
      [() => keys.increment('i:ttl', 0.5), /^the increment must/, 'ERR'],
      [() => db.atomic().set('i:ttl', 'v', { ttlMs: 1.5 }).commit(), /^ttlMs must be an integer/, 'ERR'],
      [() => db.atomic().setJson('i:ttl', 1, { ttlMs: -1 }).commit(), /^ttlMs must be positive/, 'ERR'],
      [() => tables.create('i_bad', { metric: 'L2' }), /^dimension must/],
      [() => keys.expire('i:ttl', 1.5), /^ttlMs must/, 'ERR'],
    ]
    for (const [call, message, code = 'parameterInvalid'] of cases)
      await assert.rejects(call(), { code, message })
  },
}
