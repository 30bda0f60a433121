/** Mistakes that the compiler reports, and messages that show the intended call. */
import assert from 'node:assert/strict'
import type { TableOptions } from 'holdfast'
import type { Cases } from './suite.ts'

const schema = { email: 'string', age: 'integer', active: 'boolean' } as const

export const MESSAGE_CASES: Cases = {
  async 'a violation names the where of its constraint, and dropIndex takes the options of createIndex'(db) {
    const users = await db.tables.create('partial_users', { schema })
    const options = [
      { unique: true, where: { active: true } },
      { unique: true, where: { age: 7 } },
    ] as const
    for (const one of options) await users.createIndex('email', one)
    const insert = (id: number, active: boolean, age: number) =>
      users.insert([{ id, email: 'a', active, age }])
    await insert(1, true, 7)
    await assert.rejects(insert(2, true, 8), /unique among the rows where \{"active":true\}/)
    await assert.rejects(insert(2, false, 7), /unique among the rows where \{"age":7\}/)
    await users.dropIndex('email', options[0])
    await users.dropIndex('email', { unique: true, where: { age: 7 } })
    assert.deepEqual(await insert(2, true, 7), [2])
  },

  async 'a misspelt field of a constraint, and lower() of a number, do not compile'(db) {
    const { tables } = db
    const partial = { fields: ['email'], where: { age: 1, activ: true } } as const
    const users = await tables.create('spelt_users', {
      schema,
      unique: [
        'email',
        ['age', 'id'],
        { fields: ['email', 'age'], ignoreCase: ['email'], where: { active: true } },
      ],
    })
    for (const call of [
      // @ts-expect-error The field is misspelt.
      () => tables.create('misspelt', { schema, unique: ['emial'] }),
      // @ts-expect-error The field is misspelt.
      () => tables.create('misspelt', { schema, unique: [['age', 'emial']] }),
      // @ts-expect-error The field is misspelt.
      () => tables.create('misspelt', { schema, unique: [{ fields: ['emial'] }] }),
      // @ts-expect-error The field is misspelt.
      () => tables.create('misspelt', { schema, unique: [{ fields: ['email'], ignoreCase: ['emial'] }] }),
      // @ts-expect-error The field is misspelt.
      () => tables.create('misspelt', { schema, unique: [partial] }),
      // @ts-expect-error The field of the condition is misspelt.
      () => users.createIndex('email', { unique: true, where: { activ: true } }),
      // @ts-expect-error Only a string has a lower case.
      () => users.query({ orderBy: { 'lower(age)': 'asc' }, limit: 1 }),
      // @ts-expect-error Only a string has a lower case.
      () => users.page({ orderBy: { 'lower(active)': 'asc' } }),
    ])
      await assert.rejects(call, { code: 'parameterInvalid' })
    assert.deepEqual(await users.query({ orderBy: { 'lower(email)': 'asc' }, limit: 1 }), [])
    // Names that the compiler does not know, and generic options, still compile.
    const names: string[] = ['email']
    const create = <const O extends TableOptions>(options: O) => tables.create('generic_users', options)
    await create({ schema, unique: names })
    await tables.create('generic_users', { schema, unique: [{ fields: names }] })
  },

  async 'a write explains that its condition cannot test a relation'(db) {
    const tables = {
      authors: await db.tables.create('tested_authors', { schema: {} }),
      posts: await db.tables.create('tested_posts', { schema: { authorId: 'integer?' } }),
    }
    const { posts } = db.tables.relate(tables, { posts: { author: { one: 'authors', from: 'authorId' } } })
    await posts.insert([{ id: 1 }])
    const condition = { where: { not: { author: null } } } as never
    for (const call of [
      () => posts.deleteMany(condition),
      () => posts.updateMany(condition, { authorId: 1 }),
      () => db.transaction((tx) => tx.table(posts).deleteMany(condition)),
      async () => db.atomic().deleteManyRows(posts, condition).commit(),
    ])
      await assert.rejects(
        call,
        /the where of \w+Many(Rows)?\(\) cannot test a relation; find the rows with query/,
      )
    assert.equal(await posts.deleteMany({ where: { id: { in: [1] } } }), 1)
  },
}
