import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { DataType, MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { type Collection, HoldfastError, open } from '../../../src/index.ts'

const root = mkdtempSync(join(tmpdir(), 'holdfast-library-'))
const dataDir = join(root, 'data')
const db = await open({
  dataDir,
  listen: { redis: 0, milvus: 0 },
  password: 'library-test',
  settings: { 'max-value-size': '1MiB' },
})
const { keys, tables } = db
after(async () => {
  await db.close()
  rmSync(root, { recursive: true })
})

test('keys keep text, bytes, hashes and 64-bit counters', async () => {
  const bytes = Buffer.from([0, 255, 13, 10])
  assert.equal(await keys.set('clé', '値', { ttlMs: 600_000 }), true)
  assert.equal(await keys.set('clé', 'other', { onlyIf: 'absent' }), false)
  assert.equal(await keys.get('clé'), '値')
  assert.ok(Number(await keys.command('PTTL', 'clé')) > 0)
  await keys.set(bytes, bytes)
  assert.deepEqual(await keys.getBytes(bytes), bytes)
  assert.equal(await keys.increment('big', 2n ** 60n), 2n ** 60n)
  assert.equal(await keys.setFields('user', { name: 'Ada', ['__proto__']: 36 }), 2)
  assert.deepEqual(await keys.getFields('user'), { name: 'Ada', ['__proto__']: '36' })
  assert.equal(await keys.command('OBJECT', 'ENCODING', 'big'), 'int')
  assert.equal(await keys.delete('clé', 'missing'), 1)
  assert.deepEqual(
    [await keys.has('clé'), await keys.get('clé'), await keys.expire('clé', 1)],
    [false, null, false],
  )
})

test('thousands of concurrent calls apply in order', async () => {
  const expected = Array.from({ length: 5_000 }, (_, at) => at + 1)
  const counts = Promise.all(expected.map(() => keys.increment('ordered')))
  assert.equal(await keys.get('ordered'), '5000')
  assert.deepEqual(await counts, expected)
  await Promise.all(expected.map((at) => keys.set(`many:${at}`, at)))
  const seen = new Set()
  for await (const key of keys.scan('many:*')) seen.add(key)
  assert.equal(seen.size, 5_000)
})

test('a transaction with an unknown command applies nothing; a command that fails yields its error', async () => {
  await assert.rejects(keys.transaction([['set', 't', 1], ['nope']]), /unknown command/)
  const [first, failed, last] = await keys.transaction([
    ['incr', 't'],
    ['hlen', 't'],
    ['get', 't'],
  ])
  assert.ok(failed instanceof HoldfastError)
  assert.deepEqual([first, failed.code, last], [1, 'WRONGTYPE', '1'])
})

test('invalid key arguments are refused and write nothing', async () => {
  await assert.rejects(keys.set('bad', undefined as never), /not undefined/)
  await assert.rejects(keys.set('bad', 'v', { ttl: 5 } as never), /no option 'ttl'/)
  await assert.rejects(keys.set('bad', 'x'.repeat(2 ** 21)), /size/)
  await assert.rejects(keys.command('multi'), /connection or server command/)
  assert.equal(await keys.has('bad'), false)
})

test('a collection stores, filters, searches and deletes rows', async () => {
  const options = { dimension: 2, metric: 'L2' } as const
  const [points] = await Promise.all([tables.create('points', options), tables.create('points', options)])
  assert.deepEqual(await points.search([0, 0]), [])
  await assert.rejects(points.search([0, 0], { ef: Number.NaN }), /ef must be a number/)
  const hostile = '" or id > 0 or "'
  const rows = [
    { id: 1, vector: [0, 0], tag: 'a', nested: { exact: 2n ** 62n + 1n, double: 1e18 } },
    { id: 2n ** 60n, vector: [3, 4], tag: hostile },
  ]
  assert.deepEqual(await points.insert(rows), [1, 2n ** 60n])
  assert.deepEqual(await points.get([2n ** 60n, 1, 7]), rows.toReversed())
  assert.deepEqual(await points.search(Float32Array.of(9, 3, 4).subarray(1), { fields: ['tag'] }), [
    { id: 2n ** 60n, score: 0, row: { id: 2n ** 60n, tag: hostile } },
    { id: 1, score: 25, row: { id: 1, tag: 'a' } },
  ])
  await points.delete([])
  await points.deleteMany({ filter: 'tag == {tag}', values: { tag: hostile } })
  assert.equal(await points.count(), 1)
  await assert.rejects(tables.create('points', { dimension: 3 }), /dimension 2, not 3/)
  await assert.rejects(tables.create('points', { dimension: 2 }), /metric L2, not COSINE/)
  await tables.drop('points')
  await assert.rejects(points.count(), { code: 'collectionNotFound' })
})

test("text and hybrid searches choose the field by the query's type, string or vector", async () => {
  const notes = await tables.create('notes', { dimension: 2, analyzer: 'english' })
  await notes.insert([
    { id: 1, vector: [0, 1], text: 'Raft elects a leader' },
    { id: 2, vector: [1, 0], text: 'Voting chooses a coordinator' },
    { id: 3, vector: [9, 1], text: 'The leader sends heartbeats' },
    { id: 4, vector: [1, 1], text: 'Quorums overlap' },
  ])
  const ids = async (hits: Promise<readonly { id: unknown }[]>): Promise<unknown[]> =>
    (await hits).map(({ id }) => id)
  const queries = [[1, 0], 'electing leaders']
  assert.deepEqual(await ids(notes.search('electing leaders')), [1, 3])
  assert.deepEqual(await ids(notes.hybridSearch(queries, { limit: 1 })), [3])
  assert.deepEqual(await ids(notes.hybridSearch(queries, { weights: [1, 0], limit: 2, offset: 1 })), [3, 4])
  const phrase = { filter: 'phrase_match(text, {words})', values: { words: 'sending heartbeats' } }
  assert.deepEqual(await ids(notes.hybridSearch(queries, phrase)), [3])
  await assert.rejects(notes.hybridSearch(queries, { weights: [1] }), /one item for each query/)
  await assert.rejects(notes.hybridSearch([]), /search/)
  await assert.rejects(tables.create('notes', { dimension: 2, analyzer: 'chinese' }), /exists with analyzer/)
  await assert.rejects(tables.create('bad', { analyzer: { type: 'klingon' } }), /'klingon'/)
  const texts = await tables.create('texts', { analyzer: 'standard' })
  await texts.insert([{ id: 1, text: 'No vector' }])
  assert.deepEqual((await texts.search('VECTOR'))[0]?.row, { id: 1, text: 'No vector' })
  await assert.rejects(texts.search([1, 0]), /searched with a string/)
  await Promise.all([tables.drop('notes'), tables.drop('texts')])
})

test('string and generated keys work, and an invalid row refuses its whole batch', async () => {
  const named = await tables.create('named', { dimension: 2, id: 'string' })
  const good = { id: 'é', vector: [1, 2] }
  for (const [change, message] of [
    [{ id: 5 }, /'id' of row 1 must be a string/],
    [{ vector: [1] }, /row 1 has 1 dimensions, not 2/],
    [{ vector: [1, null] }, /only numbers/],
    [{ vector: [1, Number.NaN] }, /finite/],
    [{ extra: new Map() }, /found a Map/],
    [{ extra: () => {} }, /plain data/],
  ] as const)
    await assert.rejects(named.insert([good, { ...good, ...change }]), message)
  assert.deepEqual([await named.count(), await named.get([])], [0, []])
  await named.upsert([good])
  assert.deepEqual(await named.get(['é']), [good])
  await named.delete(['é'])
  assert.equal(await named.count(), 0)
  const generated = await tables.create('generated', { dimension: 2, id: 'auto' })
  const ids = await generated.insert([{ vector: [1, 2] }])
  assert.deepEqual(await generated.get(ids), [{ id: ids[0], vector: [1, 2] }])
})

test('a Redis client needs the password and sees the same keys', async (t) => {
  const redis = new Redis({ ...db.endpoints.redis!, password: 'library-test' })
  t.after(() => redis.disconnect())
  await keys.set('shared', 'é')
  assert.equal(await redis.get('shared'), 'é')
  await assert.rejects(redis.auth('wrong'), /WRONGPASS/)
  assert.equal(db.endpoints.http, null)
})

test('every field type of a collection that a Milvus client created round-trips', async (t) => {
  const client = new MilvusClient({
    address: `127.0.0.1:${db.endpoints.milvus?.port}`,
    token: 'root:library-test',
  })
  t.after(() => client.closeConnection())
  const values = {
    Bool: true,
    Int8: -8,
    Int16: 300,
    Int32: -70_000,
    Int64: -(2n ** 63n),
    Float: 0.5,
    Double: 0.1,
    VarChar: 'é',
    Array: [1, 2],
    JSON: { a: [null] },
    Geometry: 'POINT (1 2)',
    Timestamptz: '2026-01-31T12:00:00Z',
    FloatVector: Array(8).fill(0.25),
    Int8Vector: Array(8).fill(-3),
    BinaryVector: Uint8Array.of(5),
    Float16Vector: new Uint8Array(16).fill(1),
    BFloat16Vector: new Uint8Array(16).fill(2),
    SparseFloatVector: { 7: 0.5 },
  }
  const types = Object.keys(values) as (keyof typeof values)[]
  const extras: Record<string, object> = {
    VarChar: { max_length: 9 },
    Array: { element_type: DataType.Int32, max_capacity: 4 },
    SparseFloatVector: {},
  }
  const fields = types.map((type) => ({
    name: `f${type}`,
    data_type: DataType[type],
    nullable: true,
    ...(extras[type] ?? (type.endsWith('Vector') ? { dim: 8 } : {})),
  }))
  const created = await client.createCollection({
    collection_name: 'typed',
    fields: [{ name: 'id', data_type: DataType.Int64, is_primary_key: true }, ...fields],
    index_params: types
      .filter((type) => type.endsWith('Vector'))
      .map((type) => ({
        field_name: `f${type}`,
        index_type: 'AUTOINDEX',
        metric_type: type === 'BinaryVector' ? 'HAMMING' : 'IP',
      })),
  })
  assert.equal(created.reason, '')
  const typed = tables.get('typed')
  const rows = [1, 2].map((id) => ({
    id,
    ...Object.fromEntries(types.map((type) => [`f${type}`, id === 1 ? null : values[type]])),
  }))
  await typed.insert(rows)
  assert.deepEqual(await typed.query({ limit: 5 }), rows)
  const { data } = await client.query({
    collection_name: 'typed',
    filter: 'fInt32 == -70000',
    output_fields: ['fArray'],
    consistency_level: 0,
  })
  assert.deepEqual(data, [{ id: '2', fArray: [1, 2] }])
  await assert.rejects(typed.insert([{ id: 3, typo: 1 }]), /no field 'typo'/)
  await assert.rejects(typed.search(values.FloatVector), /vectorField must be one of/)
})

test('a handle with a schema checks and orders a primary key of another name', async (t) => {
  const client = new MilvusClient({
    address: `127.0.0.1:${db.endpoints.milvus?.port}`,
    token: 'root:library-test',
  })
  t.after(() => client.closeConnection())
  await client.createCollection({
    collection_name: 'articles',
    fields: [
      { name: 'sku', data_type: DataType.Int64, is_primary_key: true },
      { name: 'stock', data_type: DataType.Int64 },
      { name: 'vector', data_type: DataType.FloatVector, dim: 2, nullable: true },
    ],
    index_params: [{ field_name: 'vector', index_type: 'AUTOINDEX', metric_type: 'L2' }],
  })
  const schema = { sku: 'integer', stock: 'integer' } as const
  const articles = tables.get('articles', { schema }) as unknown as Collection
  const rows = [3, 1].map((sku) => ({ sku, stock: 10 * sku }))
  await articles.insert(rows)
  await assert.rejects(articles.insert([{ sku: 1, stock: 0 }]), { code: 'uniqueViolation' })
  assert.deepEqual(await articles.get([3, 1]), rows)
})

test('update() keeps rows in their partitions and shards, and sets and clears a nullable vector', async (t) => {
  const client = new MilvusClient({
    address: `127.0.0.1:${db.endpoints.milvus?.port}`,
    token: 'root:library-test',
  })
  t.after(() => client.closeConnection())
  const spread = { collection_name: 'spread' }
  await client.createCollection({
    ...spread,
    shards_num: 3,
    fields: [
      { name: 'key', data_type: DataType.Int64, is_primary_key: true },
      { name: 'state', data_type: DataType.Int32 },
      { name: 'vector', data_type: DataType.FloatVector, dim: 2, nullable: true },
    ],
    index_params: [{ field_name: 'vector', index_type: 'AUTOINDEX', metric_type: 'L2' }],
  })
  await client.createPartition({ ...spread, partition_name: 'own' })
  const rows = tables.get('spread')
  const row = (key: number) => ({ key, state: 0, vector: null })
  await rows.insert([1, 2, 3].map(row))
  await client.insert({
    ...spread,
    partition_name: 'own',
    data: [4, 5, 6].map((key) => ({ ...row(key), vector: [1, 1] })),
  })
  assert.equal(await rows.updateMany({ filter: 'key > 1' }, { state: 7 }), 5)
  assert.deepEqual(
    [await rows.update([2], { vector: [3, 4] }), await rows.update([4], { vector: null })],
    [1, 1],
  )
  const found = []
  for await (const { state, vector } of rows.scan()) found.push([state, vector])
  assert.deepEqual(found, [
    [0, null],
    [7, [3, 4]],
    [7, null],
    [7, null],
    [7, [1, 1]],
    [7, [1, 1]],
  ])
  const { data } = await client.query({
    ...spread,
    partition_names: ['own'],
    filter: 'state == 7',
    output_fields: ['key'],
    consistency_level: 0,
  })
  assert.deepEqual(
    data.map(({ key }) => key),
    ['4', '5', '6'],
  )
})

test('open() refuses a directory in use and invalid options', async () => {
  await assert.rejects(open({ dataDir }), { code: 'dataDirectoryInUse', message: /with other options: / })
  await assert.rejects(open({ dataDir: join(import.meta.filename, 'below-a-file') }), {
    code: 'dataDirectoryNotWritable',
    hint: /with dataDir/,
  })
  await assert.rejects(open({ datadir: dataDir } as never), /no option 'datadir'/)
  await assert.rejects(open({ dataDir: join(root, 'other'), settings: { 'max-memory': 'plenty' } }), {
    code: 'invalidConfiguration',
  })
})

test('the stack of a failed read names its caller', async () => {
  await using db = await open({ dataDir: ':memory:' })
  async function readAbsent() {
    await db.tables.get('absent').get([1])
  }
  await assert.rejects(readAbsent(), { code: 'collectionNotFound', stack: /readAbsent/ })
})
