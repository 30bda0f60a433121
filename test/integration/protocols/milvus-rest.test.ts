/** REST v2 as plain HTTP clients use it: exact values, all vector types, ranking, snapshots and refusals. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseExactJson, stringifyExactJson } from '../../../src/state/tables/values/exact-json.ts'
import { readEndpointsJson } from '../holdfast-process.ts'
import { startMilvusNode } from '../milvus-client.ts'

type Row = Record<string, unknown>
type Headers = Readonly<Record<string, string>>
type Client = {
  /** Resolves to `data`. */
  readonly ok: <Data = Row[]>(route: string, body: object | string, headers?: Headers) => Promise<Data>
  /** `expected` matches the code, a space and the message. */
  readonly refused: (route: string, body: object | string, expected: RegExp) => Promise<void>
}

const MAX = 2n ** 63n - 1n
const STRONG = { consistencyLevel: 'Strong' }
const KEY = { fieldName: 'id', dataType: 'Int64', isPrimary: true }

function clientOf(address: string): Client {
  const post = async (route: string, body: object | string, headers: Headers = {}): Promise<Row> => {
    const text = typeof body === 'string' ? body : stringifyExactJson(body)
    const response = await fetch(`http://${address}/v2/vectordb/${route}`, {
      method: 'POST',
      body: text,
      headers,
    })
    assert.equal(response.status, 200, route)
    return parseExactJson(await response.text()) as Row
  }
  return {
    ok: async (route, body, headers) => {
      const { code, message, data } = await post(route, body, headers)
      assert.equal(code, 0, `${route}: ${String(message)}`)
      return data as never
    },
    refused: async (route, body, expected) => {
      const { code, message } = await post(route, body)
      assert.match(`${String(code)} ${String(message)}`, expected)
    },
  }
}

function field(
  fieldName: string,
  dataType: string,
  elementTypeParams: object = {},
  more: object = {},
): object {
  return { fieldName, dataType, elementTypeParams, ...more }
}

async function createScalars({ ok }: Client): Promise<void> {
  const named = { collectionName: 'scalars' }
  const fields = [
    KEY,
    field('v', 'FloatVector', { dim: '2' }),
    field('n', 'Int64', {}, { defaultValue: -MAX }),
    field('f', 'Float', {}, { nullable: true }),
    field('d', 'Double', {}, { defaultValue: 2 }),
    field('list', 'Array', { max_capacity: 4 }, { elementDataType: 'Int64' }),
    field('doc', 'JSON'),
    field('at', 'Timestamptz', {}, { nullable: true }),
  ]
  const indexParams = [{ fieldName: 'v', indexType: 'FLAT', metricType: 'L2' }]
  await ok('collections/create', {
    ...named,
    schema: { fields, enableDynamicField: true },
    indexParams,
    params: STRONG,
  })
}

