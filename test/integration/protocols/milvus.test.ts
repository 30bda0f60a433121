/** The Milvus SDK against a real node, which all tests share. */
import assert from 'node:assert/strict'
import { before, type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  ConsistencyLevelEnum,
  DataType,
  type FieldType,
  FunctionType,
  type MilvusClient,
} from '@zilliz/milvus2-sdk-node'
import { connectMilvus, type MilvusNode, startMilvusNode, succeeded } from '../milvus-client.ts'

let node: MilvusNode
let client: MilvusClient

before(async (t) => {
  node = await startMilvusNode(t as TestContext)
  client = await connectMilvus(t as TestContext, node)
})

const KEY: FieldType = { name: 'id', data_type: DataType.Int64, is_primary_key: true }
const vector = (dim = 2): FieldType => ({ name: 'vector', data_type: DataType.FloatVector, dim })

/** Creates a collection that is ready for searches, without the SDK's own wait for loading, which takes 400 ms. */
async function make(collection_name: string, fields: readonly FieldType[], more: object = {}): Promise<void> {
  await succeeded(client.createCollection({ collection_name, fields: [...fields], ...more }))
  await succeeded(client.createIndex({ collection_name, field_name: 'vector', metric_type: 'L2' }))
  await succeeded(client.loadCollectionAsync({ collection_name }))
}

test('the Milvus quick start works', async () => {
  const collection_name = 'quick_start'
  await succeeded(client.createCollection({ collection_name, dimension: 4 }))
  const data = [
    { id: 1, vector: [1, 0, 0, 0], color: 'red' },
    { id: 2, vector: [0, 1, 0, 0], color: 'green' },
    { id: 3, vector: [0.9, 0.1, 0, 0], color: 'blue' },
  ]
  const inserted = await succeeded(client.insert({ collection_name, data }))
  assert.equal(inserted.insert_cnt, '3')
  const found = await succeeded(
    client.search({ collection_name, data: [1, 0, 0, 0], limit: 2, output_fields: ['id', 'color'] }),
  )
  assert.deepEqual(
    found.results.map(({ id, color }) => [id, color]),
    [
      ['1', 'red'],
      ['3', 'blue'],
    ],
  )
  // The collection already exists, which the SDK accepts.
  await client.createCollection({ collection_name, dimension: 4 })
  assert.equal((await client.hasCollection({ collection_name })).value, true)
  await succeeded(client.dropCollection({ collection_name }))
  assert.equal((await client.hasCollection({ collection_name })).value, false)
})

