/**
 * Unmodified libraries on a cluster of three real nodes, with the clients connected to different nodes. JavaScript, because
 * the type check runs without these packages. Run setup.sh first.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter'
import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq'
import { Redis } from 'ioredis'
import { RateLimiterRedis } from 'rate-limiter-flexible'
import Redlock from 'redlock'
import { Server } from 'socket.io'
import { io } from 'socket.io-client'
import { startNodes } from '../differential/node-endpoint.ts'

const TIMEOUT = { timeout: 120_000 }
let nodes
before(async () => {
  nodes = await startNodes(3)
})
after(() => nodes.stop())

const through = (node) => ({ connection: { ...nodes.endpoints[node] } })

function client(t, node) {
  const redis = new Redis(nodes.endpoints[node])
  t.after(() => redis.disconnect())
  return redis
}

function closing(t, closable) {
  t.after(() => closable.close())
  return closable
}

/** Resolves with the first `count` jobs that a new worker completes. */
function work(t, name, count, processor = async () => {}) {
  const worker = closing(t, new Worker(name, processor, through(1)))
  const jobs = []
  return new Promise((resolve, reject) => {
    worker.on('error', reject)
    worker.on('completed', (job) => jobs.push(job) === count && resolve([...jobs]))
  })
}

const namesOf = (jobs) => jobs.map((job) => job.name)

describe('BullMQ', () => {
  test('results, progress, retries and events', TIMEOUT, async (t) => {
    const queue = closing(t, new Queue('plain', through(0)))
    const events = closing(t, new QueueEvents('plain', through(2)))
    await events.waitUntilReady()
    const job = await queue.add('double', { n: 21 }, { attempts: 2, backoff: 50 })
    const done = work(t, 'plain', 1, async (running) => {
      if (running.attemptsMade === 0) throw new Error('first attempt')
      await running.updateProgress(50)
      return running.data.n * 2
    })
    assert.equal(await job.waitUntilFinished(events), 42)
    await done
    const stored = await queue.getJob(job.id)
    assert.deepEqual([stored.progress, stored.attemptsMade], [50, 2])
  })

  test('delayed jobs run when they are due, in order', TIMEOUT, async (t) => {
    const queue = closing(t, new Queue('delayed', through(0)))
    const timestamp = Date.now()
    const delays = { last: 900, a: 500, b: 500, c: 500 }
    await queue.addBulk(Object.entries(delays).map(([name, delay]) => ({ name, opts: { delay, timestamp } })))
    const jobs = await work(t, 'delayed', 4)
    assert.deepEqual(namesOf(jobs), ['a', 'b', 'c', 'last'])
    for (const job of jobs) assert.ok(job.processedOn >= timestamp + delays[job.name])
  })

  test('prioritised jobs run by priority', TIMEOUT, async (t) => {
    const queue = closing(t, new Queue('prioritised', through(0)))
    for (const priority of [5, 2_000_000, 1, 3]) await queue.add(String(priority), {}, { priority })
    assert.deepEqual(namesOf(await work(t, 'prioritised', 4)), ['1', '3', '5', '2000000'])
  })

  test('a flow runs the parent after its children', TIMEOUT, async (t) => {
    const children = [1, 2, 3].map((n) => ({ name: 'child', queueName: 'parts', data: { n } }))
    await closing(t, new FlowProducer(through(2))).add({ name: 'sum', queueName: 'totals', children })
    const sum = async (job) =>
      Object.values(await job.getChildrenValues()).reduce((left, right) => left + right)
    const [[parent]] = await Promise.all([
      work(t, 'totals', 1, sum),
      work(t, 'parts', 3, async (job) => job.data.n),
    ])
    assert.equal(parent.returnvalue, 6)
  })

  test('repeatable jobs, by interval and by cron pattern', TIMEOUT, async (t) => {
    const queue = closing(t, new Queue('repeatable', through(0)))
    await queue.upsertJobScheduler('interval', { every: 200, limit: 3 }, { name: 'interval' })
    await queue.upsertJobScheduler('cron', { pattern: '* * * * * *', limit: 2 }, { name: 'cron' })
    const names = namesOf(await work(t, 'repeatable', 5)).sort()
    assert.deepEqual(names, ['cron', 'cron', 'interval', 'interval', 'interval'])
    assert.equal(await queue.removeJobScheduler('interval'), true)
  })

  test('obliterate() removes a large queue', TIMEOUT, async (t) => {
    const queue = closing(t, new Queue('large', through(1)))
    // Small steps keep each pipeline and script far from its timeout on a busy machine.
    const bulk = Array.from({ length: 100 }, (_, n) => ({ name: 'job', data: { n } }))
    for (let added = 0; added < 1_500; added += bulk.length) await queue.addBulk(bulk)
    assert.equal(await queue.getWaitingCount(), 1_500)
    await queue.obliterate({ count: 250 })
    assert.deepEqual(await client(t, 0).keys('bull:large:*'), [])
  })
})

