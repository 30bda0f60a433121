/**
 * A Holdfast node through the Milvus protocol. Searches use the official Node.js SDK with strong
 * consistency. Inserts are column-based gRPC requests, the counterpart of PostgreSQL's binary COPY.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { succeeded } from '../../../test/integration/milvus-client.ts'
import { type DataSet, LIMIT, readBatches, uncachedFilters } from '../data-set.ts'
import { type Configure, type Place, type StoreDriver, writeConcurrently } from '../store.ts'
import { columnsOf } from '../tenant-filters.ts'
import { connectPlainly, encode, insertRequest, send } from './milvus-messages.ts'

const collection_name = 'items'
const POLL_MS = 100
/** The benchmark's own timeout ends a slow build, not the SDK's. */
const SDK_TIMEOUT_MS = 3_600_000

/** Holdfast indexes a loaded collection in the background while rows arrive. */
export const holdfast: StoreDriver = {
  build: async (place, timed) => {
    const client = await connect(place.address)
    await create(client, place.data)
    await succeeded(
      client.createIndex({
        collection_name,
        field_name: 'vector',
        index_type: 'AUTOINDEX',
        metric_type: 'L2',
      }),
    )
    await succeeded(client.loadCollectionSync({ collection_name }))
    await timed(async () => {
      await insert(place)
      await succeeded(client.flush({ collection_names: [collection_name] }))
      await untilIndexed(place.address, place.data.rows)
    })
  },
  open: async (place) => {
    const configure = await open(place)
    await untilIndexed(place.address, place.data.rows)
    return configure
  },
}

export async function untilIndexed(
  address: string,
  rows: number,
  name: string = collection_name,
): Promise<void> {
  const client = await connect(address)
  for (;;) {
    const indexes = (await succeeded(client.describeIndex({ collection_name: name }))).index_descriptions
    const isComplete = indexes.every(
      (index) => Number(index.total_rows) === rows && Number(index.pending_index_rows) === 0,
    )
    if (indexes.length > 0 && isComplete) break
    await sleep(POLL_MS)
  }
  await client.closeConnection()
}

async function open({ address }: Place): Promise<Configure> {
  const nextFilter = uncachedFilters()
  const client = await connect(address)
  await succeeded(client.loadCollectionSync({ collection_name }))
  return (ef, scope) => {
    assert(typeof scope === 'string', 'this driver has no filter by tenant')
    const options = {
      collection_name,
      limit: LIMIT,
      params: ef === null ? {} : { ef },
      output_fields: ['id'],
    }
    return async (vector) => {
      const filter = scope !== 'all' ? { filter: nextFilter(scope) } : {}
      const { status, results } = await client.search({ ...options, ...filter, data: Array.from(vector) })
      assert.equal(Number(status.code), 0, status.reason)
      return results.map(({ id }) => Number(id))
    }
  }
}

async function connect(address: string): Promise<MilvusClient> {
  const client = new MilvusClient({ address, timeout: SDK_TIMEOUT_MS })
  await client.connectPromise
  return client
}

async function create(client: MilvusClient, data: DataSet): Promise<void> {
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true },
    { name: 'vector', data_type: DataType.FloatVector, dim: data.dimension },
    ...columnsOf(data).map(({ name }) => ({ name, data_type: DataType.Int32 })),
  ]
  await succeeded(client.createCollection({ collection_name, fields, consistency_level: 'Strong' }))
  for (const { name, isIndexed } of data.hasTenants === true ? columnsOf(data) : [])
    if (isIndexed)
      await succeeded(client.createIndex({ collection_name, field_name: name, index_type: 'INVERTED' }))
}

async function insert({ address, data }: Place): Promise<void> {
  const sender = connectPlainly(address)
  await writeConcurrently(readBatches(data), async (batch) => {
    const request = encode('Insert', insertRequest(collection_name, batch, columnsOf(data)))
    const { status } = await send<{ readonly status: { readonly code: number; readonly reason: string } }>(
      sender,
      'Insert',
      request,
    )
    assert.equal(status.code, 0, status.reason)
  })
  sender.close()
}
