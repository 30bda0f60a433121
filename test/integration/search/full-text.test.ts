/** Sparse vectors, BM25, text filters, analyzers and highlighting through the Milvus SDK. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { before, type TestContext, test } from 'node:test'
import { DataType, FunctionType, HighlightType, type MilvusClient } from '@zilliz/milvus2-sdk-node'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'
import { connectMilvus, type MilvusNode, refusal, startMilvusNode, succeeded } from '../milvus-client.ts'

const TEXTS = [
  'Raft elects a leader, and the leader replicates the log.',
  'A snapshot lets the log be truncated.',
  'Machine learning ranks documents.',
  'Learning about the machine takes time.',
  null,
]
const KEY = { name: 'id', data_type: DataType.Int64, is_primary_key: true }
const TEXT = {
  name: 'text',
  data_type: DataType.VarChar,
  max_length: 1_000,
  nullable: true,
  enable_analyzer: true,
  enable_match: true,
  analyzer_params: { type: 'english' },
}
const TERMS = { name: 'terms', data_type: DataType.SparseFloatVector }
const BM25 = {
  name: 'bm25',
  type: FunctionType.BM25,
  input_field_names: ['text'],
  output_field_names: ['terms'],
  params: {},
}
const ONE = { collection_name: 'one' }
const THREE = { collection_name: 'three' }

let node: MilvusNode
let client: MilvusClient

before(async (t) => {
  node = await startMilvusNode(t as TestContext)
  client = await connectMilvus(t as TestContext, node)
  await create('one', 1)
  await create('three', 3)
})

async function create(collection_name: string, shards_num: number): Promise<void> {
  const more = [
    { name: 'dense', data_type: DataType.FloatVector, dim: 2 },
    { name: 'weights', data_type: DataType.SparseFloatVector },
    { name: 'topic', data_type: DataType.Int32 },
  ]
  const fields = [KEY, TEXT, TERMS, ...more]
  await succeeded(
    client.createCollection({
      collection_name,
      fields,
      functions: [BM25],
      shards_num,
      consistency_level: 'Strong',
    }),
  )
  await succeeded(client.loadCollection({ collection_name }))
  const data = TEXTS.map((text, id) => ({
    id,
    text,
    dense: [1, id],
    weights: { [id]: 1, 70_000: id / 2 },
    topic: id >> 1,
  }))
  await succeeded(client.insert({ collection_name, data }))
}

async function search(request: object): Promise<readonly (readonly [number, number])[]> {
  const { results } = await succeeded(client.search({ ...ONE, anns_field: 'terms', ...request } as never))
  return (results as { id: string; score: number }[]).map(({ id, score }) => [Number(id), score])
}

async function ids(request: object): Promise<readonly number[]> {
  return (await search(request)).map(([id]) => id)
}

async function refused(call: Promise<object>, expected: RegExp): Promise<void> {
  assert.match((await refusal(() => call)).reason, expected)
}

test('BM25 scores follow the formula and do not depend on the shard count', async () => {
  const hits = await search({ data: ['leaders'] })
  // Four documents with 6, 4, 4 and 5 terms; "leader" occurs twice in the first.
  const expected = (Math.log(1 + 3.5 / 1.5) * 2 * 2.2) / (2 + 1.2 * (0.25 + (0.75 * 6) / 4.75))
  assert.equal(hits.length, 1)
  assert(Math.abs((hits[0]?.[1] as number) - expected) < 1e-6, JSON.stringify(hits))
  const data = ['log of the machine leader']
  assert.deepEqual(await search({ ...THREE, data }), await search({ data }))
  assert.deepEqual(await ids({ data: ['the unknown'] }), [])
})

test('BM25 works with batches, filters, groups, ranges and searches by id', async () => {
  const data = Array.from({ length: 20 }, (_, at) => (at % 2 === 0 ? 'raft' : 'truncating snapshots'))
  const { results } = await succeeded(client.search({ ...THREE, anns_field: 'terms', data }))
  const found = (results as unknown as { id: string }[][]).map((hits) => hits.map(({ id }) => id).join())
  assert.deepEqual(
    found,
    data.map((_, at) => String(at % 2)),
  )
  assert.deepEqual(await ids({ data: ['log'], filter: 'id != 1' }), [0])
  assert.deepEqual(await ids({ ...THREE, data: ['log machine'], group_by_field: 'topic' }), [1, 2])
  assert.deepEqual(await ids({ data: ['log leader'], params: { radius: 1 } }), [0])
  assert.deepEqual(await ids({ ids: [2] }), [2, 3])
})

test('sparse vectors are searched by inner product', async () => {
  assert.deepEqual(await search({ ...THREE, anns_field: 'weights', data: [{ 1: 4, 70_000: 1 }], limit: 3 }), [
    [1, 4.5],
    [4, 2],
    [3, 1.5],
  ])
})

test('a hybrid search fuses dense, sparse and BM25 hits', async () => {
  const data = [
    { anns_field: 'dense', data: [1, 1] },
    { anns_field: 'weights', data: { 1: 1 } },
    { anns_field: 'terms', data: 'snapshot log' },
  ]
  for (const rerank of [
    { strategy: 'rrf', params: {} },
    { strategy: 'weighted', params: { weights: [0.2, 0.2, 1] } },
  ]) {
    const { results } = await succeeded(client.search({ ...THREE, data, rerank, limit: 5 } as never))
    assert.deepEqual(
      (results as { id: string }[]).slice(0, 2).map(({ id }) => id),
      ['1', '0'],
    )
  }
})

test('text_match and phrase_match filter rows', async () => {
  const expected = {
    'text_match(text, "Logs ranking")': '0,1,2',
    'TEXT_MATCH(text, "log leader", minimum_should_match=2)': '0',
    'not text_match(text, "log")': '2,3',
    'text_match(text, "the")': '',
    'phrase_match(text, "machine learning")': '2',
    'phrase_match(text, "learning machine", 1)': '',
    'PHRASE_MATCH(text, "learning machine", 2) and id > 0': '2,3',
  }
  for (const [filter, keys] of Object.entries(expected)) {
    const { data } = await succeeded(client.query({ ...THREE, filter, output_fields: ['id'] }))
    assert.equal(data.map(({ id }) => id).join(), keys, filter)
  }
  await refused(client.query({ ...ONE, filter: 'text_match(topic, "a")' }), /does not enable match/)
  await refused(client.query({ ...ONE, filter: 'phrase_match(text, "a", -1)' }), /slop must be/)
})

test('updates and deletes change the hits', async () => {
  const changing = { collection_name: 'changing' }
  await create('changing', 2)
  const data = [{ id: 0, text: 'Paxos has proposers' }]
  await succeeded(client.upsert({ ...changing, data, partial_update: true }))
  await succeeded(client.delete({ ...changing, filter: 'text_match(text, "documents")' }))
  assert.deepEqual(await ids({ ...changing, data: ['raft paxos machine'] }), [0, 3])
  assert.deepEqual(await ids({ ...changing, data: ['raft'] }), [])
})

test('hits are highlighted', async () => {
  const highlighter = {
    type: HighlightType.Lexical,
    highlight_search_text: true,
    highlight_query: [{ type: 'TextMatch', field: 'text', text: 'truncate' }],
    fragment_offset: 2,
    fragment_size: 12,
  } as const
  const request = { ...THREE, anns_field: 'terms', data: ['snapshots'], output_fields: ['topic'] }
  const [hit] = (await succeeded(client.search({ ...request, highlighter } as never))).results
  assert.deepEqual(hit?.['highlight'], {
    text: { fragments: ['A <em>snapshot</em> l', 'e <em>truncated</em>.'], scores: [] },
  })
  assert.equal(hit?.['text'], undefined)
  const semantic = { type: HighlightType.Semantic, queries: ['a'], input_fields: ['text'] }
  await refused(client.search({ ...request, highlighter: semantic } as never), /semantic highlighter/)
})

test('a dense search highlights the terms of a query, and a null text has no fragments', async () => {
  const highlighter = {
    type: HighlightType.Lexical,
    highlight_query: [{ type: 'TextMatch', field: 'text', text: 'time' }],
  }
  const request = {
    ...THREE,
    anns_field: 'dense',
    data: [1, 4],
    limit: 2,
    output_fields: ['id'],
    highlighter,
  }
  const { results } = await succeeded(client.search(request as never))
  const hits = results as unknown as { id: string; highlight?: { text: { fragments: string[] } } }[]
  assert.deepEqual(
    hits.map(({ id, highlight }) => [id, highlight?.text.fragments ?? []]),
    [
      ['4', []],
      ['3', ['<em>time</em>.']],
    ],
  )
})

test('a search iterator returns each BM25 hit once', async () => {
  const request = {
    ...THREE,
    anns_field: 'terms',
    data: 'log machine',
    batchSize: 1,
    limit: 10,
    output_fields: ['id'],
  }
  const found = []
  for await (const page of await client.searchIterator(request as never))
    found.push(...(page as { id: string }[]).map(({ id }) => Number(id)))
  assert.deepEqual(found, await ids({ data: ['log machine'] }))
})

test('RunAnalyzer returns terms with byte offsets', async () => {
  const { results } = await succeeded(
    client.runAnalyzer({ ...ONE, field_name: 'text', text: 'Été of Databases', with_detail: true }),
  )
  const tokens = results[0]?.tokens.map((one) =>
    [one.token, one.start_offset, one.end_offset, one.position].join(),
  )
  assert.deepEqual(tokens, ['été,0,5,0', 'databas,9,18,2'])
  await refused(client.runAnalyzer({ analyzer_params: { tokenizer: 'lindera' }, text: 'a' }), /'lindera'/)
})

test('the schema is described, and the function output is never returned', async (t) => {
  const { schema } = await succeeded(client.describeCollection(ONE))
  assert.deepEqual(
    schema.functions.map((one) => [one.name, one.input_field_names, one.output_field_names]),
    [['bm25', ['text'], ['terms']]],
  )
  assert.match(JSON.stringify(schema.fields[1]?.type_params), /enable_analyzer.*enable_match.*english/)
  const { data } = await succeeded(client.query({ ...ONE, filter: 'id == 0', output_fields: ['*'] }))
  assert.deepEqual(Object.keys(data[0] ?? {}).toSorted(), ['dense', 'id', 'text', 'topic', 'weights'])
  await refused(client.query({ ...ONE, filter: 'id == 0', output_fields: ['terms'] }), /cannot be returned/)
  const to = join(await temporaryDirectory(t), 'export')
  const { code, err } = await runHoldfast(t, [
    'export',
    'table',
    'one',
    '--to',
    to,
    '--data-dir',
    node.directory,
  ])
  assert.equal(code, 0, err)
  const manifest = JSON.parse(await readFile(join(to, 'manifest.json'), 'utf8')) as { rowCount: number }
  assert.equal(manifest.rowCount, TEXTS.length)
})

test('bm25_k1 and bm25_b apply, and invalid settings are refused', async () => {
  await create('tuned', 1)
  const index = { collection_name: 'tuned', field_name: 'terms', index_type: 'SPARSE_INVERTED_INDEX' }
  await refused(client.createIndex({ ...index, metric_type: 'IP' }), /use one of BM25/)
  await refused(
    client.createIndex({ ...index, metric_type: 'BM25', params: { bm25_b: 2 } }),
    /bm25_b must be/,
  )
  await succeeded(client.createIndex({ ...index, metric_type: 'BM25', params: { bm25_k1: 0 } }))
  assert.deepEqual(await search({ collection_name: 'tuned', data: ['leader'] }), [
    [0, Math.fround(Math.log(1 + 3.5 / 1.5))],
  ])
  const define = (text: object, definition: object): Promise<object> =>
    client.createCollection({
      collection_name: 'bad',
      fields: [KEY, { ...TEXT, ...text }, TERMS],
      functions: [{ ...BM25, ...definition }],
    })
  await refused(define({ enable_analyzer: false }, {}), /requires enable_analyzer/)
  await refused(define({ analyzer_params: { type: 'klingon' } }, {}), /'klingon' is not supported/)
  await refused(define({}, { type: FunctionType.TEXTEMBEDDING }), /TextEmbedding; only BM25/)
  await refused(define({}, { input_field_names: ['id'] }), /reads 'id'/)
})
