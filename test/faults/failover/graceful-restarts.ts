/**
 * Three real nodes get SIGTERM in turn, under blocking consumers and gRPC writers. Every element must be received exactly once,
 * every row must be stored exactly once, and no call may fail. The unmodified clients have the settings of
 * docs/operations/failover.md, and always reconnect to the node that stops next.
 *
 *   node test/faults/failover/graceful-restarts.ts [--restarts 50]
 */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Redis } from 'ioredis'
import { connectMilvus, connectRedis } from '../../../src/client/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { connectMilvus as connectSdk, milvusAddress } from '../../integration/milvus-client.ts'
import { startTcpBalancer } from '../../integration/tcp-balancer.ts'
import type { NodeProcess } from '../nemesis/node-process.ts'
import { startCluster } from '../nemesis/real-cluster.ts'
import { assertEachRowOnce, createNumbers, startLoad, vectorStep } from './counting-load.ts'

const CONSUMERS = 16
/** Enough to keep every consumer busy until the node has closed its connections. */
const ELEMENTS_PER_RESTART = 1_000
/** The writers pause between calls while a node starts, to leave CPU time for it. */
const IDLE_PAUSE_MS = 400
const END = 'end'
const SDK_SETTINGS = {
  maxRetries: 10,
  retryDelay: 10,
  channelOptions: { 'grpc.initial_reconnect_backoff_ms': 50, 'grpc.max_reconnect_backoff_ms': 500 },
}

const { values } = parseArgs({ options: { restarts: { type: 'string', default: '50' } } })
const restarts = numberOption('--restarts', values.restarts)

function connectConsumer(t: TestContext, port: number): Redis {
  const redis = new Redis({
    host: '127.0.0.1',
    port,
    maxRetriesPerRequest: null,
    retryStrategy: (attempt) => Math.min(attempt * 20, 500),
    reconnectOnError: (error) => (/^(TRYAGAIN|CLUSTERDOWN|LOADING)/.test(error.message) ? 2 : false),
  })
  t.after(() => redis.disconnect())
  // Error events only report lost connections; a failed command still rejects.
  return redis.on('error', () => undefined)
}

async function consume(redis: Redis, received: number[]): Promise<void> {
  for (;;) {
    const [, element] = (await redis.brpop('jobs', 0)) ?? assert.fail('BRPOP returned nil')
    if (element === END) return
    received.push(Number(element))
  }
}

test(`${restarts} graceful restarts lose nothing and fail no call`, {
  timeout: (restarts + 1) * 120_000,
}, async (t) => {
  const cluster = await startCluster({ nodes: 3, fixedMilvusPorts: true })
  t.after(() => cluster.destroy())
  const hosts = await Promise.all(cluster.nodes.map(({ directory }) => milvusAddress(directory)))
  let next = 0
  const nextNode = (): NodeProcess => cluster.nodes[next] as NodeProcess
  const balancer = await startTcpBalancer(() => hosts[next] as string)
  t.after(() => balancer.close())
  const sdk = await connectSdk(t, balancer, SDK_SETTINGS)
  const milvus = await connectMilvus({ hosts })
  t.after(() => milvus.closeConnection())
  const producer = await connectRedis({ hosts: cluster.endpoints.map(({ host, port }) => `${host}:${port}`) })
  t.after(() => producer.disconnect())
  const collections = ['plain', 'wrapped'] as const
  for (const name of collections) await createNumbers(milvus, name)
  let isStarting = false
  const steps = [
    vectorStep(sdk, 'plain', () => ({ client_request_id: `once:${randomUUID()}` })),
    vectorStep(milvus, 'wrapped'),
  ]
  const writers = startLoad(
    steps.map((step) => async (count) => {
      await step(count)
      if (isStarting) await sleep(IDLE_PAUSE_MS)
    }),
  )
  const consumers = Array.from({ length: CONSUMERS }, () => connectConsumer(t, nextNode().redis.port))
  const received: number[] = []
  const consuming = Promise.all(consumers.map((redis) => consume(redis, received)))
  let [pushed, busyStops] = [0, 0]

  for (let restart = 0; restart < restarts; restart++) {
    await writers.advance(3)
    for (const redis of consumers) if (redis.status !== 'ready') await once(redis, 'ready')
    const node = nextNode()
    next = (next + 1) % cluster.nodes.length
    for (const redis of consumers) redis.options.port = nextNode().redis.port
    await producer.lpush('jobs', ...Array.from({ length: ELEMENTS_PER_RESTART }, () => pushed++))
    const stopped = node.terminate()
    await new Promise((resolve) => consumers[0]?.once('close', resolve))
    if (received.length < pushed - CONSUMERS) busyStops++
    assert.equal((await stopped).code, 0, node.log)
    isStarting = true
    await node.start()
    await cluster.untilSettled()
    isStarting = false
  }

  await producer.lpush('jobs', ...consumers.map(() => END))
  await consuming
  const rows = await writers.stop()
  assert.deepEqual(
    { received: received.length, distinct: new Set(received).size },
    { received: pushed, distinct: pushed },
  )
  for (const [at, name] of collections.entries()) await assertEachRowOnce(milvus, name, rows[at] as number)
  assert(busyStops > 0, 'no stop interrupted the consumers')
  t.diagnostic(`${pushed} elements, ${rows.join(' + ')} rows; ${busyStops} stops interrupted the consumers`)
})
