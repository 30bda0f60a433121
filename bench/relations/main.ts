/**
 * The read features of tables in a small and a large application, through `open()`, through `connect()` and on PostgreSQL.
 * The stores must return equal rows. Needs bench/application/setup.sh.
 *
 *   node bench/relations/main.ts [--applications tracker,shop] [--only open,connect,postgres] [--reads with1,count,…] [--scale 1]
 *     [--callers 1] [--rounds 3] [--seconds 0.4] [--warm-up 5] [--busy] [--profile DIRECTORY]
 *
 * `--scale` multiplies the number of rows. `--warm-up` is the time of each read on each store, in seconds. `--busy` does not wait
 * for the host to become idle. `--profile` saves a CPU profile of each read and thread, and lists the functions with the most self time.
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
import { type Contender, compare, measure } from '../runner/compare.ts'
import { startTaskProcess } from '../runner/task-process.ts'
import type { Setup, Task } from './application-process.ts'
import { shop } from './shop.ts'
import { tracker } from './tracker.ts'

type Subject = {
  readonly name: string
  /** The processes that run Holdfast's code. */
  readonly probed: readonly number[]
  readonly sampleResults: (read: string) => Promise<unknown>
  /** PostgreSQL has a contender for each of its two ways to plan a prepared statement. */
  readonly under: (read: string) => Contender[]
}

const STORES = { open: 'open()', connect: 'connect()', postgres: POSTGRES }
const APPLICATIONS = { tracker: { size: 'Small', ...tracker(1) }, shop: { size: 'Large', ...shop(1) } }
const READS = [...new Set(Object.values(APPLICATIONS).flatMap(({ reads }) => Object.keys(reads)))]
const WARM_UP_TURNS = 3
const PROFILE_MS = 2_000
const PROFILE_FUNCTIONS = 25

const { values } = parseArgs({
  options: {
    ...commonFlags(3, 0.4),
    applications: flag(Object.keys(APPLICATIONS).join()),
    only: flag(Object.keys(STORES).join()),
    reads: flag(READS.join()),
    scale: flag('1'),
    callers: flag('1'),
    'warm-up': flag('5'),
    busy: { type: 'boolean', default: false },
    profile: { type: 'string' },
  },
})
const { rounds, ms, report } = startBenchmark(values)
const applications = choose('--applications', values.applications, ['tracker', 'shop'])
const stores = choose('--only', values.only, ['open', 'connect', 'postgres'])
const chosenReads = choose('--reads', values.reads, READS)
const scale = numberOption('--scale', values.scale)
const callers = numberOption('--callers', values.callers)
const warmUpMs = 1_000 * numberOption('--warm-up', values['warm-up'])

async function start(
  running: AsyncDisposableStack,
  application: Setup['application'],
  store: Setup['name'],
): Promise<Subject> {
  const name = STORES[store]
  console.error(`loading the ${application} into ${name}`)
  const variables = values.profile === undefined ? {} : probeEnvironment()
  let server: MeasuredServer | undefined
  if (store === 'postgres') server = running.use(await postgresServer(1_024))
  if (store === 'connect') server = running.use(await holdfastServer(undefined, undefined, variables))
  const location = server?.url ?? join(temporaryDirectory(), 'data')
  const setup: Setup = { name: store, application, scale, callers, location }
  const path = join(import.meta.dirname, 'application-process.ts')
  const child = running.use(await startTaskProcess<Task, unknown>(path, setup, variables))
  return {
    name,
    probed: store === 'postgres' ? [] : [child.pid, ...(server === undefined ? [] : [server.pid])],
    sampleResults: (read) => child.run({ read }),
    under: (read) =>
      (store === 'postgres' ? [false, true] : [false]).map((forcesGenericPlan) => ({
        name,
        server,
        clientPids: [child.pid],
        run: (extent) => child.run({ read, extent, forcesGenericPlan }) as Promise<Outcome>,
      })),
  }
}

async function checkResults(subjects: readonly Subject[], read: string): Promise<void> {
  const results = (await Promise.all(
    subjects.map(({ sampleResults }) => sampleResults(read)),
  )) as unknown[][][]
  assert(
    results[0]?.some((rows) => rows.length > 0),
    `${read} returns no rows`,
  )
  for (const [at, { name }] of subjects.entries())
    assert.deepEqual(
      results[at],
      results[0],
      `${read} returns other rows on ${name} than on ${subjects[0]?.name}`,
    )
}

/** The contender that takes the least CPU time in a trial. */
async function cheapest(contenders: readonly Contender[]): Promise<Contender> {
  const cpuUs: number[] = []
  if (contenders.length > 1)
    for (const contender of contenders) cpuUs.push((await measure(contender, { ms })).cpuUs ?? 0)
  return contenders[Math.max(0, cpuUs.indexOf(Math.min(...cpuUs)))] as Contender
}

async function profile({ name, probed, under }: Subject, read: string, directory: string): Promise<void> {
  const work = async (): Promise<unknown> => under(read)[0]?.run({ ms: PROFILE_MS })
  const samples = await sampleThreads(probed, work, join(directory, `${name} ${read}`))
  console.log(
    `${name} ${read}: self time, %\n${renderTally(samples, totalOf(samples) / 100, PROFILE_FUNCTIONS)}\n`,
  )
}

const results: Record<string, StoreRounds> = {}
for (const application of applications) {
  await using running = new AsyncDisposableStack()
  const subjects = await Promise.all(stores.map((store) => start(running, application, store)))
  const { size, reads: all } = APPLICATIONS[application]
  const reads = Object.keys(all).filter((read) => chosenReads.includes(read))
  console.error('comparing the results')
  for (const read of reads) await checkResults(subjects, read)
  if (!values.busy) await untilIdle(1_000)
  console.error('warming up')
  for (let turn = 0; turn < WARM_UP_TURNS; turn++)
    for (const read of reads)
      for (const contenders of subjects.map(({ under }) => under(read)))
        for (const contender of contenders)
          await contender.run({ ms: warmUpMs / WARM_UP_TURNS / contenders.length })
  for (const read of reads) {
    const title = `${size}. ${all[read]?.title}`
    const contenders: Contender[] = []
    for (const { under } of subjects) contenders.push(await cheapest(under(read)))
    results[title] = await compare(title, contenders, { callers, rounds, ms })
    if (values.profile === undefined) continue
    for (const subject of subjects)
      if (subject.probed.length > 0) await profile(subject, read, join(values.profile, application))
  }
}
report(
  'relations',
  results,
  `${rounds} rounds of ${ms / 1_000} s with ${callers === 1 ? 'one caller' : `${callers} callers`}, after a warm-up of ${warmUpMs / 1_000} s for each read`,
  stores.filter((store) => store !== 'postgres'),
)
