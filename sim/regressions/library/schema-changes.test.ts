/** The promises of docs/guide/schema-changes.md, and of delete counts and `health()`, under failures. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Documents } from '../../../examples/change-model.ts'
import type { Database } from '../../../src/api/api.ts'
import { NodeCatalog } from '../../../src/server/tables/catalog/table-catalog.ts'
import { LoadBudget } from '../../../src/server/tables/feeds/load-budget.ts'
import { LoadQueue } from '../../../src/server/tables/feeds/load-queue.ts'
import { ShardRouter } from '../../../src/server/tables/shards/shard-router.ts'
import { createRequest } from '../../workloads/rows/row-messages.ts'
import { runConnected } from './connect-scenario.ts'

const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
const ROWS = { db_name: '', collection_name: 'rows' }

test('a retry after a lost reply applies once, even if its alias has switched', () =>
  runConnected({ seed: 'aliases', nodes: 2, node }, async ({ cluster, connect, delayNext, wait }) => {
    const { tables } = await connect()
    const old = await tables.create('old', {})
    const next = await tables.create('next', {})
    await next.insert([{ id: 1 }])
    const db = await connect()
    const live = db.tables.get('live')
    const acrossSwitch = async <Result>(call: () => Promise<Result>): Promise<Result> => {
      await tables.setAlias('live', 'old')
      await db.keys.has('connected')
      delayNext('reply', 'answered', 1_000_000)
      const result = call()
      await wait(300)
      await tables.setAlias('live', 'next')
      for (const { host } of cluster.nodes) cluster.network.reset('application', host)
      return (await Promise.all([result, wait(1_000)]))[0]
    }
    assert.deepEqual(await acrossSwitch(() => live.insert([{ id: 1 }, { id: 2 }, { id: 3 }])), [1, 2, 3])
    assert.equal(await acrossSwitch(() => live.update([1, 2, 3], { note: 'n' })), 3)
    assert.equal(await acrossSwitch(() => live.delete([1, 2, 9])), 2)
    await acrossSwitch(() =>
      db
        .atomic()
        .upsertRows(live, [{ id: 4 }])
        .commit(),
    )
    await acrossSwitch(() =>
      db
        .atomic()
        .set('key', 1)
        .upsertRows(live, [{ id: 5 }])
        .commit(),
    )
    assert.deepEqual(await old.query({ limit: 9 }), [{ id: 3, note: 'n' }, { id: 4 }, { id: 5 }])
    assert.deepEqual(await next.query({ limit: 9 }), [{ id: 1 }])
    for (const change of [
      () => db.tables.setAlias('live', 'old'),
      () => db.tables.dropAlias('live'),
      () => db.tables.rename('old', 'older'),
    ]) {
      await acrossSwitch(change)
      assert.deepEqual(await tables.aliases(), { live: 'next' })
    }
  }))

const WRITES: readonly ((db: Database, name: string) => Promise<unknown>)[] = [
  (db, name) => db.tables.get(name).insert([{ id: 1 }]),
  (db, name) =>
    db
      .atomic()
      .upsertRows(name, [{ id: 1 }])
      .commit(),
]

for (const stall of ['before it is applied', 'before it replies'])
  test(`a write applies once if its name moves while an attempt stalls ${stall}`, ({ mock }) =>
    runConnected({ seed: 'moves', nodes: 2, node }, async ({ cluster, connect, delayNext, wait }) => {
      const [db, { tables }] = [await connect(), await connect()]
      const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
      const read = mock.method(NodeCatalog.prototype, 'read')
      const moves: Record<string, (name: string, from: string, to: string) => Promise<unknown>> = {
        set: (name, _, to) => tables.setAlias(name, to),
        alter: (alias, _, to) => milvus.execute('AlterAlias', { db_name: '', collection_name: to, alias }),
        recreate: (name, _, to) => tables.dropAlias(name).then(() => tables.setAlias(name, to)),
        rename: (name, from, to) => tables.rename(name, from).then(() => tables.setAlias(name, to)),
      }
      for (const [kind, move] of Object.entries(moves))
        for (const [at, write] of WRITES.entries()) {
          const [name, from, to] = [`${kind}${at}`, `${kind}${at}_from`, `${kind}${at}_to`]
          await tables.create(kind === 'rename' ? name : from, {})
          if (kind !== 'rename') await tables.setAlias(name, from)
          await tables.create(to, {})
          await db.keys.has('connected')
          const resumed = Promise.withResolvers<void>()
          if (stall === 'before it replies') delayNext('reply', 'answered', 1_000_000)
          else
            read.mock.mockImplementationOnce(async function (this: NodeCatalog) {
              const { known } = this
              return resumed.promise.then(() => known)
            })
          const written = write(db, name)
          await wait(200)
          await move(name, from, to)
          for (const { host } of cluster.nodes) cluster.network.reset('application', host)
          await written
          resumed.resolve()
          await wait(200)
          const counts = [await tables.get(from).count(), await tables.get(to).count()]
          assert.deepEqual(counts, stall === 'before it replies' ? [1, 0] : [0, 1], name)
        }
    }))

test('a retry passes its own fence if the alias returns, and finds its result if the name is gone', ({
  mock,
}) =>
  runConnected({ seed: 'returns', nodes: 2, node }, async ({ cluster, connect, delayNext, wait }) => {
    const [db, { tables }] = [await connect(), await connect()]
    const [old, next] = [await tables.create('old', {}), await tables.create('next', {})]
    await tables.setAlias('live', 'old')
    await tables.setAlias('live', 'next')
    const retryAfter = async (id: number, move: () => Promise<void>): Promise<void> => {
      const written = db.tables.get('live').insert([{ id }])
      await wait(200)
      await move()
      for (const { host } of cluster.nodes) cluster.network.reset('application', host)
      assert.deepEqual(await written, [id])
    }
    const resumed = Promise.withResolvers<void>()
    const ask = Reflect.get(ShardRouter.prototype, 'ask')
    const stalled = mock.method(
      ShardRouter.prototype,
      'ask',
      async function (this: ShardRouter, ...args: Parameters<typeof ask>) {
        if (args[1][0] === 'guardedWrite') {
          stalled.mock.restore()
          await resumed.promise
        }
        return ask.apply(this, args)
      },
    )
    await retryAfter(1, () => tables.setAlias('live', 'old'))
    resumed.resolve()
    await wait(1_000)
    delayNext('reply', 'answered', 1_000_000)
    await retryAfter(2, () => tables.dropAlias('live'))
    assert.deepEqual([await old.count(), await next.count()], [2, 0])
  }))

test('a Milvus write with a request ID is not repeated in the new target of its alias', () =>
  runConnected({ seed: 'milvus', nodes: 1, node }, async ({ cluster, connect }) => {
    const { tables } = await connect()
    const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
    const request = { ...ROWS, partition_name: '', expr: 'id in [1]', expr_template_values: {} }
    for (const [left, name] of ['old', 'next'].entries()) {
      const rows = await tables.create(name, {})
      await rows.insert([{ id: 1 }])
      await tables.setAlias('rows', name)
      await milvus.call('Delete', request, (header) =>
        header === 'holdfast-request-id' ? 'same' : undefined,
      )
      assert.equal(await rows.count(), left)
    }
  }))

test('delete counts the rows of several shards, and returns null in a collection that is not loaded', () =>
  runConnected({ seed: 'shards', nodes: 1, node }, async ({ cluster, connect, loseNextReply }) => {
    const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
    const request = createRequest('rows', { shardCount: 4, isKeyed: false, isAutoId: false }) as {
      schema: { fields: object[] }
    }
    await milvus.execute('CreateCollection', {
      ...request,
      schema: { ...request.schema, fields: request.schema.fields.slice(0, 1) },
    })
    const rows = (await connect()).tables.get('rows')
    const ids = [...Array(20).keys()]
    for (const expected of [[null, null, null], [15]]) {
      await rows.insert(
        ids.slice(5).map((id) => ({ id })),
        { onConflict: 'replace' },
      )
      loseNextReply()
      const counts = await Promise.all([rows.delete(ids), rows.delete(ids), rows.delete(ids)])
      assert.deepEqual(
        counts.filter((count) => count !== 0),
        expected,
      )
      await rows.load()
      assert.equal(await rows.count(), 0)
    }
  }))

test('a delete keeps its place among concurrent writes to its row, and counts no expired row', () =>
  runConnected({ seed: 'order', nodes: 1, node }, async ({ cluster, connect, wait }) => {
    const rows = await (await connect()).tables.create('rows', { schema: { until: 'date?' } })
    const rounds = Array.from({ length: 50 }, () =>
      Promise.all([rows.delete([1]), rows.insert([{ id: 1 }], { onConflict: 'replace' })]),
    )
    const counts = (await Promise.all(rounds)).map(([count]) => count)
    assert.deepEqual(counts, [0, ...Array(49).fill(1)])
    assert.equal(await rows.count(), 1)

    const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
    const alter = (change: object) =>
      milvus.execute('AlterCollection', { ...ROWS, properties: [], delete_keys: [], ...change })
    await alter({ properties: [{ key: 'ttl_field', value: 'until' }] })
    await rows.insert([{ id: 2, until: new Date(0) }, { id: 3 }])
    assert.equal(await rows.delete([1, 2]), 1)
    await alter({ delete_keys: ['ttl_field'] })
    await wait(4_000)
    await alter({ properties: [{ key: 'collection.ttl.seconds', value: '2' }] })
    await rows.insert([{ id: 4 }])
    assert.equal(await rows.delete([3, 4]), 1)
  }))

for (const obstacle of ['does not fit into memory', 'is still loading'])
  test(`a delete by ID does not wait for a collection that ${obstacle}`, ({ mock }) =>
    runConnected({ seed: 'unloaded', nodes: 1, node }, async ({ cluster, connect, wait }) => {
      const rows = await (await connect()).tables.create('rows', {})
      const ids = [...Array(10).keys()]
      await rows.insert([...ids, 10, 11].map((id) => ({ id })))
      const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
      await milvus.execute('ReleaseCollection', ROWS)
      await wait(1_000)
      if (obstacle === 'is still loading') mock.method(LoadQueue.prototype, 'start', () => {})
      else mock.getter(LoadBudget.prototype, 'spareBytes', () => 0)
      await milvus.execute('LoadCollection', { ...ROWS, load_fields: [], resource_groups: [] })
      await wait(1_000)
      const startedMs = cluster.scheduler.nowMs
      for (const id of ids) assert.equal(await rows.delete([id]), null)
      assert(cluster.scheduler.nowMs - startedMs < (obstacle === 'is still loading' ? 3_000 : 1_000))
      mock.restoreAll()
      await milvus.execute('ReleaseCollection', ROWS)
      await rows.load()
      assert.equal(await rows.delete([9, 10]), 1)
      assert.deepEqual(await rows.query({ limit: 20 }), [{ id: 11 }])
    }))

test('a delete that precedes the snapshot of a short load is counted', ({ mock }) =>
  runConnected({ seed: 'short-load', nodes: 1, node }, async ({ cluster, connect, wait }) => {
    const rows = await (await connect()).tables.create('rows', {})
    await rows.insert([{ id: 1 }])
    const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
    await milvus.execute('ReleaseCollection', ROWS)
    await wait(1_000)
    // The load stays queued until a request waits for it.
    mock.method(LoadQueue.prototype, 'poll', () => {})
    await milvus.execute('LoadCollection', { ...ROWS, load_fields: [], resource_groups: [] })
    assert.equal(await rows.delete([1, 2]), 1)
  }))

test('a commit is not split if its alias switches while it reads the catalog', ({ mock }) =>
  runConnected({ seed: 'split', nodes: 1, node }, async ({ connect }) => {
    const [db, { tables }] = [await connect(), await connect()]
    const [old, next] = [await tables.create('old', {}), await tables.create('next', {})]
    await tables.setAlias('live', 'old')
    const read = mock.method(NodeCatalog.prototype, 'read')
    read.mock.mockImplementationOnce(async function (this: NodeCatalog) {
      await tables.setAlias('live', 'next')
      return this.read()
    })
    await db
      .atomic()
      .upsertRows('live', [{ id: 1 }])
      .insertRows('live', [{ id: 2 }])
      .commit()
    assert.deepEqual([await old.count(), await next.count()], [0, 2])
  }))

test('health follows the quorum, and an aborted read stops retrying', () =>
  runConnected({ seed: 'health', nodes: 3, node }, async ({ cluster, connect, wait }) => {
    const db = await connect(undefined, { deadlineMs: 500_000 })
    cluster.network.partition([['n1'], ['n2', 'n3']])
    await wait(5_000)
    for (const _ of cluster.nodes) assert.deepEqual(await db.health(), { ok: true, problems: [] })
    cluster.network.partition([['n1'], ['n2'], ['n3']])
    const controller = new AbortController()
    const read = db.tables.list({ signal: controller.signal })
    const { ok, problems } = await db.health()
    assert.deepEqual([ok, problems[0]?.code], [false, 'deadlineExceeded'])
    controller.abort()
    await assert.rejects(read, { name: 'AbortError' })
    // `close()` would wait for a call that is still being retried.
    await db.close()
  }))

test('a change of the embedding model loses no concurrent write or delete, and fails no search', () =>
  runConnected(
    { seed: 'model', nodes: 1, node },
    async ({ cluster: { random }, connect, wait, loseNextReply }) => {
      const vectorOf = (text: string, dimension: number): number[] => [Number(text), 1, 2].slice(0, dimension)
      const model = (dimension: number) => ({
        dimension,
        embed: (text: string) =>
          wait(text === '-1' ? 1_000 : random.next() * 100).then(() => vectorOf(text, dimension)),
      })
      const models = { v1: model(2), v2: model(3) }
      const db = await connect()
      const [mover, application] = [new Documents(db, models), new Documents(await connect(), models)]
      const expected = new Map<number, string>()
      const save = (id: number, body: string): Promise<unknown> =>
        application.save({ id, body }).then(() => expected.set(id, body))
      await mover.moveTo('v1')
      const ids = [...Array(30).keys()]
      await Promise.all(ids.map((id) => save(id, String(id))))
      // While the mover embeds a row, the application replaces or deletes it, or does neither.
      const embed = async (text: string): Promise<number[]> => {
        const id = Number(text)
        if (id < ids.length && id % 3 === 1) await save(id, String(1_000 + id))
        if (id < ids.length && id % 3 === 2) await application.remove(id).then(() => expected.delete(id))
        if (id % 5 === 0) loseNextReply()
        return vectorOf(text, 3)
      }
      // This write reads the set of collections before the move, and commits after the scan.
      const slowWrite = save(-1, '-1')
      await wait(100)
      const moved = new AbortController()
      const serve = async (): Promise<void> => {
        for (let id = 100; !moved.signal.aborted; id++) {
          const [hits] = await Promise.all([application.search('1'), save(id, String(id))])
          assert.equal(hits.length, 10)
        }
      }
      const move = new Documents(db, { v2: { dimension: 3, embed } })
        .moveTo('v2')
        .then(() => mover.retire('v1'))
      await Promise.all([slowWrite, serve(), move.finally(() => moved.abort())])
      await assert.rejects(mover.moveTo('v1'), /stale rows/)
      await assert.rejects(mover.retire('v2'), /still use/)
      await db.tables.drop('v1')
      await save(0, '7')
      assert.deepEqual(
        await db.tables.get('docs').query({ limit: 1_000 }),
        [...expected]
          .sort(([left], [right]) => left - right)
          .map(([id, body]) => ({ id, body, vector: vectorOf(body, 3) })),
      )
    },
  ))

test('a retry after a lost reply applies once, even if a field has changed', () =>
  runConnected({ seed: 'fields', nodes: 2, node }, async ({ cluster, connect, delayNext, wait }) => {
    const [{ tables }, db] = [await connect(), await connect()]
    const options = {
      id: 'auto',
      schema: { a: 'integer?', b: 'integer?', c: 'integer?', d: 'integer?' },
    } as const
    const rows = await db.tables.create('rows', options)
    const ids: number[] = []
    for (const change of [
      () => tables.alterField('rows', 'a', { default: 1, keepNulls: false }),
      () => tables.alterField('rows', 'a', { default: 2, optional: false }),
      () => tables.renameField('rows', 'b', 'e'),
      () => tables.dropField('rows', 'c'),
      () => tables.dropField('rows', 'd'),
    ]) {
      await db.keys.has('connected')
      delayNext('reply', 'answered', 1_000_000)
      const inserted = rows.insert([{ b: 1, d: 1 }])
      await wait(300)
      await change()
      for (const { host } of cluster.nodes) cluster.network.reset('application', host)
      ids.push(...(await Promise.all([inserted, wait(1_000)]))[0])
      assert.deepEqual(
        (await rows.query({ limit: 9 })).map(({ id }) => id),
        ids.toSorted((left, right) => left - right),
      )
    }
  }))
