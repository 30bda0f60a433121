/** Under a 512 MiB cap and with the default limits, unauthenticated clients do not keep a node from serving authenticated ones. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { CAN_LIMIT_MEMORY, createMemoryCgroup, type MemoryCgroup } from '../../support/memory-cgroup.ts'
import { HTTP_LOGIN, type LimitedNode, REST_LOGIN, REST_PATH, startLimitedNode } from '../limited-node.ts'
import { succeeded } from '../milvus-client.ts'
import { type LoadKind, UnauthenticatedLoad } from '../unauthenticated-loads.ts'

const MIB = 1024 * 1024
const collection_name = 'docs'
const skip = !CAN_LIMIT_MEMORY && 'needs root and the cgroup memory controller'

type Client = {
  readonly name: string
  readonly pauseMs: number
  readonly request: (count: number) => Promise<unknown>
  readonly failures: string[]
  served: number
}

async function createClients(t: TestContext, node: LimitedNode): Promise<readonly Client[]> {
  const [redis, milvus] = [node.redis(), node.milvus()]
  t.after(() => redis.disconnect())
  t.after(() => milvus.closeConnection())
  await succeeded(milvus.createCollection({ collection_name, dimension: 2 }))
  const client = (name: string, pauseMs: number, request: Client['request']): Client => {
    return { name, pauseMs, request, failures: [], served: 0 }
  }
  return [
    client('existing ioredis', 10, async (count) => assert.equal(await redis.incr('existing'), count)),
    client('existing Milvus SDK', 20, async (id) => {
      await succeeded(milvus.upsert({ collection_name, data: [{ id, vector: [id, 1] }] }))
      const found = await milvus.get({ collection_name, ids: [id], consistency_level: 0 })
      assert.equal(found.data.length, 1)
    }),
    client('new ioredis', 50, async (count) => {
      const fresh = node.redis()
      assert.equal(await fresh.incr('new').finally(() => fresh.disconnect()), count)
    }),
    // Use a long interval, because each new client parses the protocol files, which takes far more CPU time than its requests.
    client('new Milvus SDK', 1_500, async () => {
      const fresh = node.milvus()
      try {
        await fresh.connectPromise
        assert.equal((await fresh.hasCollection({ collection_name })).value, true)
      } finally {
        await fresh.closeConnection()
      }
    }),
    client('new REST', 50, async () =>
      assert.match((await node.fetch('milvus', REST_PATH, REST_LOGIN, '{}')).body, /"docs"/),
    ),
    client('new HTTP', 50, async () =>
      assert.equal((await node.fetch('http', '/dashboard/', HTTP_LOGIN)).status, 200),
    ),
  ]
}

/** Every client sends requests from the start of `load`, and one more after its end. */
async function serveDuring(clients: readonly Client[], load: Promise<void>): Promise<void> {
  let isLoading = true
  const repeat = async (client: Client): Promise<void> => {
    for (let isLast = false; !isLast; await sleep(client.pauseMs)) {
      isLast = !isLoading
      await client.request(client.served + 1).then(
        () => client.served++,
        (error: unknown) => client.failures.push(String(error)),
      )
    }
  }
  await Promise.all([load.finally(() => (isLoading = false)), ...clients.map(repeat)])
}

function describeMemory(node: LimitedNode, cgroup: MemoryCgroup): string {
  const residentKib = /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${node.process.pid}/status`, 'utf8'))?.[1]
  const [resident, charged] = [Number(residentKib) / 1024, cgroup.peakBytes() / MIB].map(Math.round)
  return `${resident} MiB resident, ${charged} MiB charged to the cgroup`
}

/** `counts`: connections per protocol. */
async function run(t: TestContext, hasTls: boolean, counts: Record<LoadKind, number>): Promise<void> {
  const cgroup = createMemoryCgroup(512 * MIB)
  // Hooks run in order, so this one follows the hook that stops the node.
  const node = await startLimitedNode(t, [], { hasTls, launcher: cgroup.launcher }).finally(() =>
    t.after(() => cgroup.remove()),
  )
  const clients = await createClients(t, node)
  await serveDuring(clients, Promise.resolve())
  t.diagnostic(`peak memory before the load: ${describeMemory(node, cgroup)}`)
  const load = new UnauthenticatedLoad(node)
  t.after(() => load.close())
  for (const kind of ['idle', 'slow', 'oversized'] as const) {
    const startMs = performance.now()
    await serveDuring(clients, load.add(kind, counts[kind]))
    t.diagnostic(`${4 * counts[kind]} ${kind} connections in ${Math.round(performance.now() - startMs)} ms`)
  }
  for (const { name, served, failures } of clients)
    t.diagnostic(`${name}: ${served} served, ${failures.length} failed`)
  assert.equal(cgroup.oomKills(), 0)
  t.diagnostic(`peak memory: ${describeMemory(node, cgroup)}`)
  const metrics = await node.metrics()
  for (const [key, count] of metrics)
    if (key.startsWith('holdfast_listener_refusals') && count > 0) t.diagnostic(`${key} ${count}`)
  assert.deepEqual(
    clients.flatMap(({ name, failures }) => failures.map((failure) => `${name}: ${failure}`)),
    [],
  )
  assert.equal(metrics.get('holdfast_client_memory_limit_bytes'), 128 * MIB)
  for (const port of ['redis', 'milvus', 'http'] as const)
    assert.ok((await node.refusals(port, 'unauthenticated-memory')) > 0, `the load fills the ${port} port`)
}

test('authenticated clients are served under unauthenticated load', { skip }, (t) =>
  run(t, false, { idle: 1_500, slow: 700, oversized: 100 }),
)

test('authenticated clients are served under unauthenticated load over TLS', { skip }, (t) =>
  run(t, true, { idle: 500, slow: 300, oversized: 50 }),
)
