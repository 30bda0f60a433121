/** Three data nodes in three zones and a gateway-only node, with a password, collections, queues and a steady load through n1. */
import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { connect, type Database, increment } from '../../../src/index.ts'
import { type Running, startOne } from '../counting-clients.ts'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, milvusAddress, succeeded } from '../milvus-client.ts'

export const PASSWORD = 'dashboard:secret'
const DIMENSION = 16

export type LoadedCluster = {
  readonly nodes: readonly [Running, Running, Running]
  readonly origin: string
  readonly store: string
  readonly redis: Redis
  readonly milvus: MilvusClient
  /** Rejects if a request failed. */
  stopLoad(): Promise<void>
}

export async function startLoadedCluster(t: TestContext): Promise<LoadedCluster> {
  const store = await temporaryDirectory(t)
  const flags = [
    '--password',
    PASSWORD,
    '--snapshot-store',
    store,
    '--alert-thresholds',
    // Disable these alerts, so that a full disk or a busy test host does not mark the cluster as degraded.
    'NodeUnreachable=0,DiskLow=off,EventLoopDelay=off',
  ]
  const first = await startOne(t, 'n1', null, 3, [...flags, '--zone=zone-a'])
  const nodes = [
    first,
    await startOne(t, 'n2', first, 3, [...flags, '--zone=zone-b']),
    await startOne(t, 'n3', first, 3, [...flags, '--zone=zone-c']),
  ] as const
  await startOne(t, 'n4', first, 3, [...flags, '--gateway-only'])
  const endpoints = await readEndpointsJson(first.data)
  const redis = new Redis({ ...endpoints.redis, password: PASSWORD, retryStrategy: () => null })
  t.after(() => redis.disconnect())
  const address = await milvusAddress(first.data)
  const milvus = await connectMilvus(t, { address }, { username: 'root', password: PASSWORD })
  for (const [collection_name, count] of [
    ['products', 1_200],
    ['articles', 300],
  ] as const) {
    await succeeded(milvus.createCollection({ collection_name, dimension: DIMENSION }))
    await succeeded(
      milvus.insert({ collection_name, data: Array.from({ length: count }, (_, id) => row(id)) }),
    )
  }
  const stopping = new AbortController()
  t.after(() => stopping.abort())
  const db = await connect(`holdfast://127.0.0.1:${endpoints.redis.port}`, {
    password: PASSWORD,
    clientName: 'shop',
  })
  t.after(() => db.close())
  const load = Promise.all([generateLoad(redis, milvus, stopping.signal), runShop(db, stopping.signal)]).then(
    () => null,
    (error: unknown) => error,
  )
  const stopLoad = async (): Promise<void> => {
    stopping.abort()
    const error = await load
    await db.close()
    assert.ifError(error)
  }
  return { nodes, origin: `http://127.0.0.1:${endpoints.http.port}`, store, redis, milvus, stopLoad }
}

/** Kills the node with SIGKILL, and returns a function that restarts it on the same ports. */
export async function killNode(t: TestContext, node: Running): Promise<() => Promise<void>> {
  const endpoints = await readEndpointsJson(node.data)
  const ports = (['redis', 'http', 'peer'] as const).map((name) => `--${name}-port=${endpoints[name].port}`)
  node.process.kill('SIGKILL')
  await node.process.exited
  return async () => {
    node.process = await startNodeProcess(t, node.data, [...node.flags, ...ports])
  }
}

function row(id: number): { id: number; vector: number[] } {
  return { id, vector: Array.from({ length: DIMENSION }, (_, at) => Math.sin(id + at)) }
}

async function generateLoad(redis: Redis, milvus: MilvusClient, signal: AbortSignal): Promise<void> {
  for (let round = 0; !signal.aborted; round++) {
    const keys = Array.from({ length: 30 }, (_, at) => `key:${(round * 30 + at) % 5_000}`)
    await Promise.all(keys.slice(0, 10).map((key) => redis.set(key, round)))
    await Promise.all(keys.map((key) => redis.get(key)))
    await succeeded(milvus.search({ collection_name: 'products', data: row(round).vector, limit: 3 }))
    if (round % 3 === 0)
      await succeeded(milvus.upsert({ collection_name: 'articles', data: [row(round % 300)] }))
    await sleep(100)
  }
}

/** An application with two queues, a sharded table, and a query that lacks its index. */
async function runShop(db: Database, signal: AbortSignal): Promise<void> {
  const orders = await db.tables.create('orders', { schema: { status: 'string', total: 'integer' } })
  const visits = await db.tables.create('visits', { shardBy: 'tenant', schema: { tenant: 'string' } })
  await orders.insert(
    Array.from({ length: 5_000 }, (_, id) => ({ id, status: id % 100 ? 'paid' : 'open', total: id })),
  )
  const [receipts, reminders] = [db.queues.get('receipts'), db.queues.get('reminders')]
  receipts.work(() => sleep(400), { concurrency: 4 })
  for (let id = 0; !signal.aborted; id++)
    await Promise.all([
      orders.query({ where: { status: 'open' }, orderBy: { total: 'desc' }, limit: 5 }),
      db.transaction((tx) => tx.table(orders).update([id], { total: increment(1) })),
      visits.insert([{ id, tenant: `tenant-${id % 3}` }]),
      receipts.add({ id }),
      id % 5 === 0 && reminders.add({ id }, { delayMs: 3_600_000 }),
      sleep(200),
    ])
}
