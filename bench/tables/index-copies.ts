/**
 * The CPU time until a table with vector and text indexes is at full speed after a backup's restore, an undo and the replacement of a
 * node, against a restart plus the copy of the rows alone. `--data DIR` keeps the table for later runs with the same size.
 *
 *   npm run build && node bench/tables/index-copies.ts [--rows 1000000] [--dimension 64] [--segments 3] [--data DIR]
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cpSync, existsSync, globSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { connect, type Database } from '../../src/index.ts'
import { isWarm } from '../../src/server/common/warmth.ts'
import type { NodeStatus } from '../../src/server/monitoring/node-status.ts'
import { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { numberOption } from '../../tools/number-option.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { printRows, type Row } from '../stores/own-node.ts'
import { LatentRows } from '../vectors/latent-rows.ts'
import { batchesOf, buildTable, TABLE } from './indexed-table.ts'
import { TEXT_QUERY } from './zipf-texts.ts'

const PROGRAM = join(import.meta.dirname, '../../dist/cli/main.js')
const QUERIES = 100
const HITS = 10
const POLL_MS = 200
const IDLE = { windowMs: 4_000, cpuShareMax: 0.05 }
const HANG_MS = 3_600_000

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: '1000000' },
    dimension: { type: 'string', default: '64' },
    segments: { type: 'string', default: '3' },
    data: { type: 'string' },
  },
})
const sizeOf = (name: 'rows' | 'dimension' | 'segments'): number => numberOption(`--${name}`, values[name])
const size = { rows: sizeOf('rows'), dimension: sizeOf('dimension'), segments: sizeOf('segments') }
const root = mkdtempSync(join(tmpdir(), 'holdfast-index-copies-'))
process.on('exit', () => rmSync(root, { recursive: true, force: true, maxRetries: 10 }))
const at = (name: string): string => join(root, name)
const nodes: NodeProcess[] = []
const report: Row[] = []

const latent = new LatentRows(size.rows, size.dimension)
for (const ids of batchesOf(0, size.rows)) latent.draw(ids)
const queries = Array.from({ length: QUERIES }, () => latent.drawPoint()).map((point) => ({
  vector: latent.embed(point),
  nearest: latent.nearest(point, HITS),
}))

async function start(id: string, ...flags: string[]): Promise<NodeProcess> {
  const ports = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)
  const node = new NodeProcess({ id, directory: at(id), flags: ports, environment: {}, program: PROGRAM })
  nodes.push(node)
  await node.start(flags)
  return node
}

function holdfast(...words: string[]): Promise<unknown> {
  return promisify(execFile)(process.execPath, [PROGRAM, ...words])
}

/** The CPU time in seconds that all nodes and commands use during `work`, without that of this process. */
async function cpuTimeOf(what: string, work: () => Promise<unknown>): Promise<number> {
  const read = (): number => {
    const { user, system } = process.cpuUsage()
    const running = nodes.filter(({ isRunning }) => isRunning).map(({ pid }) => pid)
    return (cpuMicroseconds([process.pid, ...running]) - user - system) / 1e6
  }
  const before = read()
  await work()
  const seconds = read() - before
  console.error(`${what}: ${seconds.toFixed(1)} s of CPU time`)
  return seconds
}

async function until(isDone: () => boolean | Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + HANG_MS; !(await isDone()); await sleep(POLL_MS))
    assert(performance.now() < endMs, 'timeout')
}

async function replicaOn({ http }: NodeProcess): Promise<NodeStatus['groups'][number]['local']> {
  const status = (await (await fetch(`http://${http.host}:${http.port}/status`)).json()) as NodeStatus
  return status.groups.find(({ gid }) => gid === 1)?.local ?? null
}

async function warm(node: NodeProcess): Promise<NodeProcess> {
  await until(async () => {
    const views = (await replicaOn(node))?.views
    return views !== undefined && views.total > 0 && isWarm(views)
  })
  return node
}

async function withDatabase<Result>(
  { redis }: NodeProcess,
  use: (db: Database) => Promise<Result>,
): Promise<Result> {
  const db = await connect(`holdfast://${redis.host}:${redis.port}`)
  try {
    return await use(db)
  } finally {
    await db.close()
  }
}

/** A node that scanned a part of the table would examine more rows than the source. */
function searchOn(node: NodeProcess): Promise<{ quality: string; texts: unknown }> {
  return withDatabase(node, async (db) => {
    const table = db.tables.get(TABLE)
    let [found, examined] = [0, 0]
    for (const { vector, nearest } of queries) {
      found += (await table.search(vector, { limit: HITS })).filter(({ id }) =>
        nearest.includes(Number(id)),
      ).length
      examined += (await table.explain({ search: vector, limit: HITS })).rowsExamined
    }
    const texts = (await table.search(TEXT_QUERY)).map(({ score }) => score)
    return {
      quality: `recall ${(found / QUERIES / HITS).toFixed(3)}, ${examined / QUERIES} rows examined`,
      texts,
    }
  })
}

