/** Valibot validates fields in every call form. test/integration/tables/field-rules.test.ts uses Zod. */
import * as v from 'valibot'
import { expect, test } from 'vitest'
import { startDatabase } from './database.mjs'

const [db] = await startDatabase()
const USERS = {
  schema: { email: 'string', profile: 'json?' },
  validate: {
    email: v.pipe(v.string(), v.toLowerCase(), v.email()),
    profile: v.object({ links: v.array(v.pipe(v.string(), v.url())) }),
  },
}

test.each(
  Object.entries({
    single: (users, values) => users.insert([{ id: 1, ...values }], { onConflict: 'replace' }),
    commit: async (users, values) => db.atomic().updateRows(users, [1], values).commit(),
    transaction: (users, values) => db.transaction((tx) => tx.table(users).upsert([{ id: 1, ...values }])),
    backfill: (users, values) =>
      db.migrate([{ name: 'emails', run: ({ backfill }) => backfill(users, () => values) }]),
  }),
)('Valibot converts and refuses values: %s', async (name, write) => {
  const users = await db.tables.create(name, USERS)
  const before = await users.insert([{ id: 1, email: 'old@example.com' }], { returning: true })
  await expect(write(users, { email: 'ada' })).rejects.toMatchObject({
    code: 'parameterInvalid',
    fields: ['email'],
  })
  await expect(write(users, { email: 'ada@example.com', profile: { links: ['x'] } })).rejects.toThrow(
    /field 'profile' of .+ is invalid at links\.0: Invalid URL/,
  )
  expect(await users.get([1])).toEqual(before)
  await write(users, { email: 'Ada@Example.com' })
  expect(await users.get([1])).toEqual([{ id: 1, email: 'ada@example.com', profile: null }])
})
