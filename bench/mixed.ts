/**
 * Three nodes under small reads and writes go through these phases in turn: KEYS over all keys, 100,000 keys that
 * expire at once, a snapshot transfer to a wiped follower, and FLUSHALL. Prints the longest event loop stall of any
 * node in each phase.
 *
 *   node bench/mixed.ts [--minutes 10] [--keys 1000000] [--expiring 100000]
 *
 * A stall is the main thread's CPU time between two timer ticks (loop-probe.ts). The phases repeat in rounds until the
 * time is up, and the last round runs to completion.
 */
import { rm } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { KEY_DIGITS } from '../src/cli/bench/requests.ts'
import type { NodeProcess } from '../test/faults/nemesis/node-process.ts'
import { type RealCluster, startCluster } from '../test/faults/nemesis/real-cluster.ts'
import { numberOption } from '../tools/number-option.ts'
import type { LoadClient } from './load/load-client.ts'
import { send } from './long-work.ts'
import type { LoopReading } from './loop-probe.ts'
import { describeReading, probeEnvironment, readProbe, resetProbe } from './loop-reading.ts'
import { expireAtOnce } from './mass-expiry.ts'
import { fill, printRows, type Row, taskFor, withLoads } from './own-node.ts'

const TARGET = '≤ 20 ms CPU'
const PHASE_MS = 10_000
const LEAD_MS = 1_000
const POLL_MS = 10
const MS_PER_MINUTE = 60_000
/** The background load. The other keys exist only to be scanned, expired and flushed. */
const LOAD = { keys: 10_000, clients: 10, pipeline: 4 } as const
const READ = ['EXISTS', `bench:key:${KEY_DIGITS}`]

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '10' },
    keys: { type: 'string', default: '1000000' },
    expiring: { type: 'string', default: '100000' },
  },
})
const keys = numberOption('--keys', values.keys)
const expiring = numberOption('--expiring', values.expiring)
const minutes = numberOption('--minutes', values.minutes)

type Loads = { readonly writes: LoadClient; readonly counts: LoadClient; readonly reads: LoadClient }
type Phase = { readonly name: string; readonly run: () => Promise<string> }
type Worst = { reading: LoopReading; rounds: number; slowestMs: number; readonly outcomes: string[] }

/** Outside the data directory, which may be wiped. */
function probeFile(directory: string): string {
  return `${directory}-loop`
}

/** Returns the readings of all nodes' probes while the phase runs under load. */
async function during(
  cluster: RealCluster,
  loads: Loads,
  phase: Phase,
): Promise<{ readonly reading: LoopReading; readonly slowestMs: number; readonly outcome: string }> {
  const files = cluster.nodes.map(({ directory }) => probeFile(directory))
  await Promise.all(files.map(resetProbe))
  const extent = { warmUpMs: 0, measureMs: PHASE_MS }
  const [first, second] = cluster.nodes as readonly [NodeProcess, NodeProcess]
  const others = Promise.all([
    loads.writes.run(taskFor(first, { ...LOAD, test: 'set', extent })),
    loads.counts.run(taskFor(second, { ...LOAD, test: 'incr', extent })),
    // The third node may be the one that is wiped.
    loads.reads.run(taskFor(first, { ...LOAD, test: READ, extent })),
  ])
  await sleep(LEAD_MS)
  const outcome = await phase.run()
  const slowestMs = await others.then(
    (figures) => Math.max(...figures.map(({ maxMs }) => maxMs)),
    (error: unknown) => {
      console.error(`${phase.name}: ${String(error)}`)
      return Number.NaN
    },
  )
  await cluster.untilSettled()
  const readings = await Promise.all(files.map(readProbe))
  const longest = readings.reduce((one, other) => (other.cpuMsMax > one.cpuMsMax ? other : one))
  const sum = (of: (reading: LoopReading) => number): number =>
    readings.reduce((total, reading) => total + of(reading), 0)
  const reading = {
    ...longest,
    wallMsMax: Math.max(...readings.map(({ wallMsMax }) => wallMsMax)),
    cpuOver20Ms: sum(({ cpuOver20Ms }) => cpuOver20Ms),
    stretches: sum(({ stretches }) => stretches),
    callbackCpuMsMax: Math.max(...readings.map(({ callbackCpuMsMax }) => callbackCpuMsMax)),
    callbacksOver20Ms: sum(({ callbacksOver20Ms }) => callbacksOver20Ms),
  }
  return { reading, slowestMs, outcome }
}

