/**
 * Compares key commands on this checkout with releases, other checkouts or Kvrocks, or profiles them. The builds take turns, because
 * ratios within a round vary less than rates do.
 *
 *   node bench/keys/compare.ts [0.5.0 ../other kvrocks …] [--nodes 1] [--loads get:16,set:16] [--rounds 5] [--seconds 2]
 *     [--keys 100000] [--restarts 5] [--profile DIRECTORY] [--top 25]
 *
 * A load is a command and a pipeline length. `set` overwrites the stored keys, and `new` sets others. `bullmq:50` runs jobs at
 * that concurrency, and needs test/compatibility/redis-libraries/setup.sh. Kvrocks syncs its WAL, and runs no BullMQ.
 *
 * --restarts restarts each Holdfast build that often before the loads, and reports the time to its first reply. Kvrocks keeps its
 * warm caches. --profile saves the profiles of all threads, and lists the functions with the most self time and the most calls.
 */
import assert from 'node:assert/strict'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { KEY_DIGITS, randomText } from '../../src/drills/bench/requests.ts'
import { LOAD_TESTS, type LoadTest } from '../../src/drills/bench/resp-requests.ts'
import type { Endpoint } from '../../test/compatibility/differential/redis-server.ts'
import { connectRespClient } from '../../test/compatibility/differential/resp-client.ts'
import { type RealCluster, startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../../tools/number-option.ts'
import { checkoutOf } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { choose } from '../choose.ts'
import { runJobs } from '../load/bullmq-load.ts'
import { LoadClient } from '../load/load-client.ts'
import type { LoadFigures, LoadTask } from '../load/load-task.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import {
  countCalls,
  probeEnvironment,
  renderTally,
  sampleThreads,
  totalOf,
} from '../probes/thread-profiles.ts'
import { short, spread, table } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'
import { startKvrocks } from '../stores/subjects.ts'

type Build = {
  readonly name: string
  /** Null for Kvrocks. */
  readonly cluster: RealCluster | null
  readonly server: () => Promise<Pick<LoadTask, 'host' | 'port' | 'pids'>>
  readonly firstReplyMs: number[]
}

type Figures = Pick<LoadFigures, 'requestsPerSecond' | 'cpuUsPerRequest'> & { readonly p99Ms?: number }

type Measurement = {
  readonly build: Build
  readonly load: string
  readonly run: (extent: LoadTask['extent']) => Promise<Figures>
  readonly rounds: Figures[]
}

const CURRENT = 'current'
const KVROCKS = 'kvrocks'
const RATIO = `${CURRENT} ÷ build`
const TASK_DEFAULTS = {
  protocol: 'redis',
  clients: 50,
  pipeline: 1,
  valueBytes: 128,
  order: 'random',
} as const
const NEW_VALUE = randomText(TASK_DEFAULTS.valueBytes, 1)
const FILL_PIPELINE = 64
/** A build is idle once each process uses at most `cpuUsMax` in one interval. */
const IDLE = { intervalMs: 1_000, cpuUsMax: 40_000, timeoutMs: 120_000 }
const COUNTED_REQUESTS = 4_000
const FIGURES = {
  requestsPerSecond: 'Requests/s',
  cpuUsPerRequest: 'CPU time, µs',
  p99Ms: 'p99, ms',
} as const

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    nodes: { type: 'string', default: '1' },
    loads: { type: 'string', default: 'get:1,get:16,set:1,set:16' },
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '2' },
    keys: { type: 'string', default: '100000' },
    restarts: { type: 'string' },
    profile: { type: 'string' },
    top: { type: 'string', default: '25' },
  },
})
const measureMs = numberOption('--seconds', values.seconds) * 1_000
const keys = numberOption('--keys', values.keys)
const restarts = values.restarts === undefined ? 0 : numberOption('--restarts', values.restarts)
const top = numberOption('--top', values.top)
const timed = { warmUpMs: measureMs / 5, measureMs }
const client = new LoadClient()
const stops: (() => Promise<void>)[] = []
let runs = 0