async function scalars({ ok, refused }: Client): Promise<void> {
  const named = { collectionName: 'scalars' }
  const row = {
    id: MAX,
    v: [0.1, 1e-30],
    f: 3.14,
    list: [MAX, 1],
    doc: { big: MAX, s: 'é"' },
    at: '2026-01-31T12:00:00Z',
    extra: -MAX,
  }
  const other = { id: String(MAX - 1n), v: [1, 1], list: [], doc: 'text' }
  assert.deepEqual(await ok('entities/insert', { ...named, data: [row, other] }), {
    insertCount: 2,
    insertIds: [MAX, MAX - 1n],
  })
  const stored = { ...row, n: -MAX, d: 2 }
  assert.deepEqual(await ok('entities/get', { ...named, id: [MAX] }), [stored])
  assert.deepEqual(
    await ok('entities/get', { ...named, id: String(MAX) }, { 'Accept-Type-Allow-Int64': 'false' }),
    [{ ...stored, id: String(MAX), n: String(-MAX), list: [String(MAX), '1'] }],
  )
  for (const [filter, x] of [
    ['id == {x}', MAX - 1n],
    ['id in {x}', [MAX - 1n, 5]],
    ['doc in {x}', ['text', 'other']],
    ['id < 0 or (d in {x} and f is null)', [2, 1.5]],
    [`id == ${MAX - 1n}`, 0],
  ] as const)
    assert.deepEqual(
      await ok('entities/query', { ...named, filter, exprParams: { x }, outputFields: ['f'] }),
      [{ id: MAX - 1n, f: null }],
    )
  assert.deepEqual(await ok('entities/search', { ...named, ids: [MAX], limit: 1 }), [
    { id: MAX, distance: 0 },
  ])
  assert.deepEqual(
    await ok('entities/query', { ...named, outputFields: ['id'], orderByFields: ['id:desc'], limit: 1 }),
    [{ id: MAX }],
  )

  await ok('entities/upsert', {
    ...named,
    data: [{ id: MAX, list: [7], more: true }],
    fieldOps: [{ fieldName: 'list', op: 'ARRAY_APPEND' }],
  })
  await ok('entities/upsert', { ...named, data: [{ id: MAX, f: null }], partialUpdate: true })
  const ragged = [{ id: MAX }, { id: MAX - 1n, at: row.at }]
  await refused(
    'entities/upsert',
    { ...named, data: ragged, partialUpdate: true },
    /^1804 data\[0\]: field 'at' is missing/,
  )
  await refused(
    'entities/insert',
    { ...named, data: [row, { ...row, id: MAX + 1n }] },
    /^1804 data\[1\]: field 'id': .* out of range/,
  )
  assert.deepEqual(await ok('entities/get', { ...named, id: MAX }), [
    { ...stored, list: [MAX, 1, 7], f: null, more: true },
  ])
  assert.deepEqual(await ok('entities/delete', { ...named, id: MAX }), { deleteCount: 1 })
  assert.deepEqual(await ok('entities/query', { ...named, outputFields: ['count(*)'] }), [{ 'count(*)': 1 }])
  await ok('collections/truncate', named)
  assert.deepEqual(await ok('entities/query', named), [])
  assert.deepEqual(await ok('entities/search', { ...named, data: [[1, 1]], outputFields: ['*'] }), [])
}

/** All collections reuse one name, so that each request after the first finds a stale cached schema. */
async function vectorTypes({ ok }: Client): Promise<void> {
  const named = { collectionName: 'vectors' }
  const cases = [
    ['FloatVector', 2, [0.6, 0.8], [0.6, 0.8], [1, 0]],
    ['Float16Vector', 2, [1, 2], 'ADwAQA==', [1, 0]],
    ['BFloat16Vector', 2, [1, 2], 'gD8AQA==', [1, 0]],
    ['Int8Vector', 2, [-128, 127], [-128, 127], [1, 0]],
    ['BinaryVector', 16, [255, 1], '/wE=', [0, 0]],
    ['SparseFloatVector', null, { indices: [7, 3], values: [0.1, 2] }, { 3: 2, 7: 0.1 }, { 7: 1 }],
  ] as const
  for (const [vectorFieldType, dimension, given, returned, far] of cases) {
    await ok('collections/create', {
      ...named,
      vectorFieldType,
      dimension,
      idType: 'VarChar',
      params: { max_length: 9, ...STRONG },
    })
    if (dimension === 16) assert.deepEqual(await ok('entities/search', { ...named, data: [far] }), [])
    await ok('entities/insert', {
      ...named,
      data: [
        { id: 'a"]', vector: given },
        { id: 'far', vector: far },
      ],
    })
    const [hit] = await ok('entities/search', {
      ...named,
      data: [returned],
      limit: 1,
      outputFields: ['vector'],
    })
    assert.deepEqual([hit?.['id'], hit?.['vector']], ['a"]', returned], vectorFieldType)
    assert.deepEqual(await ok('entities/get', { ...named, id: 'a"]', outputFields: ['id'] }), [{ id: 'a"]' }])
    await ok('collections/drop', named)
  }
}

