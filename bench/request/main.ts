/**
 * A whole request, one chat turn, on Holdfast and on PostgreSQL with pgvector; its single calls, and an update of one row, also on
 * SQLite. Needs bench/application/setup.sh.
 *
 *   node bench/request/main.ts [--only open,shared,connect,sqlite,postgres] [--loads turns,turn,get,gets,…]
 *     [--no-signals] [--rounds 3] [--seconds 10] [--warm-up 12000] [--users 128] [--busy] [--profile DIRECTORY]
 *
 * `--seconds` applies to the turns of 32 callers; a load with one writer runs for at most a second, and one of reads for 0.4 s.
 * `--warm-up` is a number of calls of each kind.
 * `--no-signals` adds each handle without abort signals. `--busy` does not wait for the host to become idle. `--profile` saves a CPU
 * profile of each load and thread, and lists the functions with the most self time.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { numberOption } from '../../tools/number-option.ts'
import {
  holdfastServer,
  type MeasuredServer,
  postgresServer,
  temporaryDirectory,
  untilIdle,
} from '../application/servers.ts'
import { choose } from '../choose.ts'
import { probeEnvironment, renderTally, sampleThreads, totalOf } from '../probes/thread-profiles.ts'
import type { StoreRounds } from '../reports/rounds.ts'
import { commonFlags, flag, POSTGRES, startBenchmark } from '../runner/benchmark.ts'
import type { Outcome } from '../runner/callers.ts'
import { type Contender, compare, warmUp } from '../runner/compare.ts'
import { startTaskProcess } from '../runner/task-process.ts'
import type { Setup, Task } from './application-process.ts'
import { CALLERS, type CallName, LOADS, type LoadName, TURN_CALLS } from './workload.ts'

type Subject = {
  /** The processes that run Holdfast's code. */
  readonly probed: readonly number[]
  /** Empty if the subject lacks the load's call. */
  readonly under: (load: LoadName) => Contender[]
}

const TITLES: Readonly<Record<Setup['name'], string>> = {
  open: 'open()',
  shared: 'shared',
  connect: 'connect()',
  sqlite: 'SQLite',
  postgres: POSTGRES,
}
const HANDLES = ['open', 'shared', 'connect']
const ONE_WRITER_MS = 1_000
const READS_MS = 400
const PROFILE_MS = 3_000
const PROFILE_FUNCTIONS = 25

const { values } = parseArgs({
  options: {
    ...commonFlags(3, 10),
    only: flag(Object.keys(TITLES).join()),
    loads: flag(Object.keys(LOADS).join()),
    'warm-up': flag('12000'),
    users: flag(String(4 * CALLERS)),
    'no-signals': { type: 'boolean', default: false },
    busy: { type: 'boolean', default: false },
    profile: { type: 'string' },
  },
})
const { rounds, ms, report } = startBenchmark(values)
const names = choose('--only', values.only, Object.keys(TITLES) as Setup['name'][])
const loads = choose('--loads', values.loads, Object.keys(LOADS) as LoadName[])
const warmUpCalls = numberOption('--warm-up', values['warm-up'])
const users = numberOption('--users', values.users)
assert(users >= CALLERS, `--users must be at least ${CALLERS}`)
const settle = (windowMs: number): Promise<void> => (values.busy ? Promise.resolve() : untilIdle(windowMs))
await using running = new AsyncDisposableStack()

async function start(title: string, name: Setup['name'], hasSignals: boolean): Promise<Subject> {
  console.error(`loading ${title}`)
  const variables = values.profile === undefined ? {} : probeEnvironment()
  let server: MeasuredServer | undefined
  if (name === 'postgres') server = running.use(await postgresServer(512))
  if (name === 'connect') server = running.use(await holdfastServer(undefined, undefined, variables))
  const setup: Setup = {
    name,
    users,
    hasSignals,
    location: server?.url ?? join(temporaryDirectory(), 'data'),
  }
  const path = join(import.meta.dirname, 'application-process.ts')
  const child = running.use(await startTaskProcess<Task, Outcome>(path, setup, variables))
  return {
    probed: HANDLES.includes(name) ? [child.pid, ...(server === undefined ? [] : [server.pid])] : [],
    under(load) {
      const { call, callers } = LOADS[load]
      let poolSize: number = callers
      const contender: Contender = {
        name: title,
        server,
        clientPids: [child.pid],
        resizePool: name === 'postgres' ? (size) => void (poolSize = size) : undefined,
        run: (extent) => child.run({ ...extent, call, callers, poolSize }),
      }
      // SQLite is synchronous, so it runs only the loads of one caller.
      const applies =
        (child.firstMessage as CallName[]).includes(call) && (callers === 1 || name !== 'sqlite')
      return applies ? [contender] : []
    },
  }
}

async function profile({ probed, under }: Subject, load: LoadName, directory: string): Promise<void> {
  for (const contender of probed.length > 0 ? under(load) : []) {
    const label = `${contender.name} ${load}`
    const samples = await sampleThreads(
      probed,
      () => contender.run({ ms: PROFILE_MS }),
      join(directory, label),
    )
    console.log(
      `${label}: self time, %\n${renderTally(samples, totalOf(samples) / 100, PROFILE_FUNCTIONS)}\n`,
    )
  }
}

/** One contender for each kind of call that the loads make. A turn also warms up the calls that it consists of. */
function toWarmUp({ under }: Subject): Contender[] {
  const byCall = new Map<CallName, Contender>()
  for (const load of loads)
    for (const contender of under(load)) byCall.getOrInsert(LOADS[load].call, contender)
  if (byCall.has('turn')) for (const call of TURN_CALLS) byCall.delete(call)
  return [...byCall.values()]
}

function writes(load: LoadName): boolean {
  return ['turn', 'commit', 'update'].includes(LOADS[load].call)
}

/** The duration of a round, and the name of the loads that share it. */
function roundOf(load: LoadName): { readonly ms: number; readonly kind: string } {
  if (load === 'turns') return { ms, kind: `the turns of ${CALLERS} callers` }
  return writes(load)
    ? { ms: Math.min(ms, ONE_WRITER_MS), kind: 'one writer' }
    : { ms: Math.min(ms, READS_MS), kind: 'reads' }
}

const subjects: Subject[] = []
for (const name of names) {
  const isHandle = HANDLES.includes(name)
  subjects.push(await start(TITLES[name], name, isHandle))
  if (isHandle && values['no-signals']) subjects.push(await start(`${TITLES[name]}, no signals`, name, false))
}
// The vector indexes are built first, because a subject that waited for them would lose its optimized code.
await settle(2_000)
await warmUp(subjects.flatMap(toWarmUp), warmUpCalls)
await settle(2_000)
const results: Record<string, StoreRounds> = {}
for (const load of loads) {
  const { title, callers } = LOADS[load]
  const plan = {
    callers,
    rounds,
    ms: roundOf(load).ms,
    settle: writes(load) ? () => settle(200) : undefined,
  }
  results[title] = await compare(
    title,
    subjects.flatMap(({ under }) => under(load)),
    plan,
  )
  if (values.profile !== undefined)
    for (const subject of subjects) await profile(subject, load, values.profile)
}
const durations = new Set(loads.map(roundOf).map((round) => `${round.ms / 1_000} s for ${round.kind}`))
report(
  'request',
  results,
  `${rounds} rounds of ${new Intl.ListFormat('en-GB').format(durations)}`,
  names.filter((name) => HANDLES.includes(name)),
)
