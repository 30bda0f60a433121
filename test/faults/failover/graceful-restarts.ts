/**
 * Three real nodes get SIGTERM in turn, under blocking consumers and gRPC writers. Every element must be received exactly once,
 * every row must be stored exactly once, and no call may fail. The unmodified clients have the settings of
 * docs/operations/failover.md, and always reconnect to the node that stops next. A node stops as soon as the previous one
 * answers `/readyz` with 200. With `--wipe`, it also loses its data directory, and rejoins under its name.
 *
 *   node test/faults/failover/graceful-restarts.ts [--restarts 50] [--wipe]
 */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { connectMilvus, connectRedis } from '../../../src/client/index.ts'
import { numberOption } from '../../../tools/number-option.ts'
import { milvusAddress } from '../../integration/milvus-client.ts'
import { startTcpBalancer } from '../../integration/tcp-balancer.ts'
import { runRecipe } from '../../support/failover-recipes.ts'
import type { NodeProcess } from '../nemesis/node-process.ts'
import { startCluster } from '../nemesis/real-cluster.ts'
import { assertEachRowOnce, createNumbers, startLoad, vectorStep } from './counting-load.ts'

const CONSUMERS = 16
/** Enough to keep every consumer busy until the node has closed its connections. */
const ELEMENTS_PER_RESTART = 1_000
/** The writers pause between calls while a node starts, to leave CPU time for it. */
const IDLE_PAUSE_MS = 400
/** Below the recipe's socket timeout, with a margin for a busy host. */
const BLOCK_MS = 2_000
const END = 'end'
const POLL_MS = 20

const { values } = parseArgs({
  options: { restarts: { type: 'string', default: '50' }, wipe: { type: 'boolean', default: false } },
})
const restarts = numberOption('--restarts', values.restarts)

function connectConsumer(t: TestContext, port: number): Redis {
  const scope = { Redis, host: '127.0.0.1', port, password: '' }
  const { redis } = runRecipe<{ redis: Redis }>('retryStrategy', scope)
  t.after(() => redis.disconnect())
  // Error events only report lost connections; a failed command still rejects. A socket timeout can lose an element.
  return redis.on('error', ({ message }) => {
    if (message.startsWith('Socket timeout')) t.diagnostic(message)
  })
}

async function connectSdk(t: TestContext, address: string): Promise<MilvusClient> {
  const scope = { MilvusClient, address, password: '' }
  const { milvus } = runRecipe<{ milvus: MilvusClient }>('new MilvusClient', scope)
  t.after(() => milvus.closeConnection())
  await milvus.connectPromise
  return milvus
}

async function consume(redis: Redis, received: number[]): Promise<void> {
  for (;;) {
    const startedMs = performance.now()
    const reply = await redis.brpop('jobs', BLOCK_MS / 1_000)
    if (reply === null) {
      assert(performance.now() - startedMs > BLOCK_MS / 2, 'BRPOP returned nil long before its timeout')
      continue
    }
    const [, element] = reply
    if (element === END) return
    received.push(Number(element))
  }
}

/** Resolves when the node is ready. The test's timeout bounds the wait. */
async function restartNode(node: NodeProcess, all: readonly NodeProcess[]): Promise<void> {
  if (values.wipe) await rm(node.directory, { recursive: true })
  const peers = all.filter((other) => other !== node).map(({ peer }) => `${peer.host}:${peer.port}`)
  await node.start(values.wipe ? [`--join=${peers.join(',')}`] : [])
  const url = `http://${node.http.host}:${node.http.port}/readyz`
  while (!(await fetch(url, { headers: { connection: 'close' } })).ok) await sleep(POLL_MS)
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
  const sdk = await connectSdk(t, balancer.address)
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
    const stoppingMs = performance.now()
    const stopped = node.terminate()
    await new Promise((resolve) => consumers[0]?.once('close', resolve))
    if (received.length < pushed - CONSUMERS) busyStops++
    assert.equal((await stopped).code, 0, node.log)
    // A pop that outlasts drain-timeout loses its element.
    t.diagnostic(`${node.id} stopped in ${Math.round(performance.now() - stoppingMs)} ms`)
    isStarting = true
    await restartNode(node, cluster.nodes)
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
