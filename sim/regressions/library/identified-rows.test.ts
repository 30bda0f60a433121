/** A call on one row, or a link of a many-to-many relation, must not reach another row that has a similar value. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { every, inArray, is, isNull, some } from '../../../src/api/operators.ts'
import { runConnected } from './connect-scenario.ts'

function scenario(title: string, script: (db: Database) => Promise<void>): void {
  test(title, () => runConnected({ seed: title, nodes: 1 }, async ({ connect }) => script(await connect())))
}

scenario('a Date does not identify a row by a time with microseconds', async (db) => {
  const readings = await db.tables.create('readings', {
    schema: { sensorId: 'integer', at: 'date', n: 'integer' },
    unique: [['sensorId', 'at']],
  })
  await db.tables.alterField('readings', 'at', { microseconds: true })
  const [first, second] = ['2026-01-01T00:00:00.000100Z', '2026-01-01T00:00:00.000900Z']
  await db.tables.get('readings').insert([first, second].map((at, id) => ({ id, sensorId: 1, at, n: 0 })))
  const related = db.tables.relate({ readings }, { readings: { self: { one: 'readings' } } }).readings
  const { at } = await readings.getOne({ id: 1 })
  const values = { sensorId: 1, at }
  for (const call of [
    () => readings.getOne(values),
    () => related.getOne(values, { with: { self: true } }),
    () => readings.updateOne(values, { n: 1 }),
    () => readings.deleteOne(values),
    () => db.transaction((tx) => tx.table(readings).deleteOne(values)),
  ])
    await assert.rejects(call(), { code: 'parameterInvalid', message: /'at' stores microseconds.*ISO 8601/ })
  assert.equal(await readings.count({ where: { n: 0 } }), 2)

  assert.equal((await readings.updateOne({ id: 1, ...values }, { n: 1 })).id, 1)
  assert.equal((await readings.deleteOne({ sensorId: 1, at: second })).id, 1)
  assert.deepEqual(await readings.query({ limit: 9, fields: ['n'] }), [{ id: 0, n: 0 }])
})

scenario(
  'a list of Dates for a time with microseconds counts against the limit on conditions',
  async (db) => {
    const readings = await db.tables.create('readings', { schema: { at: 'date' } })
    await db.tables.alterField('readings', 'at', { microseconds: true })
    await db.tables.get('readings').insert([{ id: 1, at: '1970-01-01T00:00:00.007100Z' }])
    const count = (length: number) =>
      readings.count({ where: { at: inArray(Array.from({ length }, (_, ms) => new Date(ms))) } })
    assert.equal(await count(1_000), 1)
    await assert.rejects(count(70_000), { code: 'parameterInvalid', message: /more than 131072 conditions/ })
  },
)

scenario('values that a condition treats as equal violate a unique constraint', async (db) => {
  const rows = await db.tables.create('rows', {
    schema: { n: 'number?', name: 'string?' },
    unique: ['n', { fields: ['name'], ignoreCase: true }],
  })
  const names = ['s', 'ſ', 'ss', 'ß', 'ẞ', 'i', 'İ', 'ı', 'σ', 'ς', 'k', '\u212a', '%', '_']
  const candidates = [{ n: 0 }, { n: -0 }, ...names.map((name) => ({ name }))]
  for (const [id, values] of candidates.entries()) {
    const matches = await rows.getOne(values).then(
      () => 1,
      (error: { code: string }) => (error.code === 'notFound' ? 0 : assert.fail(error.code)),
    )
    const inserted = rows.insert([{ id, ...values }])
    await (matches === 0 ? inserted : assert.rejects(inserted, { code: 'uniqueViolation' }))
  }
})

/** The team 1 links to the emails `a` and `b`. The deleted user 1 has the email of the user 3. */
async function createMembers(db: Database, isUnique: boolean) {
  const teams = await db.tables.create('teams', { schema: {} })
  const links = await db.tables.create('links', { schema: { teamId: 'integer', email: 'string' } })
  const users = await db.tables.create('users', {
    schema: { email: 'string', name: 'string', deletedAt: 'date?' },
    unique: isUnique ? [{ fields: ['email'], where: { deletedAt: isNull() } }] : [],
  })
  await teams.insert([{ id: 1 }])
  await links.insert(['a', 'b'].map((email, id) => ({ id, teamId: 1, email })))
  await users.insert([
    { id: 1, email: 'a', name: 'Ada', deletedAt: new Date(0) },
    { id: 2, email: 'b', name: 'Bob' },
    { id: 3, email: 'a', name: 'Cy' },
  ])
  return db.tables.relate(
    { teams, links, users },
    {
      teams: {
        members: { many: 'users', to: 'email', through: { table: 'links', from: 'teamId', to: 'email' } },
      },
      users: { self: { one: 'users' } },
    },
  )
}

scenario('a link leads to the row that passes the condition, which also decides its order', async (db) => {
  const { teams } = await createMembers(db, false)
  for (const where of [{ deletedAt: isNull() }, { self: is({ deletedAt: isNull() }) }])
    for (const [options, ids] of [
      [{}, [2, 3]],
      [{ orderBy: { name: 'desc' } }, [3, 2]],
      [{ orderBy: { name: 'asc' }, limit: 1 }, [2]],
    ] as const) {
      const read = (table: Pick<typeof teams, 'getOne'>) =>
        table.getOne({ id: 1 }, { with: { members: { ...options, where, fields: [] } } })
      for (const { members } of [await read(teams), await db.transaction((tx) => read(tx.table(teams)))])
        assert.deepEqual(
          members,
          ids.map((id) => ({ id })),
        )
    }
})

scenario('a link leads only to the row that a partial unique constraint covers', async (db) => {
  const { teams, links, users } = await createMembers(db, true)
  // The team 2 has more links than the team 1, but they lead to deleted users.
  await teams.insert([{ id: 2 }])
  await links.insert(['x', 'y', 'z'].map((email, at) => ({ id: 10 + at, teamId: 2, email })))
  await users.insert(
    ['x', 'y', 'z'].map((email, at) => ({ id: 10 + at, email, name: 'Ada', deletedAt: new Date(0) })),
  )
  const rows = await teams.query({
    limit: 9,
    orderBy: { members: { _count: 'desc' } },
    with: { members: { fields: [] }, _count: { members: true } },
  })
  assert.deepEqual(rows, [
    { id: 1, members: [{ id: 2 }, { id: 3 }], _count: { members: 2 } },
    { id: 2, members: [], _count: { members: 0 } },
  ])
  assert.equal(await teams.count({ where: { members: some({ name: 'Ada' }) } }), 0)
  assert.equal(await teams.count({ where: { members: every({ deletedAt: isNull() }) } }), 2)
})
