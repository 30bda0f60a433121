/**
 * A soak in compressed time. Clients make small writes between reads of every kind, while the archive and backups run at short
 * intervals. The data has a fixed size, so the memory must level off: after a garbage collection, no thread or process may stay much
 * above its peak of the first half throughout the last third. That allows for the Raft log, which grows until it is compacted.
 *
 *   node test/faults/memory-limit/soak.ts [--nodes 1] [--writes 200000] [--clients 16] [--lookup-every 5] [--program MAIN_JS]
 *
 * One round in `--lookup-every` looks up 150 members of a set, which is slow. The others read a string instead.
 * `--program` runs the nodes from another checkout of this release.
 */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { MemoryReading } from '../../../bench/probes/memory-probe.ts'
import { connect, type Database } from '../../../src/index.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { ANY_PORTS } from '../../integration/holdfast-process.ts'
import { NodeProcess } from '../nemesis/node-process.ts'

const MIB = 2 ** 20
const SAMPLES = 12
const ROWS = 200
const DIMENSION = 64
const PAGE_BYTES = 20_000
const HANG_TIMEOUT_MS = 300_000
/** Allows for compiled code, for the allocator, and for a run that ends before the log's first compaction. */
const GROWTH_MIB_MAX = { heap: 8, buffers: 2, RSS: 48 } as const
const URLS = Array.from({ length: 150 }, (_, at) => `https://example.com/${'articles/'.repeat(20)}${at}`)
const SCRIPT = "return {redis.call('GET', KEYS[1]), ARGV[1]}"
const PROBE = new URL('../../../bench/probes/memory-probe.ts', import.meta.url).href

/** MiB, by a name such as `n1 main heap`. */
type Sample = Map<string, number>

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '1' },
    writes: { type: 'string', default: '200000' },
    clients: { type: 'string', default: '16' },
    'lookup-every': { type: 'string', default: '5' },
    program: { type: 'string' },
  },
})
const root = mkdtempSync(join(tmpdir(), 'holdfast-soak-'))
const store = join(root, 'store')
const backupFlags = ['--backup-to', store, '--backup-interval', '5s', '--backup-keep', '30s']
const probeFileOf = (id: string): string => join(root, `${id}.memory`)
const nodes = Array.from({ length: Number(values.nodes) }, (_, at) => {
  const id = `n${at + 1}`
  return new NodeProcess({
    id,
    directory: join(root, id),
    flags: [...ANY_PORTS, ...backupFlags, '--archive-interval', '200ms'],
    environment: { NODE_OPTIONS: `--import ${PROBE}`, MEMORY_PROBE_FILE: probeFileOf(id) },
    ...(values.program !== undefined && { program: values.program }),
  })
})
const first = nodes[0] ?? assert.fail('--nodes must be at least 1')

const vectorOf = (id: number) => new Float32Array(DIMENSION).map((_, at) => Math.sin(id * (at + 1)))
const rowOf = (id: number, round: number) => ({
  id,
  round,
  vector: vectorOf(id),
  text: `row${id} of the soak`,
})

async function until(what: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + HANG_TIMEOUT_MS; !(await isDone()); await sleep(100))
    assert(performance.now() < endMs, `gave up waiting until ${what}`)
}

async function startNodes(): Promise<void> {
  mkdirSync(store)
  await first.start()
  for (const node of nodes.slice(1)) await node.start(['--join', `${first.peer.host}:${first.peer.port}`])
  await until('all nodes are voters', async () => {
    const response = await fetch(`http://${first.http.host}:${first.http.port}/status`)
    return ((await response.json()) as NodeStatus).groups.every(
      ({ replicas }) => replicas.filter(({ role }) => role !== 'learner').length === nodes.length,
    )
  })
}

/** Returns the ID of a job that stays in its queue. */
async function createData(db: Database): Promise<string> {
  const options = { dimension: DIMENSION, analyzer: 'standard', schema: { round: 'integer' } } as const
  const table = await db.tables.create('rows', { ...options, indexes: ['round'] })
  await table.insert(Array.from({ length: ROWS }, (_, id) => rowOf(id, 0)))
  await db.keys.command('SADD', 'seen', ...URLS)
  await db.keys.set('page', 'p'.repeat(PAGE_BYTES))
  return db.queues.get('jobs').add({ page: 1 })
}

