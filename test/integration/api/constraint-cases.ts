/** Unique constraints, `onConflict`, `returning`, increments and generated keys, in single writes and atomic commits. */
import assert from 'node:assert/strict'
import { increment } from './increment.ts'
import type { Cases } from './suite.ts'

const VIOLATION = { code: 'uniqueViolation' }
const USERS = {
  id: 'auto',
  schema: { email: 'string?', tenant: 'integer?', slug: 'string?' },
  unique: ['email', ['tenant', 'slug']],
} as const
const times = <Result>(length: number, make: (at: number) => Result): Result[] =>
  Array.from({ length }, (_, at) => make(at))

export const CONSTRAINT_CASES: Cases = {
  async 'of concurrent sign-ups with one email, one succeeds'(db) {
    const users = await db.tables.create('unique_race', USERS)
    const codes = await Promise.all(
      times(20, () =>
        users.insert([{ email: 'ada' }]).then(
          () => 'ok',
          ({ code }) => code,
        ),
      ),
    )
    assert.deepEqual(
      codes.filter((code) => code !== 'uniqueViolation'),
      ['ok'],
    )
    assert.equal(await users.count(), 1)
  },

  async 'every kind of write obeys unique constraints, and a violation writes nothing'(db) {
    const users = await db.tables.create('unique_writes', USERS)
    const [ada = 0, bob = 0] = await users.insert([
      { email: 'ada', tenant: 1, slug: 'a' },
      { email: 'bob', tenant: 2, slug: 'a' },
      { tenant: 1 },
      { tenant: 1 },
    ])
    const before = await users.query({ limit: 10 })
    await assert.rejects(users.insert([{ email: 'new' }, { tenant: 1, slug: 'a' }]), {
      ...VIOLATION,
      message: /tenant = 1, slug = "a"/,
    })
    await assert.rejects(users.insert([{ email: 'twice' }, { email: 'twice' }]), VIOLATION)
    await assert.rejects(users.upsert([{ id: bob, email: 'ada' }]), VIOLATION)
    await assert.rejects(users.update([bob], { tenant: increment(-1) }), VIOLATION)
    await assert.rejects(users.updateMany({ where: { tenant: 1 } }, { email: 'same' }), VIOLATION)
    await assert.rejects(
      db
        .atomic()
        .set('unique:key', 1)
        .upsertRows(users, [{ id: bob, email: 'ada' }])
        .commit(),
      VIOLATION,
    )
    assert.deepEqual([await users.query({ limit: 10 }), await db.keys.get('unique:key')], [before, null])
    await users.upsert([
      { id: ada, email: 'bob' },
      { id: bob, email: 'ada' },
    ])
    await db
      .atomic()
      .deleteRows(users, [ada])
      .insertRows(users, [{ email: 'bob' }])
      .commit()
    assert.equal(await users.count({ where: { email: 'bob' } }), 1)
    assert.deepEqual(await users.listIndexes(), ['email', '(tenant, slug)'])
  },

  async 'dates, numbers, booleans and bigints can be unique'(db) {
    const schema = { at: 'date?', size: 'number?', flag: 'boolean?', big: 'bigint?' } as const
    const rows = await db.tables.create('unique_types', {
      id: 'auto',
      schema,
      unique: ['at', 'size', 'flag', 'big'],
    })
    for (const row of [
      { at: new Date(1_700_000_000) },
      { size: 0.1 },
      { size: 0 },
      { size: 1e300 },
      { flag: false },
      { big: 2n ** 62n },
      { big: 2n ** 62n + 1n },
    ]) {
      await rows.insert([row])
      await assert.rejects(rows.insert([row]), VIOLATION)
    }
    await assert.rejects(rows.insert([{ size: -0 }]), VIOLATION)
  },

  async 'a constraint is added only over distinct rows, and can be dropped'(db) {
    const rows = await db.tables.create('unique_later', { schema: { email: 'string', meta: 'json?' } })
    await rows.insert(times(1_500, (id) => ({ id, email: `u${id % 1_499}` })))
    await assert.rejects(rows.createIndex('email', { unique: true }), {
      ...VIOLATION,
      message: /email = "u0"/,
    })
    assert.deepEqual(await rows.listIndexes(), [])
    await rows.delete([0])
    await Promise.all(times(2, () => rows.createIndex('email', { unique: true })))
    await assert.rejects(rows.insert([{ id: 0, email: 'u0' }]), VIOLATION)
    await db.snapshots.create(rows.name, 'constrained')
    const restored = await db.snapshots.restore(
      { table: rows.name, snapshot: 'constrained' },
      'unique_restored',
    )
    await assert.rejects(restored.insert([{ id: 0, email: 'u0' }]), VIOLATION)
    await db.snapshots.drop(rows.name, 'constrained')
    await rows.dropIndex('email')
    await rows.insert([{ id: 0, email: 'u0' }])
    await assert.rejects(rows.createIndex('meta', { unique: true }), { code: 'parameterInvalid' })
    await assert.rejects(
      db.tables.create('unique_dynamic', { unique: ['email'] }),
      /declare each field in schema/,
    )
    assert(!(await db.tables.list()).includes('unique_dynamic'))
  },

  async 'onConflict refuses, skips or replaces'(db) {
    const rows = await db.tables.create('on_conflict', {
      schema: { email: 'string' },
      unique: ['email'],
    })
    const row = (id: number, email: string) => ({ id, email })
    await rows.insert([row(1, 'a')], { onConflict: 'error' })
    await assert.rejects(rows.insert([row(2, 'b'), row(1, 'c')], { onConflict: 'error' }), {
      ...VIOLATION,
      message: /id = 1/,
    })
    assert.deepEqual(
      await rows.insert([row(1, 'b'), row(2, 'a'), row(2, 'b'), row(3, 'b'), row(2, 'c')], {
        onConflict: 'ignore',
      }),
      [2],
    )
    await rows.insert([row(1, 'z')], { onConflict: 'replace' })
    assert.deepEqual(await rows.query({ limit: 9 }), [row(1, 'z'), row(2, 'b')])
    // @ts-expect-error not a mode
    await assert.rejects(rows.insert([row(1, 'y')], { onConflict: 'skip' }), { code: 'parameterInvalid' })
  },

  async 'concurrent increments all count, and writes return their rows'(db) {
    const posts = await db.tables.create('returning', {
      id: 'auto',
      schema: { views: 'integer?', at: 'date' },
    })
    const at = new Date(5)
    const [post] = await posts.insert([{ at }], { returning: true })
    const id = post?.id ?? 0
    assert.deepEqual(post, { id, views: null, at })
    const seen = await Promise.all(
      times(20, () => posts.update([id], { views: increment(1) }, { returning: ['views'] })),
    )
    assert.deepEqual(new Set(seen.flat()), new Set(times(20, (views) => ({ id, views: views + 1 }))))
    await assert.rejects(posts.update([id], { views: increment(Number.MAX_SAFE_INTEGER) }), /out of range/)
    await assert.rejects(posts.update([id], { views: increment(0.5) }), /safe integer/)
    // @ts-expect-error not a number
    await assert.rejects(posts.update([id], { at: increment(1) }), /not a numeric field/)
    // @ts-expect-error not a field
    await assert.rejects(posts.upsert([{ id, at }], { returning: ['likes'] }), /no field 'likes'/)
    assert.deepEqual(await posts.delete([id, -1], { returning: true }), [{ id, views: 20, at }])
    assert.deepEqual(await posts.update([id], { views: increment(1) }, { returning: true }), [])
    const loose = await db.tables.create('returning_dynamic', {})
    await loose.insert([{ id: 1, a: 1.5, text: 'x' }])
    assert.deepEqual(
      await loose.update([1], { a: increment(1), b: increment(2), c: { increment: 1 } }, { returning: true }),
      [{ id: 1, a: 2.5, b: 2, c: { increment: 1 }, text: 'x' }],
    )
    await assert.rejects(loose.update([1], { text: increment(1) }), /not a number/)
  },

  async 'a commit inserts and updates in call order'(db) {
    const rows = await db.tables.create('commit_rows', { id: 'auto', schema: { n: 'integer' } })
    const result = await db
      .atomic()
      .insertRows(rows, [{ n: 1 }, { n: 5 }])
      .updateManyRows(rows, { where: { n: 1 } }, { n: increment(4) })
      .updateManyRows(rows, { where: { n: 5 } }, { n: increment(1) })
      .set('commit:rows', 1)
      .commit()
    const stored = await rows.query({ where: { n: 6 } })
    assert.deepEqual(result, {
      ok: true,
      replies: ['OK'],
      inserted: [stored.map(({ id }) => id)],
      updated: [1, 2],
    })
  },

  async 'a generated key never names an existing row'(db) {
    const rows = await db.tables.create('generated', { id: 'auto', schema: { n: 'integer' } })
    const [first = 0] = await rows.insert([{ n: 0 }])
    await rows.upsert(times(300, (at) => ({ id: first + 2 + at, n: 1 })))
    const [, last = 0] = await rows.insert([{ n: 2 }, { n: 2 }])
    await db
      .atomic()
      .upsertRows(rows, [{ id: last + 1, n: 1 }])
      .insertRows(rows, [{ n: 2 }])
      .commit()
    assert.deepEqual([await rows.count({ where: { n: 1 } }), await rows.count()], [301, 305])
    await rows.upsert([{ id: last + 5_000_000, n: 3 }])
    await db.snapshots.create(rows.name, 'chosen')
    const restored = await db.snapshots.restore(
      { table: rows.name, snapshot: 'chosen' },
      'generated_restored',
    )
    assert(Number((await restored.insert([{ n: 4 }]))[0]) > last + 5_000_000)
    await db.snapshots.drop(rows.name, 'chosen')
  },

  async 'updates in progress keep a field that is added meanwhile'(db) {
    const before = await db.tables.create('added_field', { schema: { views: 'integer' } })
    await before.insert([{ id: 1, views: 0 }])
    const updates = Promise.all(times(60, (views) => before.update([1], { views })))
    const after = await db.tables.create('added_field', {
      schema: { views: 'integer', note: 'string?' },
    })
    await after.upsert([{ id: 1, views: 0, note: 'kept' }])
    await updates
    assert.equal((await after.get([1]))[0]?.note, 'kept')
  },
}