async function start(name: string): Promise<Build> {
  console.error(`${name}: starting`)
  if (name === KVROCKS) {
    const kvrocks = await startKvrocks()
    const { endpoint, pid } = kvrocks
    stops.push(() => kvrocks.stop())
    return { name, cluster: null, server: async () => ({ ...endpoint, pids: [pid] }), firstReplyMs: [] }
  }
  const cluster = await startCluster({
    nodes: numberOption('--nodes', values.nodes),
    program: join(name === CURRENT ? PROJECT_ROOT : checkoutOf(name), 'src/cli/main.js'),
    environment: probeEnvironment,
  })
  stops.push(() => cluster.destroy())
  const server = async () => ({
    ...(await cluster.leader()).redis,
    pids: cluster.nodes.map(({ pid }) => pid),
  })
  return { name: basename(name), cluster, server, firstReplyMs: [] }
}

async function send(
  build: Build,
  task: Pick<LoadTask, 'test' | 'extent'> & Partial<LoadTask>,
): Promise<LoadFigures> {
  const figures = await client.run({ ...TASK_DEFAULTS, keys, ...(await build.server()), ...task })
  assert(figures.errors === 0, `${build.name}: ${figures.firstError}`)
  return figures
}

/** Each call uses another prefix, so no round overwrites the keys of an earlier one. */
function newKeys(): Pick<LoadTask, 'test' | 'keys'> {
  return { test: ['SET', `bench:new${runs++}:${KEY_DIGITS}`, NEW_VALUE], keys: 2 ** 32 }
}

async function sendJobs(build: Build, concurrency: number): Promise<Figures> {
  const { pids, ...endpoint } = await build.server()
  const beforeUs = cpuMicroseconds(pids)
  const { jobs, perSecond } = await runJobs(endpoint, `queue${runs++}`, measureMs, concurrency)
  return { requestsPerSecond: perSecond, cpuUsPerRequest: (cpuMicroseconds(pids) - beforeUs) / jobs }
}

/** Null if the build cannot run the load. */
function measurementOf(build: Build, load: string): Measurement | null {
  const [name = '', length = '1'] = load.split(':')
  const test = choose('--loads', name, [...Object.keys(LOAD_TESTS), 'new', 'bullmq'])[0] as
    | LoadTest
    | 'new'
    | 'bullmq'
  const pipeline = numberOption('--loads', length)
  if (test === 'bullmq' && build.cluster === null) return null
  const run: Measurement['run'] = (extent) =>
    test === 'bullmq'
      ? sendJobs(build, pipeline)
      : send(build, { ...(test === 'new' ? newKeys() : { test }), pipeline, extent })
  return { build, load, run, rounds: [] }
}

/** Records the time from starting the processes to the first reply, which must find a stored key. */
async function restart(build: Build, cluster: RealCluster): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.terminate()))
  const beginMs = performance.now()
  await Promise.all(cluster.nodes.map((node) => node.start()))
  const redis = await connectRespClient(cluster.endpoints[0] as Endpoint)
  try {
    assert.deepEqual(await redis.call('EXISTS', `bench:key:${KEY_DIGITS}`), { type: ':', text: '1' })
    build.firstReplyMs.push(performance.now() - beginMs)
  } finally {
    redis.close()
  }
}

/** Waits for compactions, and for the scan that the first new keys start, so that they slow no other build. */
async function settle(build: Build): Promise<void> {
  await send(build, { ...newKeys(), extent: { requests: COUNTED_REQUESTS } })
  const { pids } = await build.server()
  const [beginMs, beginUs] = [performance.now(), cpuMicroseconds(pids)]
  for (let busyUs = Number.POSITIVE_INFINITY; busyUs > IDLE.cpuUsMax * pids.length;) {
    assert(performance.now() - beginMs < IDLE.timeoutMs, `${build.name} does not become idle`)
    const beforeUs = cpuMicroseconds(pids)
    await sleep(IDLE.intervalMs)
    busyUs = cpuMicroseconds(pids) - beforeUs
  }
  const [seconds, cpuSeconds] = [(performance.now() - beginMs) / 1e3, (cpuMicroseconds(pids) - beginUs) / 1e6]
  console.error(`${build.name}: idle after ${short(seconds)} s, with ${short(cpuSeconds)} s of CPU time`)
}