test('values of every type round-trip', async () => {
  const collection_name = 'every_type'
  const fields: FieldType[] = [
    { name: 'id', data_type: DataType.VarChar, max_length: 20, is_primary_key: true },
    { name: 'flag', data_type: DataType.Bool },
    { name: 'tiny', data_type: DataType.Int8 },
    { name: 'small', data_type: DataType.Int16 },
    { name: 'medium', data_type: DataType.Int32, default_value: 7 },
    { name: 'large', data_type: DataType.Int64, nullable: true },
    { name: 'single', data_type: DataType.Float },
    { name: 'double', data_type: DataType.Double },
    { name: 'object', data_type: DataType.JSON, nullable: true },
    { name: 'numbers', data_type: DataType.Array, element_type: DataType.Int64, max_capacity: 4 },
    {
      name: 'words',
      data_type: DataType.Array,
      element_type: DataType.VarChar,
      max_capacity: 4,
      max_length: 9,
    },
    { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
    { name: 'half', data_type: DataType.Float16Vector, dim: 2 },
    { name: 'brain', data_type: DataType.BFloat16Vector, dim: 2 },
    { name: 'bytes', data_type: DataType.Int8Vector, dim: 2 },
    { name: 'bits', data_type: DataType.BinaryVector, dim: 16 },
    { name: 'sparse', data_type: DataType.SparseFloatVector },
  ]
  await make(collection_name, fields, { enable_dynamic_field: true })
  const full = {
    id: 'äöü',
    flag: true,
    tiny: -128,
    small: 32_767,
    medium: -5,
    large: '9223372036854775807',
    single: 0.5,
    double: 0.1,
    object: { a: [1, { b: null }], text: 'ü' },
    numbers: ['9007199254740993', '-9223372036854775808'],
    words: ['one', ''],
    vector: [1, 2],
    half: [0.5, -1],
    brain: [0.5, -1],
    bytes: [-128, 127],
    bits: [255, 1],
    sparse: { 3: 0.5, 70_000: 2 },
    extra: { seen: true },
  }
  const bare: Partial<typeof full> = { ...full, id: 'bare' }
  for (const name of ['medium', 'large', 'object', 'extra'] as const) delete bare[name]
  await succeeded(client.insert({ collection_name, data: [full, bare] }))
  const { data } = await succeeded(client.query({ collection_name, expr: 'id != ""', output_fields: ['*'] }))
  const { extra, ...declared } = full
  assert.deepEqual(data, [
    { ...declared, id: 'bare', medium: 7, large: null, object: null, $meta: {} },
    { ...declared, $meta: { extra } },
  ])
  const { schema } = await succeeded(client.describeCollection({ collection_name }))
  assert.deepEqual(
    schema.fields.map(({ name, dataType }) => [name, dataType]),
    fields.map(({ name, data_type }) => [name, data_type]),
  )
})

test('generated keys are unique and increasing', async () => {
  const collection_name = 'made_keys'
  await make(collection_name, [{ ...KEY, autoID: true }, vector()])
  const rows = Array.from({ length: 10 }, (_, at) => ({ vector: [at, 0] }))
  const replies = await Promise.all(
    [1, 2, 3].map(() => succeeded(client.insert({ collection_name, data: rows }))),
  )
  const ids = replies.flatMap(({ IDs }) => ('int_id' in IDs ? IDs.int_id.data.map(Number) : []))
  assert.equal(new Set(ids).size, 30)
  const { data } = await succeeded(client.query({ collection_name, expr: 'id > 0', output_fields: ['id'] }))
  assert.deepEqual(
    data.map(({ id }) => Number(id)),
    ids.toSorted((left, right) => left - right),
  )
})

test('partitions hold their own rows, and dropping one deletes them', async () => {
  const collection_name = 'parted'
  await make(collection_name, [KEY, vector()])
  await succeeded(client.createPartition({ collection_name, partition_name: 'old' }))
  const partition_name = 'old'
  await succeeded(client.insert({ collection_name, data: [{ id: 1, vector: [1, 1] }] }))
  await succeeded(client.insert({ collection_name, partition_name, data: [{ id: 2, vector: [1, 1] }] }))
  const search = async (partition_names: string[]) => {
    const found = await succeeded(
      client.search({ collection_name, partition_names, data: [1, 1], output_fields: ['id'], limit: 9 }),
    )
    return found.results.map(({ id }) => id)
  }
  assert.deepEqual(await search(['old']), ['2'])
  assert.deepEqual(await search([]), ['1', '2'])
  const { partition_names } = await succeeded(client.showPartitions({ collection_name }))
  assert.deepEqual(partition_names, ['_default', 'old'])
  const { stats } = await succeeded(client.getPartitionStatistics({ collection_name, partition_name }))
  assert.deepEqual(stats, [{ key: 'row_count', value: '1' }])
  await succeeded(client.releasePartitions({ collection_name, partition_names: ['old'] }))
  assert.deepEqual(await search([]), ['1'])
  await succeeded(client.dropPartition({ collection_name, partition_name }))
  assert.equal((await client.hasPartition({ collection_name, partition_name })).value, false)
  assert.equal((await succeeded(client.count({ collection_name }))).data, 1)
})

test('a partition key distributes the rows automatically', async () => {
  const collection_name = 'by_tenant'
  const tenant: FieldType = {
    name: 'tenant',
    data_type: DataType.VarChar,
    max_length: 10,
    is_partition_key: true,
  }
  await make(collection_name, [KEY, vector(), tenant], { num_partitions: 4 })
  const data = Array.from({ length: 20 }, (_, id) => ({ id, vector: [id, 0], tenant: `t${id % 5}` }))
  await succeeded(client.insert({ collection_name, data }))
  const { partition_names } = await succeeded(client.showPartitions({ collection_name }))
  assert.equal(partition_names.length, 4)
  const found = await succeeded(client.query({ collection_name, filter: 'tenant == "t3"' }))
  assert.deepEqual(
    found.data.map(({ id }) => id),
    ['3', '8', '13', '18'],
  )
})

test('aliases and databases', async () => {
  await succeeded(client.createDatabase({ db_name: 'other' }))
  const [first, second] = ['aliased_1', 'aliased_2']
  for (const collection_name of [first, second])
    await make(collection_name, [KEY, vector()], { db_name: 'default' })
  await succeeded(client.createAlias({ collection_name: first, alias: 'current' }))
  await succeeded(client.insert({ collection_name: 'current', data: [{ id: 1, vector: [0, 0] }] }))
  assert.equal((await succeeded(client.count({ collection_name: first }))).data, 1)
  await succeeded(client.alterAlias({ collection_name: second, alias: 'current' }))
  assert.equal(
    (await succeeded(client.describeAlias({ collection_name: second, alias: 'current' }))).collection,
    second,
  )
  assert.deepEqual((await succeeded(client.listAliases({ collection_name: second }))).aliases, ['current'])
  await succeeded(client.dropAlias({ alias: 'current' }))

  await succeeded(
    client.renameCollection({ collection_name: first, new_collection_name: 'moved', new_db_name: 'other' }),
  )
  const { data } = await succeeded(client.showCollections({ db_name: 'other' }))
  assert.deepEqual(
    data.map(({ name }) => name),
    ['moved'],
  )
  assert.equal((await succeeded(client.count({ collection_name: 'moved', db_name: 'other' }))).data, 1)
  const { db_names } = await succeeded(client.listDatabases())
  assert(db_names.includes('other'))
  await succeeded(client.dropCollection({ collection_name: 'moved', db_name: 'other' }))
  await succeeded(client.dropDatabase({ db_name: 'other' }))
})

test('rows are replaced, partially updated and deleted', async () => {
  const collection_name = 'changed'
  const title: FieldType = { name: 'title', data_type: DataType.VarChar, max_length: 99 }
  await make(collection_name, [KEY, vector(), title])
  const row = (id: number, text: string) => ({ id, vector: [id, id], title: text })
  const all = async () =>
    (await succeeded(client.query({ collection_name, filter: 'id >= 0', output_fields: ['*'] }))).data.map(
      ({ id, title: text, vector: [x] }) => `${id} ${text} ${x}`,
    )
  await succeeded(client.insert({ collection_name, data: [1, 2, 3, 4].map((id) => row(id, 'new')) }))
  const upserted = await succeeded(client.upsert({ collection_name, data: [row(2, 'again'), row(5, 'new')] }))
  assert.equal(upserted.upsert_cnt, '2')
  assert.deepEqual(await all(), ['1 new 1', '2 again 2', '3 new 3', '4 new 4', '5 new 5'])
  await succeeded(
    client.upsert({ collection_name, data: [{ id: 3, title: 'partly' }], partial_update: true }),
  )
  assert.equal((await succeeded(client.delete({ collection_name, ids: [1, 99] }))).delete_cnt, '2')
  assert.equal(
    (await succeeded(client.delete({ collection_name, filter: 'title == "new" and id > 4' }))).delete_cnt,
    '1',
  )
  assert.deepEqual(await all(), ['2 again 2', '3 partly 3', '4 new 4'])
  assert.deepEqual(
    (await succeeded(client.get({ collection_name, ids: [4], output_fields: ['title'] }))).data,
    [{ id: '4', title: 'new' }],
  )
})

test('rows are deleted by key even if the collection is not loaded', async () => {
  const collection_name = 'put_away'
  await make(collection_name, [KEY, vector()])
  const data = [1, 2, 3, 4].map((id) => ({ id, vector: [id, 0] }))
  await succeeded(client.insert({ collection_name, data }))
  await succeeded(client.releaseCollection({ collection_name }))
  await succeeded(client.delete({ collection_name, ids: [1, 3] }))
  await succeeded(client.delete({ collection_name, filter: 'id == 4' }))
  await succeeded(client.loadCollectionAsync({ collection_name }))
  const left = await succeeded(client.query({ collection_name, filter: 'id > 0' }))
  assert.deepEqual(
    left.data.map(({ id }) => id),
    ['2'],
  )
})

test('a partial upsert keeps the fields that it omits, including dynamic ones', async () => {
  const collection_name = 'partly'
  const note: FieldType = { name: 'note', data_type: DataType.VarChar, max_length: 9, nullable: true }
  await make(collection_name, [KEY, vector(), note], { enable_dynamic_field: true })
  await succeeded(
    client.insert({ collection_name, data: [{ id: 1, vector: [1, 1], note: 'old', size: 5, kind: 'a' }] }),
  )
  const change = (data: object[]) =>
    succeeded(client.upsert({ collection_name, data, partial_update: true } as never))
  await change([{ id: 1, vector: [2, 2] }])
  await change([{ id: 1, kind: 'b', more: true }])
  await change([{ id: 2, vector: [3, 3] }])
  const { data } = await succeeded(client.query({ collection_name, filter: 'id > 0', output_fields: ['*'] }))
  assert.deepEqual(data, [
    { id: '1', vector: [2, 2], note: 'old', $meta: { size: 5, kind: 'b', more: true } },
    { id: '2', vector: [3, 3], note: null, $meta: {} },
  ])
})

test('a search by ids returns results in the order of the ids, across shards', async () => {
  const collection_name = 'by_ids'
  await make(collection_name, [KEY, vector()], { shards_num: 3 })
  const data = Array.from({ length: 20 }, (_, id) => ({ id, vector: [id, 0] }))
  await succeeded(client.insert({ collection_name, data }))
  const ids = [11, 3, 15, 3, 7]
  const found = await succeeded(
    client.search({ collection_name, ids, limit: 1, output_fields: ['id'] } as never),
  )
  assert.deepEqual(
    (found.results as unknown as { id: string }[][]).map(([hit]) => Number(hit?.id)),
    ids,
  )
})

test('queries paginate through many rows', async () => {
  const collection_name = 'many'
  await make(collection_name, [KEY, vector()], { enable_dynamic_field: true })
  const data = Array.from({ length: 3_000 }, (_, id) => ({ id, vector: [id, 0], even: id % 2 === 0 }))
  await succeeded(client.insert({ collection_name, data }))
  assert.equal((await succeeded(client.count({ collection_name, expr: 'even == true' }))).data, 1_500)
  const page = await succeeded(
    client.query({ collection_name, filter: 'even == false', limit: 3, offset: 10 }),
  )
  assert.deepEqual(
    page.data.map(({ id }) => id),
    ['21', '23', '25'],
  )
  const queried: string[] = []
  const rows = await client.queryIterator({
    collection_name,
    batchSize: 700,
    expr: 'id >= 100',
    output_fields: ['id'],
  })
  for await (const batch of rows) queried.push(...batch.map(({ id }: { id: string }) => id))
  assert.deepEqual(
    queried,
    data.slice(100).map(({ id }) => String(id)),
  )

  const found: string[] = []
  const hits = await client.searchIterator({
    collection_name,
    data: [0, 0],
    batchSize: 700,
    limit: 2_500,
    output_fields: ['id'],
  })
  for await (const batch of hits) found.push(...batch.map(({ id }: { id: string }) => id))
  assert.deepEqual(
    found,
    data.slice(0, 2_500).map(({ id }) => String(id)),
  )
})

test('searches are filtered, bounded, grouped and rounded', async () => {
  const collection_name = 'searched'
  const group: FieldType = { name: 'color', data_type: DataType.VarChar, max_length: 9 }
  await make(collection_name, [KEY, vector(), group])
  const data = Array.from({ length: 12 }, (_, id) => ({ id, vector: [id / 3, 0], color: 'rgb'[id % 3] }))
  await succeeded(client.insert({ collection_name, data }))
  const search = async (more: object) => {
    const { results } = await succeeded(
      client.search({ collection_name, data: [0, 0], limit: 3, output_fields: ['id', 'color'], ...more }),
    )
    return results as unknown as readonly { id: string; color: string; score: number }[]
  }
  const ids = async (more: object) => (await search(more)).map(({ id }) => Number(id))
  assert.deepEqual(await ids({}), [0, 1, 2])
  assert.deepEqual(await ids({ offset: 5 }), [5, 6, 7])
  assert.deepEqual(await ids({ filter: 'color == {c}', exprValues: { c: 'g' } }), [1, 4, 7])
  assert.deepEqual(await ids({ limit: 9, params: { radius: 4, range_filter: 1 } }), [3, 4, 5])
  assert.deepEqual(await ids({ group_by_field: 'color', limit: 2 }), [0, 1])
  assert.deepEqual(
    await ids({ group_by_field: 'color', limit: 2, group_size: 2, strict_group_size: true }),
    [0, 3, 1, 4],
  )
  // The offset skips groups, not hits.
  assert.deepEqual(
    await ids({ group_by_field: 'color', limit: 1, offset: 1, group_size: 2, strict_group_size: true }),
    [1, 4],
  )
  assert.deepEqual(await ids({ data: undefined, ids: [11] }), [11, 10, 9])
  assert.deepEqual(
    (await search({ params: { round_decimal: 2 } })).map(({ score }) => score),
    [0, 0.11, 0.44],
  )
  const two = await succeeded(
    client.search({
      collection_name,
      data: [
        [0, 0],
        [1, 0],
      ],
      limit: 1,
      output_fields: ['id'],
    }),
  )
  assert.deepEqual(two.results, [[{ score: 0, id: '0' }], [{ score: 0, id: '3' }]])
})

test("grouped searches return each group's nearest rows across shards", async () => {
  const collection_name = 'grouped'
  const group: FieldType = { name: 'color', data_type: DataType.VarChar, max_length: 9, nullable: true }
  await make(collection_name, [KEY, vector(), group], { shards_num: 3 })
  const data = Array.from({ length: 90 }, (_, id) => ({
    id,
    vector: [(id * 37) % 91, 0],
    color: id % 30 === 0 ? null : `c${id % 30}`,
  }))
  await succeeded(client.insert({ collection_name, data }))
  const grouping = { group_by_field: 'color', group_size: 3, strict_group_size: true, limit: 4 }
  const found = await succeeded(
    client.search({
      collection_name,
      data: [0, 0],
      filter: 'id < 80',
      output_fields: ['id'],
      ...grouping,
    } as never),
  )
  const near = data
    .filter(({ id }) => id < 80)
    .toSorted((left, right) => Number(left.vector[0]) - Number(right.vector[0]))
  const groups = [...new Set(near.map(({ color }) => color).slice(0, 4))]
  assert.equal(groups.length, 4)
  assert.deepEqual(
    found.results.map(({ id }) => Number(id)),
    groups.flatMap((one) => near.filter(({ color }) => color === one).map(({ id }) => id)),
  )
})

test('a hybrid search ranks the hits of several searches', async () => {
  const collection_name = 'hybrid'
  await make(collection_name, [KEY, vector(), { ...vector(), name: 'other' }])
  await succeeded(client.createIndex({ collection_name, field_name: 'other', metric_type: 'COSINE' }))
  const data = [
    { id: 1, vector: [0, 0], other: [0, 1] },
    { id: 2, vector: [1, 0], other: [1, 0.1] },
    { id: 3, vector: [5, 0], other: [1, 0] },
  ]
  await succeeded(client.insert({ collection_name, data }))
  const searches = [
    { anns_field: 'vector', data: [0, 0] },
    { anns_field: 'other', data: [1, 0] },
  ]
  const asFunction = { name: 'ranker', type: FunctionType.RERANK }
  for (const [rerank, best] of [
    [{ strategy: 'rrf', params: { k: 1 } }, '2'],
    [{ strategy: 'weighted', params: { weights: [1, 0] } }, '1'],
    [{ strategy: 'weighted', params: { weights: [0, 1] } }, '3'],
    [{ ...asFunction, params: { reranker: 'weighted', weights: [0, 1] } }, '3'],
  ] as const) {
    const { results } = await succeeded(
      client.hybridSearch({
        collection_name,
        data: searches,
        rerank,
        limit: 2,
        output_fields: ['id'],
      } as never),
    )
    assert.equal((results as unknown as { id: string }[])[0]?.id, best, JSON.stringify(rerank))
  }
})

test('every consistency level reads the written rows', async () => {
  const collection_name = 'fresh'
  await make(collection_name, [KEY, vector()], { consistency_level: 'Eventually' })
  for (const [id, level] of Object.values(ConsistencyLevelEnum)
    .filter((one) => typeof one === 'number')
    .entries()) {
    await succeeded(client.insert({ collection_name, data: [{ id, vector: [id, 0] }] }))
    const { data } = await succeeded(
      client.query({ collection_name, expr: 'id >= 0', consistency_level: level }),
    )
    assert(level > 1 || data.length === id + 1, `level ${level} sees ${data.length} rows`)
  }
})

test('a collection is described, altered, truncated and flushed', async () => {
  const collection_name = 'kept'
  await make(collection_name, [KEY, vector()])
  const data = [1, 2, 3].map((id) => ({ id, vector: [id, 0] }))
  await succeeded(client.insert({ collection_name, data }))
  await succeeded(client.flushSync({ collection_names: [collection_name] }))
  const field = { name: 'note', data_type: DataType.VarChar, max_length: 9, nullable: true }
  await succeeded(client.addCollectionField({ collection_name, field }))
  await succeeded(client.insert({ collection_name, data: [{ id: 4, vector: [4, 0], note: 'new' }] }))
  const noted = await succeeded(client.query({ collection_name, filter: 'note is not null' }))
  assert.deepEqual(noted.data, [{ id: '4', vector: [4, 0], note: 'new' }])

  const { stats } = await succeeded(client.getCollectionStatistics({ collection_name }))
  assert.deepEqual(stats, [{ key: 'row_count', value: '4' }])
  const both = await succeeded(
    client.batchDescribeCollections({ collection_names: [collection_name] } as never),
  )
  assert.deepEqual(
    both.responses.map((one) => one.collection_name),
    [collection_name],
  )
  for (const info of [
    await succeeded(client.getPersistentSegmentInfo({ collectionName: collection_name })),
    await succeeded(client.getQuerySegmentInfo({ collectionName: collection_name })),
  ])
    assert.deepEqual(
      info.infos.map(({ num_rows }) => num_rows),
      ['4'],
    )
  const { collectionID } = await succeeded(client.describeCollection({ collection_name }))
  const { replicas } = await succeeded(client.getReplicas({ collectionID } as never))
  assert.equal(replicas[0]?.collectionID, collectionID)
  const metrics = await succeeded(client.getMetric({ request: { metric_type: 'system_info' } }))
  assert.equal(metrics.response.nodes_info[0].infos.name, 'holdfast')

  await succeeded(client.truncateCollection({ collection_name }))
  assert.equal((await succeeded(client.count({ collection_name }))).data, 0)
  await succeeded(client.insert({ collection_name, data }))
  assert.equal((await succeeded(client.count({ collection_name }))).data, 3)
})

test('indexes, loading and compaction', async () => {
  const collection_name = 'indexed'
  await succeeded(client.createCollection({ collection_name, fields: [KEY, vector()] }))
  const field_name = 'vector'
  const index = { collection_name, field_name, index_name: 'near', index_type: 'HNSW', metric_type: 'IP' }
  await succeeded(client.createIndex({ ...index, params: { M: 8, efConstruction: 64 } }))
  const { index_descriptions } = await succeeded(client.describeIndex({ collection_name }))
  assert.deepEqual(
    index_descriptions.map((one) => [one.index_name, one.field_name, one.state]),
    [['near', 'vector', 'Finished']],
  )
  assert.equal((await succeeded(client.getIndexState({ collection_name, field_name }))).state, 'Finished')
  await succeeded(client.getIndexBuildProgress({ collection_name, field_name }))
  assert.equal((await succeeded(client.getLoadState({ collection_name }))).state, 'LoadStateNotLoad')
  await succeeded(client.loadCollectionSync({ collection_name }))
  assert.equal((await succeeded(client.getLoadState({ collection_name }))).state, 'LoadStateLoaded')
  const { compactionID } = await succeeded(client.compact({ collection_name }))
  const compaction = async () => String((await succeeded(client.getCompactionState({ compactionID }))).state)
  while ((await compaction()) !== 'Completed') await sleep(100)
  await succeeded(client.releaseCollection({ collection_name }))
  await succeeded(
    client.alterIndexProperties({
      collection_name,
      index_name: 'near',
      params: { 'mmap.enabled': true },
    } as never),
  )
  await succeeded(client.dropIndex({ collection_name, field_name }))
})

/** The client-visible state of all collections that the tests above have created. */
async function observe(): Promise<object> {
  const { db_names } = await succeeded(client.listDatabases())
  const seen: Record<string, object> = {}
  for (const db_name of db_names) {
    await untilLoaded(db_name)
    const { data } = await succeeded(client.showCollections({ db_name }))
    for (const { name, loadedPercentage } of data)
      seen[`${db_name}.${name}`] = {
        loadedPercentage,
        ...(await observeCollection({ db_name, collection_name: name })),
      }
  }
  return seen
}

/** A restarted node serves while it still loads its collections. */
async function untilLoaded(db_name: string): Promise<void> {
  for (const { name } of (await succeeded(client.showCollections({ db_name }))).data) {
    const of = { db_name, collection_name: name }
    if ((await succeeded(client.getLoadState(of))).state === 'LoadStateNotLoad') continue
    for (let polls = 0; (await succeeded(client.getLoadingProgress(of))).progress !== '100'; polls++) {
      assert(polls < 1_000, `${name} does not finish loading`)
      await sleep(20)
    }
  }
}

async function observeCollection(of: { db_name: string; collection_name: string }): Promise<object> {
  const description = await succeeded(client.describeCollection(of))
  const { state } = await succeeded(client.getLoadState(of))
  const partitions = await succeeded(client.showPartitions(of))
  const { stats } = await succeeded(client.getCollectionStatistics(of))
  if (state !== 'LoadStateLoaded') return { description, state, partitions, stats }
  const { index_descriptions: indexes } = await succeeded(client.describeIndex(of))
  const key = description.schema.fields.find(({ is_primary_key }) => is_primary_key)
  const filter = key?.dataType === DataType.VarChar ? `${key.name} != ""` : `${key?.name} >= 0`
  const { data: rows } = await succeeded(client.query({ ...of, filter, output_fields: ['*'] }))
  const { results } = await succeeded(
    client.search({ ...of, anns_field: 'vector', data: [1, 1], limit: 5, output_fields: ['*'] }),
  )
  return { description, state, partitions, stats, indexes, rows, results }
}

test('all state survives a crash, and the client reconnects', async (t) => {
  await succeeded(client.createDatabase({ db_name: 'kept', properties: { 'a.b': 1 } }))
  await succeeded(client.createAlias({ collection_name: 'changed', alias: 'known_as' }))
  const before = await observe()
  const port = node.address.split(':')[1] as string
  node.process.kill('SIGKILL')
  await node.process.exited
  node = await startMilvusNode(t, ['--milvus-port', port], node.directory)
  assert.deepEqual(await observe(), before)
  const row = { id: 77, vector: [7, 7], title: 'after' }
  await succeeded(client.insert({ collection_name: 'known_as', data: [row] }))
  const { data } = await succeeded(
    client.get({ collection_name: 'changed', ids: [77], output_fields: ['title'] }),
  )
  assert.deepEqual(data, [{ id: '77', title: 'after' }])
  const inserted = await succeeded(
    client.insert({ collection_name: 'made_keys', data: [{ vector: [1, 1] }] }),
  )
  assert.equal(
    (await succeeded(client.count({ collection_name: 'made_keys' }))).data,
    31,
    JSON.stringify(inserted.IDs),
  )
})
