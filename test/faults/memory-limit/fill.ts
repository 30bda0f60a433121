/**
 * Fills a node in a memory cgroup until it refuses rows, builds the indexes, restarts, searches, deletes most rows and fills it
 * again. `--shrink` then restarts under a limit that the rows exceed, and recovers by deleting them. Fails on an OOM kill.
 *
 *   node test/faults/memory-limit/fill.ts [--limit-mib 512] [--dimension 1536] [--words 8] [--shrink]
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connect, HoldfastError } from '../../../src/index.ts'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { ANY_PORTS, readEndpointsJson } from '../../integration/holdfast-process.ts'
import { MAIN } from '../../support/cli-main.ts'
import { CAN_LIMIT_MEMORY, createMemoryCgroup } from '../../support/memory-cgroup.ts'
import { NodeProcess } from '../nemesis/node-process.ts'

const MIB = 2 ** 20
const HANG_TIMEOUT_MS = 3_600_000
const WRITERS = 4
/** Vectors vary in this many directions, as embeddings do in far fewer than their dimension. */
const DIRECTIONS = 8

const { values } = parseArgs({
  options: {
    'limit-mib': { type: 'string', default: '512' },
    dimension: { type: 'string', default: '1536' },
    words: { type: 'string', default: '8' },
    shrink: { type: 'boolean', default: false },
  },
})
const [limitMib, dimension, words] = [
  Number(values['limit-mib']),
  Number(values.dimension),
  Number(values.words),
]
assert(
  limitMib >= 512 && dimension >= DIRECTIONS && words > 0,
  'the minimums are 512 MiB, 8 dimensions and one word',
)
assert(CAN_LIMIT_MEMORY, 'this test needs root and the cgroup memory controller')
const batchRows = Math.ceil(MIB / (4 * dimension + 8 * words + 256))
const OPTIONS = {
  dimension,
  metric: 'L2',
  analyzer: 'standard',
  schema: { rank: 'integer' },
  indexes: ['rank'],
  // A quicker build of a graph of the same size.
  vectorIndex: { efConstruction: 32 },
} as const

const cgroup = createMemoryCgroup(limitMib * MIB)
const root = mkdtempSync(join(tmpdir(), 'holdfast-memory-'))
const directory = join(root, 'data')
const node = new NodeProcess({
  id: 'n1',
  directory,
  flags: ANY_PORTS,
  environment: {},
  launcher: cgroup.launcher,
})
let live: number[] = []
let nextId = 0
let peakBytes = 0
const sampler = setInterval(() => {
  peakBytes = Math.max(peakBytes, cgroup.anonymousBytes())
}, 50)

function noise(id: number, at: number): number {
  return Math.abs(Math.sin(id * 12.9898 + at * 78.233) * 43_758.5453) % 1
}

function rowOf(id: number) {
  const weights = Array.from({ length: DIRECTIONS }, (_, at) => noise(id, at))
  const vector = new Float32Array(dimension)
  for (let at = 0; at < dimension; at++)
    vector[at] = (weights[at % DIRECTIONS] as number) * (1 + at / dimension)
  const text = Array.from({ length: words }, (_, at) => `w${Math.floor(50_000 ** noise(id, at))}`)
  return { id, vector, rank: -id - 1, text: `row${id} ${text.join(' ')}` }
}

async function start() {
  await node.start()
  const db = await connect(`holdfast://${node.redis.host}:${node.redis.port}`, { deadlineMs: 120_000 })
  return { db, rows: db.tables.get('rows', OPTIONS) }
}

async function restart(mib: number): Promise<void> {
  await client.db.close()
  await node.kill()
  cgroup.setLimit(mib * MIB)
  client = await start()
}

async function storage(): Promise<NodeStatus['storage']> {
  const response = await fetch(`http://${node.http.host}:${node.http.port}/status`)
  return ((await response.json()) as NodeStatus).storage
}

async function report(step: string): Promise<void> {
  const used = (await storage()).collectionMemory?.usedBytes ?? 0
  const [usedMib, nowMib, peakMib] = [used, cgroup.anonymousBytes(), peakBytes].map((bytes) =>
    Math.round(bytes / MIB),
  )
  console.log(
    `${Math.round(performance.now() / 1_000)} s, ${step}: ${live.length} rows in ${usedMib} MiB; anonymous memory ${nowMib} MiB, peak ${peakMib}`,
  )
  peakBytes = 0
}

async function until(what: string, isDone: () => Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + HANG_TIMEOUT_MS; !(await isDone()); await sleep(500))
    assert(node.isRunning && performance.now() < endMs, `gave up waiting until ${what}`)
}

async function insertBatch(): Promise<void> {
  const ids = Array.from({ length: batchRows }, () => nextId++)
  try {
    await client.rows.insert(ids.map(rowOf))
  } catch (error) {
    // On a busy host an engine flush can outlast the request timeout. Nothing was written.
    if (!(error instanceof HoldfastError) || error.code !== 'overloaded') throw error
    console.log('the node is overloaded; retrying')
    return insertBatch()
  }
  live.push(...ids)
}

