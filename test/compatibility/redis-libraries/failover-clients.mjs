/**
 * Unmodified clients with the settings that the manual prints, and a load for each.
 *
 * A client has `submit(number)`, which resolves with whether that was acknowledged, and `isDone(number)`. It is created from
 * `{ t, cluster, report, key }`: `report` receives its errors, and `key` is a name that no other client uses.
 */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Queue, Worker } from 'bullmq'
import { Cluster, Redis } from 'ioredis'
import { createSentinel } from 'redis'
import { connect } from '../../../src/connect.ts'
import { createNumbers } from '../../faults/failover/counting-load.ts'
import { succeeded } from '../../integration/milvus-client.ts'
import { PASSWORD as password } from '../../integration/tls-node.ts'
import { recipe, runRecipe } from '../../support/failover-recipes.ts'
import { repeat, startClient, until } from './client-process.ts'

const JOBS_PER_STEP = 5
const PAUSE_MS = 100
const HOUR_MS = 3_600_000

const addressesOf = (cluster) => cluster.endpoints.map(({ host, port }) => `${host}:${port}`)
const variablesOf = (cluster) => ({ nodes: structuredClone(cluster.endpoints), password })

/** The four uses of an ioredis recipe. `variables` has those that the recipe needs besides the nodes and the password. */
function ioredisClients(route, marker, variables) {
  const open = ({ t, cluster, report }, block = marker) => {
    const constants = runRecipe(block, { Redis, Cluster, ...variablesOf(cluster), ...variables })
    t.after(() => constants.redis.disconnect())
    constants.redis.on('error', report)
    return constants
  }
  // The manual has the users of `Cluster` subscribe through Sentinel.
  const subscriberMarker = route === 'Cluster' ? 'sentinels:' : marker
  return {
    [`ioredis, ${route}`]: (rig) => keyClient(rig, open(rig).redis),
    [`ioredis BLMOVE, ${route}`]: (rig) => blockingConsumer(rig, open(rig).redis, open(rig).redis),
    [`ioredis subscriber, ${route}`]: (rig) =>
      subscription(rig, open(rig).redis, open(rig, subscriberMarker).redis),
    ...(route !== 'Cluster' && { [`BullMQ, ${route}`]: (rig) => bullmq(rig, open(rig).options) }),
  }
}

function keyClient({ key, report }, client) {
  return {
    submit: (number) => client.set(`${key}:${number}`, '1').then(() => true, report),
    isDone: async (number) => (await client.get(`${key}:${number}`).catch(report)) === '1',
  }
}

/** An element counts as done once it is in the second list, because the reply to its move may be lost. */
function blockingConsumer({ t, key, report }, producer, consumer) {
  const [waiting, active] = [`{${key}}waiting`, `{${key}}active`]
  repeat(t, 0, () => consumer.blmove(waiting, active, 'LEFT', 'RIGHT', 5).catch(report))
  return {
    submit: (number) => producer.rpush(waiting, number).then(() => true, report),
    isDone: async (number) => Number.isInteger(await producer.lpos(active, number).catch(report)),
  }
}

/** Pub/sub delivers at most once, so only a message that arrived counts as acknowledged. */
async function subscription({ t, key, report }, publisher, subscriber) {
  const { timer } = runRecipe('subscriber.subscribe', {
    subscriber,
    channel: key,
    console: { error: report },
  })
  t.after(() => clearInterval(timer))
  const received = new Set()
  await subscriber.on('message', (_, message) => received.add(Number(message))).subscribe(key)
  return {
    submit: (number) => publisher.publish(key, number).then(() => received.has(number - 1), report),
    isDone: (number) => received.has(number - 1),
  }
}

