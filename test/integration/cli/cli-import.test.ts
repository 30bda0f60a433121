/** `holdfast import` against a real node. IMPORT_ROWS=1000000 runs the interrupted imports at full size. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { DataType, FunctionType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { connect } from '../../../src/index.ts'
import type { Checkpoint } from '../../../src/transfer/import/checkpoint.ts'
import { writeParquetRows } from '../../support/import/parquet-rows.ts'
import { readEndpointsJson, runHoldfast, startHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, type MilvusNode, startMilvusNode, succeeded } from '../milvus-client.ts'

const ROWS = Number(process.env['IMPORT_ROWS'] ?? 200_000)

type Setup = { t: TestContext; node: MilvusNode; client: MilvusClient; directory: string }

test('holdfast import', async (t) => {
  const node = await startMilvusNode(t, ['--password', 'secret'])
  const client = await connectMilvus(t, node, { username: 'root', password: 'secret' })
  const setup = async (sub: TestContext): Promise<Setup> => ({
    t: sub,
    node,
    client,
    directory: await temporaryDirectory(sub),
  })
  await t.test('a new collection appears only when a killed import has been resumed', async (sub) =>
    resumeNew(await setup(sub)),
  )
  await t.test('a killed autoID import into an existing collection adds each row once', async (sub) =>
    resumeAutoId(await setup(sub)),
  )
  await t.test(
    'a bad row creates no collection, and importing the corrected file creates no duplicates',
    async (sub) => badRows(await setup(sub)),
  )
  await t.test(
    'importing from an export or a running server also copies the collection definition',
    async (sub) => copies(await setup(sub)),
  )
  await t.test('functions, every vector type and collection properties survive a copy', async (sub) =>
    copiesFullText(await setup(sub)),
  )
  await t.test('Chinese columns are filtered, searched and exported under their own names', async (sub) =>
    keepsChineseNames(await setup(sub)),
  )
})

test('an import and a Milvus client obey a unique constraint', async (t) => {
  const directory = await temporaryDirectory(t)
  const node = await startMilvusNode(t)
  await using db = await connect(
    `holdfast://127.0.0.1:${(await readEndpointsJson(node.directory)).redis.port}`,
  )
  const users = await db.tables.create('users', {
    id: 'auto',
    schema: { email: 'string' },
    unique: ['email'],
  })
  await users.upsert([{ id: 2, email: 'ada' }])
  const importing = async (...emails: string[]) => {
    const path = join(directory, `${emails.join('-')}.jsonl`)
    await writeFile(path, emails.map((email) => JSON.stringify({ email })).join('\n'))
    return runHoldfast(t, ['import', path, '--table', 'users', '--data-dir', node.directory])
  }
  await importing('bob', 'eve')
  assert.match((await importing('new', 'ada')).err, /email = "ada" must be unique/)
  const client = await connectMilvus(t, node)
  const { status } = await client.insert({ collection_name: 'users', data: [{ email: 'bob' }] })
  assert.deepEqual([status.code, status.detail], [1100, 'unique constraint violated'])
  assert.deepEqual(
    (await users.query({ limit: 9 })).map(({ email }) => email),
    ['ada', 'bob', 'eve'],
  )
})

async function keepsChineseNames(setup: Setup): Promise<void> {
  const [path, out] = [join(setup.directory, 'books.csv'), join(setup.directory, 'out.csv')]
  const content =
    '书号,简介,定价\r\n1,上海的图书馆很多。,9.5\r\n2,我们明天去图书馆。,30.5\r\n3,今天下雨了。,41.5\r\n'
  await writeFile(path, content)
  assert.match(
    await run(setup, ['import', path, '--table', 'books', '--primary-key', '书号']),
    /chinese analyzer/,
  )
  const { results } = await setup.client.search({
    collection_name: 'books',
    data: ['图书馆'],
    filter: '定价 > 10',
    output_fields: ['简介'],
    consistency_level: 0,
  })
  assert.deepEqual(
    results.flat().map((hit): unknown => hit['简介']),
    ['我们明天去图书馆。'],
  )
  await run(setup, ['export', 'table', 'books', '--to', out])
  assert.match(await readFile(out, 'utf8'), /书号,简介,定价.*\s+1,上海的图书馆很多。,9\.5/)
}

function environmentOf({ directory }: Setup): { environment: Record<string, string> } {
  return {
    environment: { HOLDFAST_PASSWORD: 'secret', MILVUS_TOKEN: 'root:secret', XDG_STATE_HOME: directory },
  }
}

async function run(setup: Setup, words: readonly string[], expectedCode = 0): Promise<string> {
  const { code, out, err } = await runHoldfast(
    setup.t,
    [...words, '--data-dir', setup.node.directory],
    environmentOf(setup),
  )
  assert.equal(code, expectedCode, err)
  return err + out
}

/** Kills the importer once it has saved some progress, while further batches are in flight. */
async function killMidway(setup: Setup, words: readonly string[]): Promise<void> {
  const importer = startHoldfast(
    setup.t,
    [...words, '--data-dir', setup.node.directory],
    environmentOf(setup),
  )
  const state = join(setup.directory, 'holdfast', 'imports')
  for (;;) {
    assert.doesNotMatch(
      importer.out() + importer.err(),
      /imported|holdfast:/,
      'the import ended before it could be killed',
    )
    const name = (await readdir(state).catch(() => [])).find((one) => one.endsWith('.json'))
    const saved =
      name === undefined ? null : (JSON.parse(await readFile(join(state, name), 'utf8')) as Checkpoint)
    if (saved !== null && saved.rows >= ROWS / 4) break
    await sleep(5)
  }
  importer.kill('SIGKILL')
  await importer.exited
}

