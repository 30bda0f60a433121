/** Queue workers on simulated clusters, for the rules that depend on time or on the state of the nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HoldfastError } from '../../../src/api/holdfast-error.ts'
import { sleep } from '../../../src/env/clock.ts'
import { loadCron } from '../../../src/library/queues/cron.ts'
import { startScenario } from '../../cluster/scenario.ts'
import { leaderOf } from '../../cluster/scenario-client.ts'
import type { SimClusterOptions } from '../../cluster/sim-cluster.ts'
import { createSimClock } from '../../world/clock.ts'
import { attachApplication } from './connect-scenario.ts'

await loadCron()

async function begin(options: Partial<SimClusterOptions> = {}) {
  const scenario = await startScenario({ seed: 'queues', nodes: 1, ...options })
  const { cluster } = scenario
  const application = attachApplication(cluster, () => false)
  const connect = () => scenario.settle('connect', application())
  const db = await connect()
  const errors: string[] = []
  return {
    cluster,
    client: scenario.client,
    connect,
    db,
    errors,
    queue: db.queues.get('q'),
    leader: leaderOf(scenario),
    clock: createSimClock(cluster.scheduler),
    onError: (error: unknown) => void errors.push((error as HoldfastError).code),
    done: <Value>(call: Promise<Value>) => scenario.settle('a call', call),
  }
}

test('idle workers write no log entries, and each wakes for a job at once', async () => {
  const { cluster, connect, queue, leader, done } = await begin()
  await done(queue.remove(await done(queue.add(0))))
  await cluster.run(3_000)
  const logEnds = () => leader.replicas.map(({ raft }) => raft.lastIndex)
  const before = logEnds()
  let started = 0
  for (let at = 0; at < 3; at++) (await connect()).queues.get('q').work(() => new Promise(() => started++))
  await cluster.run(40_300)
  assert.deepEqual(logEnds(), before)
  await done(Promise.all([1, 2, 3].map((data) => queue.add(data))))
  await cluster.runUntil('all workers start a job', () => started === 3, 50)
})

test('QWAIT blocks a Redis client on a follower until a script adds a job', async () => {
  const { cluster, client, db, queue, leader, done } = await begin({ nodes: 3 })
  await done(queue.remove(await done(queue.add(0))))
  const waiter = await client(cluster.nodes.find((node) => node !== leader) ?? assert.fail())
  const replies: unknown[] = []
  void waiter.call('HOLDFAST.QWAIT', 'q', '0', '0').then((reply) => replies.push(reply))
  await cluster.run(1_500)
  assert.equal(replies.length, 0)
  const script = `for _, data in ipairs({1, 2}) do redis.call('holdfast.qadd', KEYS[1], data) end
    local claim = redis.call('holdfast.qclaim', KEYS[1], 1, 1000)
    return redis.call('holdfast.qcomplete', KEYS[1], claim[4][1][1], claim[3])`
  assert.equal(await done(db.keys.command('EVAL', script, 1, 'q')), 1)
  await cluster.run(50)
  assert.deepEqual(replies, [{ kind: 'integer', value: 0 }])
  leader.crash('reset', true)
  assert.partialDeepStrictEqual(await done(queue.stats()), { waiting: 1, completed: 1 })
})

test('five restarting workers fire each tick once, through a leader crash', async () => {
  const { cluster, connect, leader, done, errors, onError } = await begin({ nodes: 3 })
  const ticks: number[] = []
  const start = async () => {
    const db = await connect()
    await done(db.queues.get('q').schedule('tick', { cron: '*/2 * * * * *', data: null }))
    db.queues.get('q').work(({ runAt }) => ticks.push(runAt.getTime()), { onError })
    return db
  }
  const handles = []
  for (let restarts = 0; ticks.length < 12; restarts++) {
    assert(restarts < 200, 'the schedule has stopped')
    if (handles.length === 5) await done(handles.shift()?.close() ?? assert.fail())
    handles.push(await start())
    if (restarts === 20) leader.crash('reset', true)
    await cluster.run(cluster.random.below(800))
  }
  const numbers = ticks.map((timeMs) => (timeMs - (ticks[0] as number)) / 2_000)
  assert.deepEqual([numbers, errors], [[...ticks.keys()], []])
})

test('the ticks that pass without a worker collapse into one', async () => {
  const { cluster, queue, done } = await begin()
  await done(queue.schedule('tick', { cron: '* * * * * *', data: null }))
  await cluster.run(10_000)
  const ticks: number[] = []
  queue.work(({ runAt }) => ticks.push(runAt.getTime()))
  await cluster.runUntil('two runs', () => ticks.length === 2, 2_000)
  assert((ticks[1] as number) - (ticks[0] as number) >= 10_000)
})

