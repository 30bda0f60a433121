/**
 * Compares parallel with serial searches through `connect()`, on one index. A node searches serially while its host is overloaded, so
 * the benchmark selects the mode by reporting a load average. `--quick` is a smoke test.
 */
import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { connect } from '../../src/connect.ts'
import { short, spread, table } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'
import { BenchNode } from './bench-node.ts'
import { CLUSTERED_DIMENSION, clusteredVectors } from './clustered.ts'
import { untilIndexed } from './stores/milvus.ts'

const { quick = false } = parseArgs({ options: { quick: { type: 'boolean' } } }).values
const [ROWS, ROUNDS, MEASURE_MS] = quick ? [1_000, 1, 100] : [16_000, 5, 700]
const DIMENSION = 3 * CLUSTERED_DIMENSION
const CALLERS = 8
const LOAD_AVERAGES = { serial: 1_000_000, parallel: 0 }
/** With an `ef` of all rows, the planner prefers a scan. */
const LOADS = { Index: 64, 'Exact scan': ROWS }

const directory = mkdtempSync(join(tmpdir(), 'holdfast-parallel-'))
const node = new BenchNode(directory, undefined, undefined, {
  BENCH_DIRECTORY: directory,
  NODE_OPTIONS: `--import=${new URL('./load-average.ts', import.meta.url).href}`,
})
try {
  await compare(await node.start())
} finally {
  await node.stop()
  rmSync(directory, { recursive: true })
}

async function compare(milvusAddress: string): Promise<void> {
  const db = await connect(`holdfast://${node.redisAddress}`)
  const items = await db.tables.create('items', { dimension: DIMENSION, metric: 'L2' })
  for (let from = 0; from < ROWS; from += 1_000)
    await items.insert(vectorsOf(`rows ${from}`, 1_000).map((vector, at) => ({ id: from + at, vector })))
  await untilIndexed(milvusAddress, ROWS)
  const queries = vectorsOf('queries', 200)
  const rateOf = async (ef: number, durationMs: number): Promise<number> => {
    const beganMs = performance.now()
    let count = 0
    const call = async (): Promise<void> => {
      while (performance.now() - beganMs < durationMs)
        await items.search(queries[count++ % queries.length] as Float32Array, { limit: 10, fields: [], ef })
    }
    await Promise.all(Array.from({ length: CALLERS }, call))
    return (count * 1_000) / (performance.now() - beganMs)
  }
  const loads = Object.entries(LOADS).map(([name, ef]) => ({
    name,
    ef,
    serial: [] as number[],
    parallel: [] as number[],
  }))
  for (const { ef } of loads) await rateOf(ef, 3 * MEASURE_MS)
  const file = join(directory, 'load-average')
  const modes: (keyof typeof LOAD_AVERAGES)[] = ['serial', 'parallel']
  for (let round = 0; round < ROUNDS; round++)
    for (const mode of modes.reverse()) {
      writeFileSync(`${file}.tmp`, String(LOAD_AVERAGES[mode]))
      renameSync(`${file}.tmp`, file)
      for (let attempt = 0; existsSync(file); attempt++) {
        assert(attempt < 100, 'the node did not read the load average; it needs at least two cores')
        await rateOf(LOADS.Index, 50)
      }
      for (const load of loads) load[mode].push(await rateOf(load.ef, MEASURE_MS))
    }
  await db.close()
  const rows = loads.map(({ name, serial, parallel }) => [
    name,
    ...[serial, parallel].map((rates) => short(summarize(rates).median)),
    spread(summarize(parallel.map((rate, round) => rate / (serial[round] as number))), 2),
  ])
  process.stdout.write(`${table([`Searches/s, ${CALLERS} callers`, 'Serial', 'Parallel', 'Ratio'], rows)}\n`)
}

function vectorsOf(seed: string, count: number): Float32Array[] {
  const matrix = clusteredVectors(seed, (count * DIMENSION) / CLUSTERED_DIMENSION)
  return Array.from({ length: count }, (_, at) => matrix.slice(at * DIMENSION, (at + 1) * DIMENSION))
}
