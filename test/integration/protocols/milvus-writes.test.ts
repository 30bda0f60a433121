/** Concurrent writes, retried writes and large searches, with Milvus' Node SDK on a cluster of three real nodes. */
import assert from 'node:assert/strict'
import { after, type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { ConsistencyLevelEnum, type MilvusClient, type MutationResult } from '@zilliz/milvus2-sdk-node'
import { startCluster } from '../../faults/nemesis/real-cluster.ts'
import { raceRows } from '../../faults/nemesis/row-races.ts'
import { connectMilvus, milvusAddress, refusal, succeeded } from '../milvus-client.ts'
import { createPairs, pairRow, readPairs } from '../pair-collection.ts'
import { startTcpBalancer } from '../tcp-balancer.ts'

const cluster = await startCluster({ nodes: 3 })
after(() => cluster.destroy())
const addresses = await Promise.all(cluster.nodes.map(({ directory }) => milvusAddress(directory)))
const via = (t: TestContext, node: number): Promise<MilvusClient> =>
  connectMilvus(t, { address: addresses[node] as string })
const range = (length: number): number[] => Array.from({ length }, (_, at) => at)
const idsOf = ({ IDs }: MutationResult): string[] =>
  (IDs as { int_id: { data: unknown[] } }).int_id.data.map(String)

test('deletes by filter and partial upserts lose no concurrent write', async () => {
  const { lostRows, lostUpdates } = await raceRows(cluster, 60)
  assert.deepEqual({ lostRows, lostUpdates }, { lostRows: 0, lostUpdates: 0 })
})

test('a partial upsert and a delete of all rows finish while other clients keep rewriting those rows', async (t) => {
  const [writer, client] = [await via(t, 0), await via(t, 1)]
  const collection_name = 'hot'
  await createPairs(client, collection_name)
  await succeeded(client.insert({ collection_name, data: range(2_000).map((id) => ({ id, ...pairRow(0) })) }))
  const stop = new AbortController()
  const writers = range(8).map(async (id) => {
    while (!stop.signal.aborted)
      await succeeded(writer.upsert({ collection_name, data: [{ id, ...pairRow(0) }] }))
  })
  try {
    await succeeded(
      client.upsert({
        collection_name,
        partial_update: true,
        data: range(2_000).map((id) => ({ id, right: 1 })),
      }),
    )
    assert.equal((await readPairs(client, collection_name, 'id >= 8 and right == 1')).length, 1_992)
    assert.equal(
      (await succeeded(client.delete({ collection_name, filter: 'left == 0' }))).delete_cnt,
      '2000',
    )
  } finally {
    stop.abort()
    await Promise.all(writers)
  }
})

const retryPolicy = {
  maxAttempts: 4,
  initialBackoff: '0.1s',
  maxBackoff: '1s',
  backoffMultiplier: 2,
  retryableStatusCodes: ['UNAVAILABLE'],
}
const GRPC_RETRIES = {
  'grpc.service_config': JSON.stringify({
    methodConfig: [{ name: [{ service: 'milvus.proto.milvus.MilvusService' }], retryPolicy }],
  }),
}

for (const [shards, channelOptions] of [
  [1, {}],
  [2, GRPC_RETRIES],
  [3, {}],
] as const)
  test(`identical autoID inserts whose replies are lost are each stored once (${shards} shards)`, async (t) => {
    let backend = 0
    const balancer = await startTcpBalancer(() => addresses[backend] as string)
    const [client, observer] = [await connectMilvus(t, balancer, { channelOptions }), await via(t, 2)]
    t.after(balancer.close)
    const collection_name = `retried_${shards}`
    await createPairs(client, collection_name, { shards, autoID: true })
    const insert = (): Promise<MutationResult> =>
      succeeded(client.insert({ collection_name, data: range(10).map(pairRow) }))
    // Freeze the clock, so that all inserts carry the same headers.
    const nowMs = Date.now()
    const clock = t.mock.method(Date, 'now', () => nowMs)
    const answered = await Promise.all([insert(), insert()])
    clock.mock.mockImplementation(() => nowMs + 1)
    balancer.discardReplies()
    const retried = Promise.all([insert(), insert()])
    while ((await readPairs(observer, collection_name)).length < 40) await Promise.race([sleep(10), retried])
    backend = 1
    balancer.breakConnections()
    const reported = [...answered, ...(await retried)].flatMap(idsOf)
    const stored = (await readPairs(observer, collection_name)).map(({ id }) => id)
    assert.deepEqual(stored.toSorted(), reported.toSorted())
  })

test('a request id deduplicates a write through any node, but a trace id does not', async (t) => {
  const [first, second] = [await via(t, 0), await via(t, 1)]
  const collection_name = 'identified'
  await createPairs(first, collection_name, { shards: 2, autoID: true })
  const insert = async (client: MilvusClient, client_request_id: string, value: number): Promise<string[]> =>
    idsOf(await succeeded(client.insert({ collection_name, client_request_id, data: [pairRow(value)] })))
  const values = async (): Promise<number[]> =>
    (await readPairs(first, collection_name)).map(({ left }) => left).toSorted((a, b) => a - b)
  assert.deepEqual(await insert(first, 'once:a', 1), await insert(second, 'once:a', 1))
  await insert(second, 'once:a', 2)
  await insert(first, 'trace', 3)
  await insert(first, 'trace', 3)
  assert.deepEqual(await values(), [1, 2, 3, 3])
  const deletion = { collection_name, filter: 'left == 3', client_request_id: 'once:b' }
  assert.equal((await succeeded(first.deleteEntities(deletion))).delete_cnt, '2')
  await insert(first, 'trace', 3)
  assert.equal((await succeeded(second.deleteEntities(deletion))).delete_cnt, '2')
  assert.deepEqual(await values(), [1, 2, 3])
})

test('an oversized search fails with the result size limit, and a batched search keeps its query order', async (t) => {
  const client = await via(t, 0)
  const collection_name = 'searched'
  await createPairs(client, collection_name, { shards: 2 })
  await succeeded(
    client.insert({ collection_name, data: range(20_000).map((id) => ({ id, ...pairRow(id) })) }),
  )
  const data = range(16_384).map((value) => pairRow(value).vector)
  const search = {
    collection_name,
    data,
    limit: 16_384,
    output_fields: ['id'],
    consistency_level: ConsistencyLevelEnum.Strong,
  }
  assert.match(
    (await refusal(() => client.search(search))).reason,
    /^268435456 rows .* result size limit of 256 MiB/,
  )
  const { results } = await succeeded(
    client.search({ ...search, data: data.slice(0, 50), filter: 'id < 50' }),
  )
  const lists = results as unknown as readonly (readonly { readonly id: string }[])[]
  assert.deepEqual(
    lists.map((hits) => [hits.length, hits[0]?.id]),
    range(50).map((id) => [50, String(id)]),
  )
})
