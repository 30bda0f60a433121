/** The messages for two mistakes that are easy to make: an undefined `update`, and a misspelt field. */
import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { open } from '../../../src/index.ts'

const warnings: string[] = []
const db = await open({ dataDir: ':memory:', strict: true, onLog: ({ message }) => warnings.push(message) })
after(() => db.close())

test('an upsert with update: undefined overwrites the row and warns, in every call form', async () => {
  const rows = [{ id: 1, credits: 0 }]
  const options = { update: undefined } as never
  for (const [name, upsert] of Object.entries({
    direct: () => db.tables.get('direct').upsert(rows, options),
    keyed: () => db.tables.get('keyed').upsert(rows, { by: 'id', update: undefined } as never),
    transacted: () => db.transaction((tx) => tx.table('transacted').upsert(rows, options)),
    committed: () => db.atomic().upsertRows('committed', rows, options).commit(),
  })) {
    const table = await db.tables.create(name, { schema: { credits: 'integer' } })
    const logged = () => warnings.filter((one) => one.includes(`'${name}' has update: undefined`)).length
    await table.upsert([{ id: 1, credits: 90 }], { returning: true })
    await table.upsert(rows, { update: {} })
    await db
      .atomic()
      .upsertRows(table, [{ id: 1, credits: 90 }])
      .commit()
    assert.equal(logged(), 0)
    await upsert()
    assert.deepEqual([await table.get([1]), logged()], [rows, 1], name)
  }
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
