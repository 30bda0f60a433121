/** The messages of ordinary mistakes use the library's terms, and give a remedy. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

type Mistake = readonly [call: () => Promise<unknown>, code: string, message: RegExp]

async function check(mistakes: readonly Mistake[]): Promise<void> {
  for (const [call, code, message] of mistakes) await assert.rejects(call, { code, message })
}

export const MESSAGE_CASES: Cases = {
  async 'every call form reports a missing table in the same sentence'(db) {
    const calls = [
      () => db.tables.get('nope').count(),
      () => db.tables.get('nope').insert([{ id: 1 }]),
      () => db.tables.rename('nope', 'other'),
      () => db.transaction((tx) => tx.table('nope').get([1])),
      () => db.transaction((tx) => tx.table('nope').get([1]), { readOnly: true }),
      () =>
        db
          .atomic()
          .insertRows('nope', [{ id: 1 }])
          .commit(),
    ]
    const message = /^table 'nope' does not exist; check the name, or create it with db.tables.create\(\)$/
    await check(calls.map((call) => [call, 'collectionNotFound', message]))
  },

  async 'a message says table, but keeps a name or a value that says collection'(db) {
    await db.tables.create('worded', {
      schema: { collection: 'string', tags: 'string[]?' },
      unique: ['collection'],
    })
    const table = db.tables.get('worded')
    const row = { collection: 'the collection' }
    await table.insert([{ id: 1, ...row }])
    const duplicate = /^duplicate value in table 'worded': collection = "the collection" must be unique$/
    const tags = Array.from({ length: 5_000 }, () => '')
    await check([
      [() => table.insert([{ id: 2, ...row }]), 'uniqueViolation', duplicate],
      [
        () => db.transaction((tx) => tx.table(table).insert([{ id: 2, ...row }])),
        'uniqueViolation',
        duplicate,
      ],
      [() => table.insert([row]), 'parameterInvalid', /^field 'id' has no values/],
      [() => table.update([1], { tags }), 'parameterInvalid', /5000 items, but the limit is 4096/],
      [() => table.count({ filter: 'other == 1' }), 'parameterInvalid', /the table has .*collection/],
      [() => table.count({ filter: 'id == {id}' }), 'parameterInvalid', /pass it in the option values/],
      [
        () => table.count({ filter: 'id == collection' }),
        'parameterInvalid',
        /compare an integer with a string/,
      ],
      [
        () => table.count({ filter: 'TEXT_MATCH(collection, "a")' }),
        'parameterInvalid',
        /field collection has no full-text index/,
      ],
      [
        () => db.tables.create('a collection', {}),
        'parameterInvalid',
        /^'a collection' is not a valid table name/,
      ],
      [() => db.tables.create("it's a collection", {}), 'parameterInvalid', /^'it's a collection' is not/],
      [() => db.tables.rename('worded', 'worded'), 'collectionExists', /^a table or alias named 'worded'/],
      [
        () => table.release().then(() => table.get([1])),
        'collectionNotLoaded',
        /^table 'worded' is not loaded; call/,
      ],
    ])
  },
}
