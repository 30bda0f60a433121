/**
 * `npm test`: the type check, and the quick tests of test-suites.ts. Changes no source file.
 *
 *   --long         the other static checks and the long tests instead (`npm run test:long`)
 *   --part PART    with --long: `core`, the checks and tests of the gate (ci/gate.ts), or `rest`
 *   --shard K/N    only every Nth job, starting with the Kth
 *   --static       all static checks and no tests (`npm run lint`)
 *   --only REGEXP  only the checks and test files whose names match
 *   --timings      also print the duration of each job
 *
 * Every step runs even if another fails, and a job that checked nothing fails. The last line is `N passed, N failed`.
 * It counts tests; a static check that fails, or a test process that crashes, adds one failure.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { statSync } from 'node:fs'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { V8_FLAGS } from '../sim/seeds/v8-flags.ts'
import { CORE_JOBS } from './ci/gate.ts'
import { runJobs } from './job-scheduler.ts'
import { shardOf } from './shard-option.ts'
import { PROJECT_ROOT } from './source-files.ts'
import { coreEntryOf, findTestFiles, kindOf, usesVirtualTime } from './test-suites.ts'
import { findEmptyTestFiles, findSkips, parseTestSummary } from './test-summary.ts'

type Outcome = {
  readonly passed: number
  readonly failed: number
  readonly skips: readonly string[]
  /** A summary of the coverage of a static check. */
  readonly coverage?: string
  readonly details: string
}

type Job = {
  readonly step: string
  readonly label: string
  readonly isRealTime: boolean
  readonly command: readonly string[]
  readonly evaluate: (code: number | null, output: string) => Outcome
}

/** Ends only a job that hangs: a slow host is not a failure. */
const JOB_TIMEOUT_MS = 1_200_000
/** Background jobs yield the CPU to the tests that depend on real time. Any lower, and a busy host starves them. */
const LOW_PRIORITY = ['nice', '-n', '5']
const NODE_TEST = [process.execPath, '--test', '--test-reporter=spec']
/** Enough for the workers to finish together; each further batch repeats module loading and JIT warm-up. */
const VIRTUAL_TIME_BATCHES = 4
const COMPILE_CACHE = path.join(PROJECT_ROOT, 'node_modules/.cache/holdfast')

const { values: flags } = parseArgs({
  options: {
    long: { type: 'boolean' },
    static: { type: 'boolean' },
    part: { type: 'string' },
    shard: { type: 'string', default: '1/1' },
    only: { type: 'string' },
    timings: { type: 'boolean' },
  },
})
assert([undefined, 'core', 'rest'].includes(flags.part), '--part must be core or rest')
const isSelected = (name: string): boolean => new RegExp(flags.only ?? '').test(name)

function planJobs(): readonly Job[] {
  const checks = staticChecks().filter(({ step }) => isSelected(step))
  if (flags.static === true) return checks
  if (flags.long !== true) return [...checks, ...testJobs(findTestFiles('quick'))]
  return [
    ...(flags.part === 'rest' ? [] : coreJobs(checks)),
    ...(flags.part === 'core' ? [] : testJobs(findTestFiles('rest'))),
  ]
}

/** One job for each entry of the gate's list, the longest first. */
function coreJobs(checks: readonly Job[]): readonly Job[] {
  const entries = Map.groupBy(findTestFiles('core').filter(isSelected), (file) => coreEntryOf(file) ?? file)
  const secondsOf = ({ label }: Job): number =>
    CORE_JOBS[label] ?? assert.fail(`tools/ci/gate.ts does not list ${label}`)
  return [...checks, ...[...entries].map(([entry, files]) => testJob(entry, files))].toSorted(
    (left, right) => secondsOf(right) - secondsOf(left),
  )
}

/** A process per file would cost more than most unit test files do. Of the others, large files tend to run longest, so they start first. */
function testJobs(files: readonly string[]): readonly Job[] {
  const isUnit = (file: string): boolean => kindOf(file) === 'unit tests'
  const { virtual = [], real = [] } = Object.groupBy(files.filter(isUnit), (file) =>
    usesVirtualTime(file) ? 'virtual' : 'real',
  )
  const size = Math.ceil(virtual.length / VIRTUAL_TIME_BATCHES)
  const batches = Array.from({ length: VIRTUAL_TIME_BATCHES }, (_, at) =>
    virtual.slice(at * size, (at + 1) * size),
  )
  const sizeOf = (file: string): number => statSync(path.join(PROJECT_ROOT, file)).size
  const others = files.filter((file) => !isUnit(file)).toSorted((left, right) => sizeOf(right) - sizeOf(left))
  return [...batches, real, ...others.map((file) => [file])]
    .map((batch) => batch.filter(isSelected))
    .filter((batch) => batch.length > 0)
    .map((batch) => testJob([...new Set([batch[0], batch.at(-1)])].join(' to '), batch))
}