async function createDocs({ ok }: Client): Promise<void> {
  const named = { collectionName: 'docs' }
  const fields = [
    KEY,
    field('text', 'VarChar', { max_length: 99, enable_analyzer: true, analyzer_params: { type: 'english' } }),
    field('kind', 'Int8'),
    field('terms', 'SparseFloatVector'),
    field('v', 'FloatVector', { dim: 1 }),
  ]
  const functions = [
    { name: 'bm25', type: 'BM25', inputFieldNames: ['text'], outputFieldNames: ['terms'], params: {} },
  ]
  const indexParams = [
    { fieldName: 'terms', metricType: 'BM25', index_type: 'AUTOINDEX' },
    { fieldName: 'v', metricType: 'L2' },
  ]
  await ok('collections/create', { ...named, schema: { fields, functions }, indexParams, ...STRONG })
  const data = ['foxes jump', 'a fox sleeps in the den', 'dogs bark'].map((text, id) => ({
    id,
    text,
    kind: id >> 1,
    v: [id],
  }))
  await ok('entities/insert', { ...named, data })
}

async function ranking({ ok }: Client): Promise<void> {
  const named = { collectionName: 'docs' }
  const ids = async (route: string, body: object): Promise<unknown[]> =>
    (await ok(`entities/${route}`, { ...named, ...body })).map(({ id }) => id)
  const text = { annsField: 'terms', data: ['fox'] }
  const dense = { annsField: 'v', data: [[2]] }
  assert.deepEqual(await ids('search', text), [0, 1])
  assert.deepEqual(await ids('search', { ...dense, limit: 1, offset: 1 }), [1])
  assert.deepEqual(
    await ids('search', {
      ...dense,
      searchParams: { metricType: 'L2', params: { radius: 3, range_filter: 0.5 } },
    }),
    [1],
  )
  assert.deepEqual(await ids('search', { ...dense, groupingField: 'kind' }), [2, 1])
  assert.deepEqual(await ids('search', { ...dense, limit: 2, orderByFields: ['id'] }), [1, 2])
  const decay = {
    name: 'd',
    type: 'Rerank',
    inputFieldNames: ['id'],
    params: { reranker: 'decay', function: 'exp', origin: 0, scale: 0.01 },
  }
  assert.deepEqual(await ids('search', { ...dense, functionScore: { functions: [decay] } }), [0, 1, 2])
  for (const [weights, first] of [
    [[1, 0], 0],
    [[0, 1], 2],
  ] as const)
    assert.deepEqual(
      await ids('hybrid_search', {
        search: [text, dense],
        rerank: { strategy: 'weighted', params: { weights } },
        limit: 1,
      }),
      [first],
    )
  const rounded = await ok('entities/search', {
    ...named,
    ...dense,
    data: [[2.333]],
    limit: 1,
    searchParams: { round_decimal: 2 },
  })
  assert.deepEqual(rounded, [{ id: 2, distance: 0.11 }])
  assert.deepEqual(await ok('common/run_analyzer', { ...named, fieldName: 'text', text: ['The foxes'] }), {
    results: [{ tokens: [{ token: 'fox' }] }],
  })
}

