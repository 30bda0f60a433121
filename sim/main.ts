/**
 * `npm run sim -- --seed N [--trace]` or `--seeds A..B [--minutes M] [--jobs J]` runs seeds, J at a time, and
 * prints the timeline of the first that fails. The exit code is 1 if any seed failed.
 */
import { parseArgs } from 'node:util'
import { numberOption } from '../tools/number-option.ts'
import { type CommitCounts, describeCommits, NO_COMMITS } from './cluster/commit-watch.ts'
import { runSeed } from './seeds/run-seed.ts'
import type { PlanLimits } from './seeds/seed-plan.ts'
import { parseSeedRange } from './seeds/seed-range.ts'
import type { SeedResult } from './seeds/seed-result.ts'
import { createRunners, failureOf, type SeedOutcome, type SeedRunner, twice } from './seeds/seed-runner.ts'
import { shrink } from './seeds/shrink.ts'
import { EXTRAS } from './simulations.ts'

const USAGE = `npm run sim -- --seed N [--trace] [--strikes K] [--clients C] [--duration-ms D]
npm run sim -- --seeds A..B [--minutes M] [--jobs J] [--keep-going] [--twice]
npm run sim -- --seeds random --minutes M   draws the first seed, and counts up from it

Reduce a run:
  --strikes K         inject at most K faults
  --clients C         run at most C clients
  --duration-ms D     run for at most D virtual milliseconds
  --shrink-seconds S  time limit of the search for the smallest failing run; 0 disables it

Force a feature in every seed:
  --collections  collection clients
  --upgrades     rolling upgrades, or releases that are too old for their cluster
  --leaps        a clock that is wrong by days or years
  --losses       further corruption during a repair
  --wipes        disk wipes as the only fault
  --balancing    automatic balancing, in clusters of more than three nodes
  --hosts        new peer addresses and rolled-back disks
  --users        user changes and logins
  --tenants      grants on collections that are renamed and dropped
  --documents    atomic commits of keys, rows and jobs
  --library      connect() clients and queue workers
  --archive      the log archive and restores from it`
const SHRINK_SECONDS = '60'
const REPORT_EVERY_MS = 10_000
const TIMELINE_LINES = 200

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      seed: { type: 'string' },
      seeds: { type: 'string' },
      minutes: { type: 'string' },
      jobs: { type: 'string', default: '1' },
      strikes: { type: 'string' },
      clients: { type: 'string' },
      'duration-ms': { type: 'string' },
      collections: { type: 'boolean', default: false },
      upgrades: { type: 'boolean', default: false },
      leaps: { type: 'boolean', default: false },
      wipes: { type: 'boolean', default: false },
      balancing: { type: 'boolean', default: false },
      users: { type: 'boolean', default: false },
      hosts: { type: 'boolean', default: false },
      tenants: { type: 'boolean', default: false },
      documents: { type: 'boolean', default: false },
      library: { type: 'boolean', default: false },
      archive: { type: 'boolean', default: false },
      losses: { type: 'boolean', default: false },
      'shrink-seconds': { type: 'string', default: SHRINK_SECONDS },
      trace: { type: 'boolean', default: false },
      twice: { type: 'boolean', default: false },
      'keep-going': { type: 'boolean', default: false },
    },
  })
  const forced: PlanLimits = Object.fromEntries(
    EXTRAS.filter((extra) => values[extra]).map((extra) => [extra, true]),
  )
  const limits = {
    ...forced,
    ...limit('strikes', values.strikes),
    ...limit('clients', values.clients),
    ...limit('durationMs', values['duration-ms']),
  }
  const shrinkMs = numberOption('--shrink-seconds', values['shrink-seconds']) * 1_000
  if (values.seed !== undefined) {
    if (values.twice) return usageError(`--twice needs a range: --seeds ${values.seed}..${values.seed}`)
    // Do not shrink a run that command-line flags have already limited.
    const isFullRun = Object.keys(limits).length === Object.keys(forced).length
    return runOne(numberOption('--seed', values.seed), limits, values.trace, isFullRun ? shrinkMs : 0)
  }
  if (values.seeds === 'random' && values.minutes === undefined)
    return usageError('--seeds random needs --minutes')
  const range = parseSeedRange(values.seeds)
  if (range === null) return usageError('specify --seed or --seeds')
  if (range.from > range.to) return usageError(`--seeds ${values.seeds}: the range is empty`)
  const limitMs =
    values.minutes === undefined
      ? Number.POSITIVE_INFINITY
      : numberOption('--minutes', values.minutes) * 60_000
  const seeds = { ...range, limitMs, limits }
  const runners = createRunners(numberOption('--jobs', values.jobs))
  return runMany(seeds, values.twice ? runners.map(twice) : runners, values['keep-going'], shrinkMs)
}

function usageError(reason: string): number {
  console.error(`${reason}\n\n${USAGE}`)
  return 2
}

function limit(name: keyof PlanLimits, value: string | undefined): PlanLimits {
  return value === undefined ? {} : { [name]: Number(value) }
}

async function runOne(
  seed: number,
  limits: PlanLimits,
  isTraced: boolean,
  shrinkMs: number,
): Promise<number> {
  const startMs = performance.now()
  try {
    const result = await runSeed(seed, {
      ...limits,
      ...(isTraced ? { onLine: (line) => console.log(line) } : {}),
    })
    console.log(describe(result), `${((performance.now() - startMs) / 1000).toFixed(1)} s`)
    return 0
  } catch (error) {
    printFailure(failureOf(error), Number.POSITIVE_INFINITY, limits)
    await printSmallest(seed, limits, Number.POSITIVE_INFINITY, shrinkMs)
    return 1
  }
}

