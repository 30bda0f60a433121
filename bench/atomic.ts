/**
 * The latency of an atomic commit against its row write alone, through `open()` and through `connect()` to three nodes. A commit adds a
 * check, a SET and an LPUSH to the rows. One client alternates between the two, and ratios are taken within a round.
 *
 *   node bench/atomic.ts [--rounds 7] [--calls 200] [--results DIRECTORY]
 */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { connect, type Database, open } from '../src/index.ts'
import { startCluster } from '../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../tools/number-option.ts'
import { type AtomicRound, type AtomicRun, renderAtomic } from './reports/atomic-report.ts'
import { summarize } from './reports/rounds.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from './results.ts'

const CALLS = 200
const DIMENSION = 384
const ROW_COUNTS = [1, 10]
const TEXT = 'text '.repeat(200)
const VECTOR = Float32Array.from({ length: DIMENSION }, (_, at) => Math.sin(at))

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '7' },
    calls: { type: 'string', default: String(CALLS) },
    results: { type: 'string' },
  },
})
const rounds = numberOption('--rounds', values.rounds)
const calls = numberOption('--calls', values.calls)
const loads: Record<string, readonly AtomicRound[]> = {}

async function timeMs(call: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now()
  await call()
  return performance.now() - startMs
}

async function measure(db: Database, rowCount: number): Promise<readonly AtomicRound[]> {
  const name = `chunks_${rowCount}`
  const chunks = await db.collections.create(name, { dimension: DIMENSION, schema: { body: 'string' } })
  const rows = Array.from({ length: rowCount }, (_, id) => ({ id, vector: VECTOR, body: TEXT }))
  const key = `${name}:document`
  const medians: AtomicRound[] = []
  // The first round warms up.
  for (let round = 0; round <= rounds; round++) {
    const [alone, atomic]: [number[], number[]] = [[], []]
    for (let call = 0; call < calls; call++) {
      const revision = await db.keys.revision(key)
      const commit = async (): Promise<void> => {
        const operation = db.atomic().check(key, revision).upsertRows(chunks, rows)
        assert((await operation.set(key, TEXT).command('LPUSH', `${name}:jobs`, call).commit()).ok)
      }
      if (call % 2 === 0) alone.push(await timeMs(() => chunks.upsert(rows)))
      atomic.push(await timeMs(commit))
      if (call % 2 === 1) alone.push(await timeMs(() => chunks.upsert(rows)))
    }
    if (round > 0) medians.push({ aloneMs: summarize(alone).median, atomicMs: summarize(atomic).median })
  }
  await db.collections.drop(name)
  return medians
}

async function measureAll(db: Database, subject: string): Promise<void> {
  try {
    for (const rowCount of ROW_COUNTS) {
      const load = `${subject}, ${rowCount} ${rowCount === 1 ? 'row' : 'rows'}`
      console.error(`measuring ${load}`)
      loads[load] = await measure(db, rowCount)
    }
  } finally {
    await db.close()
  }
}

const record = startRun(['atomic'])
const dataDir = await mkdtemp(join(tmpdir(), 'holdfast-atomic-'))
try {
  await measureAll(await open({ dataDir }), '`open()`')
} finally {
  await rm(dataDir, { recursive: true, force: true })
}
const cluster = await startCluster({ nodes: 3 })
try {
  const hosts = cluster.endpoints.map(({ host, port }) => `${host}:${port}`)
  await measureAll(await connect(`holdfast://${hosts.join()}`), '`connect()` to three nodes')
} finally {
  await cluster.destroy()
}
const run: AtomicRun = { ...record, calls, loads }
console.log(renderAtomic(run))
console.error(
  `saved in ${saveRun(values.results ?? (calls < CALLS ? SMOKE_RESULTS : RESULTS), 'atomic', run)}`,
)
