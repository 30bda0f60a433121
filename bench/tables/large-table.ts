/** A node with one large table whose rows follow from their numbers. A script can continue with the directory of an earlier run. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { globSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { DEADLINE_MS_MAX } from '../../src/client/policy.ts'
import { connect, type Database } from '../../src/index.ts'
import { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { cpuMicroseconds, minorFaults, peakMib } from '../probes/process-usage.ts'

export const KINDS = ['uuids', 'integers', 'vectors'] as const
export type Kind = (typeof KINDS)[number]
export type Restart = Record<'seconds' | 'servingSeconds' | 'cpuSeconds' | 'pageFaults' | 'peakMib', number>

const DIMENSION = 384
const PROGRESS_ROWS = 1_000_000
const FLAGS = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)
/** Each vector is a window of these. */
const NOISE = Float32Array.from({ length: 2 ** 20 + DIMENSION }, (_, at) => scramble(at) / 2 ** 31)
const uuidBytes = Buffer.alloc(16)

/** A permutation of the 32-bit integers. */
function scramble(number: number): number {
  const mixed = Math.imul(number ^ (number >>> 16), 0x85ebca6b)
  return Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35) ^ 0x5bd1e995
}

function uuidOf(number: number): string {
  for (let word = 0; word < 4; word++) uuidBytes.writeInt32LE(scramble(4 * number + word), 4 * word)
  const hex = uuidBytes.toString('hex')
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`
}

export function rowOf(
  kind: Kind,
  number: number,
): { id: string | number; number?: number; vector?: Float32Array } {
  if (kind !== 'vectors') return { id: kind === 'uuids' ? uuidOf(number) : number, number }
  const start = scramble(number) >>> 12
  return { id: number, vector: NOISE.slice(start, start + DIMENSION) }
}

export function nodeOn(
  directory: string,
  options: { readonly environment?: Record<string, string> } = {},
): NodeProcess {
  return new NodeProcess({ id: 'n1', directory, flags: FLAGS, environment: {}, ...options })
}

export async function withDatabase<Result>(
  node: NodeProcess,
  use: (db: Database) => Promise<Result>,
): Promise<Result> {
  const db = await connect(`holdfast://127.0.0.1:${node.redis.port}`, { deadlineMs: DEADLINE_MS_MAX })
  try {
    return await use(db)
  } finally {
    await db.close()
  }
}

/** Creates the table, named after its kind, and inserts the rows below `count` that it lacks. */
export function fillTable(node: NodeProcess, kind: Kind, count: number): Promise<void> {
  return withDatabase(node, async (db) => {
    if (kind === 'vectors') await createFlat(node)
    else
      await db.tables.create(kind, {
        id: kind === 'uuids' ? 'string' : 'integer',
        schema: { number: 'integer' },
      })
    const table = db.tables.get(kind)
    const batchRows = kind === 'vectors' ? 1_000 : 10_000
    for (let from = await table.count(); from < count; from += batchRows) {
      if (from % PROGRESS_ROWS === 0) console.error(`${kind}: ${from} of ${count} rows`)
      await table.upsert(
        Array.from({ length: Math.min(batchRows, count - from) }, (_, at) => rowOf(kind, from + at)),
      )
    }
    assert.equal(await table.count(), count)
  })
}

/** The library has no option for a FLAT index, which spares the half hour that a graph of a million vectors takes. */
async function createFlat({ directory }: NodeProcess): Promise<void> {
  const { MilvusClient } = await import('@zilliz/milvus2-sdk-node')
  const { milvus } = JSON.parse(readFileSync(join(directory, 'endpoints.json'), 'utf8')) as {
    milvus: { port: number }
  }
  const client = new MilvusClient({ address: `127.0.0.1:${milvus.port}` })
  const collection = { collection_name: 'vectors' }
  if (!(await client.hasCollection(collection)).value) {
    const index = { index_type: 'FLAT', metric_type: 'COSINE' }
    await client.createCollection({ ...collection, dimension: DIMENSION, index_params: index })
  }
  assert.match(JSON.stringify(await client.describeIndex(collection)), /"FLAT"/)
  await client.closeConnection()
}

/** Starts the node, and measures its process up to the first read of a row. */
export async function startAndRead(node: NodeProcess, kind: Kind, number: number): Promise<Restart> {
  const beganMs = performance.now()
  await node.start()
  return withDatabase(node, async (db) => {
    const { id } = rowOf(kind, number)
    assert.equal((await db.tables.get(kind).get([id]))[0]?.id, id)
    return {
      seconds: (performance.now() - beganMs) / 1_000,
      servingSeconds: node.lastStartMs / 1_000,
      cpuSeconds: cpuMicroseconds([node.pid]) / 1e6,
      pageFaults: minorFaults(node.pid),
      peakMib: peakMib(node.pid),
    }
  })
}

export function describeRestart(one: Restart): string {
  const times = `${one.seconds.toFixed(1)} s (serving keys after ${one.servingSeconds.toFixed(1)} s), CPU time ${one.cpuSeconds.toFixed(1)} s`
  return `${times}, ${one.pageFaults} page faults, peak RSS ${one.peakMib.toFixed(0)} MiB`
}

export function diskMib(directory: string): number {
  const blocks = globSync(join(directory, '**')).reduce((sum, path) => sum + statSync(path).blocks, 0)
  return Math.round(blocks / 2_048)
}
