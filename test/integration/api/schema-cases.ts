/** Collections without vectors, renames, aliases, delete counts, signals and the health call. */
import assert from 'node:assert/strict'
import type { Cases } from './suite.ts'

const USERS = { schema: { email: 'string', age: 'integer?' }, indexes: ['email'] } as const
const rowsOf = (...ids: number[]): { id: number }[] => ids.map((id) => ({ id }))

export const SCHEMA_CASES: Cases = {
  async 'a collection needs no vector or text field'({ tables, snapshots }) {
    await tables.create('s_users', USERS)
    const users = await tables.create('s_users', USERS)
    await users.insert([
      { id: 1, email: 'a' },
      { id: 2, email: 'b' },
    ])
    assert.equal(await users.updateMany({ filter: 'email == "b"' }, { age: 7 }), 1)
    assert.deepEqual((await users.explain({ filter: 'email == "b"' })).indexes, ['email'])
    for (const search of [() => users.search([1]), () => users.hybridSearch(['a'])])
      await assert.rejects(search(), { code: 'parameterInvalid', message: /no vector or full-text field/ })
    await snapshots.create('s_users', 'all')
    const copy = await snapshots.restore({ table: 's_users', snapshot: 'all' }, 's_copy')
    assert.deepEqual(await copy.query({ filter: 'age > 0' }), [{ id: 2, email: 'b', age: 7 }])
    const bare = await tables.create('s_bare', { id: 'auto', schema: {} })
    const ids = await bare.insert([{}, {}])
    assert.deepEqual(await bare.query({ limit: 5 }), rowsOf(...ids))
  },

  async 'an insert names the required column that its schema omits'({ tables }) {
    await (await tables.create('s_omitted', USERS)).insert([{ id: 1, email: 'a' }])
    const partial = await tables.create('s_omitted', { schema: { age: 'integer?' } })
    await assert.rejects(partial.insert([{ id: 2 }]), {
      code: 'parameterInvalid',
      message: /'email'.*schema of this handle omits it/,
    })
    assert.equal(await partial.update([1], { age: 1 }), 1)
  },

  async 'handles and commits follow renames and alias switches'(db) {
    const { tables } = db
    const live = await tables.create('s_live', {})
    const next = await tables.create('s_next', {})
    await tables.rename('s_live', 's_v1', { keepAlias: true })
    await live.insert(rowsOf(1))
    const commit = db.atomic().upsertRows(live, rowsOf(2))
    await tables.setAlias('s_live', 's_next')
    await commit.commit()
    await tables.rename('s_next', 's_v2')
    await live.insert(rowsOf(3))
    assert.deepEqual(await live.query({ limit: 5 }), rowsOf(2, 3))
    assert.deepEqual(await tables.get('s_v1').query({ limit: 5 }), rowsOf(1))
    assert.equal((await tables.aliases())['s_live'], 's_v2')
    for (const [call, code] of [
      [() => next.count(), 'collectionNotFound'],
      [() => tables.rename('s_next', 's_v3'), 'collectionNotFound'],
      [() => tables.rename('s_v1', 's_v2'), 'collectionExists'],
      [() => tables.rename('s_v2', 's_live'), 'collectionExists'],
      [() => tables.rename('s_live', 's_v3'), 'parameterInvalid'],
      [() => tables.rename('s_v1', 'no name'), 'parameterInvalid'],
      [() => tables.setAlias('s_v1', 's_v2'), 'aliasIsCollection'],
      [() => tables.setAlias('s_live', 's_none'), 'collectionNotFound'],
      [() => tables.drop('s_v2'), 'parameterInvalid'],
    ] as const)
      await assert.rejects(call(), { code })
    await tables.drop('s_v1')
    assert.equal(await live.delete([2]), 1)
    await tables.dropAlias('s_live')
    await tables.dropAlias('s_live')
    await assert.rejects(live.count(), { code: 'collectionNotFound' })
    assert.equal(await tables.get('s_v2').count(), 1)
  },

  async 'delete counts each deleted row once'({ tables }) {
    const rows = await tables.create('s_deleted', {})
    await rows.insert(rowsOf(1, 2, 3, 4, 5, 6))
    assert.deepEqual(
      [await rows.delete([1, 1, 99]), await rows.delete([1]), await rows.delete([])],
      [1, 0, 0],
    )
    assert.equal(await rows.deleteMany({ filter: 'id in [1, 2]' }), 1)
    assert.equal(await rows.deleteMany({ filter: 'id < 5' }), 2)
    const racing = await Promise.all([1, 2, 3, 4, 5].map(() => rows.delete([5, 6])))
    assert.deepEqual(
      racing.filter((count) => count !== 0),
      [2],
    )
  },

  async 'a read rejects with the reason of its signal'({ tables, keys, queues, snapshots }) {
    const rows = await tables.create('s_signal', { dimension: 1 })
    await rows.insert([1, 2].map((id) => ({ id, vector: [id] })))
    const queue = queues.get('s:signal')
    const id = await queue.add(1)
    await snapshots.create('s_signal', 'all')
    await snapshots.restore({ table: 's_signal', snapshot: 'all' }, 's_signal_copy')
    const job = (await snapshots.jobs())[0]?.id ?? assert.fail('the restore has no job')
    const start = (options: { signal: AbortSignal }): Promise<unknown>[] => [
      rows.get([1], options),
      rows.query({ limit: 1, ...options }),
      rows.count(options),
      rows.search([1], options),
      rows.searchMany([[1]], options),
      rows.hybridSearch([[1]], options),
      rows.explain({ limit: 1, ...options }),
      rows.scan(options)[Symbol.asyncIterator]().next(),
      rows.listIndexes(options),
      queue.get(id, options),
      queue.stats(options),
      queue.schedules(options),
      queue.scan('waiting', options)[Symbol.asyncIterator]().next(),
      snapshots.list(undefined, options),
      snapshots.describe('s_signal', 'all', options),
      snapshots.job(job, options),
      snapshots.jobs(options),
      tables.list(options),
      tables.aliases(options),
      keys.get('s:key', options),
      keys.getBytes('s:key', options),
      keys.getJson('s:key', options),
      keys.getFields('s:key', options),
      keys.has('s:key', options),
      keys.revision('s:key', options),
      keys.scan('{s}*', options)[Symbol.asyncIterator]().next(),
    ]
    const controller = new AbortController()
    const [{ signal }, reason] = [controller, new Error('the request ended')]
    await Promise.all(start({ signal }))
    const scan = rows.scan({ signal })[Symbol.asyncIterator]()
    await scan.next()
    const running = start({ signal })
    controller.abort(reason)
    for (const outcome of await Promise.allSettled([...running, ...start({ signal }), scan.next()]))
      assert.deepEqual(outcome, { status: 'rejected', reason })
    await assert.rejects(rows.count({ signal: 1 as never }), { message: /^signal must/ })
    assert.equal(await rows.count(), 2)
  },

  async 'health reports a closed database without rejecting'(_db, reopen) {
    const db = await reopen()
    assert.deepEqual(await db.health({ timeoutMs: 60_000 }), { ok: true, problems: [] })
    await db.close()
    assert.deepEqual(await db.health(), {
      ok: false,
      problems: [{ code: 'closed', message: 'the database is closed' }],
    })
  },
}