async function countOf({ client }: Setup, collection_name: string, expr = ''): Promise<number> {
  return (await succeeded(client.count({ collection_name, expr }))).data
}

/** Checks the total row count and the count in each of 100 ranges, to detect missing and duplicate rows. */
async function assertEachRowOnce(setup: Setup, collection: string): Promise<void> {
  assert.equal(await countOf(setup, collection), ROWS)
  for (let first = 0; first < ROWS; first += ROWS / 100)
    assert.equal(await countOf(setup, collection, `n >= ${first} and n < ${first + ROWS / 100}`), ROWS / 100)
}

async function resumeNew(setup: Setup): Promise<void> {
  const file = join(setup.directory, 'rows.parquet')
  await writeParquetRows(file, ROWS, 2)
  const words = ['import', file, '--table', 'keyed', '--primary-key', 'n']
  await killMidway(setup, words)
  assert.equal((await setup.client.hasCollection({ collection_name: 'keyed' })).value, false)
  assert.match(await run(setup, words), /^resuming after [\d,]+ rows\n(.*\n)*keyed: imported [\d,]+ rows\n$/)
  await assertEachRowOnce(setup, 'keyed')
  assert.deepEqual(
    (await setup.client.showCollections()).data.map(({ name }) => name),
    ['keyed'],
  )
  await succeeded(setup.client.dropCollection({ collection_name: 'keyed' }))
}

async function createAutoId(
  { client }: Setup,
  collection_name: string,
  more: readonly object[] = [],
): Promise<void> {
  const fields = [
    { name: 'id', data_type: DataType.Int64, is_primary_key: true, autoID: true },
    { name: 'n', data_type: DataType.Int64 },
    { name: 'vector', data_type: DataType.FloatVector, dim: 2 },
    ...more,
  ] as never
  const index_params = [{ field_name: 'vector', index_type: 'FLAT', metric_type: 'L2' }]
  await succeeded(
    client.createCollection({ collection_name, fields, index_params, enable_dynamic_field: true }),
  )
}

async function resumeAutoId(setup: Setup): Promise<void> {
  const file = join(setup.directory, 'rows.parquet')
  await writeParquetRows(file, ROWS, 2)
  await createAutoId(setup, 'generated')
  const words = ['import', file, '--table', 'generated']
  await killMidway(setup, words)
  const partial = await countOf(setup, 'generated')
  assert(partial > 0 && partial < ROWS, `${partial} rows`)
  assert.match(await run(setup, words), /^resuming after/)
  assert.match(await run(setup, words), /already imported/)
  await assertEachRowOnce(setup, 'generated')
  await succeeded(setup.client.dropCollection({ collection_name: 'generated' }))
}

