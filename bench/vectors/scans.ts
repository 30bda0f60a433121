/**
 * Compares searches and filters with an earlier release, on two nodes that open copies of one directory and so have the same graph.
 * The first run for a data set builds that directory and caches it. `milvus` stands for a search of 1,000 rows over gRPC.
 *
 *   node bench/vectors/scans.ts [text] [text-sample] [fashion-mnist] [10k] [100k] [milvus] [--before 0.10.0] [--callers 1] [--rounds 5] [--calls 100]
 */
import assert from 'node:assert/strict'
import { cpSync, existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { parseArgs } from 'node:util'
import { checkoutOf, connectOf, LATEST_RELEASE } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { short, spread, table } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'
import { BenchNode } from './bench-node.ts'
import {
  cachePath,
  DATA_SETS,
  type DataSet,
  type DataSetName,
  LIMIT,
  prepareVectors,
  readQueries,
  TEXT_SAMPLE,
} from './data-set.ts'
import { loadFilteredRows } from './filtered-rows.ts'
import { untilIndexed } from './stores/milvus.ts'
import { connectPlainly, encode, send } from './stores/milvus-messages.ts'

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    before: { type: 'string', default: LATEST_RELEASE.name },
    callers: { type: 'string', default: '1' },
    rounds: { type: 'string', default: '5' },
    calls: { type: 'string', default: '100' },
  },
})
const EARLIER_PROGRAM = join(checkoutOf(flags.before), 'src/cli/main.js')
const MILVUS: DataSet = { ...DATA_SETS['10k'], title: 'Milvus, 1,000 rows', rows: 1_000 }
const OTHER_DATA_SETS: Readonly<Record<string, DataSet>> = { milvus: MILVUS, 'text-sample': TEXT_SAMPLE }
/** Small data sets get more calls, so that a round spans many ticks of the CPU clock. */
const FULL_SIZE_ROWS = 50_000
const SMALL_CALL_FACTOR = 10
const FILTERS = {
  'random 1%': 'random < 1 and random >= {zero}',
  'random 10%': 'random < 10 and random >= {zero}',
  'random 50%': 'random < 50 and random >= {zero}',
  'random 10%, JSON': 'meta["random"] < {ten}',
  'correlated 10%': 'correlated < {ten}',
  'correlated 10%, JSON': 'meta["correlated"] < {ten}',
}

type Calls = Map<string, (number: number) => Promise<unknown>>
type Side = { readonly node: BenchNode; readonly calls: Calls }

async function buildOnce(data: DataSet): Promise<string> {
  const directory = cachePath(`${data.source}-${data.rows}-${basename(flags.before)}`)
  if (existsSync(directory)) return directory
  console.error(`building the graph of ${data.title}`)
  await prepareVectors(data)
  rmSync(`${directory}.partial`, { recursive: true, force: true })
  const node = new BenchNode(`${directory}.partial`, undefined, EARLIER_PROGRAM)
  try {
    const address = await node.start()
    const connect = await connectOf(flags.before)
    await using db = await connect(`holdfast://${node.redisAddress}`)
    await loadFilteredRows(db, data, 'L2')
    await untilIndexed(address, data.rows)
  } finally {
    await node.stop()
  }
  renameSync(`${directory}.partial`, directory)
  return directory
}

async function startSide(
  data: DataSet,
  program: string | undefined,
  cleanup: AsyncDisposableStack,
): Promise<Side> {
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-scans-'))
  cleanup.defer(() => rmSync(directory, { recursive: true }))
  cpSync(await buildOnce(data), directory, { recursive: true })
  const node = cleanup.adopt(new BenchNode(directory, undefined, program), (started) => started.stop())
  const address = await node.start()
  const connect = await connectOf(program === undefined ? PROJECT_ROOT : flags.before)
  const items = cleanup.use(await connect(`holdfast://${node.redisAddress}`)).tables.get('items')
  await untilIndexed(address, data.rows)
  const queries = readQueries(data)
  if (data === MILVUS) return { node, calls: milvusCalls(address, queries[0] as Float32Array, cleanup) }
  const search = (options: object) => (number: number) =>
    items.search(queries[number % queries.length] as Float32Array, { limit: LIMIT, fields: [], ...options })
  // Template values keep a filter's result out of the cache.
  const values = { zero: 0, ten: 10 }
  const calls: Calls = new Map([['no filter', search({})]])
  for (const [name, filter] of Object.entries(FILTERS)) calls.set(name, search({ filter, values }))
  calls.set('count, two comparisons', () =>
    items.count({ filter: 'random < 50 and correlated >= {ten}', values }),
  )
  return { node, calls }
}

function milvusCalls(address: string, query: Float32Array, cleanup: AsyncDisposableStack): Calls {
  const client = cleanup.adopt(connectPlainly(address), (connected) => connected.close())
  const request = encode('Search', {
    collection_name: 'items',
    dsl_type: 1,
    nq: 1,
    placeholder_group: {
      placeholders: [{ tag: '$0', type: 'FloatVector', values: [Buffer.from(query.buffer)] }],
    },
    search_params: [{ key: 'topk', value: String(LIMIT) }],
  })
  const search = async (): Promise<void> => {
    const { results } = await send<{ results: { top_k: string } }>(client, 'Search', request)
    assert.equal(Number(results.top_k), LIMIT)
  }
  return new Map([
    ['search', search],
    ['bare reply (GetVersion)', () => send(client, 'GetVersion', Buffer.alloc(0))],
  ])
}

async function runRound(
  { node, calls }: Side,
  name: string,
  count: number,
): Promise<{ cpuUs: number; rate: number }> {
  const call = calls.get(name) ?? assert.fail()
  const [beganUs, beganMs] = [cpuMicroseconds([node.pid]), performance.now()]
  let next = 0
  const caller = async (): Promise<void> => {
    while (next < count) await call(next++)
  }
  await Promise.all(Array.from({ length: Number(flags.callers) }, caller))
  return {
    cpuUs: (cpuMicroseconds([node.pid]) - beganUs) / count,
    rate: (1_000 * count) / (performance.now() - beganMs),
  }
}

async function compare(data: DataSet): Promise<string[][]> {
  await using cleanup = new AsyncDisposableStack()
  const [before, after] = [
    await startSide(data, EARLIER_PROGRAM, cleanup),
    await startSide(data, undefined, cleanup),
  ]
  const count = Number(flags.calls) * (data.rows < FULL_SIZE_ROWS ? SMALL_CALL_FACTOR : 1)
  const rounds = Number(flags.rounds)
  for (const side of [after, before])
    for (const name of side.calls.keys()) await runRound(side, name, 2 * count)
  const lines: string[][] = []
  for (const name of after.calls.keys()) {
    const gains: number[] = []
    let [beforeUs, afterUs] = [0, 0]
    for (let round = 0; round < rounds; round++) {
      const [earlier, current] = [await runRound(before, name, count), await runRound(after, name, count)]
      gains.push(current.rate / earlier.rate)
      beforeUs += earlier.cpuUs / rounds
      afterUs += current.cpuUs / rounds
    }
    lines.push([name, `${short(beforeUs)} → ${short(afterUs)}`, spread(summarize(gains), 2)])
  }
  return lines
}

for (const name of positionals.length > 0 ? positionals : ['text', 'fashion-mnist', '10k', '100k']) {
  const data =
    OTHER_DATA_SETS[name] ?? DATA_SETS[name as DataSetName] ?? assert.fail(`unknown data set: ${name}`)
  console.log(
    `${table([data.title, 'CPU time of the node, µs', `Calls/s ÷ ${flags.before}`], await compare(data))}\n`,
  )
}
