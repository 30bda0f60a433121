/** The Node.js SDK's HTTP client, unmodified, against a node with a password. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HttpClient } from '@zilliz/milvus2-sdk-node'
import { connectMilvus, startMilvusNode, succeeded } from '../milvus-client.ts'

const TOKEN = 'root:se:cret'
const BOOKS = { collectionName: 'books' }
const STRONG = { consistencyLevel: 'Strong' }

/** The SDK's types omit members of most responses. */
async function ok<Data = Record<string, unknown>>(
  response: Promise<{ readonly code: number; readonly data: unknown; readonly message?: string }>,
): Promise<Data> {
  const { code, data, message } = await response
  assert.equal(code, 0, String(message))
  return data as Data
}

async function databases(client: HttpClient): Promise<void> {
  const shop = { dbName: 'shop' }
  await ok(client.createDatabase({ ...shop, properties: { 'database.replica.number': 1 } }))
  await ok(client.alterDatabaseProperties({ ...shop, properties: { timezone: 'Europe/Paris' } }))
  await ok(client.dropDatabaseProperties({ ...shop, propertyKeys: ['database.replica.number'] }))
  assert.deepEqual((await ok(client.describeDatabase(shop)))['properties'], [
    { key: 'timezone', value: 'Europe/Paris' },
  ])
  await ok(client.createDatabase({ dbName: 'other' }))
  assert.deepEqual(await ok(client.listDatabases()), ['default', 'shop', 'other'])
  await ok(client.dropDatabase({ dbName: 'other' }))
}

async function collections(client: HttpClient): Promise<void> {
  await ok(
    client.createCollection({
      collectionName: 'draft',
      schema: {
        enabledDynamicField: true,
        fields: [
          { fieldName: 'id', dataType: 'Int64', isPrimary: true },
          { fieldName: 'title', dataType: 'VarChar', elementTypeParams: { max_length: 8 } },
          { fieldName: 'a', dataType: 'FloatVector', elementTypeParams: { dim: 2 } },
          { fieldName: 'b', dataType: 'FloatVector', elementTypeParams: { dim: 2 } },
        ],
      },
      params: { shardsNum: 2, ttlSeconds: 3_600 },
    }),
  )
  await ok(client.renameCollection({ collectionName: 'draft', newCollectionName: 'books' }))
  assert.deepEqual(await ok(client.hasCollection({ collectionName: 'draft', dbName: 'shop' })), {
    has: false,
  })
  assert.deepEqual(await ok(client.listCollections({})), ['books'])
  assert.deepEqual(await ok(client.listCollections({ dbName: 'default' })), [])
  const schema = { fieldName: 'year', dataType: 'Int32', nullable: true, defaultValue: 1999 }
  await ok(client.addCollectionField({ ...BOOKS, schema }))
  await ok(
    client.alterCollectionFieldProperties({ ...BOOKS, fieldName: 'title', fieldParams: { max_length: 64 } }),
  )
  await ok(client.alterCollectionProperties({ ...BOOKS, properties: { 'mmap.enabled': true } }))
  await ok(client.dropCollectionProperties({ ...BOOKS, propertyKeys: ['collection.ttl.seconds'] }))
  const { fields, properties, ...described } = await ok<{
    fields: Record<string, unknown>[]
    properties: unknown
  }>(client.describeCollection(BOOKS))
  assert.partialDeepStrictEqual(described, {
    enableDynamicField: true,
    shardsNum: 2,
    load: 'LoadStateNotLoad',
    indexes: [],
  })
  assert.deepEqual(properties, [
    { key: 'timezone', value: 'Europe/Paris' },
    { key: 'mmap.enabled', value: 'true' },
  ])
  assert.partialDeepStrictEqual(fields, [
    { name: 'id', type: 'Int64', primaryKey: true },
    { name: 'title', params: [{ key: 'max_length', value: '64' }] },
    { name: 'year', nullable: true, defaultValue: { Data: { IntData: 1999 } } },
  ])
}

