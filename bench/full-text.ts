/**
 * Full-text search on WordNet: BM25 against SQLite FTS5 in one process, and the server's CPU time for a hybrid search
 * against that of its dense part.
 *
 *   npm ci --prefix test/compatibility/retrieval && node bench/full-text.ts [--rounds 5] [--hybrid-rows 25000] [--dimension 384] [--only bm25|hybrid]
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { crc32 } from 'node:zlib'
import { FunctionType, MilvusClient, RRFRanker, DataType as SdkType } from '@zilliz/milvus2-sdk-node'
import { VectorArena } from '../src/collections/distance/vector-arena.ts'
import { DataType } from '../src/collections/schema.ts'
import { finish } from '../src/collections/task.ts'
import { analyzerOf } from '../src/collections/text/analyzer.ts'
import { ShardView } from '../src/collections/view/shard-view.ts'
import { open } from '../src/index.ts'
import { readWordnet } from '../test/compatibility/retrieval/wordnet.ts'
import type { NodeProcess } from '../test/faults/nemesis/node-process.ts'
import { milvusAddress, succeeded } from '../test/integration/milvus-client.ts'
import { makeColumn, makeField } from '../test/support/collections/arbitrary-rows.ts'
import { cpuMicroseconds } from './probes/process-usage.ts'
import { summarize } from './reports/rounds.ts'
import { printRows, type Row, withNode } from './stores/own-node.ts'

/** Resolves to the number of hits. */
type Search = (query: string) => number | Promise<number>

const LIMIT = 10
const BATCH_ROWS = 2_000
const CONCURRENCY = 8
const ENGLISH = '{"type":"english"}'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    'hybrid-rows': { type: 'string', default: '25000' },
    dimension: { type: 'string', default: '384' },
    only: { type: 'string' },
  },
})
const dimension = Number(values.dimension)
const termsOf = (text: string): string[] =>
  analyzerOf({ analyzerParams: ENGLISH })
    .tokens(text)
    .map(({ term }) => term)
const { documents, queries: allQueries } = readWordnet(500)
const queries = allQueries.filter((query) => termsOf(query).length > 0)

/** The engine that a shard's view runs, including the analysis of the query. */
function engineSearch(): Search {
  const key = makeField(100, 'id', DataType.int64, { isPrimaryKey: true })
  const input = makeField(101, 'text', DataType.varChar, { analyzerParams: ENGLISH })
  const field = makeField(102, 'terms', DataType.sparseFloatVector, {
    bm25: { name: 'f', description: '', input: input.id },
  })
  const view = new ShardView({ fields: [key, input, field] }, new VectorArena())
  const columns = new Map([
    [
      key.id,
      makeColumn(
        key,
        documents.map((_, at) => BigInt(at)),
      ),
    ],
    [input.id, makeColumn(input, [...documents])],
  ])
  view.apply({
    sequence: 1,
    time: 1n,
    batch: { kind: 'rows', partition: 1, rows: { count: documents.length, columns } },
  })
  while (view.texts.pendingRows > 0) view.texts.step()
  const bm25 = { k1: 1.2, b: 0.75, input, statistics: null }
  return (query) => {
    const bytes = Buffer.from(query)
    return finish(
      view.search({
        filter: null,
        partitions: null,
        field,
        metric: 'BM25',
        queries: bytes,
        queryCount: 1,
        sparse: { offsets: [0, bytes.length], bm25 },
        limit: LIMIT,
        expansion: 0,
        bounds: null,
        fields: [],
      }),
    ).rows.count
  }
}

/** FTS5 has no stop words, so it gets Holdfast's terms, analyzed in advance. Both then read the same postings. */
function sqliteSearch(): Search {
  const database = new DatabaseSync(':memory:')
  database.exec("CREATE VIRTUAL TABLE texts USING fts5(text, content='', tokenize='ascii'); BEGIN")
  const insert = database.prepare('INSERT INTO texts(rowid, text) VALUES (?, ?)')
  for (const [at, text] of documents.entries()) insert.run(at, termsOf(text).join(' '))
  database.exec("COMMIT; INSERT INTO texts(texts) VALUES ('optimize')")
  const select = database.prepare(
    `SELECT rowid, bm25(texts) AS score FROM texts WHERE texts MATCH ? ORDER BY score LIMIT ${LIMIT}`,
  )
  const expressions = new Map(
    queries.map((query) => [
      query,
      termsOf(query)
        .map((term) => `"${term}"`)
        .join(' OR '),
    ]),
  )
  return (query) => select.all(expressions.get(query) as string).length
}

/** Runs every query once and returns the number of hits. */
async function runQueries(search: Search, concurrency: number): Promise<number> {
  const pending = queries.values()
  let hits = 0
  const client = async (): Promise<void> => {
    for (const query of pending) {
      const found = await search(query)
      hits += found
    }
  }
  await Promise.all(Array.from({ length: concurrency }, client))
  return hits
}

/** For each search, the growth of `meter` per query in each round, after two warm-up rounds. */
async function measure(
  searches: readonly (readonly [Search, concurrency: number])[],
  meter: () => number,
): Promise<number[][]> {
  const costs = searches.map((): number[] => [])
  for (let round = -2; round < Number(values.rounds); round++) {
    console.error(round < 0 ? 'warming up' : `round ${round + 1} of ${values.rounds}`)
    const hits = new Set<number>()
    for (const [at, [search, concurrency]] of searches.entries()) {
      const before = meter()
      hits.add(await runQueries(search, concurrency))
      if (round >= 0) costs[at]?.push((meter() - before) / queries.length)
    }
    assert.equal(hits.size, 1, `the searches found different numbers of hits: ${[...hits].join(', ')}`)
  }
  return costs
}

