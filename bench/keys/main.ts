/**
 * Compares Holdfast's keys with Redis, Kvrocks and etcd; bench/README.md lists the flags.
 *
 * Stores take turns in rotating order, so a host that slows down affects all of them. Clusters of three are suspended
 * while another store is measured. Ratios are computed within a round. An error reply or a missing value ends the run.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { LoadTest } from '../../src/cli/bench/resp-requests.ts'
import { choose } from '../choose.ts'
import { LoadClient } from '../load/load-client.ts'
import type { LoadFigures } from '../load/load-task.ts'
import { type DiskRate, measureDisk } from '../probes/disk-rate.ts'
import { cpuMicroseconds } from '../probes/process-usage.ts'
import { type KeyRun, renderReport } from '../reports/report.ts'
import { Rounds } from '../reports/rounds.ts'
import { RESULTS, SMOKE_RESULTS, saveRun, startRun } from '../results.ts'
import { etcdVersion } from '../stores/etcd-server.ts'
import { IdleClusters } from '../stores/idle-clusters.ts'
import { SUBJECT_NAMES, type Subject, type SubjectName, startSubjects } from '../stores/subjects.ts'
import { type CrossCheck, crossCheck } from './cross-check.ts'

const KVROCKS = join(import.meta.dirname, '../../.programs/kvrocks/bin/kvrocks')
const TESTS = ['set', 'get', 'incr', 'hset'] as const
const PIPELINES = [1, 16] as const
const CLIENTS = 50
const VALUE_BYTES = 128
const FILL_PIPELINE = 64
const IDLE_MS = 2_000
/** Time for startup work to finish: file preallocation, JIT compilation and garbage collection. */
const SETTLE_MS = 8_000
const DISK_MS = 500
const WARM_UP_SHARE = 0.2
const CPU_MS_PER_S = 1_000

type Settings = {
  readonly rounds: number
  readonly measureMs: number
  readonly keys: number
  readonly only: readonly SubjectName[]
  readonly tests: readonly LoadTest[]
  readonly crossChecks: boolean
  readonly results: string
}

async function main(settings: Settings): Promise<void> {
  const record = startRun(settings.only.flatMap((name) => settings.tests.map((test) => `${name} ${test}`)))
  const { subjects, stop } = await startSubjects(settings.only)
  const client = new LoadClient()
  try {
    const idleCpuMs = await measureIdle(subjects)
    for (const subject of subjects) await fill(client, subject, settings)
    const rounds = new Rounds()
    const idle = new IdleClusters(subjects)
    const disk = await measureRounds({ client, idle, subjects, settings, rounds })
    const crossChecks: CrossCheck[] = []
    for (const subject of settings.crossChecks ? subjects : []) {
      logProgress(`cross-check with another client: ${subject.name}`)
      await idle.runOnly(subject)
      const common = { clients: CLIENTS, valueBytes: VALUE_BYTES, keys: settings.keys }
      crossChecks.push(
        ...(await crossCheck(subject, PIPELINES, rounds, { ...common, measureMs: settings.measureMs })),
      )
    }
    const run: KeyRun = {
      ...record,
      peers: peerVersions(subjects),
      load: `${CLIENTS} connections, ${VALUE_BYTES}-byte values, ${settings.keys.toLocaleString('en-US')} keys, ${settings.rounds} rounds of ${settings.measureMs / 1_000} s`,
      subjects: settings.only,
      loads: loadsOf(settings),
      disk,
      idleCpuMs,
      crossChecks,
      rounds: rounds.toJSON(),
    }
    process.stdout.write(renderReport(run))
    logProgress(`saved in ${saveRun(settings.results, 'keys', run)}`)
  } finally {
    client.close()
    await stop()
  }
}

function loadsOf({ tests }: Settings): KeyRun['loads'] {
  return tests.flatMap((test) => PIPELINES.map((pipeline) => ({ test, pipeline })))
}

type Run = {
  readonly client: LoadClient
  readonly idle: IdleClusters
  readonly subjects: readonly Subject[]
  readonly settings: Settings
  readonly rounds: Rounds
}