async function badRows(setup: Setup): Promise<void> {
  const file = join(setup.directory, 'rows.csv')
  const good = Array.from({ length: 10_500 }, (_, n) => `${n};[${n},1]\r\n`).join('')
  await writeFile(file, `N;Vector\r\n${good}7;[1,2,3]\r\n`)
  assert.match(
    await run(setup, ['import', file, '--table', 'none'], 1),
    /rows\.csv, line 10502, field 'Vector'/,
  )
  assert.deepEqual((await setup.client.showCollections()).data, [])
  await createAutoId(setup, 'fixed')
  await run(setup, ['import', file, '--table', 'fixed'], 1)
  assert.equal(await countOf(setup, 'fixed'), 10_000)
  await writeFile(file, 'N;Vector\r\n1;[1,1]\r\n')
  await run(setup, ['import', file, '--table', 'fixed'])
  assert.equal(await countOf(setup, 'fixed'), 1)
}

/** Copies the collection through an export and from the running node, and compares both copies with it. */
async function copyBothWays(setup: Setup, origin: string, ...exportFlags: string[]): Promise<string[]> {
  const { client, node, directory } = setup
  const [restored, copied] = [`${origin}_restored`, `${origin}_copied`]
  await run(setup, ['export', 'table', origin, '--to', join(directory, 'export'), ...exportFlags])
  await run(setup, ['import', join(directory, 'export'), '--table', restored])
  await run(setup, [
    'import',
    'milvus',
    '--from',
    node.address,
    '--source-collection',
    origin,
    '--table',
    copied,
  ])
  const contentOf = async (collection_name: string): Promise<unknown> => {
    const { schema, properties, shards_num, num_partitions, consistency_level } =
      await client.describeCollection({ collection_name })
    const { index_descriptions } = await client.describeIndex({ collection_name })
    const { data } = await succeeded(
      client.query({ collection_name, filter: 'n >= 0', output_fields: ['*'] }),
    )
    // Ignore two expected differences: a copy omits dynamic values that a later schema field hides, and assigns field ids
    // regardless of when the fields were added.
    if (collection_name === origin) for (const row of data) delete row['$meta']?.late
    return {
      schema: { ...schema, name: '', fields: schema.fields.map((field) => ({ ...field, fieldID: 0 })) },
      properties: properties.filter(({ key }) => key !== 'holdfast.autoid.min'),
      settings: [
        shards_num,
        consistency_level,
        schema.fields.some((field) => field.is_partition_key) && num_partitions,
      ],
      indexes: index_descriptions.map(({ index_name, field_name, params }) => [
        index_name,
        field_name,
        params,
      ]),
      rows: data,
    }
  }
  for (const copy of [restored, copied]) assert.deepEqual(await contentOf(copy), await contentOf(origin))
  return [restored, copied]
}

async function copies(setup: Setup): Promise<void> {
  const { client } = setup
  await createAutoId(setup, 'origin', [
    { name: 'title', data_type: DataType.VarChar, max_length: 20, nullable: true },
    { name: 'rank', data_type: DataType.Int8, default_value: 3 },
    { name: 'doc', data_type: DataType.JSON, nullable: true },
    { name: 'at', data_type: DataType.Timestamptz, nullable: true },
    {
      name: 'tags',
      data_type: DataType.Array,
      element_type: DataType.VarChar,
      max_capacity: 3,
      max_length: 5,
    },
  ])
  await succeeded(client.createPartition({ collection_name: 'origin', partition_name: 'late' }))
  const rows = Array.from({ length: 300 }, (_, n) => ({
    // Keys that the node has not generated yet.
    id: 5_000_000 + n,
    n,
    vector: [n, 0.25],
    tags: ['é"', `${n}`].slice(n % 3),
    ...(n % 2 === 0 ? { title: `t${n}`, doc: { a: [n] }, at: '2026-01-31T12:00:00.000123Z', extra: n } : {}),
  }))
  await succeeded(client.upsert({ collection_name: 'origin', data: rows.slice(0, 250) }))
  await succeeded(client.upsert({ collection_name: 'origin', partition_name: 'late', data: rows.slice(250) }))
  for (const collection_name of await copyBothWays(setup, 'origin', '--allow-loss=partitions')) {
    await succeeded(client.insert({ collection_name, data: [{ n: -1, vector: [0, 0], tags: [] }] }))
    assert.equal(await countOf(setup, collection_name, 'n == -1 and id >= 5000300'), 1)
  }
  const late = await client.query({
    collection_name: 'origin_copied',
    partition_names: ['late'],
    filter: 'n >= 0',
  })
  assert.equal(late.data.length, 50)
}

