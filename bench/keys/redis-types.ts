/**
 * Strings, lists, sets, sorted sets, streams and BullMQ on one Holdfast node, Kvrocks and redis-server, each syncing its
 * WAL before it replies. Run `bash test/compatibility/redis-libraries/setup.sh all` first.
 *
 *   node bench/keys/redis-types.ts [--rounds 3] [--seconds 5] [--pipelines 1] [--quick] [--results DIRECTORY]
 *
 * Stores take turns in rotating order, and ratios are computed within a round. An error or an empty pop ends the run.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { KEY_DIGITS } from '../../src/cli/bench/requests.ts'
import type { Endpoint } from '../../test/compatibility/differential/redis-server.ts'
import { connectRespClient } from '../../test/compatibility/differential/resp-client.ts'
import { isError } from '../../test/compatibility/differential/resp-reply.ts'
import { startPeer } from '../../test/compatibility/redis-libraries/peer-servers.ts'
import { startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../../tools/number-option.ts'
import { runJobs, useExactTrimming } from '../load/bullmq-load.ts'
import { LoadClient } from '../load/load-client.ts'
import { CONNECTION, type LoadTask } from '../load/load-task.ts'
import { measureDisk } from '../probes/disk-rate.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { targetTable } from '../reports/targets.ts'
import {
  JOBS,
  loadName,
  renderTypes,
  type Sample,
  type StoreName,
  type TypesRun,
  typeTargets,
} from '../reports/types-report.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from '../results.ts'
import { startKvrocks } from '../stores/subjects.ts'

const CLIENTS = 50
const STRING_KEYS = 100_000
/** Members are drawn from so many that nearly every SADD and ZADD adds one. */
const MEMBERS = 100_000_000
const VALUE = 'v'.repeat(128)
/** Each key starts with this many elements. For lists they are also a reserve, because connections pop at unequal rates. */
const FIRST_ELEMENTS = 2_000
const WARM_UP_MS = 1_000
const DISK_MS = 300

const { values } = parseArgs({
  options: {
    rounds: { type: 'string' },
    seconds: { type: 'string' },
    pipelines: { type: 'string', default: '1' },
    quick: { type: 'boolean', default: false },
    results: { type: 'string' },
  },
})
const rounds = numberOption('--rounds', values.rounds ?? (values.quick ? '1' : '3'))
const measureMs = numberOption('--seconds', values.seconds ?? (values.quick ? '0.5' : '5')) * 1_000
const pipelines = values.pipelines.split(',').map((text) => numberOption('--pipelines', text))

type Store = { readonly name: StoreName; readonly endpoint: Endpoint; readonly pid: number }
type Load = { readonly name: string; readonly run: (store: Store, durationMs: number) => Promise<Sample> }

function taskOf({ endpoint, pid }: Store, task: Pick<LoadTask, 'test' | 'pipeline' | 'extent'>): LoadTask {
  const keys = task.test === 'set' ? STRING_KEYS : MEMBERS
  const shape = { clients: CLIENTS, valueBytes: VALUE.length, keys, order: 'random' } as const
  return { protocol: 'redis', ...endpoint, ...shape, pids: [pid], ...task }
}

/** Each connection has its own key, so Kvrocks' key locks do not serialise its syncs. */
function commandLoads(client: LoadClient, pipeline: number): Load[] {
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
    name: loadName(words[0], pipeline),
    run: async (store, durationMs) => {
      const extent: LoadTask['extent'] =
        words[0] === 'RPOP'
          ? { requests: Math.ceil((pushed.get(store) ?? assert.fail()) / 2) }
          : { warmUpMs: durationMs / 20, measureMs: durationMs }
      const figures = await client.run(
        taskOf(store, { test: words[0] === 'SET' ? 'set' : words, pipeline, extent }),
      )
      if (words[0] === 'LPUSH') pushed.set(store, figures.requests)
      return { perSecond: figures.requestsPerSecond, cpuUs: figures.cpuUsPerRequest }
    },
  }))
}

let queues = 0

async function measureJobs(store: Store, durationMs: number): Promise<Sample> {
  const restore = store.name === 'kvrocks' ? useExactTrimming() : null
  try {
    const before = cpuMicroseconds([store.pid])
    const { jobs, perSecond } = await runJobs(store.endpoint, `queue${queues++}`, durationMs, CLIENTS)
    return { perSecond, cpuUs: (cpuMicroseconds([store.pid]) - before) / jobs }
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

async function measure(loads: readonly Load[], stores: readonly Store[]): Promise<TypesRun['loads']> {
  const results: Record<string, Record<StoreName, Sample>[]> = {}
  // Round 0 warms up the stores and is discarded.
  for (let round = 0; round <= rounds; round++) {
    for (const { name, run } of loads) {
      const samples = {} as Record<StoreName, Sample>
      for (let turn = 0; turn < stores.length; turn++) {
        const store = stores[(round + turn) % stores.length] as Store
        samples[store.name] = await run(store, round === 0 ? Math.min(WARM_UP_MS, measureMs) : measureMs)
      }
      const rates = stores.map((store) => `${store.name} ${Math.round(samples[store.name].perSecond)}/s`)
      console.error(`round ${round}, ${name}: ${rates.join(', ')}`)
      if (round > 0) results[name] = [...(results[name] ?? []), samples]
    }
  }
  return results
}

const record = startRun(['types'])
const cluster = await startCluster({ nodes: 1 })
const kvrocks = await startKvrocks()
const redis = await startPeer('redis-7.2', { appendonly: 'yes', appendfsync: 'always' })
const client = new LoadClient()
try {
  const node = await cluster.leader()
  const stores: Store[] = [
    { name: 'holdfast', endpoint: node.redis, pid: node.pid },
    { name: 'kvrocks', endpoint: kvrocks.endpoint, pid: kvrocks.pid },
    { name: 'redis', endpoint: redis.endpoint, pid: redis.pid },
  ]
  for (const store of stores) await fill(client, store)
  const commands = pipelines.flatMap((pipeline) => commandLoads(client, pipeline))
  const loads = await measure([...commands, { name: JOBS, run: measureJobs }], stores)
  const run: TypesRun = { ...record, measureMs, syncsPerSecond: measureDisk(DISK_MS).syncsPerSecond, loads }
  console.log(`${renderTypes(run)}\n${targetTable(typeTargets(run))}`)
  console.error(
    `saved in ${saveRun(values.results ?? (values.quick ? SMOKE_RESULTS : RESULTS), 'types', run)}`,
  )
} finally {
  client.close()
  await Promise.all([cluster.destroy(), kvrocks.stop(), redis.stop()])
}
