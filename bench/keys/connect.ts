/**
 * `connect()` against ioredis for keys, and against the Milvus SDK for searches, on one node and from one process.
 *
 *   node bench/keys/connect.ts [--rounds 5] [--seconds 2] [--only get,set,search] [--results DIRECTORY]
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { ConsistencyLevelEnum } from '@zilliz/milvus2-sdk-node'
import { connect } from '../../src/index.ts'
import { withClients } from '../../test/compatibility/fixtures/clients.ts'
import { numberOption } from '../../tools/number-option.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import {
  type CallFigures,
  type ConnectRound,
  type ConnectRun,
  connectTargets,
  renderConnect,
} from '../reports/connect-report.ts'
import { targetTable } from '../reports/targets.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from '../results.ts'
import { withNode } from '../stores/own-node.ts'

/** `number` differs for each call. */
type Call = (number: number) => Promise<unknown>
type Pair = Readonly<Record<keyof ConnectRound, Call>>

const KEYS = 100_000
const VALUE = 'v'.repeat(128)
/** A small collection, so that the path to the search is a large part of its cost. */
const ROWS = 1_000
const DIMENSION = 128
const CALLERS = [1, 50]

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '2' },
    only: { type: 'string' },
    results: { type: 'string' },
  },
})
const rounds = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000

const keyOf = (number: number): string => `key:${(number * 7_919) % KEYS}`
const vectors = Array.from({ length: ROWS }, (_, id) =>
  Array.from({ length: DIMENSION }, (_, at) => Math.sin(id * (at + 1) + 1)),
)
const vectorOf = (number: number): number[] => vectors[number % ROWS] as number[]
let calls = 0

async function measure(call: Call, callers: number, pid: number): Promise<CallFigures> {
  const [first, startMs, client, serverUs] = [
    calls,
    performance.now(),
    process.cpuUsage(),
    cpuMicroseconds([pid]),
  ]
  const work = async (): Promise<void> => {
    while (performance.now() < startMs + measureMs) await call(calls++)
  }
  await Promise.all(Array.from({ length: callers }, work))
  const [count, { user, system }] = [calls - first, process.cpuUsage(client)]
  return {
    perSecond: (count / (performance.now() - startMs)) * 1_000,
    clientUs: (user + system) / count,
    serverUs: (cpuMicroseconds([pid]) - serverUs) / count,
  }
}

/** The clients take turns in going first. The first round warms them up and is discarded. */
async function measureRounds(pair: Pair, callers: number, pid: number): Promise<ConnectRound[]> {
  const results: ConnectRound[] = []
  for (let round = 0; round <= rounds; round++) {
    const early = round % 2 === 0 ? await measure(pair.other, callers, pid) : null
    const ours = await measure(pair.connect, callers, pid)
    results.push({ connect: ours, other: early ?? (await measure(pair.other, callers, pid)) })
  }
  return results.slice(1)
}

const record = startRun(['connect'])
const loads: Record<string, ConnectRound[]> = {}
await withNode({}, (node) =>
  withClients(node.directory, async (redis, milvus) => {
    const db = await connect(`holdfast://${node.redis.host}:${node.redis.port}`)
    for (let first = 0; first < KEYS; first += 1_000)
      await redis.mset(Array.from({ length: 1_000 }, (_, at) => [keyOf(first + at), VALUE]).flat())
    const points = await db.collections.create('points', { dimension: DIMENSION })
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
        console.error(`measuring ${name}`)
        loads[name] = await measureRounds(pair, callers, node.pid)
      }
    await db.close()
  }),
)
const run: ConnectRun = { ...record, measureMs, loads }
const isSmoke = values.only !== undefined || rounds * measureMs < 10_000
console.log(`${renderConnect(run)}\n${targetTable(connectTargets(run))}`)
console.error(`saved in ${saveRun(values.results ?? (isSmoke ? SMOKE_RESULTS : RESULTS), 'connect', run)}`)