async function indexes(client: HttpClient): Promise<void> {
  const indexParams = [
    { fieldName: 'a', indexName: 'ia', metricType: 'L2', params: { index_type: 'HNSW', M: '8' } },
    { fieldName: 'b', indexName: 'ib', metricType: 'IP' },
    { fieldName: 'title', indexName: 'it', metricType: '', params: { index_type: 'INVERTED' } },
  ]
  const index = { ...BOOKS, indexName: 'ia' }
  await ok(client.createIndex({ ...BOOKS, indexParams }))
  await ok(client.dropIndex({ ...BOOKS, indexName: 'it' }))
  assert.deepEqual(await ok(client.listIndexes(BOOKS)), ['ia', 'ib'])
  await ok(client.alterIndexProperties({ ...index, properties: { 'mmap.enabled': true } }))
  assert.match(JSON.stringify(await ok(client.describeIndex(index))), /mmap\.enabled/)
  await ok(client.dropIndexProperties({ ...index, propertyKeys: ['mmap.enabled'] }))
  const described = await ok(client.describeIndex(index))
  assert.doesNotMatch(JSON.stringify(described), /mmap\.enabled/)
  assert.partialDeepStrictEqual(described, [
    { fieldName: 'a', indexType: 'HNSW', metricType: 'L2', indexState: 'Finished' },
  ])
  await ok(client.loadCollection(BOOKS))
  await ok(client.refreshLoad(BOOKS))
}

async function entities(client: HttpClient): Promise<void> {
  const data = [1, 2, 3].map((id) => ({ id, title: `book ${id}`, a: [id, 0.1], b: [id, 0], shelf: id % 2 }))
  assert.deepEqual(await ok(client.insert({ ...BOOKS, data })), {
    insertCount: 3,
    insertIds: ['1', '2', '3'],
  })
  const changed = { id: '2', title: 'second', a: [2, 0.1], b: [9, 0], year: 2020 }
  assert.deepEqual(await ok(client.upsert({ ...BOOKS, data: [changed] })), {
    upsertCount: 1,
    upsertIds: ['2'],
  })
  assert.deepEqual(
    await ok(
      client.query({
        ...BOOKS,
        ...STRONG,
        filter: 'shelf == 1',
        outputFields: ['year'],
        offset: 1,
        limit: 5,
      }),
    ),
    [{ id: '3', year: 1999 }],
  )
  assert.deepEqual(await ok(client.get({ ...BOOKS, id: 2, outputFields: ['*'] })), [changed])
  const found = await client.search({
    ...BOOKS,
    data: [
      [1, 0.1],
      [3, 0.1],
    ],
    annsField: 'a',
    limit: 1,
    outputFields: ['title'],
  })
  assert.deepEqual(found.topks, [1, 1])
  assert.deepEqual(found.data, [
    [{ id: '1', title: 'book 1', distance: 0 }],
    [{ id: '3', title: 'book 3', distance: 0 }],
  ])
  const search = ['a', 'b'].map((annsField) => ({
    annsField,
    data: [[2, 0.1]],
    limit: 3,
    ignoreGrowing: false,
  }))
  const rerank = { strategy: 'rrf', params: { k: 3 } }
  assert.deepEqual(await ok(client.hybridSearch({ ...BOOKS, search, rerank, limit: 1 })), [
    { id: '2', distance: 0.5 },
  ])
  assert.deepEqual(await ok(client.getCollectionLoadState(BOOKS)), {
    loadState: 'LoadStateLoaded',
    loadProgress: 100,
  })
  assert.deepEqual(await ok(client.delete({ ...BOOKS, filter: 'year == 1999 and id > 1' })), {
    deleteCount: 1,
  })
  await ok(client.flushCollection(BOOKS))
  assert.deepEqual(await ok(client.getCollectionStatistics(BOOKS)), { rowCount: 2 })
  const { compactionID } = await ok<{ compactionID: number }>(client.compactCollection(BOOKS))
  assert.match(
    String((await ok(client.getCompactionState({ ...BOOKS, compactionID })))['state']),
    /^(Executing|Completed)$/,
  )
}