function staticChecks(): readonly Job[] {
  const bin = (name: string): string => path.join(PROJECT_ROOT, 'node_modules/.bin', name)
  const quick = [check('types', [bin('tsc'), '-p', '.', '--pretty', 'false'])]
  const long = [
    check('format', [bin('biome'), 'check'], /Checked (\d+ files)/),
    check('lint', [bin('oxlint'), '--type-aware', '--format=default'], /on (\d+ files with \d+ rules)/),
    check('browser types', [bin('tsc'), '-p', 'src/dashboard', '--pretty', 'false']),
    check('layers', [process.execPath, 'tools/layers.ts'], /^(\d+ modules, \d+ imports)/m),
    check('tidy', [process.execPath, 'tools/tidy.ts'], /^(\d+ files)/m),
    check('dead code', [bin('knip'), '--no-progress', '--no-config-hints']),
  ]
  if (flags.static === true) return [...quick, ...long]
  return flags.long === true ? long : quick
}

function check(step: string, command: readonly string[], coverageIn?: RegExp): Job {
  const evaluate = (code: number | null, output: string): Outcome => {
    const coverage = coverageIn?.exec(output)?.[1] ?? ''
    const checkedNothing = coverageIn !== undefined && !/^[1-9]/.test(coverage)
    const details = checkedNothing && code === 0 ? `checked nothing:\n${output}` : output
    return { passed: 0, failed: code !== 0 || checkedNothing ? 1 : 0, skips: [], coverage, details }
  }
  return { step, label: step, isRealTime: false, command, evaluate }
}

/**
 * Runs files of one kind in one process. Simulated tests are background jobs, so they run beside those that wait in real time.
 * The simulator's V8 flags save a sixth of the time.
 */
function testJob(label: string, files: readonly string[]): Job {
  const step = kindOf(files[0] ?? assert.fail(`${label} has no file`))
  const isRealTime = !files.every(usesVirtualTime)
  const options = step === 'unit tests' ? [...V8_FLAGS, '--test-isolation=none'] : isRealTime ? [] : V8_FLAGS
  return { step, label, isRealTime, command: [...NODE_TEST, ...options, ...files], evaluate: evaluateTests }
}

function evaluateTests(code: number | null, output: string): Outcome {
  const { tests = 0, passed = 0, failed = 0 } = parseTestSummary(output) ?? {}
  const skips = findSkips(output)
  const ranNoTest = tests + skips.length === 0 || findEmptyTestFiles(output).length > 0
  // The spec reporter repeats each failure in full at the end.
  const at = output.lastIndexOf('✖ failing tests:')
  const details = at === -1 ? output.split('\n').slice(-60).join('\n') : output.slice(at)
  return { passed, failed: Math.max(failed, code !== 0 || ranNoTest ? 1 : 0), skips, details }
}

async function execute(job: Job): Promise<Outcome> {
  const [file = '', ...args] = job.isRealTime ? job.command : [...LOW_PRIORITY, ...job.command]
  const child = spawn(file, args, {
    cwd: PROJECT_ROOT,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, NODE_COMPILE_CACHE: COMPILE_CACHE, FORCE_COLOR: '0', NO_COLOR: '1' },
    timeout: JOB_TIMEOUT_MS,
  })
  try {
    const [out, errors] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
    if (child.killed)
      return job.evaluate(null, `${out}${errors}\ntimed out after ${JOB_TIMEOUT_MS / 1_000} s`)
    return job.evaluate(child.exitCode, `${out}${errors}\nexit status ${child.exitCode ?? child.signalCode}`)
  } catch (error) {
    return job.evaluate(null, String(error))
  }
}

function total(outcomes: readonly Outcome[], count: 'passed' | 'failed'): number {
  return outcomes.reduce((sum, outcome) => sum + outcome[count], 0)
}

function secondsSince(startedMs: number): string {
  return `${((performance.now() - startedMs) / 1_000).toFixed(1).padStart(6)} s`
}

/** Steps overlap, so the time is that since the start of the run. */
function printStep(step: string, outcomes: readonly Outcome[]): void {
  const passed = total(outcomes, 'passed')
  const failed = total(outcomes, 'failed')
  const skipped = outcomes.flatMap(({ skips }) => skips).length
  const tests = `${passed} of ${passed + failed + skipped} passed${skipped > 0 ? `, ${skipped} skipped` : ''}`
  const verdict = failed === 0 ? 'ok    ' : 'FAILED'
  console.log(`${step.padEnd(14)}${verdict} at ${secondsSince(0)}  ${outcomes[0]?.coverage ?? tests}`)
}

const jobs = shardOf(planJobs(), flags.shard)
const finished = new Map<Job, Outcome>()
await runJobs(jobs, async (job) => {
  const startedMs = performance.now()
  const outcome = await execute(job)
  finished.set(job, outcome)
  if (flags.timings === true) console.log(`  ${secondsSince(startedMs)}  ${job.label}`)
  // In the reporter's own format, which .ci/run recognises.
  for (const skip of outcome.skips) console.log(`﹣ ${skip}`)
  if (outcome.failed > 0) console.log(`FAILED: ${job.label}\n${outcome.details.replace(/^/gm, '    ')}`)
  const outcomes = jobs.filter(({ step }) => step === job.step).map((each) => finished.get(each))
  if (outcomes.every((each) => each !== undefined)) printStep(job.step, outcomes)
})
const all = [...finished.values()]
console.log(`${total(all, 'passed')} passed, ${total(all, 'failed')} failed`)
process.exitCode = jobs.length > 0 && total(all, 'failed') === 0 ? 0 : 1
