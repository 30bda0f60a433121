/** The promises of docs/guide/connect.md about failures. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runConnected } from './connect-scenario.ts'

const node = { heartbeatMs: 200, electionTimeoutMs: 1_000 }
const ROW = { id: 1, vector: [1, 2] }

test('calls, blocking pops and subscriptions leave a node that is cut off from its peers', () =>
  runConnected({ seed: 'cut off', nodes: 3, node }, async ({ cluster, connect, wait }) => {
    const db = await connect()
    const rows = await db.tables.create('rows', { dimension: 2 })
    let resubscriptions = 0
    // Calls go to the nodes in turn, so each node serves one subscription.
    const subscriptions = await Promise.all(
      cluster.nodes.map(() => db.subscribe('news', { onResubscribe: () => void resubscriptions++ })),
    )
    const handles = [
      await connect('n1,n2,n3'),
      await connect('n1,n2'),
      await connect('n2,n1'),
      await connect('n1,n3'),
      db,
    ]
    const pops = handles.map(({ keys }) => keys.command('BLPOP', 'jobs', 0))
    await wait(500)
    cluster.network.partition([['n1'], ['n2', 'n3']])
    await Promise.all(cluster.nodes.flatMap(() => [rows.upsert([ROW]), rows.search([1, 2]), rows.load()]))
    const healthy = await connect('n2')
    await healthy.keys.command('RPUSH', 'jobs', ...handles.keys())
    assert.equal(new Set((await Promise.all(pops)).map(String)).size, handles.length)
    await wait(10_000)
    assert.deepEqual([await healthy.publish('news', 'after'), resubscriptions], [3, 1])
    for (const subscription of subscriptions)
      assert.equal((await subscription[Symbol.asyncIterator]().next()).value?.text, 'after')
  }))

test('a subscription keeps its node while no node has a quorum, and outlasts an outage of all nodes', () =>
  runConnected({ seed: 'outage', nodes: 2, node }, async ({ cluster, connect, wait }) => {
    const db = await connect(undefined, { deadlineMs: 2_000, attemptTimeoutMs: 200 })
    const publishers = [await connect('n1'), await connect('n2')]
    for (const publisher of publishers) await publisher.publish('news', 'before')
    const resubscribed = Promise.withResolvers<void>()
    const messages = (await db.subscribe('news', { onResubscribe: resubscribed.resolve }))[
      Symbol.asyncIterator
    ]()
    cluster.network.partition([['n1'], ['n2']])
    await wait(6_000)
    for (const publisher of publishers) await publisher.publish('news', 'without a quorum')
    assert.equal((await messages.next()).value?.text, 'without a quorum')
    for (const one of cluster.nodes) one.crash('reset', false)
    await wait(20_000)
    cluster.network.heal()
    for (const one of cluster.nodes) one.start()
    await resubscribed.promise
    await db.publish('news', 'after')
    assert.equal((await messages.next()).value?.text, 'after')
  }))

test('after a lost reply, a write applies once, and a call that cannot be repeated rejects with outcomeUnknown', () =>
  runConnected({ seed: 'lost replies', nodes: 1, node }, async ({ connect, loseNextReply }) => {
    const db = await connect()
    const losing = async <Result>(call: () => Promise<Result>): Promise<Result> => {
      // Open both connections first, so that the lost reply is that of the call.
      await Promise.all([db.keys.get('k'), db.tables.list()])
      loseNextReply()
      return call()
    }
    const rows = await losing(() =>
      db.tables.create('rows', { dimension: 2, id: 'auto', schema: { n: 'integer' } }),
    )
    await losing(() => rows.load())
    const ids = await losing(() => rows.insert([{ vector: [1, 2], n: 0 }]))
    assert.equal(await losing(() => rows.updateMany({ filter: 'n == 0' }, { n: 1 })), 1)
    assert.deepEqual(await losing(() => rows.query({ limit: 9, fields: ['n'] })), [{ id: ids[0], n: 1 }])
    const commit = db
      .atomic()
      .check('k', null)
      .deleteManyRows(rows, { filter: 'n == 1' })
      .command('INCR', 'k')
    assert.deepEqual(await losing(() => commit.commit()), { ok: true, replies: [1] })
    assert.deepEqual(await losing(() => db.keys.transaction([['INCR', 'k']])), [2])
    assert.equal(await losing(() => db.keys.command('EVAL', 'return redis.call("incr", KEYS[1])', 1, 'k')), 3)
    for (const call of [
      () => db.publish('news', 'm'),
      () => db.keys.command('FLUSHDB'),
      () => db.tables.drop('rows'),
    ])
      await assert.rejects(losing<unknown>(call), { code: 'outcomeUnknown' })
    assert.deepEqual([await db.keys.get('k'), await db.tables.list()], [null, []])
  }))

test('every kind of call ends when no node answers, with outcomeUnknown only if it may have been applied', () =>
  runConnected({ seed: 'deadlines', nodes: 1, node }, async ({ cluster, connect, wait }) => {
    const db = await connect(undefined, { deadlineMs: 2_000 })
    const rows = await db.tables.create('rows', { dimension: 2 })
    // A commit with rows is not sent until the earlier key calls of its handle have ended.
    const committer = await connect(undefined, { deadlineMs: 2_000 })
    await Promise.all([db.keys.get('k'), committer.keys.get('k')])
    const codes = (): Promise<unknown[]> =>
      Promise.all(
        [
          rows.search([1, 2]),
          db.keys.set('k', 1),
          committer.atomic().upsertRows('rows', [ROW]).commit(),
          rows.insert([ROW]),
          db.tables.create('other', { dimension: 2 }),
          db.tables.drop('rows'),
        ].map((call) => call.catch(({ code }: { code: string }) => code)),
      )
    cluster.nodes[0]?.clock?.freeze()
    assert.deepEqual(await codes(), ['deadlineExceeded', ...Array<string>(5).fill('outcomeUnknown')])
    cluster.nodes[0]?.crash('reset', false)
    await wait(100)
    assert.deepEqual(await codes(), Array(6).fill('deadlineExceeded'))
  }))

test('a search is sent to another node after hedgeAfterMs', () =>
  runConnected({ seed: 'hedging', nodes: 3, node }, async ({ cluster, connect }) => {
    const rows = await (await connect(undefined, { hedgeAfterMs: 200 })).tables.create('rows', {
      dimension: 2,
    })
    const searchEach = () => Promise.all(cluster.nodes.map(() => rows.search([1, 2])))
    await searchEach()
    cluster.network.partition([['n3'], ['application']])
    const startedMs = cluster.scheduler.nowMs
    await searchEach()
    assert.equal(Math.floor((cluster.scheduler.nowMs - startedMs) / 100), 2)
  }))

test('a subscription throws overloaded after 32 MiB of unread messages, which it delivers first', () =>
  runConnected({ seed: 'unread', nodes: 1, node }, async ({ connect, wait }) => {
    const db = await connect()
    const subscription = await db.subscribe('news')
    for (let count = 0; count < 4; count++) await db.publish('news', 'x'.repeat(8 * 2 ** 20))
    await db.publish('news', 'beyond the limit')
    await wait(1_000)
    const messages = subscription[Symbol.asyncIterator]()
    for (let count = 0; count < 4; count++)
      assert.equal((await messages.next()).value?.bytes.length, 8 * 2 ** 20)
    await assert.rejects(messages.next(), { code: 'overloaded' })
    assert.equal(await db.publish('news', 'unsubscribed'), 0)
  }))

test("writes resume after the application's clock is stepped by days", () =>
  runConnected({ seed: 'stepped clock', nodes: 1, node }, async ({ connect, skewClock, wait }) => {
    const db = await connect()
    for (const [at, days] of [3, -3, 0].entries()) {
      skewClock(days * 86_400_000)
      // This write detects the step, and may be refused.
      await Promise.allSettled([db.keys.set('first', days)])
      await wait(100)
      assert.equal(await db.keys.increment('count'), at + 1)
    }
  }))