async function partitionsAndAliases(client: HttpClient): Promise<void> {
  const partition = { ...BOOKS, partitionName: 'new' }
  const partitions = { ...BOOKS, partitionNames: ['new'] }
  await ok(client.createPartition(partition))
  assert.deepEqual(await ok(client.listPartitions(BOOKS)), ['_default', 'new'])
  await ok(client.loadPartitions(partitions))
  await ok(client.insert({ ...partition, data: [{ id: 7, title: '', a: [0, 0], b: [0, 0] }] }))
  assert.deepEqual(await ok(client.getPartitionStatistics(partition)), { rowCount: 1 })
  assert.deepEqual(await ok(client.query({ ...partitions, ...STRONG, outputFields: ['id'] })), [{ id: '7' }])
  await ok(client.releasePartitions(partitions))
  assert.deepEqual(await ok(client.getCollectionLoadState({ ...BOOKS, partitionNames: 'new' })), {
    loadState: 'LoadStateNotLoad',
  })
  await ok(client.dropPartition(partition))
  assert.deepEqual(await ok(client.hasPartition(partition)), { has: false })

  const alias = { aliasName: 'current' }
  await ok(client.createCollection({ collectionName: 'quick', dimension: 2, autoID: true }))
  await ok(client.createAlias({ ...BOOKS, ...alias }))
  await ok(client.alterAlias({ collectionName: 'quick', ...alias }))
  assert.deepEqual(await ok(client.listAliases({})), ['current'])
  assert.deepEqual(await ok(client.describeAlias(alias)), {
    dbName: 'shop',
    collectionName: 'quick',
    ...alias,
  })
  const { insertIds } = await ok<{ insertIds: string[] }>(
    client.insert({ collectionName: 'current', data: [{ vector: [0, 2] }] }),
  )
  assert.deepEqual(
    await ok(client.search({ collectionName: 'quick', ...STRONG, data: [[0, 1]], outputFields: [] })),
    [{ id: insertIds[0], distance: 1 }],
  )
  await ok(client.dropAlias(alias))
  await ok(client.releaseCollection({ collectionName: 'quick' }))
  await ok(client.dropCollection({ collectionName: 'quick' }))
  assert.deepEqual(await ok(client.listCollections({})), ['books'])
}

test("the Node.js SDK's HTTP client", async (t) => {
  const node = await startMilvusNode(t, ['--password', 'se:cret'])
  const endpoint = `http://${node.address}`
  const client = new HttpClient({ endpoint, token: TOKEN, database: 'shop', timeout: 60_000 })
  for (const step of [databases, collections, indexes, entities, partitionsAndAliases])
    await t.test(step.name, () => step(client))

  await t.test('gRPC clients on the same port see the same rows', async () => {
    const grpc = await connectMilvus(t, node, { token: TOKEN, database: 'shop' })
    const { data } = await succeeded(
      grpc.query({ collection_name: 'books', filter: 'id == 2', output_fields: ['title'] }),
    )
    assert.deepEqual(data, [{ id: '2', title: 'second' }])
  })
  await t.test('users, roles and import jobs', async () => {
    assert.deepEqual(await ok(client.listUsers()), ['root'])
    assert.deepEqual(await ok(client.describeUser({ userName: 'root' })), ['admin'])
    assert.match(
      (await client.createUser({ userName: 'a', password: 'b' })).message ?? '',
      /invalid password length/,
    )
    assert.deepEqual(await ok(client.listRoles()), ['admin', 'public'])
    assert.match((await client.listImportJobs(BOOKS)).message ?? '', /use holdfast import/)
  })
  await t.test('a wrong password is refused', async () => {
    const unauthenticated = new HttpClient({ endpoint, username: 'root', password: 'guess', timeout: 60_000 })
    await assert.rejects(unauthenticated.listCollections({}), /HTTP 401.*"code":1800/)
  })
})
