/** What calls and `health()` report while a table loads, and while the views' thread keeps crashing. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Database } from '../../../src/index.ts'
import { runConnected } from './connect-scenario.ts'

const openOrders = (db: Database) => db.tables.create('orders', { schema: { cents: 'integer' } })

test('a call that times out during a load names the table and the progress', () =>
  runConnected({ seed: 'slow load', nodes: 1 }, async ({ cluster, connect, wait }) => {
    const orders = await openOrders(await connect(undefined, { deadlineMs: 1_000 }))
    const patient = await openOrders(await connect())
    for (let id = 1; id <= 4; id++) await orders.insert([{ id, cents: id }])
    const node = cluster.nodes[0] ?? assert.fail()
    const secondPage = Promise.withResolvers<void>()
    node.views.settled = () => secondPage.promise
    await node.loseViews(new Error('a crash'))
    await wait(100)
    const message = /the table 'orders' is loading \(40%\)/
    for (const table of [orders, patient]) {
      await assert.rejects(table.count(), { code: 'deadlineExceeded', message })
      await assert.rejects(table.get([1]), { code: 'deadlineExceeded', message })
    }
    await assert.rejects(orders.deleteMany({ where: { cents: 9 } }), { code: 'outcomeUnknown', message })
    secondPage.resolve()
    assert.equal(await patient.count(), 4)
  }))

test("the node's own time limit reports the progress of a sharded table", () =>
  runConnected(
    { seed: 'time limit', nodes: 1, node: { maxReadTimeMs: 700 } },
    async ({ cluster, connect }) => {
      const db = await connect()
      const notes = await db.tables.create('notes', { shardBy: 'id', id: 'string', schema: {} })
      for (let writes = 0; writes < 4; writes++) await notes.upsert([{ id: 'a' }])
      const node = cluster.nodes[0] ?? assert.fail()
      node.views.settled = () => new Promise(() => {})
      await node.loseViews(new Error('a crash'))
      await assert.rejects(notes.count(), { code: 'readTimeout', message: /'notes' is loading \(9\d%\)/ })
    },
  ))

test("a crash loop of the views' thread shows in health() and in errors, until the views stay loaded", () =>
  runConnected({ seed: 'crash loop', nodes: 1 }, async ({ cluster, connect, wait }) => {
    const db = await connect(undefined, { deadlineMs: 1_000 })
    const orders = await openOrders(db)
    await orders.insert([{ id: 1, cents: 1 }])
    const node = cluster.nodes[0] ?? assert.fail()
    const heapFull = Object.assign(new Error('out of memory'), { code: 'ERR_WORKER_OUT_OF_MEMORY' })
    await node.loseViews(heapFull)
    assert.deepEqual([await orders.count(), (await db.health()).ok], [1, true])
    for (let crashes = 1; crashes < 5; crashes++) await node.loseViews(heapFull)
    const message = /keeps crashing \(5 times\): its JavaScript heap is full/
    await assert.rejects(orders.count(), { code: 'groupUnavailable', message })
    assert.match((await db.health()).problems[0]?.message ?? '', message)
    assert.equal(node.running?.status().storage.state, 'needs-operator')
    await wait(5_000)
    assert.deepEqual([await orders.count(), (await db.health()).ok], [1, false])
    await wait(60_000)
    assert.equal((await db.health()).ok, true)
  }))
