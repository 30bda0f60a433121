/**
 * Writers of keys, scripts and rows that record when each of their numbered steps was sent and acknowledged. A step is
 * idempotent and is repeated until it succeeds, so the number of steps applied at any time lies within a known range.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { open } from '../../../src/index.ts'
import type { RealCluster } from '../../faults/nemesis/real-cluster.ts'
import { connectResp, type TestConnection } from '../../faults/nemesis/resp-connection.ts'
import { milvusAddress, succeeded } from '../../integration/milvus-client.ts'
import { withMilvus } from '../fixtures/clients.ts'

type Database = Awaited<ReturnType<typeof open>>

const COLLECTION = 'rows'
const KEY_WRITERS = ['a', 'b', 'c', 'd']
const KEYS_PER_WRITER = 100
const ROW_IDS = 200
const RETRY_MS = 20
const STEP_TIMEOUT_MS = 60_000
const APPEND_ONCE = `if redis.call('LLEN', KEYS[1]) < tonumber(ARGV[1]) then
  redis.call('RPUSH', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1]) end`

type Writer = {
  readonly name: string
  readonly write: (step: number) => Promise<unknown>
  /** Returns the number of steps in the database, after checking that it holds exactly their result. */
  readonly read: (db: Database) => Promise<number>
}

export class Recorder {
  readonly #writer: Writer
  readonly sentMs: number[] = []
  readonly #acknowledgedMs: number[] = []

  constructor(writer: Writer) {
    this.#writer = writer
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const step = this.sentMs.push(Date.now())
      for (const endMs = Date.now() + STEP_TIMEOUT_MS; ; await sleep(RETRY_MS)) {
        const failure = await this.#writer.write(step).then(
          () => null,
          (error: Error) => error,
        )
        if (failure === null) break
        if (Date.now() > endMs) throw failure
      }
      this.#acknowledgedMs.push(Date.now())
    }
  }

  /** The state must have every step acknowledged before `reachedMs`, and none sent after `atMs`. */
  async check(db: Database, reachedMs: number, atMs: number): Promise<string> {
    const { name, read } = this.#writer
    const steps = await read(db)
    const least = this.#acknowledgedMs.filter((timeMs) => timeMs < reachedMs).length
    const most = this.sentMs.filter((timeMs) => timeMs <= atMs).length
    assert(
      least <= steps && steps <= most,
      `${name}: ${steps} steps were restored, expected ${least} to ${most}`,
    )
    return `${steps} ${name}`
  }
}

/** Steps write `slots` slots in rotation. Returns the last step that wrote each slot, ascending. */
function latestSteps(steps: number, slots: number): readonly number[] {
  return Array.from({ length: Math.min(steps, slots) }, (_, at) => Math.max(0, steps - slots) + at + 1)
}

const ascending = (numbers: readonly number[]): readonly number[] =>
  numbers.toSorted((left, right) => left - right)

type Call = (...words: readonly string[]) => Promise<unknown>

function keyWriter(name: string, call: Call): Writer {
  const valueOf = (step: number): string => String(step).padEnd(1_000, ' ')
  return {
    name: `SETs of ${name}`,
    write: (step) => call('SET', `${name}:${step % KEYS_PER_WRITER}`, valueOf(step)),
    read: async (db) => {
      const values = await Promise.all(
        Array.from({ length: KEYS_PER_WRITER }, (_, at) => db.keys.get(`${name}:${at}`)),
      )
      const steps = Math.max(...values.map(Number))
      const expected = Array<string | null>(KEYS_PER_WRITER).fill(null)
      for (const step of latestSteps(steps, KEYS_PER_WRITER)) expected[step % KEYS_PER_WRITER] = valueOf(step)
      assert.deepEqual(values, expected)
      return steps
    },
  }
}

function scriptWriter(call: Call): Writer {
  return {
    name: 'scripts',
    write: (step) => call('EVAL', APPEND_ONCE, '2', '{s}list', '{s}sum', String(step)),
    read: async (db) => {
      const list = (await db.keys.command('LRANGE', '{s}list', '0', '-1')) as readonly string[]
      assert.deepEqual(list.map(Number), latestSteps(list.length, list.length))
      assert.equal(Number(await db.keys.get('{s}sum')), (list.length * (list.length + 1)) / 2)
      return list.length
    },
  }
}

function rowWriter(addresses: readonly string[]): Writer {
  let node = 0
  return {
    name: 'upserts',
    write: async (step) => {
      const data = [{ id: step % ROW_IDS, vector: [step, 1], step }]
      const response = await fetch(
        `http://${addresses[node++ % addresses.length]}/v2/vectordb/entities/upsert`,
        {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify({ collectionName: COLLECTION, data }),
        },
      )
      const reply = (await response.json()) as { readonly code: number }
      assert.equal(reply.code, 0, JSON.stringify(reply))
    },
    read: async (db) => {
      const ids = Array.from({ length: ROW_IDS }, (_, id) => id)
      const rows = await db.tables.get(COLLECTION).get(ids)
      const found = ascending(rows.map((row) => Number(row['step'])))
      const steps = found.at(-1) ?? 0
      assert.deepEqual(found, latestSteps(steps, ROW_IDS))
      return steps
    },
  }
}

export function createRows(directory: string): Promise<void> {
  return withMilvus(directory, {}, async (milvus) => {
    await succeeded(milvus.createCollection({ collection_name: COLLECTION, dimension: 2 }))
  })
}

export type Load = {
  readonly recorders: readonly Recorder[]
  readonly lastSentMs: () => number
  stop(): Promise<void>
}

export async function startRecorders(cluster: RealCluster): Promise<Load> {
  const connections = new Set<TestConnection>()
  const { endpoints } = cluster
  /** Moves to the next node after an error. */
  const connect = (first: number): Call => {
    let [next, connection] = [first, null as TestConnection | null]
    return async (...words) => {
      connection ??= await connectResp(endpoints[next++ % endpoints.length] ?? assert.fail())
      connections.add(connection)
      return connection.call(...words).catch((error: unknown) => {
        connection?.close()
        connection = null
        throw error
      })
    }
  }
  const addresses = await Promise.all(cluster.nodes.map(({ directory }) => milvusAddress(directory)))
  const writers = [
    ...KEY_WRITERS.map((name, at) => keyWriter(name, connect(at))),
    scriptWriter(connect(1)),
    rowWriter(addresses),
  ]
  const recorders = writers.map((writer) => new Recorder(writer))
  const stopping = new AbortController()
  const done = Promise.all(recorders.map((recorder) => recorder.run(stopping.signal)))
  return {
    recorders,
    lastSentMs: () => Math.max(...recorders.map(({ sentMs }) => sentMs.at(-1) ?? 0)),
    async stop() {
      stopping.abort()
      await done
      for (const connection of connections) connection.close()
    },
  }
}
