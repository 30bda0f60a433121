/** Requests whose fields or parameters change the answer, through the Node.js SDK against a real node. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, type FieldType, type MilvusClient, type RowData } from '@zilliz/milvus2-sdk-node'
import { connectMilvus, refusal, startMilvusNode, succeeded } from '../milvus-client.ts'

type Raw = (method: string, request: object) => Promise<Readonly<Record<string, never>>>
type Case = (client: MilvusClient, collection_name: string, raw: Raw) => Promise<void>

const KEY = { name: 'id', data_type: DataType.Int64, is_primary_key: true }
const VECTOR = { name: 'v', data_type: DataType.FloatVector, dim: 2 }
const TIME = { name: 't', data_type: DataType.Timestamptz, nullable: true }
const v = [1, 0]

async function create(
  client: MilvusClient,
  collection_name: string,
  fields: readonly object[],
  more: object = {},
): Promise<void> {
  const all = [KEY, VECTOR, ...fields] as FieldType[]
  await succeeded(
    client.createCollection({
      collection_name,
      fields: all,
      shards_num: 2,
      consistency_level: 'Strong',
      ...more,
    }),
  )
}

async function fill(client: MilvusClient, collection_name: string, data: RowData[]): Promise<void> {
  await succeeded(client.insert({ collection_name, data }))
  await succeeded(client.loadCollectionSync({ collection_name }))
}

async function rowsOf(
  client: MilvusClient,
  collection_name: string,
  filter = 'id >= 0',
  more: object = {},
): Promise<RowData[]> {
  return (await succeeded(client.query({ collection_name, filter, output_fields: ['*'], ...more }))).data
}

const idsOf = (rows: readonly Readonly<Record<string, unknown>>[]): number[] =>
  rows.map(({ id }) => Number(id))
const pairs = (values: object): object[] => Object.entries(values).map(([key, value]) => ({ key, value }))

async function countOf(client: MilvusClient, collection_name: string): Promise<number> {
  return Number((await succeeded(client.getCollectionStatistics({ collection_name }))).data['row_count'])
}

const indexes: Case = async (client, collection_name, raw) => {
  await create(client, collection_name, [])
  const index = { collection_name, field_name: 'v', index_type: 'HNSW', metric_type: 'L2' }
  assert.match(
    (await refusal(() => client.createIndex({ ...index, params: { M: 9999 } }))).reason,
    /M must be an integer from 2 to 2048/,
  )
  await succeeded(client.createIndex({ ...index, index_name: 'i' }))
  await succeeded(client.createIndex(index))
  assert.equal(
    (await refusal(() => client.createIndex({ ...index, metric_type: 'IP' }))).codes,
    '702 UnexpectedError',
  )
  assert.equal(
    (await refusal(() => client.createIndex({ ...index, field_name: 'none' }))).codes,
    '1100 UnexpectedError',
  )
  const { index_descriptions } = await succeeded(
    client.getIndexStatistics({ collection_name, index_name: '' }),
  )
  assert.deepEqual(
    index_descriptions.map(({ index_name }) => index_name),
    ['i'],
  )
  await succeeded(raw('DropIndex', { collection_name }))
  assert.equal((await refusal(() => client.describeIndex({ collection_name }))).codes, '700 IndexNotExist')
}

const describes: Case = async (client, collection_name) => {
  const fields = [
    {
      name: 'n',
      data_type: DataType.Int64,
      is_clustering_key: true,
      type_params: { 'mmap.enabled': 'true' },
    },
    { name: 'g', data_type: DataType.Geometry, nullable: true, default_value: 'POINT (1 2)' },
  ]
  await create(client, collection_name, fields, { num_partitions: 8 })
  const properties = {
    'collection.description': 'new',
    consistency_level: 'Bounded',
    'dynamicfield.enabled': 'true',
  }
  await succeeded(client.alterCollectionProperties({ collection_name, properties }))
  await succeeded(
    client.alterCollectionFieldProperties({
      collection_name,
      field_name: 'v',
      properties: { 'mmap.enabled': 'false', 'field.description': 'place' },
    }),
  )
  const { schema, consistency_level } = await succeeded(client.describeCollection({ collection_name }))
  const [, vector, number] = schema.fields
  assert.deepEqual(
    [schema.description, consistency_level, schema.enable_dynamic_field],
    ['new', 'Bounded', true],
  )
  assert.deepEqual(
    [number?.is_clustering_key, number?.type_params],
    [true, pairs({ 'mmap.enabled': 'true' })],
  )
  assert.deepEqual(
    [vector?.description, vector?.type_params],
    ['place', pairs({ dim: '2', 'mmap.enabled': 'false' })],
  )
  await fill(client, collection_name, [{ id: 1, v, n: 1, extra: 5 }])
  assert.equal(
    (await rowsOf(client, collection_name, 'extra == 5', { consistency_level: 'Strong' }))[0]?.['n'],
    '1',
  )
}

const refusals: Case = async (client, collection_name, raw) => {
  await create(client, collection_name, [
    { name: 'n', data_type: DataType.Int64 },
    { name: 'g', data_type: DataType.Geometry },
  ])
  const refused: readonly (readonly [() => Promise<object>, RegExp])[] = [
    [
      () => client.insert({ collection_name, data: [{ id: 2, v, n: 1, g: 'banana' }] }),
      /'banana' is not a geometry/,
    ],
    [() => raw('BatchDescribeCollection', {}), /at least one collection name/],
    [() => raw('ShowCollections', { collection_names: ['none'] }), /can't find collection/],
    [() => raw('Delete', { collection_name, expr: 'id == 1', namespace: 'a' }), /namespace in DeleteRequest/],
    [() => raw('Query', { collection_name, expr: 'id == 1', travel_timestamp: 5 }), /travel_timestamp/],
    [
      () => raw('LoadCollection', { collection_name, resource_groups: ['a'] }),
      /resource_groups is not supported/,
    ],
    [
      () => raw('AlterCollection', { collection_name, properties: pairs({ 'mmap.enabled': 'perhaps' }) }),
      /true or false/,
    ],
    [
      () => raw('AlterCollection', { collection_name, properties: pairs({ ttl_field: 'n' }) }),
      /Timestamptz field/,
    ],
    [
      () => raw('AlterCollection', { collection_name, properties: pairs({ timezone: 'Mars/Olympus' }) }),
      /unknown timezone/,
    ],
    [
      () =>
        raw('AlterCollectionField', { collection_name, field_name: 'v', properties: pairs({ dim: '3' }) }),
      /its dim/,
    ],
  ]
  for (const [request, reason] of refused) assert.match((await refusal(request)).reason, reason)
}

const partitionKeys: Case = async (client, collection_name) => {
  await create(client, collection_name, [{ name: 'k', data_type: DataType.Int64, is_partition_key: true }])
  await fill(client, collection_name, [{ id: 1, v, k: 1 }])
  const named = { collection_name, partition_names: ['p'] }
  const codes = [
    await refusal(() => client.createPartition({ collection_name, partition_name: 'p' })),
    await refusal(() => client.query({ ...named, filter: 'id > 0' })),
    await refusal(() => client.search({ ...named, data: v })),
  ].map((one) => one.codes)
  assert.deepEqual(codes, ['1100 UnexpectedError', '1100 IllegalArgument', '1100 UnexpectedError'])
}

const movedAlias: Case = async (client, collection_name, raw) => {
  for (const name of [collection_name, 'other']) {
    await create(client, name, [])
    await fill(
      client,
      name,
      [1, 2, 3].map((id) => ({ id, v: [id, 1] })),
    )
  }
  await succeeded(client.createAlias({ collection_name, alias: 'current' }))
  const iterator = await client.searchIterator({ collection_name: 'current', data: v, batchSize: 1 })
  const pages = iterator[Symbol.asyncIterator]()
  assert.deepEqual(idsOf((await pages.next()).value), [3])
  await succeeded(client.alterAlias({ collection_name: 'other', alias: 'current' }))
  // The SDK logs the refusal and ends the iteration.
  assert.deepEqual((await pages.next()).value ?? [], [])
  const { collectionID } = await succeeded(client.describeCollection({ collection_name }))
  const query = {
    collection_name: 'current',
    expr: 'id > 1',
    query_params: pairs({ collection_id: collectionID }),
  }
  assert.match((await refusal(() => raw('Query', query))).reason, /now means another collection/)
}

const releasedCounts: Case = async (client, collection_name) => {
  await create(client, collection_name, [])
  await succeeded(client.createPartition({ collection_name, partition_name: 'p' }))
  await succeeded(client.insert({ collection_name, data: [1, 2].map((id) => ({ id, v })) }))
  const empty = await succeeded(client.getPartitionStatistics({ collection_name, partition_name: 'p' }))
  const counts = [Number(empty.data['row_count'])]
  await succeeded(client.upsert({ collection_name, data: [{ id: 1, v }] }))
  counts.push(await countOf(client, collection_name))
  await succeeded(client.delete({ collection_name, ids: [2] }))
  counts.push(await countOf(client, collection_name))
  const { compactionID } = await succeeded(client.compact({ collection_name }))
  while (String((await succeeded(client.getCompactionState({ compactionID }))).state) !== 'Completed')
    await sleep(100)
  assert.equal((await client.getLoadState({ collection_name })).state, 'LoadStateNotLoad')
  assert.equal(await countOf(client, collection_name), 1)
  await succeeded(client.truncateCollection({ collection_name }))
  assert.deepEqual([...counts, await countOf(client, collection_name)], [0, 2, 1, 0])
}

const partialUpserts: Case = async (client, collection_name) => {
  const tags = {
    name: 'tags',
    data_type: DataType.Array,
    element_type: DataType.VarChar,
    max_capacity: 12,
    max_length: 8,
    nullable: true,
  }
  await create(client, collection_name, [tags])
  await succeeded(client.createPartition({ collection_name, partition_name: 'p' }))
  await succeeded(
    client.insert({ collection_name, partition_name: 'p', data: [{ id: 1, v, tags: ['a', 'b', 'a'] }] }),
  )
  await fill(client, collection_name, [{ id: 2, v }])
  const apply = (op: string, data: RowData[]): Promise<object> =>
    client.upsert({ collection_name, data, field_ops: [{ field_name: 'tags', op }] } as never)
  const tagsOf = async (): Promise<unknown[]> =>
    (await rowsOf(client, collection_name)).map((row) => row['tags'])
  await succeeded(
    apply(
      'ARRAY_REMOVE',
      [1, 2].map((id) => ({ id, tags: ['a', 'z'] })),
    ),
  )
  assert.deepEqual(await tagsOf(), [['b'], null])
  await succeeded(
    apply(
      'ARRAY_APPEND',
      [1, 2, 3].map((id) => ({ id, v, tags: ['c'] })),
    ),
  )
  assert.deepEqual(await tagsOf(), [['b', 'c'], ['c'], ['c']])
  const added = Array.from({ length: 10 }, (_, digit) => String(digit))
  await Promise.all(added.map((tag) => succeeded(apply('ARRAY_APPEND', [{ id: 1, tags: [tag] }]))))
  assert.deepEqual(((await tagsOf())[0] as string[]).toSorted(), [...added, 'b', 'c'])
  assert.match(
    (await refusal(() => apply('ARRAY_APPEND', [{ id: 1, tags: ['x'] }]))).reason,
    /13 items, more than max_capacity 12/,
  )
  assert.match(
    (
      await refusal(() =>
        apply(
          'ARRAY_APPEND',
          [2, 2].map((id) => ({ id, tags: ['x'] })),
        ),
      )
    ).reason,
    /repeats a primary key/,
  )
  await succeeded(
    client.upsert({ collection_name, partial_update: true, data: [1, 2].map((id) => ({ id, v, tags: [] })) }),
  )
  assert.deepEqual(idsOf(await rowsOf(client, collection_name, 'id > 0', { partition_names: ['p'] })), [1])
  await succeeded(
    client.upsert({ collection_name, partial_update: true, partition_name: 'p', data: [{ id: 2, v }] }),
  )
  assert.deepEqual(idsOf(await rowsOf(client, collection_name, 'id > 0', { partition_names: ['p'] })), [1, 2])
}

const times: Case = async (client, collection_name) => {
  await create(client, collection_name, [TIME], { properties: { timezone: 'Asia/Tokyo' } })
  await fill(client, collection_name, [
    { id: 1, v, t: '2025-01-01T00:00:00Z' },
    { id: 2, v, t: '2025-02-01T09:00:00' },
  ])
  const matching = async (filter: string): Promise<number[]> =>
    idsOf(await rowsOf(client, collection_name, filter))
  assert.deepEqual(await matching("t == ISO '2025-01-01T09:00:00'"), [1])
  assert.deepEqual(await matching("t - INTERVAL 'P1M' == ISO '2025-01-01T00:00:00Z'"), [2])
  assert.deepEqual(await matching("t < ISO '2025-01-01T09:00:00' + INTERVAL 'PT1S'"), [1])
  const hitTime = async (params: object): Promise<unknown> =>
    (
      await succeeded(
        client.search({ collection_name, data: v, filter: 'id == 2', output_fields: ['t'], params } as never),
      )
    ).results[0]?.['t']
  assert.equal(new Date(String(await hitTime({}))).toISOString(), '2025-02-01T00:00:00.000Z')
  assert.equal(await hitTime({ timezone: 'America/New_York' }), '2025-01-31T19:00:00-05:00')
  await succeeded(client.delete({ collection_name, filter: "t == ISO '2025-02-01T09:00:00'" }))
  assert.deepEqual(await matching('id > 0'), [1])
}

const expiry: Case = async (client, collection_name) => {
  await create(client, collection_name, [TIME], { properties: { ttl_field: 't' } })
  const data = ['2001-01-01T00:00:00Z', '2999-01-01T00:00:00Z', null].map((t, id) => ({ id, v, t }))
  await succeeded(client.insert({ collection_name, data }))
  assert.equal(await countOf(client, collection_name), 2)
  await succeeded(client.loadCollectionSync({ collection_name }))
  assert.deepEqual(idsOf(await rowsOf(client, collection_name)), [1, 2])
  assert.deepEqual(idsOf((await succeeded(client.search({ collection_name, data: v }))).results), [1, 2])
  assert.match(
    (await refusal(() => client.search({ collection_name, ids: [0] } as never))).reason,
    /not in the collection/,
  )
}

const orders: Case = async (client, collection_name) => {
  await create(client, collection_name, [{ name: 'n', data_type: DataType.Int32, nullable: true }], {
    enable_dynamic_field: true,
  })
  const data = Array.from({ length: 2_000 }, (_, id) => ({
    id,
    v: [2_000 - id, id],
    n: id === 7 ? null : id % 10,
    word: `w${(id * 7) % 2_000}`,
  }))
  await fill(client, collection_name, data)
  const ordered = async (order_by_fields: string, more: object = {}): Promise<number[]> =>
    idsOf(await rowsOf(client, collection_name, 'id >= 0', { order_by_fields, limit: 3, ...more }))
  assert.deepEqual(await ordered('n:desc'), [7, 9, 19])
  assert.deepEqual(await ordered('n:desc:nulls_last,id:desc', { offset: 1 }), [1989, 1979, 1969])
  assert.deepEqual(
    await ordered('word'),
    idsOf(data.toSorted((left, right) => (left.word < right.word ? -1 : 1)).slice(0, 3)),
  )
  const { results } = await succeeded(
    client.search({ collection_name, data: v, limit: 4, order_by_fields: 'n:desc' } as never),
  )
  assert.deepEqual(idsOf(results), [3, 2, 1, 0])
  const sample = async (): Promise<number[]> =>
    idsOf(await rowsOf(client, collection_name, 'id < 1000 and random_sample(0.2)'))
  const [first, second] = [await sample(), await sample()]
  // The bounds are eight standard deviations from the expected 200 rows.
  assert(first.length > 100 && first.length < 300 && first.every((id) => id < 1_000), `${first.length} rows`)
  assert.notDeepEqual(first, second)
}

/** Fills a collection, and returns a function that searches it for pairs of id and score. */
async function scoring(
  client: MilvusClient,
  collection_name: string,
): Promise<(request: object) => Promise<unknown>> {
  const fields = [
    { ...VECTOR, name: 'w' },
    ...['year', 'kind'].map((name) => ({ name, data_type: DataType.Int32 })),
  ]
  await create(client, collection_name, fields)
  await succeeded(
    client.createIndex(['v', 'w'].map((field_name) => ({ collection_name, field_name, metric_type: 'IP' }))),
  )
  await fill(
    client,
    collection_name,
    [1, 2, 3, 4].map((id) => ({
      id,
      v: [5 - id, 0],
      w: [id === 3 ? 9 : 0, 0],
      year: 2_020 + id,
      kind: id % 2,
    })),
  )
  return async (request: object): Promise<unknown> =>
    (
      await succeeded(
        client.search({ collection_name, data: v, anns_field: 'v', limit: 4, ...request } as never),
      )
    ).results.map(({ id, score }) => [Number(id), score])
}

