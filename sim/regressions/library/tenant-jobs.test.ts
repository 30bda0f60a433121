/** Jobs in a tenant's commit on two groups, and the grouping of tenants' commits by Raft group. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { Database } from '../../../src/api/api.ts'
import { increment } from '../../../src/api/increment.ts'
import { ServiceClient } from '../../../src/api/operations/service-client.ts'
import type { Job, JobOptions } from '../../../src/api/queue-types.ts'
import { OutboxRelay } from '../../../src/server/tables/outbox/outbox-relay.ts'
import { ShardRouter } from '../../../src/server/tables/shards/shard-router.ts'
import { bucketOf } from '../../../src/state/tables/columns/sharding.ts'
import { oldestMessageSeconds, stopAndCheckOutbox } from '../../checkers/outbox-records.ts'
import { RedisClient } from '../../cluster/redis-client.ts'
import { REDIS_PORT } from '../../cluster/sim-node.ts'
import { waitingJobs } from '../../library/application.ts'
import { createSimClock } from '../../world/clock.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'

const PLAIN = { schema: { tenant: 'string', n: 'integer' } } as const
const SHARDED = { ...PLAIN, shardBy: 'tenant' } as const
const TENANTS = Array.from({ length: 24 }, (_, at) => `t${at}`)
/** This tenant is in group 2, and the queues are in group 1. */
const KEY = { tenant: TENANTS.find((tenant) => bucketOf(tenant) >= 8) ?? assert.fail(), id: 1 }
const DRAIN_MS = 14_000

type Setup = ConnectScenario & { readonly db: Database; readonly operate: (line: string) => Promise<void> }

/** Every scenario must leave the outbox empty. */
function scenario(title: string, script: (setup: Setup, t: TestContext) => Promise<void>, nodes = 1): void {
  test(title, (t) =>
    runConnected({ seed: title, nodes }, async (connected) => {
      const { cluster, connect, wait } = connected
      const db = await connect()
      await (await db.tables.create('rows', SHARDED)).insert([{ ...KEY, n: 0 }])
      const operator = new RedisClient(cluster.network.attach('operator', createSimClock(cluster.scheduler)))
      await operator.connect('n1', REDIS_PORT)
      const operate = async (line: string): Promise<void> => {
        assert.notEqual((await operator.call(...line.split(' '))).kind, 'error')
        await wait(5_000)
      }
      await operate('HOLDFAST.PLACEMENT ADDGROUP')
      await operate('HOLDFAST.PLACEMENT REBALANCE BUCKETS')
      await script({ ...connected, db, operate }, t)
      await wait(DRAIN_MS)
      await stopAndCheckOutbox(cluster)
    }),
  )
}

/** Lets `around` decide when the next call of a method runs and returns. */
function intercept(
  t: TestContext,
  prototype: object,
  name: string,
  around: (run: () => Promise<unknown>) => Promise<unknown>,
): void {
  const target = prototype as Record<string, (...args: unknown[]) => Promise<unknown>>
  const original = target[name] ?? assert.fail(name)
  t.mock.method(
    target,
    name,
    function (this: unknown, ...args: unknown[]) {
      return around(() => original.apply(this, args))
    },
    { times: 1 },
  )
}

const beforeReturn = (step: () => Promise<unknown>) => async (run: () => Promise<unknown>) => {
  const result = await run()
  await step()
  return result
}

const bump = (db: Database) => db.atomic().updateManyRows('rows', { where: KEY }, { n: increment(1) })
const counter = async (db: Database) => (await db.tables.get('rows', PLAIN).getBy(KEY))?.n
const jobsOf = (db: Database, queue = 'q') => waitingJobs(db, queue)
const dataOf = async (db: Database, queue = 'q') => (await jobsOf(db, queue)).map(({ data }) => data)

function claim(db: Database): Promise<Job<unknown>> {
  return new Promise((resolve) =>
    db.queues.get('q').work((job) => new Promise(() => resolve(job)), { onError: () => {} }),
  )
}

scenario(
  'a commit whose reply is lost adds its job once, and returns the ID',
  async ({ db, loseNextReply, wait }, t) => {
    intercept(
      t,
      ServiceClient.prototype,
      'commit',
      beforeReturn(() => wait(1_500).then(loseNextReply)),
    )
    const result = await bump(db).enqueue('q', 1).commit()
    assert.deepEqual(
      [result.ok && result.replies, await counter(db)],
      [(await jobsOf(db)).map(({ id }) => id), 1],
    )
  },
)

scenario('among conflicting transactions, only the committed attempt adds its job', async ({ db }) => {
  const next = () =>
    db.transaction(async (tx) => {
      const n = Number((await tx.table('rows').get([KEY]))[0]?.['n'])
      await tx.table('rows').update([KEY], { n: n + 1 })
      tx.enqueue('q', n)
    })
  await Promise.all(Array.from({ length: 6 }, next))
  assert.deepEqual(await dataOf(db), [0, 1, 2, 3, 4, 5])
})

