/** Unmodified Sentinel clients on three real nodes with a password, while each node is killed in turn. Run setup.sh first. */
import assert from 'node:assert/strict'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Queue, Worker } from 'bullmq'
import { Redis } from 'ioredis'
import { createSentinel } from 'redis'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { PASSWORD as password, startTlsNode } from '../../integration/tls-node.ts'
import { CA } from '../../support/certificates/client-tls.ts'
import { repeat, startClient, until } from './client-process.ts'

const TIMEOUT = { timeout: 300_000 }
const OUTAGE = { ...TIMEOUT, skip: process.env.CELERY_OUTAGE !== '1' && 'set CELERY_OUTAGE=1' }
const name = 'mymaster'
const JOBS_PER_STEP = 5

const addressesOf = (cluster) => cluster.endpoints.map(({ host, port }) => `${host}:${port}`)
const ioredisOptions = (cluster) => ({
  name,
  sentinels: [...cluster.endpoints],
  password,
  sentinelPassword: password,
})

/** A client has `submit(number)`, which resolves with whether that was acknowledged, and `isDone(number)`. */
function bullmq(t, cluster, report) {
  const connection = ioredisOptions(cluster)
  const done = new Set()
  const stalls = { lockDuration: 2_000, stalledInterval: 1_000, maxStalledCount: 100 }
  const queue = new Queue('jobs', { connection })
  const worker = new Worker('jobs', async ({ data }) => void done.add(data.number), { connection, ...stalls })
  for (const emitter of [queue, worker]) emitter.on('error', report)
  t.after(() => Promise.all([worker.close(true), queue.close()]))
  return {
    submit: (number) => queue.add('job', { number }).then(() => true, report),
    isDone: (number) => done.has(number),
  }
}

/**
 * Celery takes a task with BRPOP and records it only afterwards, so on any server a crash between the two loses that task.
 * `hold` keeps the worker inside a task during the kill. The producer does not pause.
 */
function celery(t, cluster, report) {
  const file = (leaf) => join(cluster.directory, leaf)
  const start = (role) =>
    startClient(t, 'python-celery/bin/python', [
      join(import.meta.dirname, 'celery_jobs.py'),
      role,
      cluster.directory,
      password,
      ...addressesOf(cluster),
    ])
  const [producer, worker] = [start('producer'), start('worker')]
  return {
    submit: (number) => producer.ask(String(number)).then((answer) => answer === 'OK' || report(answer)),
    isDone: (number) => existsSync(file(`done-${number}`)),
    log: worker.log,
    hold: async () => {
      rmSync(file('held'), { force: true })
      writeFileSync(file('hold'), '')
      await until(
        () => 'Celery to start a task',
        () => existsSync(file('held')),
      )
    },
    release: () => rmSync(file('hold')),
  }
}

async function nodeRedis(t, cluster, report) {
  const client = createSentinel({
    name,
    sentinelRootNodes: [...cluster.endpoints],
    nodeClientOptions: { password },
    sentinelClientOptions: { password },
  })
  await client.on('error', report).connect()
  t.after(() => client.destroy())
  return {
    submit: (number) => client.set(`node-redis:${number}`, '1').then(() => true, report),
    isDone: async (number) => (await client.get(`node-redis:${number}`).catch(report)) === '1',
  }
}

const goClient = (kind) => (t, cluster, report) => {
  const start = () => startClient(t, 'go-clients', [kind, password, ...addressesOf(cluster)])
  const [writer, reader] = [start(), start()]
  return {
    submit: (number) =>
      writer.ask(`set ${kind}:${number} 1`).then((answer) => answer === 'OK' || report(answer)),
    isDone: async (number) => (await reader.ask(`get ${kind}:${number}`)).startsWith('1'),
  }
}

const CLIENTS = {
  'BullMQ with ioredis': bullmq,
  'Celery with redis-py': celery,
  'node-redis': nodeRedis,
  'go-redis': goClient('go-redis-sentinel'),
  rueidis: goClient('rueidis-sentinel'),
}