type Range = {
  readonly from: number
  readonly to: number
  readonly limitMs: number
  readonly limits: PlanLimits
}
type Failed = Extract<SeedOutcome, { kind: 'failed' }>

/** Hands each seed to the first runner that is free. A failure stops further seeds, unless `keepsGoing`. */
async function runMany(
  range: Range,
  runners: readonly SeedRunner[],
  keepsGoing: boolean,
  shrinkMs: number,
): Promise<number> {
  const startMs = performance.now()
  const jobs = runners.length
  const results: SeedResult[] = []
  const failed: Failed[] = []
  let next = range.from
  let reportedMs = startMs
  const take = (outcome: SeedOutcome): void => {
    if (outcome.kind === 'passed') results.push(outcome.result)
    else {
      failed.push(outcome)
      if (keepsGoing) console.log(outcome.message)
    }
    const nowMs = performance.now()
    if (nowMs - reportedMs < REPORT_EVERY_MS) return
    reportedMs = nowMs
    console.log(summary(results, failed.length, nowMs - startMs, jobs))
  }
  const isOver = (): boolean =>
    next > range.to || performance.now() - startMs >= range.limitMs || (failed.length > 0 && !keepsGoing)
  try {
    const work = async (runner: SeedRunner): Promise<void> => {
      while (!isOver()) take(await runner.run(next++, range.limits))
    }
    await Promise.all(runners.map(work))
  } finally {
    for (const runner of runners) runner.close()
  }
  // Seeds that ran side by side may end in any order.
  failed.sort((left, right) => left.seed - right.seed)
  if (failed[0] !== undefined && !keepsGoing) {
    printFailure(failed[0], TIMELINE_LINES, range.limits)
    await printSmallest(failed[0].seed, range.limits, TIMELINE_LINES, shrinkMs)
  }
  console.log(summary(results, failed.length, performance.now() - startMs, jobs))
  console.log(commitSummary(results))
  console.log(faultSummary(results))
  console.log(`ran seeds ${range.from}..${next - 1}`)
  if (failed.length > 0) console.log(`failed seeds: ${failed.map(({ seed }) => seed).join(' ')}`)
  return failed.length === 0 && results.length > 0 ? 0 : 1
}

async function printSmallest(
  seed: number,
  forced: PlanLimits,
  lines: number,
  shrinkMs: number,
): Promise<void> {
  const endMs = performance.now() + shrinkMs
  const smallest = await shrink(seed, () => performance.now() < endMs, forced)
  if (smallest === null) return
  console.log(`\nthe smallest of ${smallest.runs} runs that fails in the same way:`)
  printFailure(failureOf(smallest.failure), lines, smallest.limits)
}

function printFailure({ seed, message, timeline, stack }: Failed, lines: number, limits: PlanLimits): void {
  const { strikes, clients, durationMs } = limits
  const options = [
    ...EXTRAS.filter((extra) => limits[extra] === true).map((extra) => `--${extra}`),
    ...(strikes === undefined ? [] : [`--strikes ${strikes}`]),
    ...(clients === undefined ? [] : [`--clients ${clients}`]),
    ...(durationMs === undefined ? [] : [`--duration-ms ${durationMs}`]),
  ]
  console.log(timeline.split('\n').slice(-lines).join('\n'))
  console.log(`\n${message}\nreproduce: npm run sim -- ${[`--seed ${seed}`, ...options].join(' ')}`)
  if (stack !== '') console.log(stack)
}

function describe(result: SeedResult): string {
  const faults = Object.entries(result.faults).map(([kind, count]) => `${kind} ${count}`)
  return [
    `seed ${result.seed}: ${(result.virtualMs / 1000).toFixed(1)} virtual s, ${result.events} events,`,
    `${result.answered} answered, ${result.unknown} unknown, ${result.serials} serials, ${result.rows} row operations,`,
    `${describeCommits(result.commits)},`,
    `${result.elections} elections, ${result.strikes} faults:`,
    `${faults.join(', ')}; trace ${result.traceHash}`,
  ].join(' ')
}

function summary(results: readonly SeedResult[], failed: number, realMs: number, jobs: number): string {
  const sum = (of: (result: SeedResult) => number): number =>
    results.reduce((total, runOne) => total + of(runOne), 0)
  const virtualMs = sum((result) => result.virtualMs)
  return [
    `${results.length + failed} seeds, ${failed} failed;`,
    `${(virtualMs / 1000).toFixed(0)} virtual s in ${(realMs / 1000).toFixed(0)} s (${(virtualMs / realMs).toFixed(1)}×${jobs === 1 ? '' : `, ${jobs} at a time`});`,
    `${sum((result) => result.answered)} answered, ${sum((result) => result.unknown)} unknown,`,
    `${sum((result) => result.serials)} serials, ${sum((result) => result.rows)} row operations,`,
    `${sum((result) => result.elections)} elections;`,
    `majority-only availability checked in ${sum((result) => Number(result.wasMajorityChecked))}`,
  ].join(' ')
}

function commitSummary(results: readonly SeedResult[]): string {
  const total: CommitCounts = { ...NO_COMMITS }
  for (const { commits } of results)
    for (const name of Object.keys(total) as (keyof CommitCounts)[]) total[name] += commits[name]
  return `commit queues: ${describeCommits(total)}`
}

function faultSummary(results: readonly SeedResult[]): string {
  const counts = new Map<string, number>()
  for (const { faults } of results) {
    for (const [kind, count] of Object.entries(faults)) counts.set(kind, (counts.get(kind) ?? 0) + count)
  }
  const byKind = [...counts].sort(([left], [right]) => (left < right ? -1 : 1))
  return `faults: ${byKind.map(([kind, count]) => `${kind} ${count}`).join(', ')}`
}

process.exitCode = await main()
