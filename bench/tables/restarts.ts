/**
 * The cost of loading, restarting, backing up and restoring a large table of orders and one of texts, through `open()`. Each phase runs in a
 * new process, with a warm page cache, and must get the same answers. A size of 0 skips its table. `--kill` ends the loading process with SIGKILL.
 *
 *   npm run build && node bench/tables/restarts.ts [--orders 2000000] [--texts 300000] [--words 150] [--kill] [--from dist|src]
 */
import assert from 'node:assert/strict'
import { execFileSync, fork } from 'node:child_process'
import { once } from 'node:events'
import { globSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { createSimRandom } from '../../sim/world/random.ts'
import type * as Library from '../../src/index.ts'
import { printRows, type Row } from '../stores/own-node.ts'
import { randomText, TEXT_QUERY } from './zipf-texts.ts'

const BATCH_ROWS = 1_000
const TENANTS = 1_000
const MIB = 1024 * 1024

type Kind = 'orders' | 'texts'
type Table = {
  readonly insert: (ids: readonly number[]) => Promise<unknown>
  readonly get: (id: number) => Promise<readonly unknown[]>
  readonly readIndexed: () => Promise<readonly unknown[]>
}
/** Since the call of `open()`. */
type Elapsed = { readonly ms: number; readonly cpuMs: number }
type Measured = {
  readonly get: Elapsed
  readonly indexed: Elapsed
  readonly answers: unknown
  readonly memory: string
  readonly backupMs: number
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    orders: { type: 'string', default: '2000000' },
    texts: { type: 'string', default: '300000' },
    words: { type: 'string', default: '150' },
    kill: { type: 'boolean', default: false },
    from: { type: 'string', default: 'dist' },
  },
})

async function openOrders(db: Library.Database): Promise<Table> {
  const random = createSimRandom(1)
  const orders = await db.tables.create('orders', {
    schema: { tenant: 'string', customer: 'integer', status: 'string', cents: 'integer', created: 'date' },
    indexes: [['tenant', 'created']],
  })
  const orderOf = (id: number) => ({
    id,
    tenant: `tenant-${id % TENANTS}`,
    customer: random.below(100_000),
    status: random.pick(['open', 'paid', 'shipped']),
    cents: random.below(50_000),
    created: new Date(Date.UTC(2026, 0) + 1_000 * id),
  })
  return {
    insert: (ids) => orders.insert(ids.map(orderOf)),
    get: (id) => orders.get([id]),
    readIndexed: async () =>
      (await orders.page({ where: { tenant: 'tenant-1' }, orderBy: { created: 'desc' }, limit: 20 })).rows,
  }
}

async function openTexts(db: Library.Database): Promise<Table> {
  const texts = await db.tables.create('texts', { analyzer: 'english' })
  return {
    insert: (ids) => texts.insert(ids.map((id) => ({ id, text: randomText(Number(values.words)) }))),
    get: (id) => texts.get([id]),
    readIndexed: () => texts.search(TEXT_QUERY),
  }
}

/** Runs in the child process. */
async function runPhase(kind: Kind, phase: string, directory: string): Promise<void> {
  const { open } = (await import(
    `../../${values.from}/index.${values.from === 'src' ? 'ts' : 'js'}`
  )) as typeof Library
  const [beganMs, beganCpu] = [performance.now(), process.cpuUsage()]
  const elapsed = (): Elapsed => {
    const { user, system } = process.cpuUsage(beganCpu)
    return { ms: performance.now() - beganMs, cpuMs: (user + system) / 1_000 }
  }
  const db = await open({ dataDir: join(directory, phase === 'restored' ? phase : 'data') })
  const table = await (kind === 'orders' ? openOrders(db) : openTexts(db))
  const count = Number(values[kind])
  if (phase === 'load')
    for (let from = 0; from < count; from += BATCH_ROWS)
      await table.insert(Array.from({ length: Math.min(BATCH_ROWS, count - from) }, (_, at) => from + at + 1))
  const [last, get] = [await table.get(count), elapsed()]
  const [found, indexed] = [await table.readIndexed(), elapsed()]
  assert(last.length === 1 && found.length > 0)
  const memory = `${mib(process.memoryUsage.rss())} (peak ${mib(1024 * process.resourceUsage().maxRSS)})`
  if (phase === 'restart') await db.backup({ to: join(directory, 'backup') })
  const measured: Measured = {
    get,
    indexed,
    answers: [last, found],
    memory,
    backupMs: elapsed().ms - indexed.ms,
  }
  await new Promise((resolve) => process.send?.(measured, resolve))
  if (phase === 'load' && values.kill) process.kill(process.pid, 'SIGKILL')
  await db.close()
}

