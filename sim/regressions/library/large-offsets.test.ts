/** A large offset is skipped in several reads, beside the views or through requests to them. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ShardReader } from '../../../src/server/tables/reader/shard-reader.ts'
import { runConnected } from './connect-scenario.ts'
import { intercept } from './intercept.ts'

test('a gateway without views skips rows in bounded batches of their ordering fields', ({ mock }) =>
  runConnected({ seed: 'offsets', nodes: 1 }, async ({ connect }) => {
    const table = await (await connect()).tables.create('rows', { schema: { n: 'integer' } })
    await table.insert(Array.from({ length: 17_100 }, (_, id) => ({ id, n: -id })))
    mock.method(ShardReader.prototype, 'run', async () => null)
    const asked = mock.method(ShardReader.prototype, 'askAt')
    assert.deepEqual(await table.first({ offset: 17_000 }), { id: 17_000, n: -17_000 })
    const sizes = asked.mock.calls.flatMap(({ arguments: [, request] }) =>
      request.kind === 'query' ? request.limit * request.fields.length : [],
    )
    assert.equal(Math.max(...sizes), 16_384)
  }))

test('a gateway without views skips the rows of one moment, and starts again if it loses its snapshot', (t) =>
  runConnected({ seed: 'offsets', nodes: 1 }, async ({ connect }) => {
    const [db, other] = [await connect(), await connect()]
    const table = await db.tables.create('rows', { schema: { n: 'integer' }, indexes: ['n'] })
    await table.insert(Array.from({ length: 17_100 }, (_, id) => ({ id, n: id })))
    t.mock.method(ShardReader.prototype, 'run', async () => null)
    const beforeSecondBatch = (change: () => Promise<unknown>): void =>
      intercept(t, [ShardReader.prototype, 'askAt', /"after"/], (proceed) => change().then(proceed))
    const query = { orderBy: { n: 'asc' }, offset: 17_000 } as const
    // Row 0 moves from the first batch to the second. The row at the offset is the same before and after that.
    beforeSecondBatch(() => other.tables.get('rows').update([0], { n: 10_000 }))
    assert.equal((await table.first(query))?.id, 17_000)
    assert.equal((await table.first({ where: { id: 0 } }))?.n, 10_000)
    beforeSecondBatch(() =>
      other.tables
        .get('rows')
        .release()
        .then(() => other.tables.get('rows').load()),
    )
    assert.equal((await table.first(query))?.id, 17_000)
    assert.equal(
      await db.transaction(async (tx) => (await tx.table(table).first(query))?.id, { readOnly: true }),
      17_000,
    )
  }))

test('a gateway without views skips the rows of all shards, and closes its snapshots', ({ mock }) =>
  runConnected({ seed: 'offsets', nodes: 1, node: { dataGroups: 2 } }, async ({ connect }) => {
    const options = { shardBy: 'tenant', schema: { tenant: 'string', n: 'integer' } } as const
    const table = await (await connect()).tables.create('rows', options)
    await table.insert(Array.from({ length: 17_100 }, (_, id) => ({ tenant: `t${id % 40}`, id, n: id })))
    mock.method(ShardReader.prototype, 'run', async () => null)
    const opened = mock.method(ShardReader.prototype, 'openSnapshot')
    const asked = mock.method(ShardReader.prototype, 'askAt')
    assert.equal((await table.first({ orderBy: { n: 'asc' }, offset: 17_000 }))?.n, 17_000)
    const closed = asked.mock.calls.filter(({ arguments: [, { snapshot }] }) => snapshot?.step === 'close')
    assert.deepEqual([opened.mock.callCount(), closed.length], [16, 16])
  }))