test('the default backoff doubles from one second', async () => {
  const { cluster, queue, clock, done, onError } = await begin()
  const starts: number[] = []
  await done(queue.add(null))
  queue.work(() => assert.fail(`attempt ${starts.push(clock.monotonicMs())}`), { onError })
  await cluster.runUntil('five attempts', () => starts.length === 5, 16_000)
  const exponents = starts
    .slice(1)
    .map((ms, at) => Math.round(Math.log2(ms - (starts[at] as number)) - Math.log2(500)))
  assert.deepEqual(exponents, [1, 2, 3, 4])
})

test('a worker keeps its job through an outage that outlasts the lease', async () => {
  const { cluster, queue, leader, clock, done, errors, onError } = await begin()
  const attempts: number[] = []
  await done(queue.add(null))
  queue.work(({ attempt }) => sleep(clock, 8_000 * attempts.push(attempt)), {
    concurrency: 2,
    leaseMs: 1_500,
    onError,
  })
  await cluster.run(2_000)
  leader.crash('reset', true)
  await cluster.run(3_000)
  leader.start()
  await cluster.run(4_000)
  assert.deepEqual([attempts, errors, (await done(queue.stats())).completed], [[1], [], 1])
})

async function fillDisk({ cluster, leader, done }: Awaited<ReturnType<typeof begin>>) {
  const disk = leader.disk.disk()
  const filler = await done(disk.open('filler', 'create'))
  await done(filler.truncate((await done(disk.freeSpace())).freeBytes - 2 ** 20))
  await cluster.run(5_000)
  return filler
}

test('an application repeats its unchanged declarations on a full disk', async (t) => {
  const scenario = await begin({ capacityBytes: () => 2 ** 25 })
  const { db, queue, done } = scenario
  const schema = { tenant: 'string', rank: 'integer?', until: 'date?' } as const
  const nightly = { cron: '0 3 * * *', data: { text: 'größe' }, priority: -1, maxAttempts: 2, group: 'G' }
  const declarations: Record<string, () => Promise<unknown>> = {
    create: () =>
      db.tables.create('t', {
        schema,
        dimension: 2,
        unique: ['tenant'],
        indexes: ['rank'],
        defaults: { rank: 1 },
      }),
    'sharded create': () => db.tables.create('s', { schema, shardBy: 'tenant', analyzer: 'english' }),
    createIndex: () => db.tables.get('t').createIndex('until'),
    'unique createIndex': () => db.tables.get('t').createIndex(['tenant', 'rank'], { unique: true }),
    addField: () => db.tables.addField('t', 'note', 'string?'),
    alterField: () => db.tables.alterField('t', 'note', { default: 'none' }),
    setExpiry: () => db.tables.setExpiry('t', 'until'),
    setAlias: () => db.tables.setAlias('alias', 't'),
    migrate: () => db.migrate([{ name: 'first', run: async () => {} }]),
    configure: () => queue.configure({ concurrency: 2 }),
    unschedule: () => queue.unschedule('former'),
    // More than one page of schedules.
    schedule: () =>
      Promise.all(
        Array.from({ length: 20 }, (_, at) => queue.schedule(`s${at}`, { cron: '0 3 * * *', data: at })),
      ),
    'schedule with options': () => queue.schedule('nightly', nightly),
  }
  for (const declare of Object.values(declarations)) await done(declare())
  await fillDisk(scenario)
  for (const [name, declare] of Object.entries(declarations))
    await t.test(name, () => assert.doesNotReject(done(declare())))
  for (const change of [{ cron: '0 4 * * *' }, { timeZone: 'Asia/Tokyo' }, { data: 1 }, { group: 'g' }])
    await assert.rejects(done(queue.schedule('nightly', { ...nightly, ...change })), { code: 'diskFull' })
  await assert.rejects(done(queue.schedule('new', nightly)), { code: 'diskFull' })
})

test('a queue drains on a full disk, and a refused commit uses no attempt', async () => {
  const scenario = await begin({ capacityBytes: () => 2 ** 25 })
  const { cluster, db, queue, done, errors, onError } = scenario
  await done(Promise.all(['stores', 'returns', 'commits'].map((data) => queue.add(data, { maxAttempts: 1 }))))
  await done(queue.schedule('tick', { cron: '* * * * * *', data: 'returns' }))
  const filler = await fillDisk(scenario)
  await assert.rejects(done(queue.add('more')), { code: 'diskFull' })
  queue.work(
    async (job) => {
      if (job.data === 'stores') await db.atomic().set('attempt', job.attempt).complete(job).commit()
      if (job.data === 'commits') await db.atomic().delete('old').complete(job).commit()
    },
    { onError },
  )
  await cluster.run(8_000)
  assert.partialDeepStrictEqual(await done(queue.stats()), { completed: 2, failed: 0 })
  assert(
    errors.length > 1 && errors.length < 20 && errors.every((code) => code === 'diskFull'),
    errors.join(),
  )
  await done(filler.truncate(0))
  await cluster.run(12_000)
  assert.equal(await done(db.keys.get('attempt')), '1')
  assert((await done(queue.stats())).completed > 3, 'the schedule fires again')
})
