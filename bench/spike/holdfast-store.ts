/** The request on Holdfast. A Redis client and a Milvus client write beside it. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { connect, type Database, type Endpoints, HoldfastError, increment, open } from '../../src/index.ts'
import { readEndpoints } from '../../src/runtime/endpoints-file.ts'
import { LimitedCluster } from '../../test/faults/memory-limit/limited-cluster.ts'
import { succeeded } from '../../test/integration/milvus-client.ts'
import { temporaryDirectory } from '../application/servers.ts'
import { DIMENSION, HITS, MAX_WAIT_MS, PRODUCTS, productOf, type Store, TIMEOUT_MS } from './workload.ts'

const HANDLE = { maxWaitMs: MAX_WAIT_MS }
const NODE_MIB = 512
const WRITE_PAUSE_MS = 200

type Ports = Pick<Endpoints, 'redis' | 'milvus'>

export async function embeddedStore(running: AsyncDisposableStack): Promise<Store> {
  const db = running.use(
    await open({ dataDir: temporaryDirectory(), listen: { redis: 0, milvus: 0 }, ...HANDLE }),
  )
  return load(db, db.endpoints)
}

export async function clusterStore(running: AsyncDisposableStack): Promise<Store> {
  const cluster = running.adopt(new LimitedCluster(temporaryDirectory(), 3, NODE_MIB), (one) => one.close())
  await cluster.start()
  running.defer(() =>
    assert(
      cluster.nodes.every(({ isRunning }) => isRunning),
      'a node has exited',
    ),
  )
  const hosts = cluster.nodes.map(({ redis }) => `${redis.host}:${redis.port}`)
  const db = running.use(await connect(`holdfast://${hosts.join()}`, HANDLE))
  return load(db, (await readEndpoints(cluster.node(1).directory)) ?? assert.fail('the node does not serve'))
}

async function load(db: Database, ports: Ports): Promise<Store> {
  const schema = { category: 'string', price: 'integer' } as const
  const products = await db.tables.create('products', {
    dimension: DIMENSION,
    analyzer: 'standard',
    schema,
  })
  const stock = await db.tables.create('stock', { schema: { sold: 'integer' } })
  const orders = await db.tables.create('orders', { schema: { product: 'integer' } })
  const queue = db.queues.get<number>('receipts')
  await products.insert(PRODUCTS)
  await stock.insert(PRODUCTS.map(({ id }) => ({ id, sold: 0 })))
  const checkOthers = await startOtherClients(db, ports)
  return {
    async request(number, acknowledged) {
      const { id, vector, text } = productOf(number)
      const signal = AbortSignal.timeout(TIMEOUT_MS)
      try {
        await products.get([id], { fields: ['price'], signal })
        await products.aggregate({ groupBy: 'category', sum: ['price'], signal })
        await products.hybridSearch([vector, text], { limit: HITS, fields: ['price'], signal })
        await db.transaction(
          async (tx) => {
            await tx.table(stock).get([id])
            await tx.table(stock).update([id], { sold: increment(1) })
            await tx.table(orders).insert([{ id: number, product: id }])
          },
          { signal },
        )
        acknowledged.orders.push(number)
        await queue.add(number, { signal })
        acknowledged.jobs.push(number)
        return true
      } catch (error) {
        if (error === signal.reason || (error instanceof HoldfastError && error.code === 'overloaded'))
          return false
        throw error
      }
    },
    async readBack() {
      await checkOthers()
      const stored = { orders: [] as number[], jobs: [] as number[], sold: 0 }
      for await (const { id } of orders.scan()) stored.orders.push(Number(id))
      for await (const { data } of queue.scan('waiting')) stored.jobs.push(data)
      for await (const { sold } of stock.scan()) stored.sold += Number(sold)
      return stored
    },
  }
}

/** Returns a function that stops the clients, and checks that each of their writes was applied once. */
async function startOtherClients(db: Database, ports: Ports): Promise<() => Promise<void>> {
  const events = await db.tables.create('events', { id: 'auto', dimension: 2 })
  const redis = new Redis(`redis://${ports.redis?.host}:${ports.redis?.port}`)
  const milvus = new MilvusClient({ address: `${ports.milvus?.host}:${ports.milvus?.port}` })
  const stop = new AbortController()
  const write = async (): Promise<void> => {
    let count = 0
    for (; !stop.signal.aborted; await sleep(WRITE_PAUSE_MS)) {
      assert.equal(await redis.incr('visits'), ++count)
      await succeeded(milvus.insert({ collection_name: events.name, data: [{ vector: [1, count] }] }))
    }
    assert.equal(await events.count(), count)
    redis.disconnect()
    await milvus.closeConnection()
  }
  const written = write()
  return () => {
    stop.abort()
    return written
  }
}