async function readEveryKind(db: Database, round: number, jobId: string): Promise<void> {
  const [table, id] = [db.tables.get('rows'), round % ROWS]
  const isLookup = round % Number(values['lookup-every']) === 0
  const [keys, script, rows, hits, job] = await Promise.all([
    isLookup ? db.keys.command('SMISMEMBER', 'seen', ...URLS) : db.keys.get('page'),
    db.keys.command('EVAL_RO', SCRIPT, 1, 'counter', URLS[0] as string),
    table.get([id]),
    table.search(round % 2 === 0 ? vectorOf(id) : `row${id}`, { limit: 3 }),
    db.queues.get('jobs').get(jobId),
  ])
  assert.deepEqual(
    [(keys as []).length, (script as []).length, rows[0]?.id, hits.length > 0, job?.id],
    [isLookup ? URLS.length : PAGE_BYTES, 2, id, true, jobId],
  )
}

function write(db: Database, round: number): Promise<unknown> {
  switch (round % 8) {
    case 0:
      return db.tables.get('rows').upsert([rowOf((round / 8) % ROWS, round)])
    case 1:
      return db.queues.get('digests').add({ round }, { dedupeKey: 'digest' })
    case 2:
      return db.keys.command('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'scripted')
    case 3:
      return db.keys.set(`session:of:a:user:${round % 1_000}`, String(round))
    default:
      return db.keys.command('INCR', 'counter')
  }
}

async function measure(): Promise<Sample> {
  const sample: Sample = new Map()
  for (const { id } of nodes) {
    const file = probeFileOf(id)
    writeFileSync(`${file}.ask`, '')
    await until(`${id} has measured its memory`, () => !existsSync(`${file}.ask`))
    const reading = JSON.parse(readFileSync(file, 'utf8')) as MemoryReading
    sample.set(`${id} RSS`, reading.residentBytes / MIB)
    for (const [name, thread] of Object.entries({ main: reading, ...reading.workers })) {
      sample.set(`${id} ${name} heap`, thread.heapBytes / MIB)
      sample.set(`${id} ${name} buffers`, thread.externalBytes / MIB)
    }
  }
  return sample
}

/** Prints each series, and returns the names of those that grow. */
function findGrowing(samples: readonly Sample[]): string[] {
  return [...(samples.at(-1) as Sample).keys()].filter((name) => {
    const series = samples.map((sample) => sample.get(name) ?? 0)
    const growthMib = Math.min(...series.slice((2 * SAMPLES) / 3)) - Math.max(...series.slice(0, SAMPLES / 2))
    console.log(`${name}: ${series.map((mib) => mib.toFixed(1)).join(' ')} MiB`)
    return growthMib > GROWTH_MIB_MAX[name.split(' ').at(-1) as keyof typeof GROWTH_MIB_MAX]
  })
}

const clients: Database[] = []
try {
  await startNodes()
  while (clients.length < Number(values.clients)) {
    const { host, port } = (nodes[clients.length % nodes.length] as NodeProcess).redis
    clients.push(await connect(`holdfast://${host}:${port}`, { deadlineMs: HANG_TIMEOUT_MS }))
  }
  const jobId = await createData(clients[0] as Database)
  const samples: Sample[] = []
  for (let next = 0; samples.length < SAMPLES;) {
    const end = (Number(values.writes) * (samples.length + 1)) / SAMPLES
    const run = async (db: Database): Promise<void> => {
      while (next < end) {
        const round = next++
        await readEveryKind(db, round, jobId)
        await write(db, round)
      }
    }
    await Promise.all(clients.map(run))
    const sample = await measure()
    samples.push(sample)
    const sizes = [...sample]
      .filter(([name]) => /RSS|main/.test(name))
      .map(([name, mib]) => `${name} ${Math.round(mib)}`)
    console.log(`${Math.round(performance.now() / 1_000)} s, ${next} writes: ${sizes.join(', ')} MiB`)
  }
  const growing = findGrowing(samples)
  for (const folder of ['log', 'backups'])
    assert(readdirSync(join(store, folder)).length > 0, `the nodes have stored nothing in ${folder}`)
  assert.deepEqual(growing, [], 'memory keeps growing')
  console.log('passed')
} finally {
  for (const db of clients) await db.close()
  for (const node of nodes) if (node.isRunning) await node.kill()
  rmSync(root, { recursive: true, force: true })
}