async function insertUntilRefused(): Promise<void> {
  const write = async (): Promise<never> => {
    for (;;) await insertBatch()
  }
  const errors = await Promise.all(
    Array.from({ length: WRITERS }, () => write().catch((error: unknown) => error)),
  )
  for (const error of errors) {
    if (!(error instanceof HoldfastError) || error.code !== 'memoryExhausted') throw error
    assert.match(`${error.message} ${error.hint}`, new RegExp(`cgroup \\(${limitMib} MiB\\)`))
  }
  await report(`refused (${(errors[0] as Error).message})`)
}

async function indexState(): Promise<{ readonly pendingRows: number; readonly indexedRows: number }> {
  const { milvus } = await readEndpointsJson(directory)
  const body = JSON.stringify({ collectionName: 'rows', indexName: 'vector' })
  const url = `http://${milvus?.host}:${milvus?.port}/v2/vectordb/indexes/describe`
  const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
  const reply = (await response.json()) as { data?: Awaited<ReturnType<typeof indexState>>[] }
  return reply.data?.[0] ?? assert.fail(JSON.stringify(reply))
}

/** Inserts until a refusal that outlasts the index builds. */
async function fill(): Promise<void> {
  do {
    await insertUntilRefused()
    await until('the index is built', async () => (await indexState()).pendingRows === 0)
  } while ((await storage()).state === 'healthy')
  await report('indexed')
}

async function checkReads(): Promise<void> {
  const { rows } = client
  const isLoading = (error: HoldfastError): false => {
    if (error.code !== 'groupUnavailable') throw error
    return false
  }
  await until('the rows are loaded', () => rows.count().then(() => true, isLoading))
  assert.equal(await rows.count(), live.length)
  for (const id of live.filter((_, at) => at % Math.ceil(live.length / 10) === 0)) {
    const { vector, rank } = rowOf(id)
    assert.equal((await rows.search(vector, { limit: 10 }))[0]?.id, id)
    assert.equal((await rows.search(`row${id}`, { limit: 1 }))[0]?.id, id)
    assert.equal(await rows.count({ filter: `rank == ${rank}` }), 1)
  }
}

/** Writes enough to fill the value cache. */
async function checkKeys(): Promise<void> {
  const value = 'v'.repeat(MIB / 64)
  for (let round = 0; round < limitMib / 8; round++)
    await Promise.all(Array.from({ length: 64 }, (_, at) => client.db.keys.set(`${round}:${at}`, value)))
  assert.equal(await client.db.keys.get('0:0'), value)
}

function checkDoctor(cause: RegExp): void {
  const { stdout, stderr } = spawnSync(process.execPath, [MAIN, 'doctor', '--data-dir', directory], {
    encoding: 'utf8',
  })
  assert.match((stdout + stderr).replaceAll(/\s+/g, ' '), cause)
}

async function deleteMostRows(): Promise<void> {
  const deleted = live.filter((_, at) => at % 20 !== 0)
  live = live.filter((_, at) => at % 20 === 0)
  for (let at = 0; at < deleted.length; at += 5_000) await client.rows.delete(deleted.slice(at, at + 5_000))
  await until('the shortage has ended', async () => (await storage()).state === 'healthy')
  await checkReads()
  await report('deleted 95%')
}

let client!: Awaited<ReturnType<typeof start>>
try {
  client = await start()
  await client.db.tables.create('rows', OPTIONS)
  await fill()
  const capacity = live.length
  checkDoctor(/no memory for more rows.*cgroup/)
  await checkKeys()
  await checkReads()
  await report('wrote keys and searched')
  assert.doesNotMatch(node.log, /rejecting writes that add data|does not fit into memory/)

  await restart(limitMib)
  await checkReads()
  assert.equal((await indexState()).pendingRows, 0, 'the restart lost the index')
  await report('restarted and searched')

  await deleteMostRows()
  await insertUntilRefused()
  // A compaction or an index build can cause an early, temporary refusal.
  if (live.length <= 0.75 * capacity) await fill()
  assert(live.length > 0.75 * capacity, `only ${live.length} of ${capacity} rows fit again`)
  await checkReads()

  if (values.shrink) {
    await restart(limitMib / 2)
    await until('the load fails', async () => (await storage()).reason?.includes('is not loaded') === true)
    checkDoctor(/table rows is not loaded.*Delete rows by key/)
    await client.db.keys.set('key', 'value')
    await deleteMostRows()
    await insertBatch()
  }
  assert.equal(cgroup.oomKills(), 0)
  console.log('passed with no OOM kill')
} catch (error) {
  console.error(`${node.log.slice(-4_000)}\nOOM kills: ${cgroup.oomKills()}`)
  throw error
} finally {
  clearInterval(sampler)
  if (node.isRunning) await node.kill()
  cgroup.remove()
  rmSync(root, { recursive: true, force: true })
  await client?.db.close()
}
