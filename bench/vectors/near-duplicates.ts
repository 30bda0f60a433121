/**
 * Checks the recall of default searches among near-duplicates, against brute force in doubles. Each row is a text embedding with
 * noise, and the queries are held-out texts. Fails if a recall is below 0.99. `explain` tells which path each search took.
 *
 *   node bench/vectors/near-duplicates.ts [auto-4] [auto-20] [short-4] [short-20] [hnsw-4] [hnsw-20] [sparse-4] [sparse-20] [--release 0.10.0]
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { createSimRandom } from '../../sim/world/random.ts'
import { product } from '../../src/env-node/vector-index/product-space.ts'
import type { Database } from '../../src/index.ts'
import { succeeded } from '../../test/integration/milvus-client.ts'
import { checkoutOf, connectOf } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { table } from '../reports/markdown.ts'
import { BenchNode } from './bench-node.ts'
import {
  LIMIT,
  PERCENTS,
  prepareVectors,
  readBatches,
  readQueries,
  shareOf,
  TEXT_SAMPLE,
} from './data-set.ts'
import { untilIndexed } from './stores/milvus.ts'

type Case = {
  readonly texts: number
  readonly copies: number
  /** The leading components of each embedding. */
  readonly dimension: number
  /** Inserts the first copy of each text, then the second and so on. Otherwise copies are consecutive, which gives a worse graph. */
  readonly isInterleaved?: boolean
  /** The parameters of an index of the type HNSW. Absent for the default index. */
  readonly hnsw?: Readonly<Record<string, number>>
}

const { dimension } = TEXT_SAMPLE
/** The default index scans one-bit codes. Vectors of 60 dimensions and HNSW indexes have none, so large tables of them use the graph. */
const CASES: Readonly<Record<string, Case>> = {
  'auto-4': { texts: 15_000, copies: 4, dimension },
  'auto-20': { texts: 3_000, copies: 20, dimension },
  'short-4': { texts: 25_000, copies: 4, dimension: 60, isInterleaved: true },
  'short-20': { texts: 25_000, copies: 20, dimension: 60, isInterleaved: true },
  'hnsw-4': { texts: 15_000, copies: 4, dimension, hnsw: {} },
  'hnsw-20': { texts: 5_000, copies: 20, dimension, isInterleaved: true, hnsw: {} },
  'sparse-4': { texts: 15_000, copies: 4, dimension, hnsw: { M: 8, efConstruction: 64 } },
  'sparse-20': { texts: 3_000, copies: 20, dimension, hnsw: { M: 8, efConstruction: 64 } },
}
const COPY_COSINE = 0.99
const RECALL_MIN = 0.99
const BATCH_ROWS = 1_000
/** The time for the background build of the one-bit codes, which the first search starts. */
const CODES_MS = 5_000

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: { release: { type: 'string' } },
})

function unit(vector: Float32Array): Float32Array {
  const length = Math.sqrt(product(vector, vector))
  return vector.map((value) => value / length)
}

function rowsOf({ texts, copies, dimension, isInterleaved = false }: Case): Float32Array[] {
  const all = [...readBatches(TEXT_SAMPLE)].flatMap(({ vectors }) => vectors)
  const random = createSimRandom(1)
  // A uniform variable has a variance of a twelfth of its squared range.
  const range = Math.sqrt((12 * (COPY_COSINE ** -2 - 1)) / dimension)
  const sets = Array.from({ length: texts }, (_, at) => {
    const text = unit((all[Math.floor((at * all.length) / texts)] as Float32Array).subarray(0, dimension))
    return Array.from({ length: copies }, () =>
      unit(text.map((value) => value + range * (random.next() - 0.5))),
    )
  })
  if (!isInterleaved) return sets.flat()
  return Array.from({ length: copies }, (_, copy) => sets.map((set) => set[copy] as Float32Array)).flat()
}