scenario('a paused relay neither fails its commit nor repeats its job', async ({ db, wait }, t) => {
  intercept(t, OutboxRelay.prototype, 'deliver', (run) => wait(30_000).then(run))
  assert.deepEqual(await bump(db).enqueue('q', 1).commit(), {
    ok: true,
    replies: [null],
    inserted: [],
    updated: [1],
  })
  await wait(3_000)
  assert.equal(await db.queues.get('q').clear('waiting'), 1)
  await wait(30_000)
  assert.deepEqual(await dataOf(db), [])
})

scenario(
  'a gateway that pauses after its lease check outlives the receipt, and writes nothing',
  async ({ db, connect, wait }, t) => {
    const slow = await connect(undefined, { deadlineMs: 60_000, attemptTimeoutMs: 60_000 })
    await db.queues.get('q').add(1)
    const job = await claim(db)
    intercept(
      t,
      OutboxRelay.prototype,
      'check',
      beforeReturn(() => wait(DRAIN_MS)),
    )
    const late = slow
      .atomic()
      .upsertRows('rows', [{ ...KEY, id: 2, n: 0 }])
      .complete(job)
      .commit()
    await wait(100)
    await job.defer(0)
    await bump(db)
      .complete(await claim(db))
      .commit()
    await assert.rejects(late, { code: 'leaseLost' })
    assert.deepEqual(await db.tables.get('rows').query({ limit: 9 }), [{ ...KEY, n: 1 }])
  },
)

scenario(
  'a stalled message is reported, delays no other queue, and survives a move and a drop',
  async ({ db, cluster, connect, wait, operate }, t) => {
    const { keys } = await connect()
    intercept(t, OutboxRelay.prototype, 'deliver', (run) => keys.set('q', 'text').then(run))
    await bump(db).enqueue('q', 1).commit()
    await assert.rejects(bump(db).enqueue('q', 2).commit(), { code: 'WRONGTYPE' })
    await bump(db).enqueue('other', 3).commit()
    assert.deepEqual([await dataOf(db, 'other'), await counter(db)], [[3], 2])
    await operate('HOLDFAST.PLACEMENT MOVEBUCKETS 8 15 1')
    await db.tables.drop('rows')
    await wait(60_000)
    assert(oldestMessageSeconds(cluster) > 60)
    await keys.delete('q')
    await wait(3_000)
    assert.deepEqual([await dataOf(db), await dataOf(db, 'other')], [[1], [3]])
  },
)

for (const [verb, from, to] of [
  ['shards', PLAIN, SHARDED],
  ['unshards', SHARDED, PLAIN],
] as const)
  scenario(
    `a retried commit applies once if a rebuild ${verb} its table`,
    async ({ db, connect, loseNextReply }, t) => {
      const { tables } = await connect(undefined, { onLog: () => {} })
      const settings = { allowLoss: ['shardBy', 'hashTag'] }
      await tables.rebuild('rows', from, undefined, settings)
      intercept(
        t,
        ServiceClient.prototype,
        'commit',
        beforeReturn(() => tables.rebuild('rows', to, undefined, settings).then(loseNextReply)),
      )
      for (const data of [1, 2]) {
        const result = await bump(db).enqueue('q', data).commit()
        assert.equal(result.ok && result.replies.length, 1)
      }
      assert.deepEqual([await dataOf(db), await counter(db)], [[1, 2], 2])
    },
  )

scenario(
  'the outbox needs no grant of its own, and bypasses none',
  async ({ db, cluster, connect, operate }) => {
    await operate('ACL SETUSER app on nopass +@connection +multi +exec +holdfast.call +holdfast.qadd ~q')
    const grant = { role: { name: 'public' }, grantor: { privilege: { name: 'Upsert' } }, type: 0 }
    await cluster.nodes[0]?.running?.milvus.execute('OperatePrivilegeV2', {
      ...grant,
      db_name: 'default',
      collection_name: 'rows',
    })
    const user = await connect(undefined, { username: 'app', password: 'any' })
    const commit = (queue: string, n: number) =>
      user
        .atomic()
        .upsertRows('rows', [{ ...KEY, n }])
        .enqueue(queue, n)
        .commit()
    await commit('q', 1)
    await assert.rejects(commit('secret', 2), { code: 'NOPERM' })
    await assert.rejects(user.atomic().deleteRows('rows', [KEY]).enqueue('q', 3).commit(), {
      code: 'permissionDenied',
    })
    assert.deepEqual([await dataOf(db), await dataOf(db, 'secret'), await counter(db)], [[1], [], 1])
    assert.deepEqual([await db.tables.list(), await db.keys.command('keys', '*')], [['rows'], ['q']])
  },
)

