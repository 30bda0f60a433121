/** Upserts by a unique field. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

let ticks = 0
const USERS = {
  id: 'auto',
  schema: { email: 'string', name: 'string?', plan: 'string', created: 'integer', updated: 'integer' },
  unique: ['email', 'name'],
  defaults: { plan: 'free', created: () => ++ticks },
  onUpdate: { updated: () => ++ticks },
  validate: { plan: ['free', 'pro'] },
} as const
const BY_EMAIL = { by: 'email' } as const

export const UPSERT_CASES: Cases = {
  async 'an upsert by a unique field keeps the ID and the omitted fields'(db) {
    const users = await db.collections.create('upserts', USERS)
    const options = { ...BY_EMAIL, returning: true } as const
    const [ada] = await users.upsert([{ email: 'ada', name: 'Ada', plan: 'pro' }], options)
    const [bob, again] = await users.upsert(
      [
        { email: 'bob', plan: 'free' },
        { email: 'ada', name: null },
      ],
      options,
    )
    assert(ada && bob && again && again.updated > ada.updated)
    assert.deepEqual(again, { ...ada, name: null, updated: again.updated })
    assert.deepEqual(await users.query({ orderBy: { email: 'asc' }, limit: 9 }), [again, bob])
    assert.deepEqual(await users.upsert([{ id: 777, email: 'bob' }], BY_EMAIL), [bob.id])
    assert.deepEqual(
      await users.upsert([{ id: ada.id, email: 'new' }], { by: 'id', returning: ['email', 'created'] }),
      [{ id: ada.id, email: 'new', created: ada.created }],
    )
    const ids = await users.upsert(
      [
        { email: 'cy', name: 'Cy' },
        { email: 'cy', plan: 'pro' },
      ],
      BY_EMAIL,
    )
    assert.deepEqual(await users.get(ids, { fields: ['name', 'plan'] }), [
      { id: ids[1], name: 'Cy', plan: 'pro' },
    ])
    assert.deepEqual([ids[0], await users.upsert([], BY_EMAIL)], [ids[1], []])
  },

  async 'a refused upsert by a unique field writes nothing'(db) {
    const users = await db.collections.create('upserts_refused', USERS)
    const before = await users.insert([{ email: 'ada', name: 'Ada' }], { returning: true })
    const id = before[0]?.id ?? 0
    await assert.rejects(users.upsert([{ email: 'ada' }, { email: 'bob', name: 'Ada' }], BY_EMAIL), {
      code: 'uniqueViolation',
      fields: ['name'],
    })
    for (const rows of [[{ id, email: 'bob' }], ['bob', 'cy'].map((email) => ({ id: id + 1, email }))])
      await assert.rejects(users.upsert(rows, BY_EMAIL), { code: 'uniqueViolation', fields: ['id'] })
    // @ts-expect-error The list lacks the value.
    await assert.rejects(users.upsert([{ email: 'ada', plan: 'gold' }], BY_EMAIL), { fields: ['plan'] })
    for (const [by, message] of [
      ['plan', /no unique constraint on \(plan\)/],
      ['name', /row 0 has no value in 'name'/],
      ['id', /'id'/],
      ['other', /'other'/],
      [[], /by must/],
      [7, /by must/],
    ] as const)
      await assert.rejects(users.upsert([{ email: 'bob', plan: 'pro' }], { by: by as never }), {
        code: 'parameterInvalid',
        message,
      })
    assert.deepEqual(await users.query({ limit: 9 }), before)
  },

  async 'concurrent upserts in every call form agree on one row'(db) {
    for (const id of ['auto', 'string'] as const) {
      const defaults = { ...USERS.defaults, ...(id === 'string' && { id: () => `user ${++ticks}` }) }
      const users = await db.collections.create(`upserts_${id}`, { ...USERS, id: id as 'auto', defaults })
      const rows = [{ email: 'ada' }]
      const repeat = <Result>(call: () => Promise<Result>) => Promise.all(Array.from({ length: 12 }, call))
      const [, ...ids] = await Promise.all([
        repeat(() => db.atomic().upsertRows(users, rows, BY_EMAIL).commit()),
        repeat(() => db.transaction((tx) => tx.collection(users).upsert(rows, BY_EMAIL))),
        repeat(() => users.upsert(rows, BY_EMAIL)),
      ])
      assert.deepEqual(
        [...new Set(ids.flat(2))],
        (await users.query({ limit: 99 })).map((row) => row.id),
      )
    }
  },

  async "an upsert by a unique field sees its transaction's earlier writes"(db) {
    const users = await db.collections.create('upserts_own', USERS)
    const [old = 0] = await users.insert([{ email: 'ada' }])
    const seen = await db.transaction(async (tx) => {
      assert.equal(tx.attempt, 1)
      const own = tx.collection(users)
      const ids = await own.insert(
        Array.from({ length: 20 }, (_, at) => ({ email: `e${at}`, name: `n${at}` })),
      )
      await own.delete([old])
      const [first, second] = await own.upsert([{ email: 'e7', plan: 'pro' }, { email: 'ada' }], BY_EMAIL)
      assert(first === ids[7] && second !== old)
      assert.equal((await own.getBy({ plan: 'pro' }))?.name, 'n7')
      return own.query({ limit: 99 })
    })
    assert.deepEqual([seen.length, await users.query({ limit: 99 })], [21, seen])
  },

  async 'an upsert by a compound constraint spans the buckets of a sharded table'(db) {
    const days = await db.collections.create('upserts_sharded', {
      id: 'auto',
      schema: { tenant: 'string', day: 'date', a: 'integer?', b: 'integer?' },
      unique: [['tenant', 'day']],
      shardBy: 'tenant',
    })
    const keys = Array.from({ length: 600 }, (_, at) => ({ tenant: `t${at % 5}`, day: new Date(at) }))
    const by = ['day', 'tenant'] as const
    const ids = await days.upsert(
      keys.slice(0, 400).map((key) => ({ ...key, a: -1, b: -1 })),
      { by },
    )
    const given = keys.map((key, at) => ({ ...key, ...(at % 2 === 0 ? { a: at } : { b: at }) }))
    const rows = await days.upsert(given, { by, returning: true })
    assert.deepEqual(
      rows,
      given.map((row, at) => ({
        ...(at < 400 ? { id: ids[at], a: -1, b: -1 } : { id: rows[at]?.id, a: null, b: null }),
        ...row,
      })),
    )
    assert.deepEqual(await days.query({ orderBy: { day: 'asc' }, limit: 999 }), rows)
    assert.deepEqual(await db.transaction((tx) => tx.collection(days).upsert(keys.slice(0, 1), { by })), [
      ids[0],
    ])
    assert.deepEqual(await days.upsert(rows.slice(0, 2), { by: ['tenant', 'id'] }), ids.slice(0, 2))
  },

  async 'an upsert by ID keeps the vector and the other keys of a row without a schema'(db) {
    const rows = await db.collections.create('upserts_untyped', { dimension: 2, optionalVector: true })
    await rows.upsert([{ id: 1, vector: [1, 0], a: 1, b: 1 }], { by: 'id' })
    await rows.upsert([{ id: 1, b: 2 }, { id: 2 }], { by: 'id' })
    assert.deepEqual(await rows.get([1, 2]), [
      { id: 1, vector: [1, 0], a: 1, b: 2 },
      { id: 2, vector: null },
    ])
  },
}
