/** Three real nodes behind a real HAProxy with the shipped configuration, and the client settings of docs/operations/failover.md. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { connectMilvus, connectRedis } from '../../../src/client/index.ts'
import { runRecipe } from '../../support/failover-recipes.ts'
import type { NodeProcess } from '../nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../nemesis/real-cluster.ts'
import { connectResp } from '../nemesis/resp-connection.ts'
import {
  assertEachRowOnce,
  counterSteps,
  createNumbers,
  type Step,
  startLoad,
  vectorStep,
} from './counting-load.ts'
import { type Haproxy, startHaproxy } from './haproxy-process.ts'

const TEST = { timeout: 240_000 }
let cluster: RealCluster
let haproxy: Haproxy

before(async () => {
  cluster = await startCluster({ nodes: 3, fixedMilvusPorts: true })
  haproxy = await startHaproxy(cluster)
})

after(async () => {
  await haproxy?.stop()
  await cluster?.destroy()
})

test('a rolling restart behind HAProxy causes no error for retrying clients', TEST, async (t) => {
  const clients = await startClients(t, 'rolling', (redis) => counterSteps(redis, 'plain'))
  for (const node of cluster.nodes) {
    await clients.advance(10)
    assert.equal((await node.terminate()).code, 0)
    await clients.advance(10)
    await restart(node)
  }
  await clients.finish()
})

// Plain ioredis may resend a write whose reply was lost, so its writes are idempotent here.
test(
  'unmodified clients with the documented settings keep working through kill -9 of each node',
  TEST,
  async (t) => {
    const clients = await startClients(t, 'killed', (redis) => [
      async (count) => {
        await redis.set('latest', count)
        assert.equal(await redis.get('latest'), String(count))
      },
    ])
    for (const node of cluster.nodes) {
      await clients.advance(10)
      await node.kill()
      await clients.advance(10)
      await restart(node)
    }
    await clients.finish()
  },
)

test(
  'the health check ignores pauses of up to a second, and removes and readmits a frozen node',
  TEST,
  async (t) => {
    const leader = await cluster.leader()
    const node = cluster.nodes.find((other) => other !== leader) as NodeProcess
    haproxy.log = ''
    for (const pauseMs of [50, 100, 250, 500, 1_000]) {
      node.signal('SIGSTOP')
      await sleep(pauseMs)
      node.signal('SIGCONT')
      await sleep(1_000)
      assert.doesNotMatch(haproxy.log, /is DOWN/, `after a pause of ${pauseMs} ms`)
    }
    const frozenMs = performance.now()
    node.signal('SIGSTOP')
    await untilState(node, 'DOWN')
    t.diagnostic(`removed after ${Math.round(performance.now() - frozenMs)} ms`)
    node.signal('SIGCONT')
    await untilState(node, 'UP')
  },
)

test('the HAProxy idle timeouts let a subscriber stay idle for weeks', async () => {
  const config = await readFile(join(cluster.directory, 'haproxy.cfg'), 'utf8')
  const timeouts = config.match(/^ *timeout (client|server|tunnel) .*$/gm)?.map((line) => line.trim())
  assert.deepEqual(timeouts, ['timeout client 24d', 'timeout server 24d'])
  assert.match(config, /^ *option tcpka$/m)
})

// This test runs last, because it leaves the cluster without a quorum, which it needs to keep a request pending for the whole
// drain.
test('a draining node gets no new connections and keeps its existing ones', TEST, async (t) => {
  const [node, ...others] = cluster.nodes as [NodeProcess, ...NodeProcess[]]
  const direct = await connectResp(node.redis)
  t.after(() => direct.close())
  for (const other of others) other.signal('SIGSTOP')
  const pending = Promise.allSettled([direct.call('SET', 'pending', 'value')])
  haproxy.log = ''
  await sleep(100)
  await Promise.all([node.terminate(), pending])
  assert.match(haproxy.log, /Server redis\/n1 is stopping/)
  assert.doesNotMatch(haproxy.log, /redis\/n1 is DOWN, reason: Layer7/)
})

async function startClients(t: TestContext, name: string, plainSteps: (redis: Redis) => Step[]) {
  const { redisPort, milvusPort } = haproxy
  const { redis: plainRedis } = runRecipe<{ redis: Redis }>('retryStrategy', {
    Redis,
    host: '127.0.0.1',
    port: redisPort,
    password: '',
  })
  let reconnects = 0
  // Ignore error events: they only report the connection losses that the test causes, and a failed command still rejects.
  plainRedis.on('error', () => undefined).on('reconnecting', () => reconnects++)
  const address = `127.0.0.1:${milvusPort}`
  const { milvus: plainMilvus } = runRecipe<{ milvus: MilvusClient }>('new MilvusClient', {
    MilvusClient,
    address,
    password: '',
  })
  const redis = await connectRedis({ hosts: [`127.0.0.1:${redisPort}`] })
  const milvus = await connectMilvus({ hosts: [address] })
  t.after(async () => {
    for (const client of [plainRedis, redis]) client.disconnect()
    for (const client of [plainMilvus, milvus]) await client.closeConnection()
  })
  const collections = [`${name}_plain`, `${name}_wrapped`] as const
  for (const collection of collections) await createNumbers(milvus, collection)
  const load = startLoad([
    vectorStep(plainMilvus, collections[0], () => ({ client_request_id: `once:${randomUUID()}` })),
    vectorStep(milvus, collections[1]),
    ...counterSteps(redis, name),
    ...plainSteps(plainRedis),
  ])
  const finish = async (): Promise<void> => {
    await load.advance(10)
    const counts = await load.stop()
    for (const [index, collection] of collections.entries())
      await assertEachRowOnce(milvus, collection, counts[index] as number)
    assert(reconnects > 0)
    t.diagnostic(`steps per worker: ${counts.join(', ')}; ${reconnects} reconnections of plain ioredis`)
  }
  return { advance: (steps: number) => load.advance(steps), finish }
}

async function restart(node: NodeProcess): Promise<void> {
  await untilState(node, 'DOWN')
  await node.start()
  await cluster.untilSettled()
  await untilState(node, 'UP')
}

async function untilState({ id }: NodeProcess, state: 'UP' | 'DOWN'): Promise<void> {
  const stateOf = (proxy: string): string | undefined =>
    [...haproxy.log.matchAll(new RegExp(`Server ${proxy}/${id} is (UP|DOWN)`, 'g'))].at(-1)?.[1]
  const endMs = performance.now() + 60_000
  while (stateOf('redis') !== state || stateOf('milvus') !== state) {
    assert(performance.now() < endMs, `HAProxy did not mark ${id} ${state}:\n${haproxy.log}`)
    await sleep(20)
  }
}