async function measureRounds(run: Run): Promise<readonly DiskRate[]> {
  const { subjects, settings, rounds } = run
  const disk: DiskRate[] = []
  // Round 0 is discarded: it covers JIT warm-up and the initial growth of files.
  for (let round = 0; round <= settings.rounds; round++) {
    if (round > 0) disk.push(measureDisk(DISK_MS))
    const first = round % subjects.length
    const order = [...subjects.slice(first), ...subjects.slice(0, first)]
    for (const subject of order) {
      await run.idle.runOnly(subject)
      // A resumed cluster may have a new leader, whose code and caches are cold.
      if (subject.settle !== undefined) await measure(run, subject, 'set', PIPELINES[1])
      for (const { test, pipeline } of loadsOf(settings)) {
        if (!subject.tests.includes(test)) continue
        const figures = await measure(run, subject, test, pipeline)
        if (round > 0) rounds.add({ subject: subject.name, test, pipeline }, figures)
        const { requestsPerSecond, cpuUsPerRequest, p99Ms, ownLoad } = figures
        logProgress(
          `round ${round} of ${settings.rounds}, ${test}, pipeline ${pipeline}: ${subject.name} ` +
            `${requestsPerSecond.toFixed(0)}/s, p99 ${p99Ms.toFixed(2)} ms, ${cpuUsPerRequest.toFixed(1)} µs, loop ${(ownLoad * 100).toFixed(0)} %`,
        )
      }
    }
  }
  return disk
}

async function measure(
  { client, settings }: Run,
  subject: Subject,
  test: LoadTest,
  pipeline: number,
): Promise<LoadFigures> {
  return client.run({
    protocol: subject.protocol,
    ...(await subject.address()),
    test,
    clients: CLIENTS,
    pipeline,
    valueBytes: VALUE_BYTES,
    keys: settings.keys,
    order: 'random',
    extent: { warmUpMs: settings.measureMs * WARM_UP_SHARE, measureMs: settings.measureMs },
    pids: subject.pids,
    ...(subject.fence === undefined || test === 'get' ? {} : { fence: subject.fence }),
  })
}

async function measureIdle(subjects: readonly Subject[]): Promise<KeyRun['idleCpuMs']> {
  logProgress(`idle resource usage over ${IDLE_MS / 1_000} s`)
  await sleep(SETTLE_MS)
  const before = subjects.map(({ pids }) => cpuMicroseconds(pids))
  await sleep(IDLE_MS)
  return Object.fromEntries(
    subjects.map(({ name, pids }, at) => {
      const usedMs = (cpuMicroseconds(pids) - (before[at] as number)) / 1_000
      return [name, (usedMs / IDLE_MS) * CPU_MS_PER_S]
    }),
  )
}

/** Writes the keys, so that every GET is a hit. */
async function fill(client: LoadClient, subject: Subject, { keys }: Settings): Promise<void> {
  logProgress(`filling ${subject.name} with ${keys} keys`)
  await client.run({
    protocol: subject.protocol,
    ...(await subject.address()),
    test: 'set',
    clients: CLIENTS,
    pipeline: FILL_PIPELINE,
    valueBytes: VALUE_BYTES,
    keys,
    order: 'inTurn',
    extent: { requests: keys },
    pids: subject.pids,
  })
}

function peerVersions(subjects: readonly Subject[]): readonly string[] {
  const uses = (prefix: string): boolean => subjects.some(({ name }) => name.startsWith(prefix))
  const versionOf = (program: string): string =>
    /\d+\.\d+\.\d+/.exec(execFileSync(program, ['--version'], { encoding: 'utf8' }))?.[0] ?? ''
  return [
    ...(uses('redis') ? [`Redis ${versionOf('redis-server')}`] : []),
    ...(uses('kvrocks') ? [`Kvrocks ${versionOf(KVROCKS)}`] : []),
    ...(uses('etcd') ? [`etcd ${etcdVersion() ?? ''}`] : []),
  ]
}

function logProgress(what: string): void {
  process.stderr.write(`${what}\n`)
}

function readSettings(): Settings {
  const { values } = parseArgs({
    options: {
      rounds: { type: 'string', default: '5' },
      seconds: { type: 'string' },
      keys: { type: 'string' },
      quick: { type: 'boolean', default: false },
      only: { type: 'string', default: SUBJECT_NAMES.join(',') },
      tests: { type: 'string', default: TESTS.join(',') },
      'cross-check': { type: 'boolean', default: false },
      results: { type: 'string' },
    },
  })
  const { quick } = values
  return {
    rounds: positive('rounds', values.rounds),
    measureMs: positive('seconds', values.seconds ?? (quick ? '0.5' : '2')) * 1_000,
    keys: positive('keys', values.keys ?? (quick ? '10000' : '100000')),
    only: choose('--only', values.only, SUBJECT_NAMES),
    tests: choose('--tests', values.tests, TESTS),
    crossChecks: values['cross-check'],
    results: values.results ?? (quick ? SMOKE_RESULTS : RESULTS),
  }
}

function positive(name: string, text: string): number {
  const value = Number(text)
  if (!(value > 0)) throw new Error(`--${name} ${text}: it must be a number above 0`)
  return value
}

await main(readSettings())
