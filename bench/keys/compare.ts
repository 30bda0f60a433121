/**
 * Compares key commands on this checkout with releases or other checkouts, or profiles them. The builds take turns, because
 * ratios within a round vary less than rates do.
 *
 *   node bench/keys/compare.ts [0.5.0 ../other …] [--nodes 1] [--loads get:16,set:16] [--rounds 5] [--seconds 2] [--keys 100000]
 *     [--profile DIRECTORY] [--top 25]
 *
 * A load is a command and a pipeline length. --profile saves the profiles of all threads, and lists the functions with the most
 * self time and the most calls.
 */
import { basename, join } from 'node:path'
import { parseArgs } from 'node:util'
import { LOAD_TESTS, type LoadTest } from '../../src/cli/bench/resp-requests.ts'
import { type RealCluster, startCluster } from '../../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../../tools/number-option.ts'
import { checkoutOf } from '../../tools/previous-release.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { choose } from '../choose.ts'
import { LoadClient } from '../load/load-client.ts'
import type { LoadFigures, LoadTask } from '../load/load-task.ts'
import {
  countCalls,
  probeEnvironment,
  renderTally,
  sampleThreads,
  totalOf,
} from '../probes/thread-profiles.ts'
import { short, spread, table } from '../reports/markdown.ts'
import { summarize } from '../reports/rounds.ts'
import { fill, taskFor } from '../stores/own-node.ts'

type Measurement = {
  readonly build: string
  readonly load: string
  readonly pids: readonly number[]
  readonly run: (extent: LoadTask['extent']) => Promise<LoadFigures>
  readonly rounds: LoadFigures[]
}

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
    profile: { type: 'string' },
    top: { type: 'string', default: '25' },
  },
})
const measureMs = numberOption('--seconds', values.seconds) * 1_000
const keys = numberOption('--keys', values.keys)
const top = numberOption('--top', values.top)
const timed = { warmUpMs: measureMs / 5, measureMs }
const client = new LoadClient()
const clusters: RealCluster[] = []

async function start(build: string, root: string): Promise<Measurement[]> {
  console.error(`${build}: starting`)
  const cluster = await startCluster({
    nodes: numberOption('--nodes', values.nodes),
    program: join(root, 'src/cli/main.js'),
    environment: probeEnvironment,
  })
  clusters.push(cluster)
  await fill(client, await cluster.leader(), keys)
  const pids = cluster.nodes.map(({ pid }) => pid)
  return values.loads.split(',').map((load) => {
    const [name = '', length = '1'] = load.split(':')
    const test = choose('--loads', name, Object.keys(LOAD_TESTS))[0] as LoadTest
    const task = { test, keys, pids, pipeline: numberOption('--loads', length) }
    const run: Measurement['run'] = async (extent) =>
      client.run(taskFor(await cluster.leader(), { ...task, extent }))
    return { build, load, pids, run, rounds: [] }
  })
}

function render(all: readonly Measurement[]): string {
  const rows = all.map(({ build, load, rounds }) => {
    const first = all.find((one) => one.load === load)?.rounds ?? rounds
    const cells = (Object.keys(FIGURES) as (keyof typeof FIGURES)[]).flatMap((figure) => [
      short(summarize(rounds.map((round) => round[figure])).median),
      spread(summarize(rounds.map((round, at) => round[figure] / (first[at] as LoadFigures)[figure])), 2),
    ])
    return [load, build, ...cells]
  })
  return table(
    ['Load', 'Build', ...Object.values(FIGURES).flatMap((title) => [title, `÷ ${all[0]?.build}`])],
    rows,
  )
}

async function profile(all: readonly Measurement[], directory: string): Promise<void> {
  for (const { build, load, pids, run } of all) {
    const samples = await sampleThreads(pids, () => run(timed), join(directory, `${build}-${load}`))
    console.log(`${build}, ${load}: self time, %\n${renderTally(samples, totalOf(samples) / 100, top)}\n`)
  }
  for (const { build, load, pids, run } of all) {
    const calls = await countCalls(pids, () => run({ requests: COUNTED_REQUESTS }))
    console.log(`${build}, ${load}: ${short(totalOf(calls) / COUNTED_REQUESTS)} calls per request`)
    console.log(`${renderTally(calls, COUNTED_REQUESTS, top)}\n`)
  }
}

try {
  const all: Measurement[] = []
  for (const build of positionals) all.push(...(await start(basename(build), checkoutOf(build))))
  all.push(...(await start('current', PROJECT_ROOT)))
  all.sort((left, right) => left.load.localeCompare(right.load))
  // Round 0 is a warm-up.
  for (let round = 0; round <= numberOption('--rounds', values.rounds); round++)
    for (const { run, rounds } of round % 2 === 0 ? all : all.toReversed()) {
      const figures = await run(timed)
      if (round > 0) rounds.push(figures)
    }
  console.log(render(all))
  if (values.profile !== undefined) await profile(all, values.profile)
} finally {
  client.close()
  for (const cluster of clusters) await cluster.destroy()
}
