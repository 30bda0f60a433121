/** Changes to fields in place, beside handles that still have the earlier schema. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

const ALL = { limit: 100 }
const invalid = (message: RegExp): object => ({ code: 'parameterInvalid', message })

async function twice(step: () => Promise<void>): Promise<void> {
  await step()
  await step()
}

export const ALTER_CASES: Cases = {
  async 'a handle with a former name reads, writes, filters and restarts'(db) {
    const options = {
      dimension: 2,
      schema: { name: 'string', hits: 'integer?', meta: 'json?' },
      unique: ['name'],
      indexes: [['hits', 'name'], 'meta["a"]'],
    } as const
    const old = await db.tables.create('al_renamed', options)
    const row = { id: 1, vector: [1, 0], name: 'a', hits: 1, meta: { a: 1 } }
    await old.insert([row])
    await twice(async () => {
      await db.tables.renameField(old.name, 'name', 'label')
      await db.tables.renameField(old.name, 'label', 'title')
      await db.tables.renameField(old.name, 'hits', 'views')
      await db.tables.renameField(old.name, 'meta', 'extra')
    })
    const plain = db.tables.get(old.name)
    assert.deepEqual(await plain.get([1]), [{ id: 1, vector: [1, 0], title: 'a', views: 1, extra: { a: 1 } }])
    for (const handle of [old, await db.tables.create(old.name, options)]) {
      assert.deepEqual(await db.transaction((tx) => tx.table(handle).get([1])), [row])
      assert.deepEqual(
        await handle.query({ where: { name: 'a' }, filter: 'hits == 1', orderBy: { hits: 'asc' } }),
        [row],
      )
      assert.deepEqual(await handle.get([1], { fields: ['hits'] }), [{ id: 1, hits: 1 }])
      assert.deepEqual((await handle.search([1, 0]))[0]?.row, row)
      assert.deepEqual((await handle.search([1, 0], { fields: ['name'] }))[0]?.row, { id: 1, name: 'a' })
      assert.deepEqual(await handle.countBy('name'), [{ value: 'a', count: 1 }])
      assert.deepEqual(await handle.upsert([row], { returning: true }), [row])
      assert.deepEqual(await handle.update([1], { hits: 1 }, { returning: ['name'] }), [{ id: 1, name: 'a' }])
      assert.deepEqual((await handle.scan()[Symbol.asyncIterator]().next()).value, row)
      await assert.rejects(handle.insert([{ ...row, id: 2 }]), { code: 'uniqueViolation' })
    }
    const staged = await db.transaction(async (tx) => {
      await tx.table(old).update([1], { hits: 2 })
      await tx.table(old).update([1], { name: 'b' })
      return tx.table(old).query({ where: { hits: 2 } })
    })
    assert.deepEqual(staged, [{ ...row, hits: 2, name: 'b' }])
    assert.deepEqual(await old.listIndexes(), ['extra["a"]', '(views, title)', 'title'])
    assert.deepEqual((await old.explain({ filter: 'meta["a"] == 1' })).indexes, ['extra["a"]'])
    await assert.rejects(plain.update([1], { name: 'x', title: 'y' }), invalid(/same field/))
    await assert.rejects(db.tables.dropField(old.name, 'name'), invalid(/former name/))
    await assert.rejects(db.tables.renameField(old.name, 'views', 'name'), invalid(/another field/))
    await assert.rejects(db.tables.renameField(old.name, 'id', 'key'), invalid(/rebuild/))
  },

  async 'with keepNulls: false, existing nulls read the first default, and a later null stays null'(db) {
    const { tables } = db
    const users = await tables.create('al_default', { schema: { role: 'string?' }, indexes: ['role'] })
    await users.insert([{ id: 1 }, { id: 2, role: 'admin' }])
    await users.insert([{ id: 3 }])
    assert.equal(await users.count({ where: { role: 'user' } }), 0)
    await twice(() => tables.alterField(users.name, 'role', { default: 'user', keepNulls: false }))
    await users.insert([{ id: 4 }, { id: 5, role: null }])
    await users.update([2], { role: null })
    await tables.alterField(users.name, 'role', { default: 'guest' })
    const own = await db.transaction(async (tx) => {
      await tx.table(users).insert([{ id: 6 }])
      return tx.table(users).get([6])
    })
    assert.deepEqual(own, [{ id: 6, role: 'guest' }])
    await tables.alterField(users.name, 'role', { default: null })
    await tables.create(users.name, { schema: { role: 'string?' }, defaults: { role: 'user' } })
    await users.insert([{ id: 7 }])
    await twice(async () => {
      assert.deepEqual(
        (await users.query(ALL)).map(({ role }) => role),
        ['user', null, 'user', 'user', null, 'guest', null],
      )
      assert.equal(await users.count({ where: { role: 'user' } }), 3)
      await users.release()
      await users.load()
    })
  },

  async 'create() adds required fields of every type with their defaults'({ tables }) {
    const old = await tables.create('al_types', { schema: { list: 'integer[]?' } })
    await old.insert([{ id: 1 }, { id: 2, list: [9] }])
    const schema = {
      list: 'integer[]?',
      s: 'string',
      i: 'integer',
      b: 'bigint',
      n: 'number',
      f: 'boolean',
      d: 'date',
      j: 'json',
      t: 'string[]',
    } as const
    const defaults = {
      list: [1, 2],
      s: '',
      i: 0,
      b: 2n ** 62n + 1n,
      n: 0.5,
      f: false,
      d: new Date(5),
      j: { a: [1] },
      t: [],
    }
    await tables.alterField(old.name, 'list', { default: defaults.list, keepNulls: false })
    const [next] = await Promise.all([
      tables.create(old.name, { schema, defaults }),
      tables.create(old.name, { schema, defaults }),
    ])
    await old.insert([{ id: 3 }])
    await next.insert([{ id: 4 }, { id: 5, t: ['x'], list: null }])
    const given = [{}, { list: [9] }, {}, {}, { t: ['x'], list: null }]
    assert.deepEqual(
      await next.query(ALL),
      given.map((values, at) => ({ id: at + 1, ...defaults, ...values })),
    )
    await assert.rejects(tables.alterField(old.name, 'i', { default: 'x' }), invalid(/default of 'i'/))
    await assert.rejects(tables.alterField(old.name, 's', { default: 'x'.repeat(257) }), invalid(/256 bytes/))
    await assert.rejects(tables.create(old.name, { schema, defaults: { z: 1 } }), invalid(/'z'/))
  },

  async 'a field becomes optional, and required once no row lacks it'({ tables }) {
    const [required, optional] = [{ schema: { bio: 'string' } }, { schema: { bio: 'string?' } }] as const
    const old = await tables.create('al_relaxed', required)
    await assert.rejects(tables.create(old.name, optional), {
      code: 'collectionExists',
      message: /is 'string', but schema declares 'string\?'/,
      hint: /alterField\('al_relaxed', 'bio', \{ optional: true \}\)/,
    })
    await twice(() => tables.alterField(old.name, 'bio', { optional: true }))
    const next = await tables.create(old.name, optional)
    await tables.create(old.name, required)
    await next.insert([{ id: 1 }])
    assert.deepEqual(await old.get([1]), [{ id: 1, bio: null }])
    await assert.rejects(
      tables.alterField(old.name, 'bio', { optional: false }),
      invalid(/null in 1 of the rows/),
    )
    await next.insert([{ id: 2 }])
    await next.update([1, 2], { bio: 'b' })
    await twice(() => tables.alterField(old.name, 'bio', { optional: false }))
    await assert.rejects(next.insert([{ id: 3 }]), invalid(/'bio'/))
    await assert.rejects(next.update([1], { bio: null }), invalid(/'bio' cannot be null/))
    assert.equal(await next.count(), 2)
  },

  async 'create() restores no dropped field, and no permanently dropped constraint'({ tables }) {
    const options = {
      schema: { email: 'string', fax: 'string?' },
      unique: ['email', 'fax'],
      indexes: [['email', 'fax']],
    } as const
    const old = await tables.create('al_dropped', options)
    await old.insert([{ id: 1, email: 'a', fax: '1' }])
    await assert.rejects(
      tables.alterField(old.name, 'fax', { default: '', keepNulls: false }),
      invalid(/unique/),
    )
    await old.dropIndex('email')
    await tables.create(old.name, options)
    await assert.rejects(old.insert([{ id: 2, email: 'a' }]), { code: 'uniqueViolation' })
    await twice(async () => {
      await old.dropIndex('email', { permanent: true })
      await old.dropIndex('fax')
      await tables.dropField(old.name, 'fax')
    })
    await tables.create(old.name, options)
    assert.deepEqual(await old.listIndexes(), [])
    assert.deepEqual(await tables.get(old.name).get([1]), [{ id: 1, email: 'a' }])
    await old.insert([{ id: 2, email: 'a', fax: null }])
    await assert.rejects(old.insert([{ id: 3, email: 'c', fax: '3' }]), invalid(/dropped/))
    await assert.rejects(tables.renameField(old.name, 'email', 'fax'), invalid(/dropped field/))
    await twice(() => tables.addField(old.name, 'fax', 'integer?'))
    assert.deepEqual(await tables.get(old.name).get([1]), [{ id: 1, email: 'a', fax: null }])
  },

  async 'a transaction and a cursor continue across changes to fields'(db) {
    const rows = await db.tables.create('al_open', { schema: { n: 'integer', unused: 'string?' } })
    await rows.insert([1, 2].map((id) => ({ id, n: id, unused: 'x' })))
    const order = { orderBy: { n: 'asc' }, limit: 1, fields: ['n'] } as const
    const { next } = await rows.page(order)
    let onUpdated = (): void => {}
    const migrated = new Promise<void>((resolve) => {
      onUpdated = resolve
    }).then(async () => {
      await db.tables.dropField(rows.name, 'unused')
      await db.tables.renameField(rows.name, 'n', 'm')
    })
    const count = await db.transaction(async (tx) => {
      await tx.table(rows).update([2], { n: 3 })
      onUpdated()
      await migrated
      return tx.table(rows).count({ where: { n: 3 } })
    })
    assert.equal(count, 1)
    assert.deepEqual((await rows.page({ ...order, after: next })).rows, [{ id: 2, n: 3 }])
  },

  async 'rows expire by a date field, also after its rename'({ tables }) {
    const options = { schema: { until: 'date?' }, expiryField: 'until' } as const
    const sessions = await tables.create('al_expiry', options)
    await tables.renameField(sessions.name, 'until', 'expiresAt')
    await sessions.insert([
      { id: 1, until: new Date(0) },
      { id: 2, until: new Date('9000-01-01') },
      { id: 3 },
    ])
    assert.deepEqual(await sessions.query({ ...ALL, fields: [] }), [{ id: 2 }, { id: 3 }])
    await tables.setExpiry(sessions.name, null)
    await tables.create(sessions.name, options)
    await sessions.insert([{ id: 4, until: new Date(0) }])
    assert.equal((await sessions.get([4])).length, 1)
    await assert.rejects(tables.setExpiry(sessions.name, 'id'), invalid(/date field/))
  },

  async 'a snapshot keeps the schema and the values of its time'({ tables, snapshots }) {
    const rows = await tables.create('al_snapshot', {
      schema: { a: 'string', b: 'string', c: 'integer?' },
    })
    await rows.insert([{ id: 1, a: 'a', b: 'b' }])
    await snapshots.create(rows.name, 'before')
    await tables.dropField(rows.name, 'a')
    await tables.renameField(rows.name, 'b', 'd')
    await tables.alterField(rows.name, 'c', { default: 7, keepNulls: false })
    await tables.get(rows.name).insert([{ id: 2, b: 'e', c: null }])
    await snapshots.create(rows.name, 'after')
    const restored = async (snapshot: string): Promise<unknown> =>
      (await snapshots.restore({ table: rows.name, snapshot }, `al_${snapshot}`)).query(ALL)
    assert.deepEqual(await restored('before'), [{ id: 1, a: 'a', b: 'b', c: null }])
    assert.deepEqual(await restored('after'), [
      { id: 1, d: 'b', c: 7 },
      { id: 2, d: 'e', c: null },
    ])
  },
}