async function rowAndSearchRefusals({ refused }: Client): Promise<void> {
  const named = { collectionName: 'docs' }
  const row = { id: 0, text: '', kind: 0, v: [0] }
  const text = { annsField: 'terms' }
  const dense = { annsField: 'v', data: [[2]] }
  await refused(
    'entities/insert',
    { ...named, data: [{ ...row, terms: {} }] },
    /^1804 .*output of the function 'bm25'/,
  )
  await refused('entities/insert', { ...named, data: [{ ...row, txet: '' }] }, /^1804 .*no field 'txet'/)
  await refused(
    'entities/search',
    { ...named, ...text, data: [[1]] },
    /^1801 data\[0\] for field 'terms': expected a text/,
  )
  await refused('entities/search', { ...named, data: [[1]] }, /^1101 anns_field must say/)
  await refused('entities/search', { ...named, ...dense, metricType: 'IP' }, /^1100 metric type not match/)
  await refused(
    'entities/search',
    { ...named, ...dense, searchParams: { raduis: 1 } },
    /^1801 unknown field searchParams.raduis/,
  )
  await refused(
    'entities/search',
    { ...named, ...dense, limit: 1, searchParams: { topk: 2 } },
    /^1100 limit is given twice/,
  )
  await refused('entities/search', { ...named, ...dense, groupSize: 2 }, /^1100 .*require groupingField/)
  await refused(
    'entities/search',
    { ...named, ...dense, searchAggregation: {} },
    /^1801 searchAggregation is not supported/,
  )
}

async function snapshots({ ok, refused }: Client): Promise<void> {
  const snapshot = { collectionName: 'docs', snapshotName: 'first' }
  await ok('snapshots/create', { ...snapshot, description: 'three rows' })
  await ok('entities/delete', { collectionName: 'docs', filter: 'id >= 0' })
  assert.deepEqual(await ok('snapshots/list', { collectionName: 'docs' }), ['first'])
  assert.partialDeepStrictEqual(await ok('snapshots/describe', snapshot), {
    ...snapshot,
    description: 'three rows',
    partitionNames: ['_default'],
  })
  await ok('databases/create', { dbName: 'copies' })
  const restore = {
    snapshotName: 'first',
    sourceCollectionName: 'docs',
    targetDbName: 'copies',
    targetCollectionName: 'docs',
  }
  const job = await ok<object>('snapshots/restore', restore)
  for (;;) {
    const { state, reason } = await ok<Row>('jobs/snapshot/describe', job)
    assert.equal(reason, '')
    if (state === 'RestoreSnapshotCompleted') break
    await sleep(20)
  }
  const copies = { 'DB-Name': 'copies' }
  assert.partialDeepStrictEqual(await ok('jobs/snapshot/list', {}, copies), {
    records: [{ ...job, progress: 100 }],
  })
  await ok('collections/load', { collectionName: 'docs' }, copies)
  assert.equal(
    (await ok('entities/search', { collectionName: 'docs', annsField: 'terms', data: ['fox'] }, copies))
      .length,
    2,
  )
  assert.deepEqual(await ok('entities/query', { collectionName: 'docs', dbName: 'default' }, copies), [])
  const pin = await ok<object>(
    'snapshots/pin',
    { ...snapshot, ttlSeconds: 600 },
    { 'Accept-Type-Allow-Int64': 'false' },
  )
  await refused('snapshots/drop', snapshot, /^2601 /)
  await ok('snapshots/unpin', pin)
  await ok('snapshots/drop', snapshot)
  await refused('snapshots/describe', snapshot, /^2600 /)
}

async function requestIds({ ok }: Client): Promise<void> {
  const named = { collectionName: 'once' }
  await ok('collections/create', { ...named, dimension: 2, autoID: true, ...STRONG })
  const insert = (id: string): Promise<unknown> =>
    ok('entities/insert', { ...named, data: [{ vector: [1, 2] }] }, { 'Holdfast-Request-Id': id })
  const first = await insert('a')
  assert.deepEqual(await insert('a'), first)
  assert.notDeepEqual(await insert('b'), first)
  assert.deepEqual(await ok('collections/get_stats', named), { rowCount: 2 })
}

