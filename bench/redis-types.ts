/**
 * Lists, sets, sorted sets, streams and BullMQ on one Holdfast node, Kvrocks and redis-server, each syncing its WAL
 * before it replies. Run `bash test/redis-libraries/setup.sh all` first.
 *
 *   node bench/redis-types.ts [--rounds 3] [--seconds 1]
 *
 * Stores take turns in rotating order, and ratios are computed within a round. An error or an empty pop ends the run.
 */
import assert from 'node:assert/strict'
import { loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { KEY_DIGITS } from '../src/cli/bench/requests.ts'
import type { Endpoint } from '../test/differential/redis-server.ts'
import { connectRespClient } from '../test/differential/resp-client.ts'
import { isError } from '../test/differential/resp-reply.ts'
import { startCluster } from '../test/nemesis/real-cluster.ts'
import { startPeer } from '../test/redis-libraries/peer-servers.ts'
import { numberOption } from '../tools/number-option.ts'
import { measureDisk } from './disk-rate.ts'
import { runJobs, useExactTrimming } from './load/bullmq-load.ts'
import { LoadClient } from './load/load-client.ts'
import { CONNECTION, type LoadTask } from './load/load-task.ts'
import { spread, table } from './markdown.ts'
import { summarize } from './rounds.ts'
import { startKvrocks } from './subjects.ts'

const CLIENTS = 50
const PIPELINES = [1, 16] as const
/** Members are drawn from so many that nearly every SADD and ZADD adds one. */
const MEMBERS = 100_000_000
const VALUE = 'v'.repeat(128)
/** Connections pop at unequal rates, so each list starts with a reserve. */
const LIST_RESERVE = 2_000
const DISK_MS = 300

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '1' },
  },
})
const rounds = numberOption('--rounds', values.rounds)
const measureMs = numberOption('--seconds', values.seconds) * 1_000

type Store = { readonly endpoint: Endpoint; readonly pid: number }
type Load = { readonly name: string; readonly run: (store: Store) => Promise<number> }

/** Each connection has its own key, so Kvrocks' key locks do not serialise its syncs. */
function commandLoads(client: LoadClient, round: number, pipeline: number): Load[] {
  const key = (type: string): string => `${type}:${round}:${pipeline}:${CONNECTION}`
  const pushed = new Map<Store, number>()
  const commands = [
    ['LPUSH', `list:${CONNECTION}`, VALUE],
    ['RPOP', `list:${CONNECTION}`],
    ['SADD', key('set'), KEY_DIGITS],
    ['ZADD', key('zset'), KEY_DIGITS, KEY_DIGITS],
    ['ZRANGE', key('zset'), '0', '9'],
    ['XADD', key('stream'), '*', 'field', VALUE],
  ]
  return commands.map((test) => ({
    name: `${test[0]}, pipeline ${pipeline}`,
    run: async (store) => {
      const extent: LoadTask['extent'] =
        test[0] === 'RPOP'
          ? { requests: Math.ceil((pushed.get(store) ?? assert.fail()) / 2) }
          : { warmUpMs: measureMs / 5, measureMs }
      const shape = { clients: CLIENTS, pipeline, valueBytes: 0, keys: MEMBERS, order: 'random' } as const
      const figures = await client.run({
        protocol: 'redis',
        ...store.endpoint,
        test,
        ...shape,
        extent,
        pids: [store.pid],
      })
      if (test[0] === 'LPUSH') pushed.set(store, figures.requests)
      return figures.requestsPerSecond
    },
  }))
}

async function measureJobs(store: Store, round: number): Promise<number> {
  const restore = store === kvrocks ? useExactTrimming() : null
  try {
    return await runJobs(store.endpoint, `round${round}`, 3 * measureMs, CLIENTS)
  } finally {
    restore?.()
  }
}

async function fillLists({ endpoint }: Store): Promise<void> {
  const client = await connectRespClient(endpoint)
  const items = Array.from({ length: LIST_RESERVE }, () => VALUE)
  for (let list = 0; list < CLIENTS; list++)
    assert(!isError(await client.call('LPUSH', `list:${list}`, ...items)))
  client.close()
}

/** For each load, the rates of each round in the order of `stores`. */
async function measure(client: LoadClient, stores: readonly Store[]): Promise<Map<string, number[][]>> {
  const results = new Map<string, number[][]>()
  // Round 0 warms up the stores and is discarded.
  for (let round = 0; round <= rounds; round++) {
    const loads = PIPELINES.flatMap((pipeline) => commandLoads(client, round, pipeline))
    loads.push({ name: 'BullMQ jobs', run: (store) => measureJobs(store, round) })
    for (const { name, run } of loads) {
      const rates: number[] = []
      for (let turn = 0; turn < stores.length; turn++) {
        const at = (round + turn) % stores.length
        rates[at] = await run(stores[at] as Store)
      }
      console.error(`round ${round}, ${name}: ${rates.map(Math.round).join(', ')}`)
      if (round > 0) results.set(name, [...(results.get(name) ?? []), rates])
    }
  }
  return results
}

function rowOf([name, perRound]: [string, number[][]]): string[] {
  const rate = (store: number): string =>
    summarize(perRound.map((rates) => rates[store] as number)).median.toFixed(0)
  const ratio = (store: number): string =>
    spread(summarize(perRound.map((rates) => (rates[0] as number) / (rates[store] as number))), 2)
  return [name, rate(0), rate(1), rate(2), ratio(1), ratio(2)]
}

const cluster = await startCluster({ nodes: 1 })
const kvrocks = await startKvrocks()
const redis = await startPeer('redis-7.2', { appendonly: 'yes', appendfsync: 'always' })
const client = new LoadClient()
try {
  const node = await cluster.leader()
  const stores = [{ endpoint: node.redis, pid: node.pid }, kvrocks, redis]
  for (const store of stores) await fillLists(store)
  const results = await measure(client, stores)
  console.log(
    table(['Load', 'Holdfast/s', 'Kvrocks/s', 'Redis/s', '÷ Kvrocks', '÷ Redis'], [...results].map(rowOf)),
  )
  const syncs = measureDisk(DISK_MS).syncsPerSecond.toFixed(0)
  console.log(`\nDisk: ${syncs} syncs/s. Load average: ${loadavg()[0]?.toFixed(1)}.`)
} finally {
  client.close()
  await Promise.all([cluster.destroy(), kvrocks.stop(), redis.stop()])
}