async function bullmq({ t, key, report }, options) {
  const done = new Set()
  const handle = async ({ data }) => void done.add(data.number)
  const { queue, worker } = runRecipe('new Worker', { Queue, Worker, options, name: key, handle })
  for (const emitter of [queue, worker]) emitter.on('error', report)
  t.after(() => Promise.all([worker.close(true), queue.close()]))
  // A delayed job makes the worker block for as long as it ever does.
  await queue.add('later', {}, { delay: HOUR_MS })
  return {
    submit: (number) => queue.add('job', { number }).then(() => true, report),
    isDone: (number) => done.has(number),
  }
}

/**
 * Celery takes a task with BRPOP and records it only afterwards, so on any server a crash between the two loses that task.
 * `hold` keeps the worker inside a task during a kill. The producer does not pause.
 */
function celery({ t, cluster, report }) {
  const file = (leaf) => join(cluster.directory, leaf)
  const start = (role) =>
    startClient(t, 'python-celery/bin/python', [
      join(import.meta.dirname, 'celery_jobs.py'),
      recipe('Celery('),
      JSON.stringify(pythonVariablesOf(cluster)),
      role,
      cluster.directory,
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

const pythonVariablesOf = (cluster) => ({
  nodes: cluster.endpoints.map(({ host, port }) => [host, port]),
  password,
})

/** `write` and `read` return the Python expressions for a number, which are true on success. */
function pythonClient({ t, report }, environment, marker, variables, { write, read }) {
  const words = [join(import.meta.dirname, 'recipe_client.py'), recipe(marker), JSON.stringify(variables)]
  const child = startClient(t, `${environment}/bin/python`, words)
  const holds = (expression) => child.ask(expression).then((answer) => answer === 'True' || report(answer))
  return { submit: (number) => holds(write(number)), isDone: (number) => holds(read(number)), log: child.log }
}

const redisPy = (rig) =>
  pythonClient(rig, 'python-redis', 'master_for', pythonVariablesOf(rig.cluster), {
    write: (number) => `redis.set("${rig.key}:${number}", 1)`,
    read: (number) => `redis.get("${rig.key}:${number}") == b"1"`,
  })

async function openNodeRedis({ t, cluster, report }) {
  const { redis } = runRecipe('createSentinel', { createSentinel, ...variablesOf(cluster) })
  await redis.on('error', report).connect()
  t.after(() => redis.destroy())
  return redis
}

async function nodeRedisConsumer(rig) {
  const [producer, consumer] = [await openNodeRedis(rig), await openNodeRedis(rig)]
  return blockingConsumer(
    rig,
    {
      rpush: (key, number) => producer.rPush(key, String(number)),
      lpos: (key, number) => producer.lPos(key, String(number)),
    },
    { blmove: (...words) => consumer.blMove(...words) },
  )
}

/** The Go clients are compiled, so their source must contain the recipe. */
const goClient =
  (kind, marker) =>
  ({ t, cluster, report, key }) => {
    const source = readFileSync(join(import.meta.dirname, 'go-clients/main.go'), 'utf8')
    const compact = (code) => code.replaceAll(/\s/g, '')
    assert(
      compact(source).includes(compact(recipe(marker))),
      `main.go lacks the manual's settings for ${kind}`,
    )
    const child = startClient(t, 'go-clients', [kind, password, ...addressesOf(cluster)])
    return {
      submit: (number) =>
        child.ask(`set ${key}:${number} 1`).then((answer) => answer === 'OK' || report(answer)),
      isDone: async (number) => (await child.ask(`get ${key}:${number}`)).startsWith('1'),
    }
  }

async function milvusSdk({ t, key, report }, address) {
  const { milvus } = runRecipe('new MilvusClient', { MilvusClient, address, password })
  t.after(() => milvus.closeConnection())
  await createNumbers(milvus, key)
  return {
    submit: (number) => {
      const write = { data: [{ vector: [1, 1], number }], client_request_id: `once:${randomUUID()}` }
      return succeeded(milvus.insert({ collection_name: key, ...write })).then(() => true, report)
    },
    isDone: (number) =>
      milvus
        .query({ collection_name: key, filter: `number == ${number}` })
        .then(({ data }) => data.length === 1, report),
  }
}

async function pymilvus(rig, address) {
  // The Node SDK creates the collection.
  await milvusSdk(rig, address)
  const row = (number) => `{"vector": [1, 1], "number": ${number}}`
  return pythonClient(
    rig,
    'python-clients',
    'grpc_options',
    { address, password },
    {
      write: (number) =>
        `milvus.insert("${rig.key}", ${row(number)}, client_request_id="once:${randomUUID()}")["insert_count"] == 1`,
      read: (number) => `len(milvus.query("${rig.key}", "number == ${number}")) == 1`,
    },
  )
}

export const SENTINEL_CLIENTS = {
  ...ioredisClients('Sentinel', 'sentinels:'),
  'node-redis': async (rig) => keyClient(rig, await openNodeRedis(rig)),
  'node-redis BLMOVE': nodeRedisConsumer,
  'redis-py': redisPy,
  Celery: celery,
  'go-redis': goClient('go-redis-sentinel', 'NewFailoverClient'),
  rueidis: goClient('rueidis-sentinel', 'rueidis.SentinelOption'),
}

/** The clients that know every node without Sentinel. */
export const DIRECT_CLIENTS = {
  ...ioredisClients('Cluster', 'new Cluster'),
  'connect()': async (rig) => {
    const db = await connect(`holdfast://:${encodeURIComponent(password)}@${addressesOf(rig.cluster).join()}`)
    rig.t.after(() => db.close())
    return keyClient(rig, db.keys)
  },
}

/** The clients that know only the ports of a balancer on this host. */
export function balancedClients(route, { redisPort, milvusPort }) {
  const address = `127.0.0.1:${milvusPort}`
  return {
    ...ioredisClients(route, 'retryStrategy', { host: '127.0.0.1', port: redisPort }),
    [`Milvus Node SDK, ${route}`]: (rig) => milvusSdk(rig, address),
    [`pymilvus, ${route}`]: (rig) => pymilvus(rig, address),
  }
}

async function startLoad(t, cluster, label, create) {
  const errors = []
  const report = (error) => void errors.push(String(error))
  const client = await create({ t, cluster, report, key: label.replaceAll(/\W+/g, '_') })
  const acknowledged = []
  let next = 0
  const stop = repeat(t, PAUSE_MS, async () => {
    const number = next++
    if (await client.submit(number)) acknowledged.push(number)
  })
  const what = (detail) => () =>
    `${label}: ${detail}\n${errors.slice(-3).join('\n')}\n${client.log?.().slice(-3_000) ?? ''}`
  /** Waits until work that is submitted from now on has been done. */
  const untilProgress = async (jobs = JOBS_PER_STEP) => {
    const at = acknowledged.length + jobs
    await until(what('more work'), async () => {
      if (acknowledged.length <= at) return false
      // One job may be lost or stalled with its connection, so a later one counts too.
      return (
        (await client.isDone(acknowledged[at])) ||
        client.isDone(acknowledged.slice(at).at(-2) ?? acknowledged[at])
      )
    })
  }
  const verify = async (lostMax = 0) => {
    await stop()
    await until(what('the last job'), () => client.isDone(acknowledged.at(-1)))
    const missing = new Set(acknowledged)
    await until(
      () => what(`the jobs ${[...missing].join()}`)(),
      async () => {
        for (const number of missing) if (await client.isDone(number)) missing.delete(number)
        return missing.size <= lostMax
      },
    )
    t.diagnostic(`${label}: ${acknowledged.length} of ${next} acknowledged, ${missing.size} lost`)
  }
  return { label, client, untilProgress, verify }
}

export function startLoads(t, cluster, clients) {
  return Promise.all(Object.entries(clients).map(([label, create]) => startLoad(t, cluster, label, create)))
}

export async function makeMaster(cluster, node) {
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
