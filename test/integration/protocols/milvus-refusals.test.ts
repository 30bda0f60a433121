/** Error replies to Milvus clients: Milvus' error codes, and a message with a remedy. */
import assert from 'node:assert/strict'
import { before, type TestContext, test } from 'node:test'
import { Client, credentials, Metadata } from '@grpc/grpc-js'
import { DataType, type FieldType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { connectMilvus, type MilvusNode, refusal, startMilvusNode, succeeded } from '../milvus-client.ts'

const PASSWORD = 'open sesame'
const LOGIN = { username: 'root', password: PASSWORD }
const FIELDS: FieldType[] = [
  { name: 'id', data_type: DataType.Int64, is_primary_key: true },
  { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
  { name: 'title', data_type: DataType.VarChar, max_length: 5 },
  { name: 'count', data_type: DataType.Int8, nullable: true },
]
const ROW = { id: 1, vector: [1, 0], title: 'one' }

let node: MilvusNode
let client: MilvusClient

before(async (t) => {
  node = await startMilvusNode(t as TestContext, ['--password', PASSWORD])
  client = await connectMilvus(t as TestContext, node, LOGIN)
  await make('rows')
})

async function make(collection_name: string): Promise<void> {
  await succeeded(client.createCollection({ collection_name, fields: FIELDS }))
  await succeeded(client.createIndex({ collection_name, field_name: 'vector', metric_type: 'L2' }))
  await succeeded(client.loadCollectionAsync({ collection_name }))
}

type Case = readonly [codes: string, reason: RegExp, answer: () => Promise<object>]

/** Checks all cases before it fails, so that one run shows every mismatch. `codes`: the current and the legacy error code. */
async function refuses(cases: Readonly<Record<string, Case>>): Promise<void> {
  const wrong: string[] = []
  for (const [what, [codes, reason, answer]] of Object.entries(cases)) {
    const given = await refusal(answer)
    if (given.codes !== codes || !reason.test(given.reason))
      wrong.push(`${what}: ${given.codes} ${given.reason.slice(0, 300)}`)
  }
  assert.deepEqual(wrong, [])
}

const collection_name = 'rows'
const INVALID = '1100 IllegalArgument'
const TOO_LARGE = '1102 IllegalArgument'
const UNSUPPORTED = '10 UnexpectedError'
const NO_DATABASE = '800 UnexpectedError'
const NO_COLLECTION = '100 CollectionNotExists'
const NO_PASSWORD = '1400 UnexpectedError'

test('the SDK reports a missing collection', async () => {
  const missing = { collection_name: 'misspelt', filter: 'id > 0' }
  for (const answer of [() => client.delete(missing), () => client.get({ ...missing, ids: [1] })])
    assert.match((await refusal(answer)).reason, /misspelt/)
})

test('rows that do not match the schema are refused', async () => {
  const insert = (more: object) => () => client.insert({ collection_name, data: [{ ...ROW, ...more }] })
  await refuses({
    'odd dimension': [INVALID, /'vector' takes vectors of dim 2/, insert({ vector: [1, 2, 3] })],
    'twice the dimension': [INVALID, /'vector' takes vectors of dim 2/, insert({ vector: [1, 2, 3, 4] })],
    NaN: [INVALID, /'vector', row 0: .*not finite/, insert({ vector: [1, Number.NaN] })],
    infinity: [INVALID, /'vector', row 0: .*not finite/, insert({ vector: [Number.NEGATIVE_INFINITY, 1] })],
    range: [INVALID, /'count', row 0: 300 is not between -128 and 127/, insert({ count: 300 })],
    length: [INVALID, /'title', row 0: .*8 bytes.* max_length 5/, insert({ title: 'too long' })],
    'missing field': [INVALID, /'title'.*give it one in every row/, insert({ title: undefined })],
    'missing key': [INVALID, /'id'.*give it one in every row/, insert({ id: undefined })],
    partition: [
      '200 MetaFailed',
      /nowhere/,
      () => client.insert({ collection_name, partition_name: 'nowhere', data: [ROW] }),
    ],
    field_ops: [
      INVALID,
      /field_ops of 'title'.*need an Array field/,
      () =>
        client.upsert({
          collection_name,
          data: [ROW],
          field_ops: [{ field_name: 'title', op: 'ARRAY_APPEND' }],
        } as never),
    ],
  })
  // The SDK itself rejects unknown fields and wrong types.
  await assert.rejects(insert({ nobody: 1 }), /field does not exist/)
  assert.equal((await succeeded(client.count({ collection_name }))).data, 0)
})

test('a client with a stale schema refreshes it, or gets a clear error', async (t) => {
  const other = await connectMilvus(t, node, LOGIN)
  const data = [ROW]
  for (const name of ['widened', 'retyped']) {
    await make(name)
    await succeeded(other.insert({ collection_name: name, data }))
  }
  const field = { name: 'extra', data_type: DataType.VarChar, max_length: 9, nullable: true }
  await succeeded(client.addCollectionField({ collection_name: 'widened', field }))
  // After a schema mismatch, the SDK fetches the new schema and resends the row.
  await succeeded(other.insert({ collection_name: 'widened', data }))
  await succeeded(other.insert({ collection_name: 'widened', data: [{ ...ROW, extra: 'x' }] }))

  const fields = FIELDS.map((one) => (one.name === 'title' ? { ...one, data_type: DataType.Int64 } : one))
  await succeeded(client.dropCollection({ collection_name: 'retyped' }))
  await succeeded(client.createCollection({ collection_name: 'retyped', fields }))
  const unchecked = { collection_name: 'retyped', data, skip_check_schema: true }
  await refuses({ type: [INVALID, /'title'.*Int64/, () => other.insert(unchecked)] })
})

test('malformed filters are refused, and large ones work', async () => {
  const query = (filter: string) => () => client.query({ collection_name, filter })
  await refuses({
    depth: [INVALID, /deep|nest/, query(`${'('.repeat(1_000)}id > 0${')'.repeat(1_000)}`)],
    not: [INVALID, /deep|nest/, query(`${'not '.repeat(1_000)}id > 0`)],
    field: [INVALID, /nobody/, query('nobody > 0')],
    type: [INVALID, /compare VarChar with an integer.*one type/, query('title > 5')],
    syntax: [INVALID, /cannot parse expression/, query('id >')],
    deletion: [INVALID, /cannot parse expression/, () => client.delete({ collection_name, filter: 'a b' })],
  })
  const many = Array.from({ length: 100_000 }, (_, id) => id)
  await succeeded(client.insert({ collection_name, data: [ROW] }))
  assert.equal(
    (await succeeded(client.query({ collection_name, filter: `id in ${JSON.stringify(many)}` }))).data.length,
    1,
  )
  const templated = await succeeded(
    client.query({ collection_name, filter: 'id in {ids}', exprValues: { ids: many } }),
  )
  assert.equal(templated.data.length, 1)
})

test('searches and queries with invalid parameters are refused', async () => {
  const search = (more: object) => () => client.search({ collection_name, data: [1, 0], limit: 1, ...more })
  const query = (more: object) => () => client.query({ collection_name, filter: 'id > 0', ...more })
  await refuses({
    metric: [INVALID, /expected=L2, actual=IP/, search({ metric_type: 'IP' })],
    'no limit': [INVALID, /from 1 to 16384/, search({ limit: 0 })],
    limit: [INVALID, /from 1 to 16384/, search({ limit: 20_000 })],
    'limit and offset': [TOO_LARGE, /16384; use an iterator/, search({ limit: 16_000, offset: 1_000 })],
    dimension: [INVALID, /vectors of dim 2, not of dim 1/, search({ data: [1] })],
    NaN: [INVALID, /not finite/, search({ data: [1, Number.NaN] })],
    range: [
      INVALID,
      /radius 1 must be above range_filter 4/,
      search({ params: { radius: 1, range_filter: 4 } }),
    ],
    partition: ['200 MetaFailed', /nowhere/, search({ partition_names: ['nowhere'] })],
    output: [INVALID, /nobody/, search({ output_fields: ['nobody'] })],
    ids: [INVALID, /1 of the ids/, search({ data: undefined, ids: [77] })],
    order: [INVALID, /order_by_fields/, search({ order_by_fields: 'title:up' })],
    'query without limit': [INVALID, /needs a limit/, query({ filter: '' })],
    'query without a filter': [INVALID, /from 1 to 16384/, query({ limit: 0 })],
    'query limit and offset': [TOO_LARGE, /iterator/, query({ limit: 16_000, offset: 1_000 })],
    'query order': [INVALID, /order_by_fields/, query({ order_by_fields: 'title:up', limit: 1 })],
  })
})

test('unknown names and names that are already taken are refused', async () => {
  const db_name = 'nowhere'
  const index = (more: object) => () =>
    client.createIndex({ collection_name, field_name: 'title', ...more } as never)
  await refuses({
    collection: [NO_COLLECTION, /nowhere/, () => client.describeCollection({ collection_name: 'nowhere' })],
    database: [NO_DATABASE, /nowhere/, () => client.showCollections({ db_name })],
    'new in database': [
      NO_DATABASE,
      /nowhere/,
      () => client.createCollection({ db_name, collection_name, fields: FIELDS }),
    ],
    partition: [
      '200 MetaFailed',
      /nowhere/,
      () => client.getPartitionStatistics({ collection_name, partition_name: 'nowhere' }),
    ],
    'index field': ['1100 UnexpectedError', /nobody.* has id, vector/, index({ field_name: 'nobody' })],
    'index type': [INVALID, /HNSW.*INVERTED/, index({ index_type: 'HNSW' })],
    index: [
      '700 IndexNotExist',
      /title/,
      () => client.describeIndex({ collection_name, field_name: 'title' }),
    ],
    'same name': [
      INVALID,
      /exists.*choose another name/,
      () => client.createCollection({ collection_name, fields: FIELDS, shards_num: 2 }),
    ],
    alias: ['1601 UnexpectedError', /choose/, () => client.createAlias({ collection_name, alias: 'rows' })],
    'no alias': [
      '1600 UnexpectedError',
      /nobody/,
      () => client.describeAlias({ collection_name, alias: 'nobody' }),
    ],
  })
})

test('invalid names and sizes are refused', async () => {
  const create = (more: object) => () =>
    client.createCollection({ collection_name: 'odd', fields: FIELDS, ...more } as never)
  const rename = (new_collection_name: string) => () =>
    client.renameCollection({ collection_name, new_collection_name })
  const limit = (properties: object) => () =>
    client.alterCollectionFieldProperties({ collection_name, field_name: 'title', properties } as never)
  await refuses({
    'a negative number of shards': [INVALID, /1 to 16 shards, not -1/, create({ shards_num: -1 })],
    'many shards': [INVALID, /1 to 16 shards, not 17/, create({ shards_num: 17 })],
    'many partitions': [INVALID, /1 to 1024 partitions, not 1025/, create({ num_partitions: 1_025 })],
    'renamed to an empty name': [INVALID, /needs a name/, rename('')],
    'renamed to two words': [INVALID, /'a b' is not a valid collection name/, rename('a b')],
    alias: [
      INVALID,
      /'a b' is not a valid collection alias name/,
      () => client.createAlias({ collection_name, alias: 'a b' }),
    ],
    partition: [
      INVALID,
      /'a b' is not a valid partition name/,
      () => client.createPartition({ collection_name, partition_name: 'a b' }),
    ],
    'an invalid length': [INVALID, /'title' has max_length abc/, limit({ max_length: 'abc' })],
    'a length above the maximum': [INVALID, /from 1 to 16777216/, limit({ max_length: 16_777_217 })],
    'a capacity on a text field': [
      INVALID,
      /max_capacity applies only to arrays/,
      limit({ max_capacity: 5 }),
    ],
  })
  await succeeded(client.createPartition({ collection_name, partition_name: '2026-01-31' }))
})

test('the error for an unsupported method names the method', async () => {
  const reason = (method: string) => new RegExp(`^${method} is not supported.*milvus\\.md`)
  await refuses({
    group: [
      UNSUPPORTED,
      reason('CreateResourceGroup'),
      () => client.createResourceGroup({ resource_group: 'a' }),
    ],
    import: [UNSUPPORTED, reason('ListImportTasks'), () => client.listImportTasks({ collection_name })],
  })
})

test('a search needs a loaded collection, and tolerates a drop of the collection', async () => {
  await make('brief')
  const wanted = { collection_name: 'brief', data: [1, 0], limit: 3 }
  await succeeded(client.releaseCollection({ collection_name: 'brief' }))
  await refuses({
    released: ['101 UnexpectedError', /load it/, () => client.search(wanted)],
    deletion: [
      '101 UnexpectedError',
      /load it/,
      () => client.delete({ collection_name: 'brief', filter: 'title == "x"' }),
    ],
  })
  await succeeded(client.loadCollectionAsync({ collection_name: 'brief' }))
  const data = Array.from({ length: 2_000 }, (_, id) => ({ ...ROW, id }))
  await succeeded(client.insert({ collection_name: 'brief', data }))
  const searches = Array.from({ length: 20 }, () => client.search(wanted))
  await succeeded(client.dropCollection({ collection_name: 'brief' }))
  for (const { status } of await Promise.all(searches))
    assert([0, 100, 101].includes(status.code as number), status.reason)
  const query = { collection_name: 'brief', filter: 'id > 0' }
  await refuses({ dropped: [NO_COLLECTION, /brief/, () => client.query(query)] })
})

test('the last row wins among duplicate keys in one upsert', async () => {
  const data = [ROW, { ...ROW, title: 'two' }]
  await succeeded(client.upsert({ collection_name, data }))
  const found = await succeeded(client.get({ collection_name, ids: [1], output_fields: ['title'] }))
  assert.deepEqual(found.data, [{ id: '1', title: 'two' }])
})

test('unauthenticated requests are not decoded, and a password change applies to all clients', async (t) => {
  const unauthenticated = new Client(node.address, credentials.createInsecure())
  t.after(() => unauthenticated.close())
  const ask = (password: string): Promise<string> => {
    const metadata = new Metadata()
    metadata.set('authorization', Buffer.from(`root:${password}`).toString('base64'))
    return new Promise((resolve) => {
      const method = '/milvus.proto.milvus.MilvusService/ShowCollections'
      const garbage = Buffer.alloc(100, 0xff)
      const read = (reply: Buffer): string => reply.toString('latin1')
      unauthenticated.makeUnaryRequest(
        method,
        (bytes: Buffer) => bytes,
        read,
        garbage,
        metadata,
        (error, reply) => resolve(error?.message ?? reply ?? ''),
      )
    })
  }
  assert.match(await ask('wrong'), /auth check failure/)
  assert.match(await ask(PASSWORD), /deserializ/i)
  const redis = await connectResp((await readEndpointsJson(node.directory)).redis)
  t.after(() => redis.close())
  await redis.call('AUTH', PASSWORD)
  await redis.call('CONFIG', 'SET', 'requirepass', 'another')
  assert.match(await ask(PASSWORD), /auth check failure/)
  assert.match(await ask('another'), /deserializ/i)
  await redis.call('CONFIG', 'SET', 'requirepass', PASSWORD)
})

test('requests without the password are refused', async (t) => {
  for (const login of [
    {},
    { username: 'root', password: 'wrong' },
    { username: 'anna', password: PASSWORD },
  ]) {
    const unauthenticated = await connectMilvus(t, node, login)
    await refuses({
      list: [NO_PASSWORD, /root.*password/, () => unauthenticated.listDatabases()],
      read: [NO_PASSWORD, /root.*password/, () => unauthenticated.describeCollection({ collection_name })],
    })
  }
})
