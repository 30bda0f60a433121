/** Calls that overlap a change of a field, and migration steps that run again. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Migration } from '../../../src/api/migration-types.ts'
import { rowSource } from '../../../src/api/operations/row-encoding.ts'
import { isNull } from '../../../src/api/operators.ts'
import { storageError } from '../../../src/base/errors/errors.ts'
import { NodeCatalog } from '../../../src/server/tables/catalog/table-catalog.ts'
import { writeOnce } from '../../../src/server/tables/commits/write-once.ts'
import { ShardReader } from '../../../src/server/tables/reader/shard-reader.ts'
import { ShardRouter } from '../../../src/server/tables/shards/shard-router.ts'
import type { Planner } from '../../../src/server/tables/statements/row-plan.ts'
import { planInsert } from '../../../src/server/tables/statements/write-rows.ts'
import { ShardView } from '../../../src/state/tables/view/shard-view.ts'
import type { SimCluster } from '../../cluster/sim-cluster.ts'
import { createSimObjectStore } from '../../object-store/object-store.ts'
import { createRequest, integersRequest } from '../../workloads/rows/row-messages.ts'
import { SIM_SNAPSHOTS } from '../../workloads/snapshot-user.ts'
import { runConnected } from './connect-scenario.ts'
import { intercept } from './intercept.ts'

const SCENARIO = { seed: 'races', nodes: 1, node: { heartbeatMs: 200, electionTimeoutMs: 1_000 } }

async function createSharded(cluster: SimCluster) {
  const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
  const request = createRequest('rows', { shardCount: 2, isKeyed: false, isAutoId: true }) as {
    schema: { fields: object[] }
  }
  const schema = {
    ...request.schema,
    enable_dynamic_field: false,
    fields: request.schema.fields.slice(0, 1),
  }
  await milvus.execute('CreateCollection', { ...request, schema })
  return milvus
}

test('a read that overlaps a first default returns no newer row by the older schema', ({ mock }) =>
  runConnected(SCENARIO, async ({ connect, wait }) => {
    const [db, { tables }] = [await connect(), await connect()]
    const rows = await tables.create('rows', { schema: { a: 'integer?', b: 'integer' } })
    await rows.insert([{ id: 1, b: 1 }])
    await rows.count()
    const resumed = Promise.withResolvers<void>()
    mock.method(ShardReader.prototype, 'run').mock.mockImplementationOnce(function (
      this: ShardReader,
      ...args
    ) {
      return resumed.promise.then(() => this.run(...args))
    })
    const read = db.tables.get('rows').get([1, 2])
    await wait(200)
    // The view receives the new row before the schema.
    const delayed: (() => void)[] = []
    mock.method(ShardView.prototype, 'changeSchema', function (this: ShardView, schema: ShardView['schema']) {
      delayed.push(() => this.changeSchema(schema))
    })
    await tables.alterField('rows', 'a', { default: 7, keepNulls: false })
    // This insert checks no key, so it does not wait for the view.
    await tables.get('rows').insert([{ id: 2, b: 1 }], { onConflict: 'replace' })
    await wait(100)
    resumed.resolve()
    await wait(100)
    mock.restoreAll()
    for (const deliver of delayed) deliver()
    assert.deepEqual(
      await read,
      [1, 2].map((id) => ({ id, a: 7, b: 1 })),
    )
  }))

test('a snapshot that overlaps a change has no null in a required field', ({ mock }) =>
  runConnected(
    { ...SCENARIO, node: { snapshots: SIM_SNAPSHOTS }, bucket: createSimObjectStore() },
    async ({ connect }) => {
      const [{ snapshots }, { tables }] = [await connect(), await connect()]
      const rows = await tables.create('rows', { schema: { a: 'integer?' } })
      await rows.insert([{ id: 1 }])
      const ask = Reflect.get(ShardRouter.prototype, 'ask')
      mock.method(
        ShardRouter.prototype,
        'ask',
        async function (this: ShardRouter, ...args: Parameters<typeof ask>) {
          const reply = await ask.apply(this, args)
          if (args[1][0] !== 'pin') return reply
          mock.restoreAll()
          await rows.update([1], { a: 5 })
          await tables.alterField('rows', 'a', { optional: false })
          return reply
        },
      )
      await snapshots.create('rows', 'during')
      await snapshots.restore({ table: 'rows', snapshot: 'during' }, 'restored')
      const restored = await tables.create('restored', { schema: { a: 'integer' } })
      assert.deepEqual(await restored.get([1]), [{ id: 1, a: 5 }])
    },
  ))

test('the retry of an applied insert into several shards is not reported as invalid after a drop', () =>
  runConnected(SCENARIO, async ({ cluster, connect, delayNext, wait }) => {
    await createSharded(cluster)
    const [db, { tables }] = [await connect(), await connect()]
    await tables.addField('rows', 'a', 'integer?')
    const rows = db.tables.get('rows')
    await rows.load()
    delayNext('reply', 'answered', 1_000_000)
    const inserted = assert.rejects(rows.insert(Array(8).fill({ a: 1 })), { code: 'outcomeUnknown' })
    await wait(300)
    await tables.dropField('rows', 'a')
    for (const { host } of cluster.nodes) cluster.network.reset('application', host)
    await inserted
    await assert.rejects(rows.insert([{ a: 1 }]), { code: 'parameterInvalid' })
    assert.equal(await rows.count(), 8)
  }))

test('a commit whose schema changes while it generates keys is planned again', (t) =>
  runConnected(SCENARIO, async ({ connect }) => {
    const db = await connect()
    const events = await db.tables.create('events', { id: 'auto', schema: { n: 'integer' } })
    const rows = await db.tables.create('rows', { schema: { n: 'integer', old: 'integer?' } })
    const other = await connect()
    intercept(t, [NodeCatalog.prototype, 'allocateIds'], (proceed) =>
      other.tables.dropField('rows', 'old').then(proceed),
    )
    const commit = db
      .atomic()
      .insertRows(events, [{ n: 1 }])
      .insertRows(rows, [{ id: 1, n: 1, old: 1 }])
    await assert.rejects(commit.commit(), { code: 'parameterInvalid', message: /'old': it was dropped/ })
    assert.deepEqual([await events.count(), await rows.count()], [0, 0])
  }))

test('a step that replaces a field keeps its values wherever it is interrupted', () =>
  runConnected(SCENARIO, async ({ connect }) => {
    const db = await connect()
    const { tables } = db
    for (let failsAfter = 0; failsAfter < 7; failsAfter++) {
      const name = `rows${failsAfter}`
      await (await tables.create(name, { schema: { price: 'string' } })).insert([{ id: 1, price: '4' }])
      const step = (last: number): Migration => ({
        name,
        async run({ backfill }) {
          const calls = [
            () => tables.create(name, { schema: { price: 'string', copy: 'integer?' } }),
            () => backfill(name, ({ price }) => ({ copy: Number(price) }), { where: { copy: isNull() } }),
            () => tables.dropField(name, 'price'),
            () => tables.addField(name, 'price', 'integer?'),
            () =>
              backfill(name, ({ copy }) => ({ price: copy }), { name: 'back', where: { price: isNull() } }),
            () => tables.dropField(name, 'copy'),
            () => tables.renameField(name, 'price', 'cost'),
          ]
          for (const [at, call] of calls.entries()) {
            await call()
            if (at === last) throw new Error('interrupted')
          }
        },
      })
      await tables.drop('holdfast_migrations')
      await assert.rejects(db.migrate([step(failsAfter)]), /interrupted/)
      await db.migrate([step(-1)])
      assert.deepEqual(await tables.get(name).get([1]), [{ id: 1, cost: 4 }], name)
    }
  }))

test('a step that recreates its collection changes and backfills the new one too', () =>
  runConnected(SCENARIO, async ({ connect }) => {
    const db = await connect()
    const run: Migration['run'] = async ({ backfill, transaction }) => {
      await db.tables.drop('rows')
      const rows = await db.tables.create('rows', { schema: { a: 'integer' } })
      await transaction((tx) => tx.table(rows).insert([{ id: 1, a: 1 }]), { name: 'seed' })
      await db.tables.addField('rows', 'b', 'integer?')
      await backfill('rows', () => ({ b: 2 }))
      throw new Error('interrupted')
    }
    for (const _ of [1, 2]) await assert.rejects(db.migrate([{ name: 'seed', run }]), /interrupted/)
    assert.deepEqual(await db.tables.get('rows').get([1]), [{ id: 1, a: 1, b: 2 }])
  }))

test('a new field cannot take a former name, through which it would overwrite the renamed field', () =>
  runConnected(SCENARIO, async ({ connect }) => {
    const { tables } = await connect()
    await tables.create('rows', { schema: { body: 'string?' } })
    await tables.renameField('rows', 'body', 'legacy')
    await assert.rejects(tables.addField('rows', 'body', 'string?'), /former name of field 'legacy'/)
    const both = { schema: { legacy: 'string?', body: 'string?' } } as const
    await assert.rejects(tables.create('rows', both), { code: 'collectionExists' })
    await tables.get('rows').insert([{ id: 1, legacy: 'kept' }])
    const rebuilt = await tables.rebuild('rows', both)
    assert.deepEqual(await rebuilt.get([1]), [{ id: 1, legacy: 'kept', body: null }])
  }))

test('a transaction reads its own write under the other name of a field', () =>
  runConnected(SCENARIO, async ({ connect }) => {
    const db = await connect()
    await (await db.tables.create('rows', { schema: { before: 'integer' } })).insert([{ id: 1, before: 0 }])
    await db.tables.renameField('rows', 'before', 'after')
    const seen: number[] = []
    // The second transaction stages its write.
    for (const value of [1, 2])
      await db.transaction(async (tx) => {
        const rows = tx.table('rows')
        await rows.get([1])
        await rows.update([1], { before: value })
        seen.push((await rows.query({ where: { after: value } })).length)
      })
    assert.deepEqual(seen, [1, 1])
  }))

test('a backfill accepts the former name of a field, and a rebuild refuses it', () =>
  runConnected(SCENARIO, async ({ connect }) => {
    const db = await connect()
    const options = { schema: { mail: 'string?' } } as const
    const old = await db.tables.create('rows', { ...options, unique: ['mail'] })
    await old.insert([{ id: 1, mail: 'A' }])
    await db.tables.renameField('rows', 'mail', 'email')
    await db.migrate([{ name: 'lower', run: ({ backfill }) => backfill(old, () => ({ mail: 'a' })) }])
    await assert.rejects(
      db.tables.rebuild('rows', options, () => ({}), { key: 'former' }),
      /declare it as 'email'/,
    )
    assert.deepEqual(await old.get([1]), [{ id: 1, mail: 'a' }])
  }))

for (const hasViews of [true, false])
  test(`a partial upsert ${hasViews ? 'beside the views' : 'on a gateway'} revives no row of a partition whose drop was interrupted`, (t) =>
    runConnected(SCENARIO, async ({ cluster, connect }) => {
      const { milvus } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
      const { tables } = await connect()
      const rows = await tables.create('rows', { schema: { a: 'integer?', b: 'integer?' } })
      const named = (partition_name: string) => ({ db_name: '', collection_name: 'rows', partition_name })
      const upsert = (partition: string, row: Record<string, number>, partial_update = true) =>
        milvus.execute('Upsert', {
          ...integersRequest('rows', row),
          ...named(partition),
          partial_update,
          field_ops: [],
        })
      for (const partition of ['kept', 'old']) await milvus.execute('CreatePartition', named(partition))
      for (const [id, partition] of ['kept', 'old', 'old'].entries())
        await upsert(partition, { id, a: 1, b: 1 }, false)
      await rows.release()
      intercept(t, [ShardRouter.prototype, 'ask', /"write"/], () => Promise.reject(storageError('noLeader')))
      await assert.rejects(milvus.execute('DropPartition', named('old')), /may not all be removed/)
      await rows.load()
      if (!hasViews) t.mock.method(ShardReader.prototype, 'run', async () => null)
      for (const id of [0, 1]) await upsert('', { id, a: 2 })
      // This handle does not declare `b`, so its upsert keeps that field.
      await tables.get('rows', { schema: { a: 'integer?' } }).upsert([{ id: 2, a: 2 }])
      assert.deepEqual(await rows.get([0, 1, 2]), [
        { id: 0, a: 2, b: 1 },
        { id: 1, a: 2, b: null },
        { id: 2, a: 2, b: null },
      ])
    }))

test('a sharded collection is aggregated, backfilled in its partitions and rebuilt', () =>
  runConnected(SCENARIO, async ({ cluster, connect }) => {
    const milvus = await createSharded(cluster)
    const db = await connect()
    await db.tables.addField('rows', 'a', 'integer?')
    const rows = db.tables.get('rows')
    await rows.load()
    const ids = await rows.insert([1, 1, 1, 2, 2, 2].map((a) => ({ a })))
    const partition = { db_name: '', collection_name: 'rows', partition_name: 'named' }
    await milvus.execute('CreatePartition', partition)
    const { tables: collections } = cluster.nodes[0]?.running ?? assert.fail('the node is not running')
    const planner: Planner = (_, table) =>
      planInsert(table, rowSource([{ a: 3 }]), { partitionName: 'named' })
    await collections.run(
      'Insert',
      { database: '', name: 'rows' },
      (call, target) => writeOnce(call, target, planner),
      {},
    )
    const sums = async () => (await rows.aggregate({ sum: 'a', groupBy: 'a' })).map(({ sum }) => sum['a'])
    await db.migrate([
      { name: 'scale', run: ({ backfill }) => backfill('rows', ({ a }) => ({ a: Number(a) * 10 })) },
    ])
    assert.deepEqual(await sums(), [30, 60, 30])
    await rows.release()
    await milvus.execute('DropPartition', partition)
    await rows.load()
    assert.deepEqual(await sums(), [30, 60])
    await db.tables.rebuild('rows', { id: 'auto', schema: { a: 'number' } })
    await rows.insert([{ a: 0.5 }])
    assert.deepEqual([await sums(), (await rows.get(ids)).length], [[0.5, 30, 60], 6])
  }))