async function refusals({ ok, refused }: Client): Promise<void> {
  const quick = { collectionName: 'never', dimension: 2 }
  await refused('collections/list', '{', /^1801 the body is not JSON/)
  await refused('collections/list', '[]', /^1801 the body: expected object/)
  await refused('collections/list', '['.repeat(9_999) + ']'.repeat(9_999), /^1801 .*nested more than/)
  await refused('collections/has', {}, /^1802 collectionName is required$/)
  await refused('entities/get', { collectionName: 'docs' }, /^1802 id is required$/)
  await refused('entities/query', { collectionName: 'docs', filtre: '' }, /^1801 unknown field filtre$/)
  await refused(
    'entities/query',
    { collectionName: 'docs', limit: 'ten' },
    /^1801 limit.* expected an integer$/,
  )
  await refused(
    'entities/query',
    { collectionName: 'docs', consistencyLevel: 'strict' },
    /^1801 consistencyLevel.*Strong/,
  )
  await refused(
    'entities/query',
    { collectionName: 'docs', outputFields: Array(70_000).fill(0) },
    /^1102 .*65536 values/,
  )
  await refused(
    'databases/create',
    '{"dbName":"d","properties":{"data":1e999}}',
    /^1801 data is out of range/,
  )
  await refused(
    'entities/query',
    '{"collectionName":"docs","exprParams":{"x":[1e999]}}',
    /^1100 exprParams.x /,
  )
  await refused('entities/delete', { collectionName: 'docs' }, /^1802 filter is required$/)
  await refused('entities/insert', { collectionName: 'none', data: [{}] }, /^100 /)
  await refused('collections/get_load_state', { collectionName: 'none' }, /^100 /)
  await refused('collections/list', { dbName: 'none' }, /^800 /)
  await refused(
    'collections/create',
    { collectionName: 'never' },
    /^1802 dimension or schema.fields is required/,
  )
  await refused('collections/create', { ...quick, metricType: 'HAMMING' }, /^1100 metric type HAMMING/)
  await refused(
    'collections/create',
    { ...quick, params: { shardNum: 2 } },
    /^1801 unknown field params.shardNum$/,
  )
  await refused(
    'collections/create',
    { ...quick, schema: { fields: [KEY] } },
    /^1100 dimension is for a collection without/,
  )
  await refused(
    'collections/create',
    { ...quick, schema: { fields: [field('a', 'Struct')] } },
    /^1801 schema.fields\[0\].dataType must be one of/,
  )
  await refused(
    'collections/create',
    { ...quick, indexParams: [{ fieldName: 'none' }] },
    /^1100 .*'none', which is not in the schema/,
  )
  assert.deepEqual(await ok('collections/has', { collectionName: 'never' }), { has: false })
  await refused('collections/add_function', {}, /^10 .*add_function is not supported: define functions/)
}

test('REST v2', async (t) => {
  const node = await startMilvusNode(t)
  const client = clientOf(node.address)
  await t.test('a large body that arrives while the HTTP server loads stays intact', async () => {
    const text = Array.from({ length: 4_000 }, (_, at) => `${at}`)
    const body = JSON.stringify({ text }).replaceAll(',', ','.padEnd(200))
    const { results } = await client.ok<{ results: unknown }>('common/run_analyzer', body)
    assert.deepEqual(
      results,
      text.map((one) => ({ tokens: [{ token: one }] })),
    )
  })
  for (const step of [
    createScalars,
    scalars,
    vectorTypes,
    createDocs,
    ranking,
    rowAndSearchRefusals,
    snapshots,
    requestIds,
    refusals,
  ])
    await t.test(step.name, () => step(client))
  await t.test('requests count in the metrics of their RPCs', async () => {
    const { http } = await readEndpointsJson(node.directory)
    const metrics = await (await fetch(`http://${http.host}:${http.port}/metrics`)).text()
    assert.match(metrics, /_count\{operation="vector-write",status="success"\} [1-9]/)
  })
  await t.test('an idle connection does not prevent a clean shutdown', async () => {
    node.process.kill('SIGTERM')
    assert.deepEqual(await node.process.exited, { code: 0, signal: null })
  })
})