function ratioOf(costs: readonly number[], others: readonly number[]): string {
  const { median, min, max } = summarize(costs.map((cost, round) => cost / (others[round] as number)))
  return `${median.toFixed(2)}× (${min.toFixed(2)} to ${max.toFixed(2)})`
}

async function compareWithSqlite(db: Awaited<ReturnType<typeof open>>): Promise<readonly Row[]> {
  const collection = await db.collections.create('wordnet', { analyzer: 'english' })
  for (let from = 0; from < documents.length; from += BATCH_ROWS)
    await collection.insert(
      documents.slice(from, from + BATCH_ROWS).map((text, at) => ({ id: from + at, text })),
    )
  const library: Search = async (query) =>
    (await collection.search(query, { limit: LIMIT, fields: [] })).length
  const [sqlite = [], ...ours] = await measure(
    [
      [sqliteSearch(), 1],
      [engineSearch(), 1],
      [library, 1],
      [library, CONCURRENCY],
    ],
    () => performance.now(),
  )
  const rate = (costs: readonly number[]): string => `${Math.round(1_000 / summarize(costs).median)}/s`
  const names = ['BM25 engine', 'library search()', `library search(), ${CONCURRENCY} concurrent`]
  return [
    ['SQLite FTS5', '', rate(sqlite)],
    ...ours.map(
      (costs, at): Row => [names[at] as string, '≥ 3× FTS5', `${rate(costs)}, ${ratioOf(sqlite, costs)}`],
    ),
  ]
}

/** A random projection of the text's terms, which stands in for a model: similar texts get similar vectors. */
function project(text: string): number[] {
  const vector = Array.from({ length: dimension }, () => 0)
  for (const term of termsOf(text))
    for (let at = 0, state = crc32(term); at < dimension; at++) {
      state = Math.imul(state, 1_664_525) + 1_013_904_223
      vector[at] = (vector[at] as number) + (state | 0) / 2 ** 31
    }
  return vector
}

async function compareWithDense(node: NodeProcess): Promise<readonly Row[]> {
  const client = new MilvusClient({ address: await milvusAddress(node.directory), timeout: 120_000 })
  const wordnet = { collection_name: 'wordnet' }
  const fields = [
    { name: 'id', data_type: SdkType.Int64, is_primary_key: true },
    {
      name: 'text',
      data_type: SdkType.VarChar,
      max_length: 2_000,
      enable_analyzer: true,
      analyzer_params: { type: 'english' },
    },
    { name: 'terms', data_type: SdkType.SparseFloatVector },
    { name: 'dense', data_type: SdkType.FloatVector, dim: dimension },
  ]
  const functions = [
    {
      name: 'bm25',
      type: FunctionType.BM25,
      input_field_names: ['text'],
      output_field_names: ['terms'],
      params: {},
    },
  ]
  await succeeded(client.createCollection({ ...wordnet, fields, functions }))
  await succeeded(
    client.createIndex({ ...wordnet, field_name: 'dense', index_type: 'HNSW', metric_type: 'COSINE' }),
  )
  await succeeded(client.loadCollectionSync(wordnet))
  const texts = documents.slice(0, Number(values['hybrid-rows']))
  for (let from = 0; from < texts.length; from += BATCH_ROWS) {
    const data = texts
      .slice(from, from + BATCH_ROWS)
      .map((text, at) => ({ id: from + at, text, dense: project(text) }))
    await succeeded(client.insert({ ...wordnet, data }))
  }
  // Below a million vector components Holdfast builds no index, and reports all rows as indexed.
  console.error('waiting for the HNSW index')
  for (; ; await sleep(500)) {
    const [index] = (await succeeded(client.describeIndex({ ...wordnet, field_name: 'dense' })))
      .index_descriptions
    if (Number(index?.indexed_rows) === texts.length) break
  }
  const vectors = new Map(queries.map((query) => [query, project(query)]))
  const dense = (query: string): object => ({ anns_field: 'dense', data: vectors.get(query) })
  const search = async (request: object): Promise<number> =>
    (await succeeded(client.search({ ...wordnet, limit: LIMIT, output_fields: ['id'], ...request } as never)))
      .results.length
  const [alone = [], hybrid = []] = await measure(
    [
      [(query) => search(dense(query)), CONCURRENCY],
      [
        (query) =>
          search({ data: [dense(query), { anns_field: 'terms', data: query }], rerank: RRFRanker() }),
        CONCURRENCY,
      ],
    ],
    () => cpuMicroseconds([node.pid]),
  )
  await client.closeConnection()
  const cost = (costs: readonly number[]): string => `${Math.round(summarize(costs).median)} µs`
  return [
    ['dense search, server CPU time', '', cost(alone)],
    ['hybrid search, server CPU time', '≤ 2× dense', `${cost(hybrid)}, ${ratioOf(hybrid, alone)}`],
  ]
}

async function compareInProcess(dataDir: string): Promise<readonly Row[]> {
  const db = await open({ dataDir })
  try {
    return await compareWithSqlite(db)
  } finally {
    await db.close()
  }
}

const directory = await mkdtemp(join(tmpdir(), 'holdfast-full-text-'))
try {
  printRows([
    ...(values.only === 'hybrid' ? [] : await compareInProcess(directory)),
    ...(values.only === 'bm25' ? [] : await withNode({}, compareWithDense)),
  ])
} finally {
  await rm(directory, { recursive: true, force: true })
}
