/**
 * The rate of a full backup and of a restore on S3 with a delay for every request, relative to their rate on a local directory.
 * The data is keys with random values, and a table with a vector index. The S3 server is an in-memory stand-in, and the run
 * without a delay shows the cost of the S3 client alone.
 *
 *   node bench/backups/round-trips.ts [--megabytes 600] [--rows 50000] [--delay-ms 100]
 */
import { randomInt } from 'node:crypto'
import { globSync, mkdirSync, rmSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { Database } from '../../src/index.ts'
import { parseIndexFile } from '../../src/server/views/vector-indexes/index-file-name.ts'
import { numberOption } from '../../tools/number-option.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { printRows, type Row } from '../stores/own-node.ts'
import { BackupNode, DATA_DIRECTORY, SCRATCH, writeRandomKeys } from './backup-node.ts'
import { MemoryS3 } from './memory-s3.ts'

/** Long vectors and a sparse graph give the most bytes of index per second of its build. */
const TABLE = { dimension: 2_048, vectorIndex: { M: 4, efConstruction: 8 } } as const
const BATCH_ROWS = 2_000
const IDLE = { windowMs: 1_000, cpuShareMax: 0.1 }

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '600' },
    rows: { type: 'string', default: '50000' },
    'delay-ms': { type: 'string', default: '100' },
  },
})
const rowCount = numberOption('--rows', values.rows)
const delayMs = numberOption('--delay-ms', values['delay-ms'])
const s3 = new MemoryS3()
const server = { endpoint: await s3.listen(), account: 'bench', secret: 'bench' }
const report: Row[] = []

const megabytesOf = (pattern: string): string =>
  (globSync(pattern).reduce((sum, path) => sum + statSync(path).size, 0) / 1e6).toFixed(0)

async function load(db: Database): Promise<void> {
  await writeRandomKeys(db, 1e6 * numberOption('--megabytes', values.megabytes))
  const table = await db.tables.create('vectors', TABLE)
  const noise = Float32Array.from({ length: 2 ** 22 }, () => Math.random() - 0.5)
  const vectorAt = (start: number): Float32Array => noise.slice(start, start + TABLE.dimension)
  for (let first = 0; first < rowCount; first += BATCH_ROWS)
    await table.insert(
      Array.from({ length: Math.min(BATCH_ROWS, rowCount - first) }, (_, at) => ({
        id: first + at,
        vector: vectorAt(randomInt(noise.length - TABLE.dimension)),
      })),
    )
  const indexedRows = (): number =>
    Math.max(
      0,
      ...globSync(join(DATA_DIRECTORY, 'indexes/*.index')).map(
        (path) => parseIndexFile(basename(path))?.count ?? 0,
      ),
    )
  while (indexedRows() < 0.9 * rowCount) await sleep(IDLE.windowMs)
}

/** Waits for compactions and index builds to end. */
async function idle({ pid }: BackupNode): Promise<void> {
  for (let share = 1; share > IDLE.cpuShareMax;) {
    const before = cpuMicroseconds([pid])
    await sleep(IDLE.windowMs)
    share = (cpuMicroseconds([pid]) - before) / 1_000 / IDLE.windowMs
  }
}

async function measure(node: BackupNode): Promise<void> {
  const directory = join(SCRATCH, 'backups')
  mkdirSync(directory)
  await idle(node)
  const local = { backup: await node.backUp(directory), restore: await node.restore(directory) }
  const indexMegabytes = megabytesOf(join(DATA_DIRECTORY, 'indexes/*.index'))
  report.push(
    [
      'stored',
      '',
      `${megabytesOf(join(directory, 'runs/*/*'))} MB, with index files of ${indexMegabytes} MB`,
    ],
    ['backup, directory', '', `${local.backup.toFixed(1)} s`],
    ['restore, directory', '', `${local.restore.toFixed(1)} s`],
  )
  rmSync(directory, { recursive: true })
  const url = `s3://bench?endpoint=${server.endpoint}`
  for (const delay of [0, delayMs]) {
    console.error(`S3 with ${delay} ms`)
    s3.delayMs = delay
    for (const step of ['backup', 'restore'] as const) {
      const before = s3.requests
      const seconds = await (step === 'backup' ? node.backUp(url) : node.restore(url))
      const measured = `${(local[step] / seconds).toFixed(2)}× (${seconds.toFixed(1)} s, ${s3.requests - before} requests)`
      report.push([`${step}, S3 with ${delay} ms`, delay === 0 ? '' : '≥ 0.8× the local rate', measured])
    }
    s3.clear()
  }
}

const node = new BackupNode(server)
await node.start()
console.error('loading')
await node.withDatabase(load)
await measure(node)
await node.stop()
s3.close()
printRows(report)