async function measurePhase(kind: Kind, phase: string, directory: string): Promise<Measured> {
  console.error(`${kind}: ${phase}`)
  const child = fork(import.meta.filename, [...process.argv.slice(2), kind, phase, directory])
  let measured: Measured | undefined
  child.on('message', (message) => (measured = message as Measured))
  const [code] = await once(child, 'close')
  assert(measured !== undefined && code === (phase === 'load' && values.kill ? null : 0), `${phase} failed`)
  return measured
}

async function measureTable(kind: Kind, directory: string): Promise<Row[]> {
  const diskUse = (pattern: string): string =>
    mib(globSync(join(directory, pattern)).reduce((sum, path) => sum + 512 * statSync(path).blocks, 0))
  const load = await measurePhase(kind, 'load', directory)
  const disk = `${diskUse('data/**')} (postings ${diskUse('data/indexes/*.postings')})`
  const restart = await measurePhase(kind, 'restart', directory)
  const beganMs = performance.now()
  const cli = join(import.meta.dirname, '../..', values.from, 'cli', 'main.js')
  const places = ['--from', join(directory, 'backup'), '--data-dir', join(directory, 'restored')]
  execFileSync(process.execPath, [cli, 'backup', 'restore', ...places], { stdio: 'pipe' })
  const restoreMs = performance.now() - beganMs
  const restored = await measurePhase(kind, 'restored', directory)
  for (const { answers } of [restart, restored]) assert.deepEqual(answers, load.answers)
  const read = kind === 'orders' ? 'indexed page' : 'text search'
  const rows: Row[] = [
    ['load', '', times(load.get)],
    [`load and first ${read}`, '', times(load.indexed)],
    ['RSS after the load', '', load.memory],
    ['disk use after the exit', '', disk],
    ['restart to the first get', '', times(restart.get)],
    [
      `restart to the first ${read}`,
      '≤ 1.3× the get',
      `${times(restart.indexed)}, ${(restart.indexed.ms / restart.get.ms).toFixed(2)}×`,
    ],
    ['RSS after the restart', '', restart.memory],
    ['backup', '', `${seconds(restart.backupMs)}, ${diskUse('backup/**')}`],
    ['restore to a new directory', '', seconds(restoreMs)],
    ['its open() to the first get', '', times(restored.get)],
    [`its open() to the first ${read}`, '', times(restored.indexed)],
  ]
  return rows.map(([what, ...rest]) => [`${values[kind]} ${kind}: ${what}`, ...rest])
}

const mib = (bytes: number): string => `${Math.round(bytes / MIB)} MiB`
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`
const times = ({ ms, cpuMs }: Elapsed): string => `${seconds(ms)} (CPU time ${seconds(cpuMs)})`

if (positionals.length > 0) await runPhase(...(positionals as [Kind, string, string]))
else
  for (const kind of (['orders', 'texts'] as const).filter((one) => Number(values[one]) > 0)) {
    const directory = mkdtempSync(join(tmpdir(), 'holdfast-restarts-'))
    try {
      printRows(await measureTable(kind, directory))
    } finally {
      rmSync(directory, { recursive: true, force: true })
    }
  }
