/**
 * An embedded application with little CPU time, beside an earlier release. Threads that poll gain on an idle host, but may lose on one core or
 * under a quota, and may starve the application's timers. So this measures, for each limit:
 *
 * - the rate of each call, unless there is no limit (main.ts compares those rates)
 * - the time by which a timer is late beside a loop of reads
 * - the CPU time of a second application, which has read and is now idle
 *
 * The quota needs root and the cgroup CPU controller. Run the script on an idle host.
 *
 *   node bench/call-cost/limited-cpu.ts [--limits none,core,quota] [--loads get,mix,…] [--before 0.12.0] [--rounds 5] [--seconds 0.3] [--warm-up 1]
 *
 * `--warm-up` is the time of each load on each build, in seconds.
 */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import { LATEST_RELEASE } from '../../tools/previous-release.ts'
import { temporaryDirectory } from '../application/servers.ts'
import { choose } from '../choose.ts'
import type { Figures, StoreRounds } from '../reports/rounds.ts'
import { buildsOf, commonFlags, flag, startBenchmark } from '../runner/benchmark.ts'
import { takeTurns } from '../runner/compare.ts'
import { startTaskProcess } from '../runner/task-process.ts'
import type { Done, Setup, Task } from './application-process.ts'

type Load = Pick<Task, 'call' | 'callers'>
type Subject = { readonly name: string; readonly run: (task: Task) => Promise<Done> }

const LIMITS = { none: 'No limit', core: 'One core', quota: 'Half a core' }
const CALLERS = 32
/** The kernel's default. */
const PERIOD_US = 100_000
const LOADS = {
  get: { call: 'get' },
  gets: { call: 'get', callers: CALLERS },
  filter: { call: 'filter' },
  page: { call: 'page' },
  aggregate: { call: 'aggregate' },
  with: { call: 'with' },
  search: { call: 'search' },
  searchWhere: { call: 'searchWhere' },
  insert: { call: 'insert' },
  update: { call: 'update' },
  transaction: { call: 'transaction' },
  mix: { call: 'mix' },
  mixes: { call: 'mix', callers: CALLERS },
} as const satisfies Record<string, Load>
const TIMER_LOADS: readonly Load[] = [LOADS.get, LOADS.page, LOADS.gets, { call: 'busyGet' }]
/** An idle application has made enough reads to take the direct route. */
const READS_BEFORE_IDLING = 200

const { values } = parseArgs({
  options: {
    ...commonFlags(5, 0.3),
    limits: flag(Object.keys(LIMITS).join()),
    loads: flag(Object.keys(LOADS).join()),
    before: flag(LATEST_RELEASE.name),
    'warm-up': flag('1'),
  },
})
const { rounds, ms, report } = startBenchmark(values)
const warmUpMs = 1_000 * numberOption('--warm-up', values['warm-up'])
const chosen = choose('--loads', values.loads, Object.keys(LOADS) as (keyof typeof LOADS)[])
let lastCgroup = 0

/** Creates a cgroup (v1 or v2) with half a core below this process's own, and returns the launcher of a command in it. */
function createQuota(running: AsyncDisposableStack): string[] {
  const membership = readFileSync('/proc/self/cgroup', 'utf8')
  const v1Path = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(membership)?.[1]
  const own = v1Path === undefined ? (/^0::(.*)$/m.exec(membership)?.[1] ?? '') : `cpu${v1Path}`
  const directory = join('/sys/fs/cgroup', own, `holdfast-${process.pid}-${++lastCgroup}`)
  mkdirSync(directory)
  running.defer(() => rmdirSync(directory))
  const file = join(directory, v1Path === undefined ? 'cpu.max' : 'cpu.cfs_quota_us')
  assert(existsSync(file), "this process's cgroup must enable the CPU controller for its children")
  writeFileSync(file, String(PERIOD_US / 2))
  return ['sh', '-c', `echo $$ > ${directory}/cgroup.procs && exec "$@"`, 'sh']
}

/** Starts an application of each build. Each has its own quota. */
function startBuilds(running: AsyncDisposableStack, limit: keyof typeof LIMITS): Promise<Subject[]> {
  const path = join(import.meta.dirname, 'application-process.ts')
  return Promise.all(
    buildsOf(values.before).map(async ({ name, checkout }) => {
      const launcher =
        limit === 'quota' ? createQuota(running) : limit === 'core' ? ['taskset', '-c', '0'] : []
      const setup: Setup = { name: 'open', root: checkout, location: join(temporaryDirectory(), 'data') }
      return { name, run: running.use(await startTaskProcess<Task, Done>(path, setup, {}, launcher)).run }
    }),
  )
}

async function measureRate({ run }: Subject, load: Load): Promise<Figures> {
  const { latenciesMs, elapsedMs } = await run({ ...load, ms })
  return { perSecond: (1_000 * latenciesMs.length) / elapsedMs }
}

async function measureTimer({ run }: Subject, load: Load): Promise<Figures> {
  const delaysMs = Float64Array.from((await run({ ...load, ms, hasTimer: true })).timerDelaysMs).sort()
  return { p99Ms: delaysMs[Math.floor(0.99 * delaysMs.length)] as number, maxMs: delaysMs.at(-1) as number }
}

/** Returns a function that adds a round to `rounds`, with the CPU time per second since the previous call. */
async function watchIdle({ run }: Subject, measured: Figures[]): Promise<() => Promise<void>> {
  const sample = async (calls = 0) => ({ ...(await run({ call: 'get', calls })), atMs: performance.now() })
  let last = await sample(READS_BEFORE_IDLING)
  return async () => {
    const next = await sample()
    measured.push({ cpuUs: (1_000 * (next.processUs - last.processUs)) / (next.atMs - last.atMs) })
    last = next
  }
}

const results: Record<string, StoreRounds> = {}
for (const limit of choose('--limits', values.limits, Object.keys(LIMITS) as (keyof typeof LIMITS)[])) {
  await using running = new AsyncDisposableStack()
  const [subjects, idlers] = await Promise.all([startBuilds(running, limit), startBuilds(running, limit)])
  const idle = Object.fromEntries(idlers.map(({ name }) => [name, [] as Figures[]]))
  const watchers = await Promise.all(idlers.map((one) => watchIdle(one, idle[one.name] as Figures[])))
  const compare = async (kind: string, load: Load, measure: typeof measureRate): Promise<void> => {
    const title = `${LIMITS[limit]}. ${kind} \`${load.call}\`${load.callers ? `, ${load.callers} callers` : ''}`
    results[title] = await takeTurns(title, subjects, rounds, (subject) => measure(subject, load))
    await Promise.all(watchers.map((addRound) => addRound()))
  }
  const loads: readonly Load[] = limit === 'none' ? [] : chosen.map((name) => LOADS[name])
  // Two builds on one core share it, so they warm up in turn.
  for (const load of new Set([...loads, ...TIMER_LOADS]))
    if (limit === 'core') for (const { run } of subjects) await run({ ...load, ms: warmUpMs })
    else
      await Promise.all(
        subjects.map(({ run }) => run({ ...load, ms: (limit === 'quota' ? 2 : 1) * warmUpMs })),
      )
  for (const load of loads) await compare('Rate of', load, measureRate)
  // A quota stops all threads for half of each period, whatever they do.
  for (const load of limit === 'quota' ? [] : TIMER_LOADS) await compare('Timer beside', load, measureTimer)
  results[`${LIMITS[limit]}. One second of idling`] = idle
}
report('limited-cpu', results)
