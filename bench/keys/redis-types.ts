/**
 * Strings, lists, sets, sorted sets, streams and BullMQ on one Holdfast node, Kvrocks and redis-server, each syncing its
 * WAL before it replies. Run `bash test/compatibility/redis-libraries/setup.sh all` first.
 *
 *   node bench/keys/redis-types.ts [--rounds 3] [--seconds 5] [--pipelines 1]
 *
 * An error or an empty pop ends the run.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { KEY_DIGITS } from '../../src/drills/bench/requests.ts'
import type { Endpoint } from '../../test/compatibility/differential/redis-server.ts'
import { connectRespClient } from '../../test/compatibility/differential/resp-client.ts'
import { isError } from '../../test/compatibility/differential/resp-reply.ts'
import { startPeer } from '../../test/compatibility/redis-libraries/peer-servers.ts'
import { startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { runJobs, useExactTrimming } from '../load/bullmq-load.ts'
import { LoadClient } from '../load/load-client.ts'
import { CONNECTION, figuresOf, type LoadTask, loadTitle } from '../load/load-task.ts'
import { measureDisk } from '../probes/disk-rate.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { short } from '../reports/markdown.ts'
import type { Figures, StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, HOLDFAST, numberList, startBenchmark } from '../runner/benchmark.ts'
import { takeTurns } from '../runner/compare.ts'
import { startKvrocks } from '../stores/subjects.ts'

const CLIENTS = 50
const STRING_KEYS = 100_000
/** Members are drawn from so many that nearly every SADD and ZADD adds one. */
const MEMBERS = 100_000_000
const VALUE = 'v'.repeat(128)
/** Each key starts with this many elements. For lists they are also a reserve, because connections pop at unequal rates. */
const FIRST_ELEMENTS = 2_000
const DISK_MS = 300

const { values } = parseArgs({ options: { ...commonFlags(3, 5), pipelines: flag('1') } })
const { rounds, ms, report } = startBenchmark(values)
const pipelines = numberList('--pipelines', values.pipelines)

type Store = { readonly name: string; readonly endpoint: Endpoint; readonly pid: number }
type Load = { readonly name: string; readonly run: (store: Store, durationMs: number) => Promise<Figures> }

function taskOf({ endpoint, pid }: Store, task: Pick<LoadTask, 'test' | 'pipeline' | 'extent'>): LoadTask {
  const keys = task.test === 'set' ? STRING_KEYS : MEMBERS
  const shape = { clients: CLIENTS, valueBytes: VALUE.length, keys, order: 'random' } as const
  return { protocol: 'redis', ...endpoint, ...shape, pids: [pid], ...task }
}

/** Each connection has its own key, so Kvrocks' key locks do not serialise its syncs. */
function commandLoads(client: LoadClient, pipeline: number): Load[] {
  // The fewest pushes of any round. Each round of RPOP takes half as many, so no list runs empty.
  const pushed = new Map<Store, number>()
  const commands = [
    ['SET'],
    ['LPUSH', `list:${CONNECTION}`, VALUE],
    ['RPOP', `list:${CONNECTION}`],
    ['SADD', `set:${CONNECTION}`, KEY_DIGITS],
    ['ZADD', `zset:${CONNECTION}`, KEY_DIGITS, KEY_DIGITS],
    ['ZRANGE', `zset:${CONNECTION}`, '0', '9'],
    ['XADD', `stream:${CONNECTION}`, '*', 'field', VALUE],
  ] as const
  return commands.map((words) => ({
    name: loadTitle(words[0], pipeline),
    run: async (store, durationMs) => {
      const extent: LoadTask['extent'] =
        words[0] === 'RPOP'
          ? { requests: Math.ceil((pushed.get(store) ?? assert.fail()) / 2) }
          : { warmUpMs: durationMs / 20, measureMs: durationMs }
      const figures = await client.run(
        taskOf(store, { test: words[0] === 'SET' ? 'set' : words, pipeline, extent }),
      )
      if (words[0] === 'LPUSH')
        pushed.set(store, Math.min(pushed.get(store) ?? figures.requests, figures.requests))
      return figuresOf(figures)
    },
  }))
}

let queues = 0

async function measureJobs(store: Store, durationMs: number): Promise<Figures> {
  const restore = store.name === 'Kvrocks' ? useExactTrimming() : null
  try {
    const before = cpuMicroseconds([store.pid])
    const { jobs, perSecond } = await runJobs(store.endpoint, `queue${queues++}`, durationMs, CLIENTS)
    return { perSecond, serverUs: (cpuMicroseconds([store.pid]) - before) / jobs }
  } finally {
    restore?.()
  }
}

async function fill(load: LoadClient, store: Store): Promise<void> {
  const strings = taskOf(store, { test: 'set', pipeline: 64, extent: { requests: STRING_KEYS } })
  await load.run({ ...strings, order: 'inTurn' })
  const client = await connectRespClient(store.endpoint)
  const members = Array.from({ length: FIRST_ELEMENTS }, (_, at) => String((at * MEMBERS) / FIRST_ELEMENTS))
  for (let key = 0; key < CLIENTS; key++) {
    assert(!isError(await client.call('LPUSH', `list:${key}`, ...members.map(() => VALUE))))
    assert(!isError(await client.call('SADD', `set:${key}`, ...members)))
    assert(
      !isError(await client.call('ZADD', `zset:${key}`, ...members.flatMap((member) => [member, member]))),
    )
  }
  client.close()
}

const cluster = await startCluster({ nodes: 1 })
const kvrocks = await startKvrocks()
const redis = await startPeer('redis-7.2', { appendonly: 'yes', appendfsync: 'always' })
const client = new LoadClient()
try {
  const node = await cluster.leader()
  const stores: Store[] = [
    { name: HOLDFAST, endpoint: node.redis, pid: node.pid },
    { name: 'Kvrocks', endpoint: kvrocks.endpoint, pid: kvrocks.pid },
    { name: 'Redis', endpoint: redis.endpoint, pid: redis.pid },
  ]
  for (const store of stores) await fill(client, store)
  const commands = pipelines.flatMap((pipeline) => commandLoads(client, pipeline))
  const loads: Record<string, StoreRounds> = {}
  for (const { name, run } of [...commands, { name: 'BullMQ jobs', run: measureJobs }]) {
    // An unmeasured round warms the stores up.
    for (const store of stores) await run(store, ms)
    loads[name] = await takeTurns(name, stores, rounds, (store) => run(store, ms))
  }
  report(
    'types',
    loads,
    `${rounds} rounds of ${ms / 1_000} s, a disk that sustained ${short(measureDisk(DISK_MS).syncsPerSecond)} syncs/s`,
  )
} finally {
  client.close()
  await Promise.all([cluster.destroy(), kvrocks.stop(), redis.stop()])
}