async function compare(what: string, seconds: number, copySeconds: number, node: NodeProcess): Promise<void> {
  const { quality, texts } = await searchOn(node)
  assert.deepEqual(texts, expected.texts)
  const ratio = (seconds / (restartSeconds + copySeconds)).toFixed(2)
  report.push(
    [`${what}: copy of the rows alone`, '', `${copySeconds.toFixed(1)} s`],
    [`${what}: to full speed`, '≤ 2× restart and copy', `${seconds.toFixed(1)} s, ${ratio}×; ${quality}`],
  )
}

/** Takes a backup and a snapshot with this name. */
function save(node: NodeProcess, name: string): Promise<void> {
  return withDatabase(node, async (db) => {
    const seconds = await cpuTimeOf(`backup ${name}`, () => db.backup({ to: at(name) }))
    const bytes = globSync(at(`${name}/runs/*/*`)).reduce((sum, path) => sum + statSync(path).size, 0)
    report.push([
      `full backup, ${name.replace('_', ' ')}`,
      '',
      `${seconds.toFixed(1)} s, ${Math.round(bytes / 2 ** 20)} MiB`,
    ])
    await db.snapshots.create(TABLE, name)
    await until(async () => (await db.snapshots.list(TABLE)).every(({ state }) => state === 'COMMITTED'))
  })
}

async function measureUndo(node: NodeProcess, db: Database): Promise<void> {
  const restore = (...words: string[]): Promise<unknown> =>
    holdfast('snapshot', 'restore', TABLE, ...words, '--data-dir', node.directory)
  // Unlike the library, the CLI does not load a table that it restores under a new name.
  const copy = await cpuTimeOf('undo, rows', () => restore('without_indexes', '--to=rows'))
  const table = db.tables.get(TABLE)
  // An undo right after the delete runs beside the compaction of the deleted rows, whose CPU time then counts too.
  for (const what of ['undo after compaction', 'undo at once']) {
    await idle(node)
    for (const ids of batchesOf(0, size.rows)) await table.delete(ids)
    await until(() => globSync(join(node.directory, 'indexes/*.index')).length === 0)
    if (what !== 'undo at once') {
      const seconds = await cpuTimeOf('compaction', () => idle(node))
      report.push(['compaction of the deleted rows', '', `${seconds.toFixed(1)} s`])
    }
    const total = await cpuTimeOf(what, async () => {
      await restore('with_indexes', '--replace')
      await warm(node)
    })
    await compare(what, total, copy, node)
  }
}

async function idle({ pid }: NodeProcess): Promise<void> {
  await until(async () => {
    const before = cpuMicroseconds([pid])
    await sleep(IDLE.windowMs)
    return (cpuMicroseconds([pid]) - before) / 1_000 < IDLE.cpuShareMax * IDLE.windowMs
  })
}

async function measureRestore(): Promise<NodeProcess> {
  const restore = (backup: string, id: string): Promise<unknown> =>
    holdfast('backup', 'restore', '--from', at(backup), '--data-dir', at(id), '--node-id', id)
  const copy = await cpuTimeOf('restore, rows', () => restore('without_indexes', 'rows'))
  const total = await cpuTimeOf('restore', async () => {
    await restore('with_indexes', 'n1')
    await warm(await start('n1'))
  })
  await compare('restore', total, copy, newest())
  return newest()
}

async function measureReplacement({ peer }: NodeProcess): Promise<void> {
  const joinFlag = `--join=${peer.host}:${peer.port}`
  await Promise.all([await start('n2', joinFlag), await start('n3', joinFlag)].map(warm))
  await newest().kill()
  rmSync(at('n3'), { recursive: true })
  let copy = 0
  const total = await cpuTimeOf('replaced node', async () => {
    const node = await start('n3', joinFlag)
    copy = await cpuTimeOf('replaced node, rows', () =>
      until(async () => ((await replicaOn(node))?.applied ?? 0) > 0),
    )
    await warm(node)
  })
  await compare('replaced node', total, copy, newest())
}

const newest = (): NodeProcess => nodes.at(-1) as NodeProcess

const data = values.data ?? at('built')
if (!existsSync(data)) await buildTable(data, size)
const [identity = ''] = readFileSync(join(data, 'identity'), 'utf8').split('\n')
const { nodeId } = JSON.parse(identity) as { readonly nodeId: string }
cpSync(data, at(nodeId), { recursive: true })
await save(await warm(await start(nodeId, '--backup-skip-indexes')), 'without_indexes')
await newest().terminate()
const restartSeconds = await cpuTimeOf('restart', async () => warm(await start(nodeId)))
const source = newest()
const expected = await searchOn(source)
await save(source, 'with_indexes')
report.push(['restart: to full speed', '', `${restartSeconds.toFixed(1)} s; ${expected.quality}`])
await withDatabase(source, (db) => measureUndo(source, db))
await source.kill()
await measureReplacement(await measureRestore())
for (const node of nodes) if (node.isRunning) await node.kill()
printRows(report)