test('rate-limiter-flexible grants exactly its points across nodes', TIMEOUT, async (t) => {
  const limiters = [0, 1, 2].map(
    (node) => new RateLimiterRedis({ storeClient: client(t, node), points: 50, duration: 600 }),
  )
  const results = await Promise.allSettled(
    Array.from({ length: 150 }, (_, at) => limiters[at % 3].consume('user')),
  )
  assert.equal(results.filter(({ status }) => status === 'fulfilled').length, 50)
  assert.ok(results.every(({ reason }) => reason === undefined || reason.msBeforeNext > 0))
  assert.equal((await limiters[0].get('user')).consumedPoints, 150)
})

test('redlock provides mutual exclusion, and a lock can be extended and released', TIMEOUT, async (t) => {
  let holders = 0
  const turns = async (node) => {
    const redlock = new Redlock([client(t, node)], { retryCount: -1, retryDelay: 10, retryJitter: 10 })
    for (let turn = 0; turn < 5; turn++) {
      const lock = await redlock.lock('resource', 60_000)
      assert.equal(++holders, 1)
      await lock.extend(60_000)
      holders--
      await lock.unlock()
    }
  }
  await Promise.all([0, 1, 2].map(turns))
  assert.equal(await client(t, 0).exists('resource'), 0)
})

for (const [kind, adapter] of Object.entries({ plain: createAdapter, sharded: createShardedAdapter })) {
  test(`the ${kind} socket.io adapter connects servers on different nodes`, TIMEOUT, async (t) => {
    const connections = [0, 2].map((node) => [
      new Redis(nodes.endpoints[node]),
      new Redis(nodes.endpoints[node]),
    ])
    const [here, there] = connections.map((pair) => new Server(createServer(), { adapter: adapter(...pair) }))
    for (const { httpServer } of [here, there]) await once(httpServer.listen(0, '127.0.0.1'), 'listening')
    const socket = io(`http://127.0.0.1:${there.httpServer.address().port}`, { transports: ['websocket'] })
    t.after(async () => {
      socket.close()
      await Promise.all([here.close(), there.close()])
      await Promise.all(connections.flat().map((connection) => connection.quit()))
    })
    const [accepted] = await once(there, 'connection')
    accepted.join('room')
    // Subscriptions are asynchronous.
    while ((await here.in('room').fetchSockets()).length === 0) await sleep(20)
    socket.on('question', (bytes, reply) => reply(bytes.length))
    assert.deepEqual(
      await here
        .to('room')
        .timeout(60_000)
        .emitWithAck('question', Buffer.of(0, 255, 7)),
      [3],
    )
  })
}

const run = promisify(execFile)
const root = join(import.meta.dirname, '../../..')

test("redis-py's lock", TIMEOUT, async () => {
  const ports = nodes.endpoints.slice(1).map(({ port }) => String(port))
  const program = join(import.meta.dirname, 'redis_py_lock.py')
  const { stdout } = await run(join(root, '.programs/python-redis/bin/python'), [program, ...ports])
  assert.equal(stdout, 'released\n')
})