/** The median, and for each round the value in `base` divided by this one. */
function cellsOf(rounds: readonly (number | undefined)[], base: readonly (number | undefined)[]): string[] {
  const known = rounds.filter((value) => value !== undefined)
  if (known.length === 0) return ['', '']
  return [
    short(summarize(known).median),
    spread(summarize(known.map((value, at) => (base[at] as number) / value)), 2),
  ]
}

function render(all: readonly Measurement[]): string {
  const rows = all.map(({ build, load, rounds }) => {
    const base = all.findLast((one) => one.load === load)?.rounds ?? rounds
    const cells = (Object.keys(FIGURES) as (keyof Figures)[]).flatMap((figure) =>
      cellsOf(
        rounds.map((round) => round[figure]),
        base.map((round) => round[figure]),
      ),
    )
    return [load, build.name, ...cells]
  })
  return table(['Load', 'Build', ...Object.values(FIGURES).flatMap((title) => [title, RATIO])], rows)
}

function renderRestarts(builds: readonly Build[]): string {
  const base = builds.at(-1)?.firstReplyMs ?? []
  const rows = builds
    .filter(({ cluster }) => cluster !== null)
    .map(({ name, firstReplyMs }) => [name, ...cellsOf(firstReplyMs, base)])
  return table(['Build', 'Restart to first reply, ms', RATIO], rows)
}

async function profile(all: readonly Measurement[], directory: string): Promise<void> {
  for (const { build, load, run } of all) {
    const { pids } = await build.server()
    const samples = await sampleThreads(pids, () => run(timed), join(directory, `${build.name}-${load}`))
    console.log(
      `${build.name}, ${load}: self time, %\n${renderTally(samples, totalOf(samples) / 100, top)}\n`,
    )
  }
  // BullMQ runs for a time, not for a number of requests.
  for (const { build, load, run } of all.filter((one) => !one.load.startsWith('bullmq'))) {
    const calls = await countCalls((await build.server()).pids, () => run({ requests: COUNTED_REQUESTS }))
    console.log(`${build.name}, ${load}: ${short(totalOf(calls) / COUNTED_REQUESTS)} calls per request`)
    console.log(`${renderTally(calls, COUNTED_REQUESTS, top)}\n`)
  }
}

const inTurns = <Item>(items: readonly Item[], round: number): readonly Item[] =>
  round % 2 === 0 ? items : items.toReversed()

try {
  const builds: Build[] = []
  for (const name of [...positionals, CURRENT]) builds.push(await start(name))
  const all = values.loads
    .split(',')
    .flatMap((load) => builds.flatMap((build) => measurementOf(build, load) ?? []))
  for (const build of builds)
    await send(build, { test: 'set', extent: { requests: keys }, pipeline: FILL_PIPELINE, order: 'inTurn' })
  for (let round = 0; round < restarts; round++)
    for (const build of inTurns(builds, round))
      if (build.cluster !== null) await restart(build, build.cluster)
  if (restarts > 0) console.log(`${renderRestarts(builds)}\n`)
  for (const build of builds) await settle(build)
  // Round 0 is a warm-up.
  for (let round = 0; round <= numberOption('--rounds', values.rounds); round++)
    for (const { run, rounds } of inTurns(all, round)) {
      const figures = await run(timed)
      if (round > 0) rounds.push(figures)
    }
  console.log(render(all))
  const ownLoads = all.filter(({ build }) => build.cluster !== null)
  if (values.profile !== undefined) await profile(ownLoads, values.profile)
} finally {
  client.close()
  for (const stop of stops) await stop()
}
