/** Upserts by a unique field, and with separate values for a stored row. */
import assert from 'node:assert/strict'
import { increment } from './increment.ts'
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
const CLICKS = { schema: { link: 'string', count: 'integer', name: 'string?' }, unique: ['link'] } as const
const ADD_ONE = { update: { count: increment(1) } }

export const UPSERT_CASES: Cases = {
  async 'an upsert with update gives a stored row only those values'(db) {
    const users = await db.tables.create('upserts_update', USERS)
    const options = { ...BY_EMAIL, returning: true, update: { plan: 'pro' } } as const
    const [ada] = await users.upsert([{ email: 'ada', name: 'Ada' }], options)
    const [again, bob] = await users.upsert([{ email: 'ada', name: 'Other' }, { email: 'bob' }], options)
    assert(ada && again && again.updated > ada.updated)
    assert.deepEqual(
      [ada.plan, bob?.plan, again],
      ['free', 'free', { ...ada, plan: 'pro', updated: again.updated }],
    )
    assert.deepEqual(await users.upsert([{ email: 'ada', name: null }], { ...options, update: {} }), [again])
    assert.deepEqual(
      await users.upsert([{ id: ada.id, email: 'x' }], {
        update: { name: null },
        returning: ['email', 'name'],
      }),
      [{ id: ada.id, email: 'ada', name: null }],
    )
    // @ts-expect-error The list lacks the value.
    await assert.rejects(users.upsert([ada], { update: { plan: 'gold' } }), { fields: ['plan'] })

    const untyped = await db.tables.create('upserts_update_untyped', { dimension: 2 })
    const row = { id: 1, vector: [1, 0], a: 1, b: 1 }
    await untyped.upsert([row, row], { update: { a: increment(2), c: 'new', vector: [0, 1] } })
    assert.deepEqual(await untyped.get([1]), [{ id: 1, vector: [0, 1], a: 3, b: 1, c: 'new' }])
  },

  async 'an upsert with an invalid update writes nothing'(db) {
    const clicks = await db.tables.create('upserts_invalid', CLICKS)
    const stored = await clicks.insert([{ id: 1, link: 'a', count: Number.MAX_SAFE_INTEGER }], {
      returning: true,
    })
    const added = { id: 2, link: 'b', count: 0 }
    for (const refused of [
      // @ts-expect-error The field is misspelt.
      () => clicks.upsert([added], { update: { cuont: 1 } }),
      () =>
        db
          .atomic()
          // @ts-expect-error The field is misspelt.
          .upsertRows(clicks, [added], { update: { cuont: 1 } })
          .commit(),
      // @ts-expect-error The field is not numeric.
      () => clicks.upsert([added], { by: 'link', update: { link: increment(1) } }),
      // @ts-expect-error The field is required.
      () => clicks.upsert([added], { update: { count: null } }),
      // @ts-expect-error The key cannot change.
      () => clicks.upsert([added], { update: { id: 3 } }),
      // @ts-expect-error The function returns a value of another type.
      () => clicks.upsert([added], { update: () => ({ count: 'one' }) }),
      // @ts-expect-error The function must be synchronous.
      () => clicks.upsert([added], { update: async () => ({ count: 1 }) }),
      // @ts-expect-error Null is not an update.
      () => clicks.upsert([added], { update: null }),
      // @ts-expect-error Without `by`, a row needs its key.
      () => clicks.upsert([{ link: 'b', count: 0 }], ADD_ONE),
      () => clicks.upsert([added], { ...ADD_ONE, by: [] }),
      () => clicks.upsert([added, ...stored], ADD_ONE),
    ])
      await assert.rejects(async () => refused(), { code: 'parameterInvalid' }, String(refused))
    await assert.rejects(clicks.upsert([added, ...stored], { update: { link: 'b' } }), {
      code: 'uniqueViolation',
    })
    assert.deepEqual(await clicks.query({ limit: 9 }), stored)
  },

  async 'concurrent upserts of a counter all count, in every call form'(db) {
    const clicks = await db.tables.create('upserts_counted', { ...CLICKS, id: 'auto' })
    const [byLink, byKey] = [[{ link: 'a', count: 1 }], [{ id: -1, link: 'b', count: 1 }]]
    const options = { ...ADD_ONE, by: 'link' } as const
    const forms = [
      () => clicks.upsert(byLink, options),
      () => clicks.upsert(byKey, ADD_ONE),
      () => db.atomic().upsertRows(clicks, byLink, options).upsertRows(clicks, byKey, ADD_ONE).commit(),
      () =>
        db.transaction(async (tx) => {
          await tx.table(clicks).upsert(byLink, options)
          const rows = await tx.table(clicks).upsert(byKey, { ...ADD_ONE, returning: true })
          assert.deepEqual(await tx.table(clicks).get([-1]), rows)
        }),
    ]
    await Promise.all(forms.flatMap((call): Promise<unknown>[] => Array.from({ length: 10 }, () => call())))
    assert.deepEqual(
      (await clicks.query({ limit: 9 })).map(({ count }) => count),
      [30, 30],
    )
  },

  async 'a function gives each row of an upsert its own update, across buckets'(db) {
    const clicks = await db.tables.create('upserts_each', { schema: CLICKS.schema, shardBy: 'link' })
    const rows = Array.from({ length: 300 }, (_, id) => ({ id, link: `l${id % 7}`, count: id }))
    await clicks.upsert(rows.slice(0, 200), ADD_ONE)
    await clicks.upsert(rows, { update: (row) => ({ ...row, count: increment(row.count) }) })
    await db
      .atomic()
      .upsertRows(clicks, rows.slice(0, 1), { update: ({ count }) => ({ count: increment(count) }) })
      .commit()
    assert.deepEqual(
      await clicks.upsert(rows, { ...ADD_ONE, returning: ['count'] }),
      rows.map((row) => ({ ...row, count: (row.id < 200 ? 2 : 1) * row.id + 1 })),
    )
    await assert.rejects(
      clicks.upsert(rows, { update: { link: 'l0' } }),
      /cannot change the shard key 'link'/,
    )
  },

  async 'an upsert by a unique field keeps the ID and the omitted fields'(db) {
    const users = await db.tables.create('upserts', USERS)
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
    const users = await db.tables.create('upserts_refused', USERS)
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
      const users = await db.tables.create(`upserts_${id}`, { ...USERS, id: id as 'auto', defaults })
      const rows = [{ email: 'ada' }]
      const repeat = <Result>(call: () => Promise<Result>) => Promise.all(Array.from({ length: 12 }, call))
      const [, ...ids] = await Promise.all([
        repeat(() => db.atomic().upsertRows(users, rows, BY_EMAIL).commit()),
        repeat(() => db.transaction((tx) => tx.table(users).upsert(rows, BY_EMAIL))),
        repeat(() => users.upsert(rows, BY_EMAIL)),
      ])
      assert.deepEqual(
        [...new Set(ids.flat(2))],
        (await users.query({ limit: 99 })).map((row) => row.id),
      )
    }
  },

  async "an upsert by a unique field sees its transaction's earlier writes"(db) {
    const users = await db.tables.create('upserts_own', USERS)
    const [old = 0] = await users.insert([{ email: 'ada' }])
    const seen = await db.transaction(async (tx) => {
      assert.equal(tx.attempt, 1)
      const own = tx.table(users)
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
    const days = await db.tables.create('upserts_sharded', {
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
    assert.deepEqual(await db.transaction((tx) => tx.table(days).upsert(keys.slice(0, 1), { by })), [ids[0]])
    assert.deepEqual(await days.upsert(rows.slice(0, 2), { by: ['tenant', 'id'] }), ids.slice(0, 2))
  },

  async 'an upsert by ID keeps the vector and the other keys of a row without a schema'(db) {
    const rows = await db.tables.create('upserts_untyped', { dimension: 2, optionalVector: true })
    await rows.upsert([{ id: 1, vector: [1, 0], a: 1, b: 1 }], { by: 'id' })
    await rows.upsert([{ id: 1, b: 2 }, { id: 2 }], { by: 'id' })
    assert.deepEqual(await rows.get([1, 2]), [
      { id: 1, vector: [1, 0], a: 1, b: 2 },
      { id: 2, vector: null },
    ])
  },
}
