/** Atomic commits, with type tests of their arguments. */
import assert from 'node:assert/strict'
import type { Database } from 'holdfast'
import type { Cases } from './suite.ts'

const CHUNKS = { dimension: 2, hashTag: 'atomic', schema: { doc: 'integer', added: 'date?' } } as const

const chunk = (id: number, doc = 7) => ({ id, doc, vector: [1, id] })

async function idsIn(db: Database, name: string): Promise<unknown[]> {
  return (await db.tables.get(name).query({ limit: 1_000 })).map(({ id }) => id)
}

export const ATOMIC_CASES: Cases = {
  'a commit replaces rows, writes keys and queues a job': async (db) => {
    const chunks = await db.tables.create('atomic_replace', CHUNKS)
    await chunks.insert([chunk(1), chunk(2), chunk(3, 8), chunk(4, 8)])
    await db.keys.set('{atomic}:old', 'x')
    const added = new Date(1_000)
    const job = db.keys.command('BLPOP', '{atomic}:jobs', 60)
    const result = await db
      .atomic()
      .deleteManyRows(chunks, { filter: 'doc == {doc}', values: { doc: 7 } })
      .upsertRows(chunks, [{ ...chunk(2), added }, chunk(5)])
      .deleteRows('atomic_replace', [4])
      .upsertRows(chunks, [])
      .deleteRows(chunks, [])
      .set('{atomic}:text', 'é', { ttlMs: 600_000 })
      .setJson('{atomic}:meta', { chunks: 2 })
      .delete('{atomic}:old')
      .command('LPUSH', '{atomic}:jobs', 7)
      .command('GET', '{atomic}:text')
      .commit()
    assert.deepEqual(result, { ok: true, replies: ['OK', 'OK', 1, 1, 'é'] })
    assert.deepEqual(await job, ['{atomic}:jobs', '7'])
    assert.deepEqual(await idsIn(db, 'atomic_replace'), [2, 3, 5])
    assert.deepEqual(await chunks.get([2], { fields: ['added'] }), [{ id: 2, added }])
    assert.deepEqual(await db.keys.getJson('{atomic}:meta'), { chunks: 2 })
    assert(Number(await db.keys.command('PTTL', '{atomic}:text')) > 0)
  },

  'a commit without effect succeeds': async (db) => {
    const chunks = await db.tables.create('atomic_empty', CHUNKS)
    for (const empty of [db.atomic(), db.atomic().upsertRows(chunks, []), db.atomic().deleteRows(chunks, [])])
      assert.deepEqual(await empty.commit(), { ok: true, replies: [] })
  },

  'the arguments of a commit can be reused before it is sent': async (db) => {
    const chunks = await db.tables.create('atomic_reuse', CHUNKS)
    await chunks.insert([chunk(8), chunk(9)])
    const [vector, added, ids] = [Float32Array.of(1, 0), new Date(0), [8]]
    const operation = db.atomic().deleteRows(chunks, ids)
    for (const id of [1, 2]) {
      vector[1] = id
      added.setTime(id)
      operation.upsertRows(chunks, [{ id, doc: 7, vector, added }])
    }
    ids[0] = 9
    await operation.commit()
    assert.deepEqual(await chunks.query({ limit: 10 }), [
      { ...chunk(1), added: new Date(1) },
      { ...chunk(2), added: new Date(2) },
      { ...chunk(9), added: null },
    ])
  },

  'a commit whose checks fail names their keys and writes nothing': async (db) => {
    const chunks = await db.tables.create('atomic_checks', CHUNKS)
    const [hash, absent, taken] = ['{atomic}:hash', '{atomic}:absent', '{atomic}:taken']
    assert.equal(await db.keys.revision(hash), null)
    await db.keys.setFields(hash, { a: 1 })
    const revision = await db.keys.revision(hash)
    await db.keys.setFields(hash, { a: 1 })
    await db.keys.set(taken, 1)
    const write = () =>
      db
        .atomic()
        .check(absent, null)
        .upsertRows(chunks, [chunk(1)])
        .set(absent, 1)
    const failed = await write().check(hash, revision).check(taken, null).commit()
    assert.deepEqual(failed, { ok: false, failedChecks: [hash, taken] })
    assert.deepEqual([await chunks.count(), await db.keys.has(absent)], [0, false])
    assert(
      (
        await write()
          .check(hash, await db.keys.revision(hash))
          .commit()
      ).ok,
    )
    await db.keys.delete(hash)
    assert.equal(await db.keys.revision(hash), null)
  },

  'a commit that rejects writes nothing': async (db) => {
    const chunks = await db.tables.create('atomic_rejects', CHUNKS)
    const key = '{atomic}:rejected'
    const write = () =>
      db
        .atomic()
        .upsertRows(chunks, [chunk(1)])
        .set(key, 'text')
    const rejections = [
      [write().command('LPUSH', key, 1), 'WRONGTYPE', /^command 2 of the commit \(LPUSH\) failed/],
      [write().command('NOSUCH'), 'ERR', /unknown command/],
      [write().command('EVAL', 'return 1', 0), 'parameterInvalid', /instead of a script/],
      [write().command('FLUSHALL'), 'parameterInvalid', /spans all groups/],
      [write().upsertRows('atomic_absent', [chunk(1)]), 'collectionNotFound', /atomic_absent/],
      [write().deleteManyRows(chunks, { filter: 'doc ==' }), 'parameterInvalid', /expression/],
      [write().upsertRows(chunks.name, [{ id: 2, vector: [1, 1], dock: 7 }]), 'parameterInvalid', /doc/],
      // @ts-expect-error -- a row without its key
      [write().upsertRows(chunks, [{ vector: [1, 1], doc: 7 }]), 'parameterInvalid', /id/],
      // @ts-expect-error -- a revision is a number or null
      [write().check(key, undefined), 'parameterInvalid', /keys\.revision/],
    ] as const
    for (const [operation, code, message] of rejections)
      await assert.rejects(operation.commit(), { code, message })
    // @ts-expect-error -- a misspelt field
    assert.throws(() => write().upsertRows(chunks, [{ id: 2, vector: [1, 1], dock: 7 }]), /no field 'dock'/)
    assert.deepEqual([await chunks.count(), await db.keys.has(key)], [0, false])
  },

  'concurrent replacements from two handles leave one whole version': async (db, reopen) => {
    await db.tables.create('atomic_races', CHUNKS)
    const key = '{atomic}:version'
    const replace = async (handle: Database): Promise<void> => {
      for (let ok = false; !ok;) {
        const revision = await handle.keys.revision(key)
        const version = Number(await handle.keys.get(key)) + 1
        ;({ ok } = await handle
          .atomic()
          .check(key, revision)
          .deleteManyRows('atomic_races', { filter: 'doc == 7' })
          .upsertRows('atomic_races', [chunk(10 * version), chunk(10 * version + 1)])
          .set(key, version)
          .commit())
      }
    }
    const other = await reopen()
    try {
      await Promise.all([db, other, db, other, db, other].map(replace))
    } finally {
      await other.close()
    }
    assert.deepEqual([await db.keys.get(key), await idsIn(db, 'atomic_races')], ['6', [60, 61]])
  },

  'a commit keeps its place among key calls, and close waits for it': async (db, reopen) => {
    await db.tables.create('atomic_order', CHUNKS)
    const key = '{atomic}:order'
    const handle = await reopen()
    const row = chunk(0)
    const append = (text: string) =>
      handle
        .atomic()
        .deleteManyRows('atomic_order', { filter: 'doc == 0' })
        .upsertRows('atomic_order', [row])
        .command('APPEND', key, text)
        .commit()
    const calls = [
      handle.keys.set(key, 'a'),
      append('b'),
      handle.keys.command('APPEND', key, 'c'),
      append('d'),
    ]
    const read = handle.keys.get(key)
    row.vector[1] = 9
    const closed = handle.close()
    await assert.rejects(handle.keys.get(key), { code: 'closed' })
    await Promise.all([closed, ...calls])
    assert.equal(await read, 'abcd')
    assert.deepEqual((await db.tables.get('atomic_order').get([0]))[0]?.['vector'], [1, 0])
  },

  'a commit can have more than 16,384 commands': async (db) => {
    const chunks = await db.tables.create('atomic_large', CHUNKS)
    const operation = db.atomic().upsertRows(chunks, [chunk(1)])
    for (let at = 0; at < 16_385; at++) operation.command('INCR', '{atomic}:large')
    const result = await operation.commit()
    assert.deepEqual([result.ok && result.replies.at(-1), await chunks.count()], [16_385, 1])
  },

  'create() checks the hash tag': async (db) => {
    await db.tables.create('atomic_tag', CHUNKS)
    await db.tables.create('atomic_tag', CHUNKS)
    await assert.rejects(db.tables.create('atomic_tag', { ...CHUNKS, hashTag: 'other' }), {
      code: 'collectionExists',
      message: /hashTag atomic, not other/,
    })
    await assert.rejects(db.tables.create('atomic_braces', { ...CHUNKS, hashTag: '{a}' }), /without braces/)
  },
}
