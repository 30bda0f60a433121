/**
 * `connect()` against ioredis for keys, and against the Milvus SDK for searches, on one node and from one process.
 *
 *   node bench/keys/connect.ts [--rounds 5] [--seconds 2] [--only get,set,search]
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { ConsistencyLevelEnum } from '@zilliz/milvus2-sdk-node'
import { connect } from '../../src/index.ts'
import { withClients } from '../../test/compatibility/fixtures/clients.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import type { StoreRounds } from '../reports/rounds.ts'
import { commonFlags, startBenchmark } from '../runner/benchmark.ts'
import { runCallers } from '../runner/callers.ts'
import { type Contender, compare } from '../runner/compare.ts'
import { withNode } from '../stores/own-node.ts'

/** `number` differs for each call. */
type Call = (number: number) => Promise<unknown>
type Pair = Readonly<Record<'connect' | 'other', Call>>

const KEYS = 100_000
const VALUE = 'v'.repeat(128)
/** A small collection, so that the path to the search is a large part of its cost. */
const ROWS = 1_000
const DIMENSION = 128
const CALLERS = [1, 50]

const { values } = parseArgs({ options: { ...commonFlags(5, 2), only: { type: 'string' } } })
const { rounds, ms, report } = startBenchmark(values)

const keyOf = (number: number): string => `key:${(number * 7_919) % KEYS}`
const vectors = Array.from({ length: ROWS }, (_, id) =>
  Array.from({ length: DIMENSION }, (_, at) => Math.sin(id * (at + 1) + 1)),
)
const vectorOf = (number: number): number[] => vectors[number % ROWS] as number[]
let calls = 0

function contenderOf(name: string, call: Call, callers: number, pid: number): Contender {
  const server = { cpuUs: () => cpuMicroseconds([pid]) }
  return { name, server, run: (extent) => runCallers(callers, extent, () => call(calls++)) }
}

const loads: Record<string, StoreRounds> = {}
await withNode({}, (node) =>
  withClients(node.directory, async (redis, milvus) => {
    const db = await connect(`holdfast://${node.redis.host}:${node.redis.port}`)
    for (let first = 0; first < KEYS; first += 1_000)
      await redis.mset(Array.from({ length: 1_000 }, (_, at) => [keyOf(first + at), VALUE]).flat())
    const points = await db.tables.create('points', { dimension: DIMENSION })
    await points.insert(vectors.map((vector, id) => ({ id, vector })))
    const search = {
      collection_name: 'points',
      limit: 10,
      output_fields: ['id'],
      consistency_level: ConsistencyLevelEnum.Strong,
    }
    const pairs: Readonly<Record<string, Pair>> = {
      get: {
        connect: async (number) => assert.equal(await db.keys.get(keyOf(number)), VALUE),
        other: async (number) => assert.equal(await redis.get(keyOf(number)), VALUE),
      },
      set: {
        connect: (number) => db.keys.set(keyOf(number), VALUE),
        other: (number) => redis.set(keyOf(number), VALUE),
      },
      search: {
        connect: async (number) =>
          assert.equal((await points.search(vectorOf(number), { fields: [] })).length, 10),
        other: async (number) =>
          assert.equal((await milvus.search({ ...search, data: vectorOf(number) })).results.length, 10),
      },
    }
    for (const [call, pair] of Object.entries(pairs))
      for (const callers of values.only?.split(',').includes(call) === false ? [] : CALLERS) {
        const name = `${call}, ${callers === 1 ? 'one caller' : `${callers} callers`}`
        const contenders = [
          contenderOf('connect()', pair.connect, callers, node.pid),
          contenderOf('Other client', pair.other, callers, node.pid),
        ]
        loads[name] = await compare(name, contenders, { callers, rounds, ms })
      }
    await db.close()
  }),
)
report('connect', loads)
