/** Three real nodes behind a real HAProxy with the shipped configuration, and the client settings of docs/operations/failover.md. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { takeFreePorts } from '../../../src/cli/demo/free-ports.ts'
import { connectMilvus, connectRedis } from '../../../src/client/index.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { isListening } from '../../integration/holdfast-process.ts'
import { connectMilvus as connectSdk, milvusAddress } from '../../integration/milvus-client.ts'
import { endProcess } from '../../support/end-process.ts'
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

const TEST = { timeout: 240_000 }
const [redisPort, milvusPort] = (await takeFreePorts(2)) as [number, number]
let cluster: RealCluster
let haproxy: ChildProcess
let log = ''

before(async () => {
  cluster = await startCluster({ nodes: 3, fixedMilvusPorts: true })
  let config = (await readFile(join(PROJECT_ROOT, 'deploy/haproxy/haproxy.cfg'), 'utf8'))
    .replace('bind :6379', `bind 127.0.0.1:${redisPort}`)
    .replace('bind :19530', `bind 127.0.0.1:${milvusPort}`)
  for (const [index, { redis, http, directory }] of cluster.nodes.entries())
    config = config
      .replace(`10.0.0.${index + 1}:6379 port 9091`, `127.0.0.1:${redis.port} port ${http.port}`)
      .replace(`10.0.0.${index + 1}:19530 port 9091`, `${await milvusAddress(directory)} port ${http.port}`)
  assert.doesNotMatch(config, /10\.0\.0\./)
  const file = join(cluster.directory, 'haproxy.cfg')
  await writeFile(file, config)
  haproxy = spawn('/usr/sbin/haproxy', ['-db', '-f', file], { stdio: ['ignore', 'pipe', 'pipe'] })
  for (const stream of [haproxy.stdout, haproxy.stderr]) stream?.on('data', (chunk) => (log += String(chunk)))
  while (!(await isListening(milvusPort))) {
    assert.equal(haproxy.exitCode, null, log)
    await sleep(20)
  }
})

after(async () => {
  if (haproxy !== undefined) await endProcess(haproxy)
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
    log = ''
    for (const pauseMs of [50, 100, 250, 500, 1_000]) {
      node.signal('SIGSTOP')
      await sleep(pauseMs)
      node.signal('SIGCONT')
      await sleep(1_000)
      assert.doesNotMatch(log, /is DOWN/, `after a pause of ${pauseMs} ms`)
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
  log = ''
  await sleep(100)
  await Promise.all([node.terminate(), pending])
  assert.match(log, /Server redis\/n1 is stopping/)
  assert.doesNotMatch(log, /redis\/n1 is DOWN, reason: Layer7/)
})

async function startClients(t: TestContext, name: string, plainSteps: (redis: Redis) => Step[]) {
  const plainRedis = new Redis({
    port: redisPort,
    maxRetriesPerRequest: null,
    retryStrategy: (attempt) => Math.min(attempt * 20, 500),
    reconnectOnError: (error) => (/^(TRYAGAIN|CLUSTERDOWN|LOADING)/.test(error.message) ? 2 : false),
  })
  let reconnects = 0
  // Ignore error events: they only report the connection losses that the test causes, and a failed command still rejects.
  plainRedis.on('error', () => undefined).on('reconnecting', () => reconnects++)
  const address = `127.0.0.1:${milvusPort}`
  const channelOptions = { 'grpc.initial_reconnect_backoff_ms': 50, 'grpc.max_reconnect_backoff_ms': 500 }
  const plainMilvus = await connectSdk(t, { address }, { maxRetries: 10, retryDelay: 10, channelOptions })
  const redis = await connectRedis({ hosts: [`127.0.0.1:${redisPort}`] })
  const milvus = await connectMilvus({ hosts: [address] })
  t.after(async () => {
    for (const client of [plainRedis, redis]) client.disconnect()
    await milvus.closeConnection()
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
    [...log.matchAll(new RegExp(`Server ${proxy}/${id} is (UP|DOWN)`, 'g'))].at(-1)?.[1]
  const endMs = performance.now() + 60_000
  while (stateOf('redis') !== state || stateOf('milvus') !== state) {
    assert(performance.now() < endMs, `HAProxy did not mark ${id} ${state}:\n${log}`)
    await sleep(20)
  }
}
