/**
 * `holdfast import postgres` against `pg_dump | psql` into a second server. Each copy goes to a new server, and is timed from the
 * start of its command until its indexes have answered a read. Needs `bash tools/setup-conda.sh pgvector` and `npm run build`.
 *
 *   node bench/import/postgres.ts [--rows 1000000] [--rounds 3] [--program dist/cli/main.js] [--profiles DIRECTORY]
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join, resolve } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { connect } from '../../src/connect.ts'
import { ordersSql, REPORT_PEAK } from '../../test/support/import/postgres-orders.ts'
import {
  holdfastServer,
  type MeasuredServer,
  postgresServer,
  temporaryDirectory,
} from '../application/servers.ts'
import { summarize } from '../reports/rounds.ts'
import { printRows, type Row } from '../stores/own-node.ts'

type Figures = Record<'seconds' | 'sourceCpu' | 'targetCpu', number>

const BUFFERS_MIB = 512
const BIN = join(import.meta.dirname, '../../.programs/pgvector/bin')
/** The first row of the table. */
const FIRST = { reference: 'c4ca4238-a0b9-2382-0dcc-509a6f75849b', customer: 7_919 }

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '1000000' },
    rounds: { type: 'string', default: '3' },
    program: { type: 'string', default: join(import.meta.dirname, '../../dist/cli/main.js') },
    profiles: { type: 'string' },
  },
})
const [rows, program, run] = [Number(values.rows), resolve(values.program), promisify(execFile)]
const source = await postgresServer(BUFFERS_MIB)
const peaksMib: number[] = []
const importerCpu: number[] = []

async function sql(url: string, text: string): Promise<number> {
  return Number((await run(join(BIN, 'psql'), ['-XAtqc', text, url])).stdout)
}

async function dumpAndRestore({ url }: MeasuredServer): Promise<void> {
  await run('bash', [
    '-o',
    'pipefail',
    '-c',
    '"$0/pg_dump" "$1" | "$0/psql" -Xq -v ON_ERROR_STOP=1 "$2"',
    BIN,
    source.url,
    '--allow-loss=decimal',
    url,
  ])
  for (const [column, value] of Object.entries(FIRST))
    assert((await sql(url, `SELECT count(*) FROM orders WHERE ${column} = '${value}'`)) > 0)
}

async function importTables({ url }: MeasuredServer): Promise<void> {
  const profiling = values.profiles === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${values.profiles}`]
  const words = [
    REPORT_PEAK,
    ...profiling,
    program,
    'import',
    'postgres',
    source.url,
    '--redis',
    new URL(url).host,
  ]
  const { stderr } = await run(process.execPath, words, { env: { XDG_STATE_HOME: temporaryDirectory() } })
  peaksMib.push(Number(/peak (\d+)/.exec(stderr)?.[1]))
  importerCpu.push(Number(/CPU ([\d.]+)/.exec(stderr)?.[1]))
  await using db = await connect(url)
  const orders = db.tables.get('orders')
  for (const [field, value] of Object.entries(FIRST))
    assert.equal((await orders.explain({ where: { [field]: value } })).access, 'index')
  assert.equal(await orders.count(), rows)
}

async function measure(target: MeasuredServer, copy: typeof importTables): Promise<Figures> {
  try {
    const [startMs, sourceUs, targetUs] = [performance.now(), source.cpuUs(), target.cpuUs()]
    await copy(target)
    return {
      seconds: (performance.now() - startMs) / 1e3,
      sourceCpu: (source.cpuUs() - sourceUs) / 1e6,
      targetCpu: (target.cpuUs() - targetUs) / 1e6,
    }
  } finally {
    await target.stop()
  }
}

function rowOf(what: string, rounds: readonly Figures[]): Row {
  const median = (name: keyof Figures): string => summarize(rounds.map((one) => one[name])).median.toFixed(1)
  return [
    what,
    '',
    `${median('seconds')} s; CPU time: source ${median('sourceCpu')} s, target ${median('targetCpu')} s`,
  ]
}

try {
  for (const statement of [ordersSql(rows), 'VACUUM ANALYZE', 'CHECKPOINT']) await sql(source.url, statement)
  const [dumps, imports]: [Figures[], Figures[]] = [[], []]
  for (let round = 1; round <= Number(values.rounds); round++) {
    console.error(`round ${round} of ${values.rounds}`)
    dumps.push(await measure(await postgresServer(BUFFERS_MIB), dumpAndRestore))
    imports.push(await measure(await holdfastServer(values.profiles, program), importTables))
  }
  const { median, min, max } = summarize(
    imports.map(({ seconds }, at) => seconds / (dumps[at] as Figures).seconds),
  )
  printRows([
    rowOf('pg_dump | psql', dumps),
    rowOf('holdfast import postgres', imports),
    ['ratio', '≤ 2×', `${median.toFixed(2)}× (${min.toFixed(2)} to ${max.toFixed(2)})`],
    [
      'the importer',
      '',
      `CPU time ${summarize(importerCpu).median.toFixed(1)} s; peak RSS ${Math.max(...peaksMib)} MiB`,
    ],
  ])
} finally {
  await source.stop()
}
