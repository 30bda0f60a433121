/**
 * Checks the recall of one-bit scans through `open()`, against brute force in doubles: for each metric and filter, after the load,
 * after deletes and after a restart. Fails if a recall is below 0.99, or if `explain` shows that a search took another path.
 *
 *   node bench/vectors/scan-recall.ts [text] [fashion-mnist] [--queries 100] [--metrics L2,COSINE,IP] [--on-disk]
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { product } from '../../src/env-node/vector-index/product-space.ts'
import { type Database, open } from '../../src/index.ts'
import { table } from '../reports/markdown.ts'
import {
  DATA_SETS,
  type DataSet,
  type DataSetName,
  LIMIT,
  prepareVectors,
  readBatches,
  readQueries,
  shareOf,
} from './data-set.ts'
import { distancePercentiles, loadFilteredRows } from './filtered-rows.ts'

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    queries: { type: 'string', default: '100' },
    metrics: { type: 'string', default: 'L2,COSINE,IP' },
    'on-disk': { type: 'boolean', default: false },
  },
})
const RECALL_MIN = 0.99
/** Keeps the planner from choosing a graph that finishes during the run. It does not affect the one-bit scan. */
const EF = 448
const BUILD_POLLS_MAX = 1_200
/** Each orders the rows as its metric does, given a row's product with the query and its squared length. */
const DISTANCES = {
  L2: (dot: number, squares: number) => squares - 2 * dot,
  COSINE: (dot: number, squares: number) => -dot / Math.sqrt(squares),
  IP: (dot: number) => -dot,
}

type Query = { readonly vector: Float32Array; readonly distances: Float64Array }

async function measure(
  db: Database,
  queries: readonly Query[],
  filter: string,
  rows: readonly number[],
): Promise<string> {
  const items = db.tables.get('items')
  const allowed = new Set(rows)
  let [found, rescored] = [0, 0]
  for (const [at, { vector, distances }] of queries.entries()) {
    // Template values keep the filter's result out of the cache.
    const options = { limit: LIMIT, ef: EF, ...(filter !== '' && { filter, values: { tenth: 10 } }) }
    const explain = async () => (await items.explain({ search: vector, ...options })).rowsRescored
    for (let poll = 0; at === 0 && poll < BUILD_POLLS_MAX && (await explain()) === undefined; poll++)
      await sleep(50)
    rescored +=
      (await explain()) ?? assert.fail(`the search with the filter "${filter}" used no one-bit scan`)
    const ids = (await items.search(vector, { fields: [], ...options })).map(({ id }) => Number(id))
    assert.equal(
      new Set(ids.filter((id) => allowed.has(id))).size,
      LIMIT,
      'a hit is missing, repeated or excluded',
    )
    const own = ids.map((id) => distances[id] as number)
    const worst = Math.max(...own)
    const nearer = rows.filter((row) => (distances[row] as number) <= worst)
    const cutoff = Float64Array.from(nearer, (row) => distances[row] as number).sort()[LIMIT - 1] as number
    found += own.filter((distance) => distance <= cutoff).length
  }
  const recall = found / (LIMIT * queries.length)
  if (recall < RECALL_MIN) process.exitCode = 1
  return `${recall.toFixed(3)} (${Math.round(rescored / queries.length)})`
}

async function checkMetric(
  data: DataSet,
  metric: keyof typeof DISTANCES,
  queries: readonly Query[],
): Promise<string[][]> {
  const percentiles = distancePercentiles(data)
  const filters = Object.entries<(row: number) => boolean>({
    '': () => true,
    'random < {tenth}': (row) => shareOf(row) < 10,
    'meta["random"] < {tenth}': (row) => shareOf(row) < 10,
    'correlated < {tenth}': (row) => (percentiles[row] as number) < 10,
  })
  const dataDir = mkdtempSync(join(tmpdir(), 'holdfast-scan-recall-'))
  let db = await open({ dataDir })
  let live = [...percentiles.keys()]
  const phases = {
    loaded: () => loadFilteredRows(db, data, metric, flags['on-disk']),
    'after deletes': async () => {
      await db.tables.get('items').deleteMany({ filter: 'id % 5 == 0' })
      live = live.filter((row) => row % 5 !== 0)
    },
    'after a restart': async () => {
      await db.close()
      db = await open({ dataDir })
    },
  }
  const lines: string[][] = []
  try {
    for (const [phase, enter] of Object.entries(phases)) {
      await enter()
      const line = [`${data.title}, ${metric}, ${phase}`]
      for (const [filter, passes] of filters)
        line.push(await measure(db, queries, filter, live.filter(passes)))
      console.error(line.join('  '))
      lines.push(line)
    }
    return lines
  } finally {
    await db.close()
    rmSync(dataDir, { recursive: true })
  }
}

const results: string[][] = []
for (const name of positionals.length > 0 ? positionals : ['text', 'fashion-mnist']) {
  const data = DATA_SETS[name as DataSetName] ?? assert.fail(`unknown data set: ${name}`)
  await prepareVectors(data)
  const squares = new Float64Array(data.rows)
  const products = readQueries(data)
    .slice(0, Number(flags.queries))
    .map((vector) => ({ vector, dots: new Float64Array(data.rows) }))
  for (const { from, vectors } of readBatches(data))
    for (const [at, stored] of vectors.entries()) {
      squares[from + at] = product(stored, stored)
      for (const { vector, dots } of products) dots[from + at] = product(vector, stored)
    }
  for (const metric of flags.metrics.split(',') as (keyof typeof DISTANCES)[]) {
    const queries = products.map(({ vector, dots }) => ({
      vector,
      distances: dots.map((dot, row) => DISTANCES[metric](dot, squares[row] as number)),
    }))
    results.push(...(await checkMetric(data, metric, queries)))
  }
}
console.log(
  table(['Recall (rescored rows)', 'No filter', 'Random 10%', 'Random 10%, JSON', 'Correlated 10%'], results),
)