const BM25 = {
  name: 'bm25',
  type: FunctionType.BM25,
  input_field_names: ['text'],
  output_field_names: ['terms'],
  params: {},
}
const FULL_TEXT_FIELDS = [
  { name: 'id', data_type: DataType.VarChar, max_length: 20, is_primary_key: true },
  { name: 'n', data_type: DataType.Int64, is_partition_key: true },
  {
    name: 'text',
    data_type: DataType.VarChar,
    max_length: 99,
    enable_analyzer: true,
    enable_match: true,
    analyzer_params: { type: 'english' },
  },
  { name: 'terms', data_type: DataType.SparseFloatVector },
  { name: 'sparse', data_type: DataType.SparseFloatVector },
  { name: 'dense', data_type: DataType.FloatVector, dim: 2, nullable: true },
  { name: 'half', data_type: DataType.Float16Vector, dim: 2 },
  { name: 'bits', data_type: DataType.BinaryVector, dim: 8 },
  { name: 'bytes', data_type: DataType.Int8Vector, dim: 2 },
  { name: 'place', data_type: DataType.Geometry, nullable: true },
  { name: 'expires', data_type: DataType.Timestamptz, nullable: true },
]

async function copiesFullText(setup: Setup): Promise<void> {
  const { client, directory } = setup
  const collection_name = 'texts'
  const metrics = { terms: 'BM25', sparse: 'IP', dense: 'L2', half: 'L2', bits: 'HAMMING', bytes: 'L2' }
  await succeeded(
    client.createCollection({
      collection_name,
      fields: FULL_TEXT_FIELDS,
      functions: [BM25],
      index_params: Object.entries(metrics).map(([field_name, metric_type]) => ({
        field_name,
        metric_type,
        index_type: 'AUTOINDEX',
      })),
      properties: { timezone: 'Asia/Tokyo', ttl_field: 'expires' },
      consistency_level: 'Strong',
      enable_dynamic_field: true,
      num_partitions: 3,
      shards_num: 2,
    }),
  )
  const data = Array.from({ length: 250 }, (_, n) => ({
    id: `k"é\\${n}`,
    n,
    text: `${'running '.repeat(n % 5)}row${n}`,
    sparse: { [n]: 0.5, 4000000000: 2 },
    half: [n, 0.5],
    bits: [n],
    bytes: [-1, n % 100],
    ...(n % 2 === 0 ? { dense: [n, 1], place: 'POINT (1 2)', expires: '2999-01-01T09:00:00', late: n } : {}),
  }))
  await succeeded(client.insert({ collection_name, data }))
  // The new field hides the dynamic values of the same name.
  await succeeded(
    client.addCollectionField({
      collection_name,
      field: { name: 'late', data_type: DataType.Int64, nullable: true },
    }),
  )
  const search = async (name: string, text: string): Promise<unknown[]> => {
    const { results } = await succeeded(
      client.search({ collection_name: name, anns_field: 'terms', data: [text], limit: 1 }),
    )
    return results.flat().map(({ id, score }) => [id, score])
  }
  for (const copy of await copyBothWays(setup, collection_name))
    assert.deepEqual(await search(copy, 'runs row7'), await search(collection_name, 'runs row7'))

  await createTextOnly(client, 'notes')
  const file = join(directory, 'notes.csv')
  await writeFile(file, 'Text\nfirst note\nwolves; dogs | cats\nlast note\n')
  assert.match(await run(setup, ['import', file, '--table', 'notes']), /imported 3 rows/)
  assert.equal((await search('notes', 'cat')).length, 1)
}

async function createTextOnly(client: MilvusClient, collection_name: string): Promise<void> {
  await succeeded(
    client.createCollection({
      collection_name,
      fields: [
        { name: 'id', data_type: DataType.Int64, is_primary_key: true, autoID: true },
        ...FULL_TEXT_FIELDS.slice(2, 4),
      ],
      functions: [BM25],
      index_params: [{ field_name: 'terms', metric_type: 'BM25', index_type: 'AUTOINDEX' }],
      consistency_level: 'Strong',
    }),
  )
}

test('a dry run needs no node, even if the connection is refused', async (t) => {
  const file = join(await temporaryDirectory(t), 'notes.csv')
  await writeFile(file, 'id,text\n1,a note\n')
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  const { out, err } = await runHoldfast(t, [
    'import',
    file,
    '--table=notes',
    '--dry-run',
    `--http=127.0.0.1:${port}`,
  ])
  assert.match(out, /would write 1 row/, err)
})
