import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { convertColumn } from './convert-columns.ts'
import { findDuplicate } from './duplicate-keys.ts'
import type { SqlColumn, SqlDatabase, SqlTable } from './sql-database.ts'

/** Stands for the runtime's limit of 2²⁴ entries, which a test would take a minute to reach. */
const SET_SIZE_MAX = 1_000

function trimKeys(keys: readonly string[]): Promise<SqlColumn> {
  const column: SqlColumn = {
    name: 'k',
    isNullable: false,
    isReference: false,
    asText: 'k',
    mappings: [],
    default: null,
  }
  const table: SqlTable = {
    name: 't',
    from: 't',
    columns: [column],
    primaryKey: ['k'],
    indexes: [],
    rules: [],
    foreignKeys: [],
    notes: [],
  }
  const database: Pick<SqlDatabase, 'rows'> = {
    async *rows() {
      for (const key of keys) yield [[Buffer.from(key)]]
    },
  }
  return convertColumn(database as SqlDatabase, table, column, 'trimmed')
}

test('--type checks a primary key that has more values than a Set can hold', async ({ mock }) => {
  const add = Reflect.get(Set.prototype, 'add')
  mock.method(Set.prototype, 'add', function (this: Set<unknown>, value: unknown) {
    if (this.size === SET_SIZE_MAX) throw new RangeError('Set maximum size exceeded')
    return add.call(this, value)
  })
  const keys = Array.from({ length: 5 * SET_SIZE_MAX }, (_, at) => `é${at} `)
  assert.equal((await trimKeys(keys)).mappings[0]?.type, 'string')
  await assert.rejects(trimKeys([...keys, 'é7']), /two rows would have the primary key "é7"/)
})

test('keys with equal hashes are duplicates only if they are equal', async () => {
  const find = (...keys: string[]): Promise<string | null> =>
    findDuplicate(
      async function* () {
        yield keys
      },
      (key) => BigInt(key.length),
    )
  assert.equal(await find('a', 'b', 'c', 'aa', 'bb'), null)
  assert.equal(await find('a', 'b', 'c', 'aa', 'bb', 'aa'), 'aa')
  assert.equal(await find('', 'a', ''), '')
})