scenario(
  "a handle sends one request for each Raft group, and keeps each tenant's order",
  async ({ db, operate }, t) => {
    await db.tables.create('plain', PLAIN)
    const requests = t.mock.method(ServiceClient.prototype, 'commit').mock
    const commits = async (): Promise<void> => {
      const sent = [1, 2].flatMap((n) =>
        TENANTS.flatMap((tenant) => ['rows', 'plain'].map((table) => ({ table, tenant, n }))),
      )
      const results = await Promise.all(
        sent.map(({ table, ...row }) =>
          db
            .atomic()
            .upsertRows(table, [{ ...row, id: 1 }])
            .enqueue('q', { table, ...row })
            .commit(),
        ),
      )
      const jobs = new Map<unknown, unknown>((await jobsOf(db)).map(({ id, data }) => [id, data]))
      assert.deepEqual(
        results.map((result) => result.ok && jobs.get(result.replies[0])),
        sent,
      )
      assert.equal(await db.tables.get('rows').count({ where: { n: 2 } }), TENANTS.length)
      assert.equal(await db.queues.get('q').clear('waiting'), sent.length)
    }
    const transactions = () =>
      Promise.all(
        TENANTS.map((tenant) =>
          db.transaction(async (tx) => {
            await tx.table('rows').upsert([{ tenant, id: 1, n: 0 }])
            tx.enqueue('other', tenant)
          }),
        ),
      )
    for (const buckets of ['8 15', '2 5']) {
      await operate(`HOLDFAST.PLACEMENT MOVEBUCKETS ${buckets} 2`)
      for (const burst of [commits, transactions]) {
        await burst()
        requests.resetCalls()
        await burst()
        assert.equal(requests.callCount(), 2, burst.name)
      }
    }
    assert.equal((await jobsOf(db, 'other')).length, 4 * TENANTS.length)
  },
)

const [NEAR = '', ...NEIGHBOURS] = TENANTS.filter((tenant) => bucketOf(tenant) < 8)
for (const [place, other] of [
  ['no tenant', undefined],
  ['another bucket', NEIGHBOURS.find((tenant) => bucketOf(tenant) !== bucketOf(NEAR)) ?? assert.fail()],
  ['another Raft group', KEY.tenant],
] as const)
  scenario(`dependent queue commands keep the call order with a commit of ${place}`, async ({ connect }) => {
    const begin = (db: Database, tenant: string | undefined) =>
      tenant === undefined ? db.atomic() : db.atomic().upsertRows('rows', [{ tenant, id: 1, n: 0 }])
    // A new handle has no backoff, and learns the placement from its first group.
    const newHandle = async (): Promise<Database> => {
      const db = await connect()
      await Promise.all([NEAR, NEAR, KEY.tenant].map((tenant) => begin(db, tenant).commit()))
      return db
    }
    const burst = async (queue: string, options: JobOptions, tenants: readonly (string | undefined)[]) => {
      const db = await newHandle()
      const results = await Promise.all(
        tenants.map((tenant, n) => begin(db, tenant).enqueue(queue, n, options).commit()),
      )
      return { data: await dataOf(db, queue), ids: results.map((one) => one.ok && one.replies[0]) }
    }
    assert.deepEqual((await burst('a', { dedupeKey: 'k' }, [other, NEAR, other])).data, [2])
    const { ids } = await burst('b', { orderKey: 'k' }, [NEAR, other, NEAR])
    assert.deepEqual(
      ids,
      ids.toSorted((left, right) => (String(left) < String(right) ? -1 : 1)),
    )
    const db = await newHandle()
    const commits = [
      begin(db, NEAR).enqueue('c', 0),
      begin(db, other).enqueue('c', 1),
      db.atomic().delete('c'),
    ]
    await Promise.all(commits.map((one) => one.commit()))
    assert.deepEqual(await dataOf(db, 'c'), [])
  })

scenario(
  'a busy lane is swept while the logical time is ahead of the clock',
  async ({ db, cluster, wait }, t) => {
    // oxlint-disable-next-line typescript/unbound-method -- it is applied to the router
    const { askOutbox } = ShardRouter.prototype
    t.mock.method(
      ShardRouter.prototype,
      'askOutbox',
      async function (this: ShardRouter, ...args: Parameters<typeof askOutbox>) {
        if (args[0].step.kind === 'list') await wait(400)
        return askOutbox.apply(this, args)
      },
    )
    const removals = t.mock.method(OutboxRelay.prototype, 'remove').mock
    await bump(db).commit()
    for (const { clock } of cluster.nodes) clock?.jump(-60_000)
    for (let n = 0; n < 40; n++) {
      if (n === 20) removals.resetCalls()
      await bump(db).enqueue('q', n).commit()
      await wait(250)
    }
    assert.notEqual(removals.callCount(), 0)
  },
  // A single node adds an offset to its clock, so its logical time would not stay ahead.
  3,
)

scenario('commits keep their order after their table has lost its shard key', async ({ db, connect }) => {
  const other = TENANTS.find((tenant) => bucketOf(tenant) < 8)
  const burst = () =>
    Promise.all(
      [KEY.tenant, other, KEY.tenant].map((tenant, n) =>
        db
          .atomic()
          .upsertRows('rows', [{ tenant, id: 1, n }])
          .commit(),
      ),
    )
  await burst()
  await db.tables.drop('rows')
  await (await connect()).tables.create('rows', PLAIN)
  await burst()
  assert.equal(await counter(db), 2)
})