async function startLoad(t, cluster, label) {
  const errors = []
  const client = await CLIENTS[label](t, cluster, (error) => void errors.push(String(error)))
  const acknowledged = []
  let next = 0
  const stop = repeat(t, 50, async () => {
    const number = next++
    if (await client.submit(number)) acknowledged.push(number)
  })
  const what = (detail) => () =>
    `${label}: ${detail}\n${errors.slice(-3).join('\n')}\n${client.log?.().slice(-3_000) ?? ''}`
  const untilProgress = async () => {
    const at = acknowledged.length + JOBS_PER_STEP
    await until(what('more work'), () => acknowledged.length > at && client.isDone(acknowledged[at]))
  }
  const verify = async () => {
    await stop()
    for (const number of acknowledged) await until(what(`job ${number}`), () => client.isDone(number))
    t.diagnostic(`${label}: ${acknowledged.length} of ${next} acknowledged, none lost`)
  }
  return { client, untilProgress, verify }
}

test(
  'work continues and no acknowledged job is lost while each node is killed as the master',
  TIMEOUT,
  async (t) => {
    const cluster = await startCluster({ nodes: 3, flags: [`--password=${password}`] })
    try {
      await t.test('five clients', async (inner) => {
        const loads = await Promise.all(Object.keys(CLIENTS).map((label) => startLoad(inner, cluster, label)))
        const untilProgress = () => Promise.all(loads.map((load) => load.untilProgress()))
        for (const node of cluster.nodes) {
          await makeMaster(cluster, node)
          await untilProgress()
          for (const { client } of loads) await client.hold?.()
          await node.kill()
          for (const { client } of loads) client.release?.()
          await untilProgress()
          await node.start()
          await cluster.untilSettled()
        }
        await Promise.all(loads.map((load) => load.verify()))
      })
    } finally {
      await cluster.destroy()
    }
  },
)

test('a Celery worker survives an outage that outlasts the request timeout', OUTAGE, async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: [`--password=${password}`, '--request-timeout=2s'] })
  try {
    await t.test('one worker', async (inner) => {
      const { client, untilProgress } = await startLoad(inner, cluster, 'Celery with redis-py')
      await untilProgress()
      const leader = await cluster.leader()
      const followers = cluster.nodes.filter((node) => node !== leader)
      await client.hold()
      await Promise.all(followers.map((node) => node.kill()))
      client.release()
      await until(client.log, () => /Connection to broker lost|Unrecoverable error/.test(client.log()))
      assert.doesNotMatch(client.log(), /Unrecoverable error/)
      await Promise.all(followers.map((node) => node.start()))
      await untilProgress()
    })
  } finally {
    await cluster.destroy()
  }
})

async function makeMaster(cluster, node) {
  await until(
    () => 'a leadership transfer',
    async () => {
      const leader = await cluster.leader()
      if (leader === node) return true
      const admin = new Redis({ ...leader.redis, password })
      await admin.call('HOLDFAST.PLACEMENT', 'TRANSFERLEADER', 1, node.id).finally(() => admin.disconnect())
      return false
    },
  )
}

test('ioredis and node-redis discover a node over TLS', TIMEOUT, async (t) => {
  const sentinels = [{ host: '127.0.0.1', port: (await startTlsNode(t)).redis }]
  const first = new Redis({
    name,
    sentinels,
    password,
    sentinelPassword: password,
    tls: { ca: CA },
    sentinelTLS: { ca: CA },
    enableTLSForSentinelMode: true,
    sentinelRetryStrategy: null,
  })
  await first.set('key', 'value').finally(() => first.disconnect())
  const options = { password, socket: { tls: true, ca: CA } }
  const second = createSentinel({
    name,
    sentinelRootNodes: sentinels,
    nodeClientOptions: options,
    sentinelClientOptions: options,
  })
  await second.connect()
  const value = await second.get('key')
  await second.close()
  assert.equal(value, 'value')
})