function phasesOf(cluster: RealCluster, client: LoadClient, writesPerSecond: number): readonly Phase[] {
  const [first] = cluster.nodes as readonly [NodeProcess]
  const answered = async (...words: string[]): Promise<string> => {
    const { milliseconds, bytes, error } = await send(first.redis, [words])
    return `${error ?? `${bytes} bytes`} after ${milliseconds.toFixed(0)} ms`
  }
  return [
    { name: 'baseline load', run: () => sleep(PHASE_MS - LEAD_MS * 2, 'for comparison') },
    { name: `KEYS * over ${keys} keys`, run: () => answered('KEYS', '*') },
    { name: 'a follower gets a snapshot', run: () => reseed(cluster) },
    {
      name: `${expiring} keys expire at one instant`,
      run: async () => (await expireAtOnce(client, first, expiring, writesPerSecond)).countLeft(),
    },
    { name: `FLUSHALL of ${keys} keys`, run: () => answered('FLUSHALL') },
  ]
}

/** Wipes a follower's data directory and lets it rejoin. */
async function reseed(cluster: RealCluster): Promise<string> {
  const leader = await cluster.leader()
  const [first] = cluster.nodes as readonly [NodeProcess]
  const lost = cluster.nodes.find((node) => node !== leader && node !== first && node !== cluster.nodes[1])
  if (lost === undefined) return 'skipped: the third node is the leader'
  await lost.kill()
  await rm(lost.directory, { recursive: true, force: true })
  const beginMs = performance.now()
  const isUp = lost.start([`--join=${first.peer.host}:${first.peer.port}`])
  // Exclude module loading: it is one long stall, but no client waits for it.
  while ((await cluster.status(lost)) === null) await sleep(POLL_MS)
  await resetProbe(probeFile(lost.directory))
  await isUp
  await cluster.untilSettled()
  return `recovered after ${(performance.now() - beginMs).toFixed(0)} ms`
}

async function run(cluster: RealCluster, loads: Loads, client: LoadClient): Promise<readonly Row[]> {
  const endMs = performance.now() + minutes * MS_PER_MINUTE
  const worst = new Map<string, Worst>()
  do {
    const { requestsPerSecond } = await fill(client, cluster.nodes[0] as NodeProcess, keys)
    for (const phase of phasesOf(cluster, client, requestsPerSecond)) {
      const { reading, slowestMs, outcome } = await during(cluster, loads, phase)
      console.error(`${phase.name}: ${describeReading(reading)}; ${outcome}`)
      const known = worst.get(phase.name) ?? { reading, rounds: 0, slowestMs: 0, outcomes: [] }
      known.rounds += 1
      known.slowestMs = Math.max(known.slowestMs, slowestMs)
      known.outcomes.push(outcome)
      if (reading.cpuMsMax > known.reading.cpuMsMax) known.reading = reading
      worst.set(phase.name, known)
    }
  } while (performance.now() < endMs)
  return [...worst].map(([name, { reading, rounds, slowestMs, outcomes }]) => [
    name,
    TARGET,
    `${describeReading(reading)}; ${rounds} rounds; other clients waited ${slowestMs.toFixed(0)} ms at most; ${outcomes.at(-1)}`,
  ])
}

const cluster = await startCluster({
  nodes: 3,
  environment: (_id, directory) => probeEnvironment(probeFile(directory)),
})
try {
  const rows = await withLoads(4, ([client, writes, counts, reads]) =>
    run(cluster, { writes, counts, reads } as Loads, client as LoadClient),
  )
  printRows(rows)
} finally {
  await cluster.destroy()
}