const ranker = (params: object, input_field_names: string[] = []): object => ({
  name: 'r',
  type: 3,
  input_field_names,
  params,
})
const decay = (shape: string): object =>
  ranker({ reranker: 'decay', function: shape, origin: 2_024, scale: 1 }, ['year'])

const rerankers: Case = async (client, collection_name) => {
  const scored = await scoring(client, collection_name)
  assert.deepEqual(await scored({ rerank: decay('exp') }), [
    [3, 1],
    [4, 1],
    [2, 0.75],
    [1, 0.5],
  ])
  assert.deepEqual(await scored({ rerank: decay('gauss') }), [
    [3, 1],
    [4, 1],
    [2, 3 / 16],
    [1, 4 / 512],
  ])
  assert.deepEqual(await scored({ rerank: decay('linear') }), [
    [1, 2],
    [2, 1.5],
    [3, 1],
    [4, 1],
  ])
  const functions = [
    ranker({ reranker: 'boost', filter: 'kind == 0', weight: 2 }),
    ranker({ reranker: 'boost', filter: 'id == 4', weight: 4 }),
  ]
  assert.deepEqual(await scored({ rerank: { functions, params: {} } }), [
    [4, 8],
    [2, 6],
    [1, 4],
    [3, 2],
  ])
  const sums = { boost_mode: 'Sum', function_mode: 'Sum' }
  assert.deepEqual(await scored({ rerank: { functions, params: sums } }), [
    [4, 7],
    [2, 5],
    [1, 4],
    [3, 2],
  ])
}

