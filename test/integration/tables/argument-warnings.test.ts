/** The messages for two mistakes that are easy to make: an undefined `update`, and a misspelt field. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { open } from '../../../src/index.ts'

const db = await open({ dataDir: ':memory:' })
after(() => db.close())

test('an upsert with update: undefined is refused in every call form', async () => {
  const table = await db.tables.create('accounts', { schema: { credits: 'integer' } })
  await table.insert([{ id: 1, credits: 90 }])
  const rows = [{ id: 1, credits: 0 }]
  const options = { update: undefined } as never
  for (const upsert of [
    // @ts-expect-error With exactOptionalPropertyTypes, the compiler reports it too.
    () => table.upsert(rows, { update: undefined }),
    () => table.upsert(rows, { by: 'id', update: undefined } as never),
    () => db.transaction((tx) => tx.table(table).upsert(rows, options)),
    async () => db.atomic().upsertRows(table, rows, options).commit(),
  ])
    await assert.rejects(upsert(), { code: 'parameterInvalid', message: /pass update: \{\}/ })
  await table.upsert(rows, { update: {} })
  assert.deepEqual(await table.get([1]), [{ id: 1, credits: 90 }])
  await db.atomic().upsertRows(table, rows).commit()
  assert.deepEqual(await table.get([1]), rows)
})

test('the error for a misspelt field says that its list of fields is incomplete', async () => {
  const names = ['name', 'email', 'phone', 'street', 'city', 'country', 'postcode']
  await db.tables.create('wide', {
    schema: Object.fromEntries(names.map((name) => [name, 'string' as const])),
  })
  const table = db.tables.get('wide')
  for (const call of [
    () => table.count({ where: { nane: 'a' } }),
    () => table.count({ filter: 'nane == "a"' }),
    () => table.query({ orderBy: { nane: 'asc' }, limit: 1 }),
    () => db.tables.renameField('wide', 'nane', 'title'),
  ])
    await assert.rejects(call(), /has name(, \w+){4} and 3 more/)
})
