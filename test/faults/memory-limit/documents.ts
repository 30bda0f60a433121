/**
 * Writes more documents than a node's memory cgroup holds, updates them, restarts, queries them, and corrupts their files. Fails on
 * a wrong value, a refused write or an OOM kill. Prints the RSS beyond the idle node's as a share of the documents.
 *
 *   node test/faults/memory-limit/documents.ts [--limit-mib 1024] [--documents-mib 2048]
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { globSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { connect, HoldfastError } from '../../../src/index.ts'
import { ANY_PORTS } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY, createMemoryCgroup } from '../../support/memory-cgroup.ts'
import { NodeProcess } from '../nemesis/node-process.ts'

const MIB = 2 ** 20
const DOCUMENT_BYTES = 4_096
const BATCH_ROWS = 256
const WRITERS = 4
const TENANTS = 1_000
const OPTIONS = {
  schema: { tenant: 'string', version: 'integer', body: 'string' },
  indexes: ['tenant'],
} as const

const { values } = parseArgs({
  options: {
    'limit-mib': { type: 'string', default: '1024' },
    'documents-mib': { type: 'string', default: '2048' },
  },
})
assert(CAN_LIMIT_MEMORY, 'this test needs root and the cgroup memory controller')
const documentsBytes = Number(values['documents-mib']) * MIB
const ids = [...Array(documentsBytes / DOCUMENT_BYTES).keys()]
/** 1: the document was replaced. 2: an update changed only this field. */
const versions = new Uint8Array(ids.length)
/** Much larger than a block of the engine, so that the documents do not compress. */
const noise = createHash('shake256', { outputLength: 12 * MIB }).digest('base64')

const cgroup = createMemoryCgroup(Number(values['limit-mib']) * MIB)
const directory = mkdtempSync(join(tmpdir(), 'holdfast-documents-'))
const node = new NodeProcess({
  id: 'n1',
  directory,
  flags: ANY_PORTS,
  environment: {},
  launcher: cgroup.launcher,
})
let idleBytes = 0

function rowOf(id: number) {
  const version = versions[id] as number
  const end = ` document ${id}`
  const from = (id * 104_729 + (version % 2)) % (noise.length - DOCUMENT_BYTES)
  return {
    id,
    tenant: `t${id % TENANTS}`,
    version,
    body: noise.slice(from, from + DOCUMENT_BYTES - end.length) + end,
  }
}

function memoryBytes(name: 'VmRSS' | 'VmHWM'): number {
  return (
    1_024 *
    Number(new RegExp(`${name}:\\s*(\\d+)`).exec(readFileSync(`/proc/${node.pid}/status`, 'utf8'))?.[1])
  )
}

function report(step: string): void {
  const [now, peak] = [memoryBytes('VmRSS'), memoryBytes('VmHWM')]
  const share = ((now - idleBytes) / documentsBytes).toFixed(2)
  console.log(
    `${Math.round(performance.now() / 1_000)} s, ${step}: RSS ${Math.round(now / MIB)} MiB, peak ${Math.round(peak / MIB)}; beyond idle ${share}× the documents`,
  )
}

async function start() {
  await node.start()
  const db = await connect(`holdfast://${node.redis.host}:${node.redis.port}`, { deadlineMs: 540_000 })
  return { db, rows: await db.tables.create('documents', OPTIONS) }
}

async function writeAll(keys: readonly number[], version: number): Promise<void> {
  const write = async (batch: readonly number[]): Promise<void> => {
    for (const id of batch) versions[id] = version
    try {
      if (version === 2) assert.equal(await client.rows.update(batch, { version }), batch.length)
      else await client.rows.upsert(batch.map(rowOf))
    } catch (error) {
      if (!(error instanceof HoldfastError) || error.code !== 'overloaded') throw error
      console.log('an engine flush outlasted the request timeout; retrying')
      await write(batch)
    }
  }
  let next = 0
  const writer = async (): Promise<void> => {
    while (next < keys.length) {
      next += BATCH_ROWS
      await write(keys.slice(next - BATCH_ROWS, next))
    }
  }
  await Promise.all(Array.from({ length: WRITERS }, writer))
}

async function checkQueries(): Promise<void> {
  const { rows } = client
  const sample = ids.filter((id) => id % 997 === 0)
  assert.deepEqual(await rows.get(sample), sample.map(rowOf))
  assert.equal(await rows.count(), ids.length)
  assert.deepEqual(
    await rows.query({ filter: 'tenant == "t7"' }),
    ids.filter((id) => id % TENANTS === 7).map(rowOf),
  )
  assert.deepEqual(await rows.query({ filter: 'body like "% document 77"' }), [rowOf(77)])
}

let client!: Awaited<ReturnType<typeof start>>
try {
  client = await start()
  await client.rows.count()
  idleBytes = memoryBytes('VmRSS')
  report('idle')
  await writeAll(ids, 0)
  report(`wrote ${ids.length} documents`)
  // Most of the older half, so that a segment is compacted.
  const older = ids.slice(0, ids.length / 2)
  await writeAll(
    older.filter((id) => id % 3 === 1),
    1,
  )
  await writeAll(
    older.filter((id) => id % 3 === 2),
    2,
  )
  await checkQueries()
  report('updated a third and queried')

  await client.db.close()
  await node.kill()
  client = await start()
  await checkQueries()
  report('reopened and queried')

  const files = globSync(join(directory, 'indexes', '*.vectors'))
  assert(files.length > 0)
  for (const file of files) {
    // Zero all but the start. A compaction may remove a file at any time.
    const size = statSync(file, { throwIfNoEntry: false })?.size
    for (const length of size === undefined ? [] : [MIB / 8, size]) truncateSync(file, length)
  }
  let count = 0
  for await (const row of client.rows.scan()) assert.deepEqual(row, rowOf(count++))
  assert.equal(count, ids.length)
  assert.match(node.log, /file is corrupt/)
  report('corrupted the files and read every document')
  await client.rows.update([0], { body: noise })
  assert((await client.rows.get([0]))[0]?.body === noise, 'the largest document differs')
  report('wrote and read a document of 16 MiB')
  assert.equal(cgroup.oomKills(), 0)
  console.log('passed with no OOM kill')
} catch (error) {
  console.error(`${node.log.slice(-4_000)}\nOOM kills: ${cgroup.oomKills()}`)
  throw error
} finally {
  await client?.db.close()
  if (node.isRunning) await node.kill()
  cgroup.remove()
  rmSync(directory, { recursive: true, force: true })
}