const hybridRerankers: Case = async (client, collection_name) => {
  const scored = await scoring(client, collection_name)
  const data = ['v', 'w'].map((anns_field) => ({ anns_field, data: v }))
  assert.deepEqual(await scored({ data, rerank: decay('exp') }), [
    [3, 4.5],
    [4, 1],
    [2, 0.75],
    [1, 0.5],
  ])
  const weighted = ranker({ reranker: 'weighted', weights: [1, 1] })
  assert.deepEqual(await scored({ data, rerank: weighted, group_by_field: 'kind' }), [
    [3, 9],
    [2, 3],
  ])
  assert.deepEqual(
    await scored({ data, rerank: weighted, group_by_field: 'kind', group_size: 2, limit: 1 }),
    [
      [3, 11],
      [1, 4],
    ],
  )
  // By score the hits are 1, 2, 3, 4, although the groups are (1, 3) and (2, 4).
  const byRank = { rerank: { strategy: 'rrf', params: { k: 1 } }, group_size: 2, strict_group_size: true }
  assert.deepEqual(await scored({ ...byRank, data: data.slice(0, 1), group_by_field: 'kind' }), [
    [1, 1 / 2],
    [3, 1 / 4],
    [2, Math.fround(1 / 3)],
    [4, Math.fround(1 / 5)],
  ])
  assert.match(
    (
      await refusal(() =>
        client.search({
          collection_name,
          data: v,
          anns_field: 'v',
          rerank: ranker({ reranker: 'model' }),
        } as never),
      )
    ).reason,
    /reranker 'model' is not supported/,
  )
}

