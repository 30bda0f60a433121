/** The Milvus SDK writes through one of three nodes while the leader of the rows' group is killed. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, type FieldType } from '@zilliz/milvus2-sdk-node'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { connectMilvus, milvusAddress, succeeded } from '../milvus-client.ts'

const WRITERS = 4
/** How long the clients write before the leader is killed. */
const BEFORE_MS = 300
const INSERTS_AFTER = 100
const FIELDS: FieldType[] = [
  { name: 'id', data_type: DataType.Int64, is_primary_key: true, autoID: true },
  { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
  { name: 'number', data_type: DataType.Int64 },
]

test('after kill -9 of the leader, each acknowledged row is stored exactly once', async (t) => {
  const cluster = await startCluster({ nodes: 3 })
  t.after(() => cluster.destroy())
  const leader = await cluster.leader()
  const [near, far] = cluster.nodes.filter((node) => node !== leader)
  assert(near !== undefined && far !== undefined)
  const client = await connectMilvus(t, { address: await milvusAddress(near.directory) })
  const collection_name = 'rows'
  await succeeded(client.createCollection({ collection_name, fields: FIELDS }))
  await succeeded(client.createIndex({ collection_name, field_name: 'vector' }))
  await succeeded(client.loadCollectionAsync({ collection_name }))

  let [next, end] = [0, Number.POSITIVE_INFINITY]
  const write = async (): Promise<void> => {
    while (next < end) {
      const number = next++
      await succeeded(client.insert({ collection_name, data: [{ vector: [number, 1], number }] }))
    }
  }
  const writing = Promise.all(Array.from({ length: WRITERS }, write))
  await Promise.race([writing, sleep(BEFORE_MS)])
  await leader.kill()
  end = next + INSERTS_AFTER
  await writing

  // Also read through the node that received no writes from clients.
  const other = await connectMilvus(t, { address: await milvusAddress(far.directory) })
  for (const reader of [client, other]) {
    const wanted = { collection_name, filter: 'number >= 0', output_fields: ['number'] }
    const { data } = await succeeded(reader.query(wanted))
    const numbers = data.map(({ number }) => Number(number)).toSorted((left, right) => left - right)
    assert.deepEqual(numbers, [...Array(end).keys()])
  }
})