async function load(db: Database, address: string, { dimension, hnsw }: Case, rows: Float32Array[]) {
  const items = await db.tables.create('items', { dimension, schema: { share: 'integer' } })
  if (hnsw !== undefined) {
    const client = new MilvusClient({ address })
    const target = { collection_name: 'items', field_name: 'vector' }
    await succeeded(client.releaseCollection(target))
    await succeeded(client.dropIndex(target))
    await succeeded(
      client.createIndex({ ...target, index_type: 'HNSW', metric_type: 'COSINE', params: hnsw }),
    )
    await succeeded(client.loadCollectionSync(target))
    await client.closeConnection()
  }
  for (let from = 0; from < rows.length; from += BATCH_ROWS)
    await items.insert(
      rows
        .slice(from, from + BATCH_ROWS)
        .map((vector, at) => ({ id: from + at, vector, share: shareOf(from + at) })),
    )
  await untilIndexed(address, rows.length)
}

/** Returns the recall and the paths, without a filter and with one. */
async function measure(db: Database, rows: Float32Array[], queries: Float32Array[]): Promise<string[]> {
  const items = db.tables.get('items')
  const scopes = [PERCENTS.all, PERCENTS.half].map((percent) => ({
    percent,
    // A template value keeps the filter out of the cache. A search of the graph then tests only its candidates.
    options: {
      limit: LIMIT,
      ...(percent < PERCENTS.all && { filter: 'share < {percent}', values: { percent } }),
    },
    found: 0,
    paths: new Map<string, number>(),
  }))
  for (const { options } of scopes) await items.search(queries[0] as Float32Array, options)
  await sleep(CODES_MS)
  for (const query of queries) {
    const cosines = Float64Array.from(rows, (row) => product(query, row))
    for (const scope of scopes) {
      const { percent, options, paths } = scope
      const { rowsExamined, rowsRescored } = await items.explain({ search: query, ...options })
      const scan = rowsRescored === undefined ? 'exact scan' : 'scan of codes'
      const path = rowsRescored === undefined && rowsExamined < rows.length / 4 ? 'graph' : scan
      paths.set(path, (paths.get(path) ?? 0) + 1)
      const ids = (await items.search(query, { fields: [], ...options })).map(({ id }) => Number(id))
      const worst = Math.min(...ids.map((id) => cosines[id] as number))
      const nearer = cosines.filter((cosine, row) => cosine >= worst && shareOf(row) < percent)
      const cutoff = nearer.sort().at(-LIMIT) ?? assert.fail('a hit is missing, repeated or excluded')
      scope.found += ids.filter((id) => (cosines[id] as number) >= cutoff).length
    }
  }
  return scopes.map(({ found, paths }) => {
    const recall = found / (LIMIT * queries.length)
    if (recall < RECALL_MIN) process.exitCode = 1
    return `${recall.toFixed(4)} (${[...paths].map(([path, count]) => `${count} × ${path}`).join(', ')})`
  })
}

async function check(name: string): Promise<string[]> {
  const chosen = CASES[name] ?? assert.fail(`unknown case: ${name}`)
  const rows = rowsOf(chosen)
  const queries = readQueries(TEXT_SAMPLE).map((query) => unit(query.subarray(0, chosen.dimension)))
  await using cleanup = new AsyncDisposableStack()
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-near-duplicates-'))
  cleanup.defer(() => rmSync(directory, { recursive: true }))
  const program = flags.release === undefined ? undefined : join(checkoutOf(flags.release), 'src/cli/main.js')
  const node = cleanup.adopt(new BenchNode(directory, undefined, program), (started) => started.stop())
  const address = await node.start()
  const connect = await connectOf(flags.release ?? PROJECT_ROOT)
  const db = cleanup.use(await connect(`holdfast://${node.redisAddress}`))
  await load(db, address, chosen, rows)
  const line = [name, `${rows.length} × ${chosen.dimension}`, ...(await measure(db, rows, queries))]
  console.error(line.join('  '))
  return line
}

await prepareVectors(TEXT_SAMPLE)
const lines: string[][] = []
for (const name of positionals.length > 0 ? positionals : Object.keys(CASES)) lines.push(await check(name))
console.log(table(['Recall (paths)', 'Rows × dimensions', 'No filter', '50% filter'], lines))
