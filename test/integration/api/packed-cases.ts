/** The node encodes a page of rows by column, and a few small rows as objects (packed-rows.ts). Both must give the same values. */
import assert from 'node:assert/strict'
import type { Row } from 'holdfast'
import type { Cases } from './suite.ts'

const SCHEMA = {
  team: 'integer',
  string: 'string?',
  integer: 'integer?',
  bigint: 'bigint?',
  number: 'number?',
  boolean: 'boolean?',
  date: 'date?',
  json: 'json?',
  bytes: 'bytes?',
  strings: 'string[]?',
  integers: 'integer[]?',
  numbers: 'number[]?',
  booleans: 'boolean[]?',
} as const
const NULLS = Object.fromEntries([...Object.keys(SCHEMA), 'vector'].map((name) => [name, null]))
/** The views keep values of this size in a file, once a column has as many bytes as `HUGE`. */
const LONG = 'é\u{1f600}long'.repeat(500)
const HUGE = LONG.repeat(100)
const SHORT_VALUES: readonly Row[] = [
  {
    string: 'plain',
    integer: 7,
    bigint: 7n,
    number: 0.1,
    boolean: true,
    date: new Date('2026-01-31T12:00:00.120Z'),
    json: { a: [1, null, 'é'] },
    bytes: Uint8Array.of(0, 255),
    strings: ['a', '', '\u{1f600}'],
    integers: [1, -(2 ** 40)],
    numbers: [0.5, -1e300],
    booleans: [true, false],
    vector: [0.5, -2],
  },
  {},
  {
    string: '',
    integer: Number.MIN_SAFE_INTEGER,
    bigint: -(2n ** 63n),
    number: 0,
    boolean: false,
    date: new Date('0001-01-01T00:00:00Z'),
    json: '',
    bytes: new Uint8Array(),
    strings: [],
    integers: [],
    numbers: [],
    booleans: [],
  },
]
const VALUES: readonly Row[] = [
  ...SHORT_VALUES,
  ...SHORT_VALUES,
  ...SHORT_VALUES,
  { string: LONG, json: { long: LONG }, bytes: new TextEncoder().encode(LONG), integer: 2 ** 31 },
  { string: '\ufeff\0é', integer: -(2 ** 31) - 1, bigint: 2n ** 63n - 1n, json: 0 },
  { string: HUGE, json: [HUGE], bytes: new TextEncoder().encode(HUGE), integer: -1 },
]

export const PACKED_CASES: Cases = {
  async 'a page has the values of every field type, nulls and long values'(db) {
    const table = await db.tables.create('packed', {
      schema: SCHEMA,
      indexes: ['team'],
      dimension: 2,
      metric: 'L2',
      optionalVector: true,
      onDisk: true,
    })
    const rows = VALUES.map((values, id) => ({ ...NULLS, id, team: id < 9 ? 0 : 1, ...values }))
    await table.insert(rows as never)
    for (const limit of [1, 3, 9, 11, 12]) {
      const expected = rows.slice(0, limit)
      assert.deepEqual(await table.get(expected.map(({ id }) => id)), expected)
      assert.deepEqual(await table.query({ limit }), expected)
      assert.deepEqual((await table.page({ limit })).rows, expected)
      assert.deepEqual(await db.transaction((tx) => tx.table(table).query({ limit })), expected)
    }
    assert.deepEqual(
      await table.query({ where: { team: 0 }, fields: ['team'], orderBy: { integer: 'asc' } }),
      [2, 5, 8, 0, 3, 6, 1, 4, 7].map((id) => ({ id, team: 0 })),
    )
  },

  async 'a page has only the undeclared fields that it names'(db) {
    const table = await db.tables.create('packed_dynamic', { dimension: 2, metric: 'L2' })
    const kept = [{ kept: { n: 2n ** 60n } }, {}, { kept: null }]
    const rows = Array.from({ length: 9 }, (_, id) => ({ id, ...kept[id % 3], other: id === 1 ? LONG : id }))
    await table.insert(rows.map((row) => ({ ...row, vector: [row.id, 0] })))
    const expected = rows.map(({ other: _other, ...rest }) => rest)
    assert.deepEqual(await table.query({ fields: ['kept'], limit: 9 }), expected)
    assert.deepEqual(await table.query({ fields: ['kept'], limit: 1 }), expected.slice(0, 1))
    assert.deepEqual(
      (await table.search([0, 0], { fields: ['kept'] })).map(({ row }) => row),
      expected,
    )
  },
}
