/**
 * The application of manual.test.ts, which runs in a pod. It writes through each client with the settings that the manual
 * prints, and appends every acknowledged write to a journal that outlives the process.
 *
 * `application.ts write SERVICE` prints a report each second, until its input ends. `application.ts verify SERVICE` fails
 * if the release lacks a write of the journal.
 */
import assert from 'node:assert/strict'
import type { EventEmitter } from 'node:events'
import { appendFileSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { MilvusClient } from '@zilliz/milvus2-sdk-node'
import { Redis } from 'ioredis'
import { connectOf } from '../../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { runRecipe } from '../../support/failover-recipes.ts'

export type Report = Record<string, { calls: number; longestPauseMs: number; errors: string[] }>
/** Makes one call. Resolves with the key or row that it has written, if any. */
type Call = (id: string) => Promise<{ key: string } | { row: string } | null>
type Ioredis = { options: object; redis: Redis }
type BullMq = { queue: EventEmitter & { add(...words: unknown[]): Promise<unknown> }; worker: EventEmitter }

const JOURNAL = '/tmp/journal'
const PAUSE_MS = 200
/** `release` is that of the nodes when the program starts, if it is an earlier one. */
const [, , action, host, release] = process.argv
const password = process.env['PASSWORD']
const port = 6379
const nodes = [0, 1, 2].map((ordinal) => ({ host: `${host}-data-${ordinal}.${host}-peers`, port }))
const connect = await connectOf(release ?? PROJECT_ROOT)
const db = await connect(`holdfast://:${password}@${nodes.map((node) => `${node.host}:${port}`).join()}`)

async function createCalls(): Promise<Record<string, Call>> {
  const rows = await db.tables.create('rows', { id: 'string', dimension: 2 })
  const libraries = createRequire(new URL('../../compatibility/redis-libraries/', import.meta.url))
  const scope = { Redis, host, port, nodes, password }
  const { redis, options } = runRecipe<Ioredis>('reconnectOnError', scope)
  const blocking = redis.duplicate()
  const sentinel = runRecipe<Ioredis>('sentinelCommandTimeout', scope).redis
  const { Queue, Worker } = libraries('bullmq')
  const { queue, worker } = runRecipe<BullMq>('new Worker', {
    Queue,
    Worker,
    options,
    name: 'jobs',
    handle: async () => null,
  })
  // These clients reconnect by themselves. The report has the errors that reach a caller.
  for (const [name, client] of Object.entries<EventEmitter>({ redis, blocking, sentinel, queue, worker }))
    client.on('error', (error) => console.error(`${name}: ${String(error)}`))
  const library: Record<string, Call> = {
    'connect(), keys': (key) => db.keys.set(key, '1').then(() => ({ key })),
    'connect(), rows': (row) => rows.insert([{ id: row, vector: [1, 2] }]).then(() => ({ row })),
  }
  return {
    // An earlier library cannot follow the nodes to this release (test/compatibility/upgrade/library-load.ts).
    ...(release === undefined && library),
    'ioredis, Sentinel': (key) => sentinel.set(key, '1').then(() => ({ key })),
    ioredis: (key) => redis.set(key, '1').then(() => ({ key })),
    'ioredis, BLPOP': () => blocking.blpop('empty', 0.5).then(() => null),
    'BullMQ queue': (jobId) => queue.add('job', {}, { jobId }).then(() => ({ key: `bull:jobs:${jobId}` })),
    'BullMQ worker': () => new Promise((resolve) => worker.once('completed', () => resolve(null))),
    'Milvus SDK': milvusCall(`${host}:19530`),
    'Milvus SDK, headless Service': milvusCall(`${host}-peers:19530`),
  }
}

function milvusCall(address: string): Call {
  const { milvus } = runRecipe<{ milvus: MilvusClient }>('new MilvusClient', {
    MilvusClient,
    address,
    password,
  })
  return async (row) => {
    const data = [{ id: row, vector: [1, 2] }]
    const { status } = await milvus.insert({
      collection_name: 'rows',
      data,
      client_request_id: `once:${row}`,
    })
    if (status.error_code !== 'Success') throw new Error(status.reason)
    return { row }
  }
}

async function repeat(call: Call, totals: Report[string]): Promise<never> {
  for (let lastMs: number | undefined; ; await sleep(PAUSE_MS)) {
    try {
      const written = await call(crypto.randomUUID())
      if (written !== null) appendFileSync(JOURNAL, `${JSON.stringify(written)}\n`)
      const nowMs = performance.now()
      totals.calls++
      totals.longestPauseMs = Math.max(totals.longestPauseMs, nowMs - (lastMs ?? nowMs) - PAUSE_MS)
      lastMs = nowMs
    } catch (error) {
      totals.errors.push(String(error))
    }
  }
}

async function write(): Promise<void> {
  process.stdin.resume().on('end', () => process.exit(0))
  const report: Report = {}
  for (const [name, call] of Object.entries(await createCalls())) {
    report[name] = { calls: 0, longestPauseMs: 0, errors: [] }
    void repeat(call, report[name])
  }
  setInterval(() => console.log(JSON.stringify(report)), 1_000)
}

async function verify(): Promise<void> {
  const lines = readFileSync(JOURNAL, 'utf8').trim().split('\n')
  const writes = lines.map((line) => JSON.parse(line) as { key?: string; row?: string })
  for (let start = 0; start < writes.length; start += 1_000) {
    const batch = writes.slice(start, start + 1_000)
    const keys = batch.flatMap(({ key }) => key ?? [])
    const ids = batch.flatMap(({ row }) => row ?? [])
    if (keys.length > 0) assert.equal(await db.keys.command('EXISTS', ...keys), keys.length, 'keys were lost')
    assert.equal((await db.tables.get('rows').get(ids)).length, ids.length, 'rows were lost')
  }
  console.log(`all ${writes.length} acknowledged writes are stored`)
  await db.close()
}

await (action === 'write' ? write() : verify())