const CASES: Readonly<Record<string, Case>> = {
  'indexes are validated, repeated without a name, described and dropped': indexes,
  'accepted definitions are returned by describe calls': describes,
  'invalid and unsupported fields are refused by name': refusals,
  'naming a partition in a collection with a partition key returns Milvus legacy codes': partitionKeys,
  'an iterator stops when its alias moves': movedAlias,
  'a released collection is counted exactly and compacted': releasedCounts,
  'partial upserts keep partitions and change arrays atomically': partialUpserts,
  'time zones and intervals apply to writes, filters and results': times,
  'rows expire at the time in their ttl_field': expiry,
  'order_by_fields and random_sample': orders,
  'decay and boost rerankers': rerankers,
  'hybrid searches with decay and groups': hybridRerankers,
}

/** Calls an RPC with fields that the SDK's methods do not send. */
function rawCalls(client: MilvusClient): Raw {
  const { channelPool } = client as unknown as {
    channelPool: {
      use: <Value>(
        run: (stub: Record<string, (...args: unknown[]) => void>) => Promise<Value>,
      ) => Promise<Value>
    }
  }
  return (method, request) =>
    channelPool.use(
      (stub) =>
        new Promise((resolve, reject) =>
          stub[method]?.(
            request,
            { deadline: new Date(Date.now() + 60_000) },
            (error: Error | null, reply: never) => (error === null ? resolve(reply) : reject(error)),
          ),
        ),
    )
}

test('request options that change the result', { timeout: 180_000 }, async (t: TestContext) => {
  const client = await connectMilvus(t, await startMilvusNode(t))
  for (const [title, run] of Object.entries(CASES))
    await t.test(title, () => run(client, run.name, rawCalls(client)))
})
