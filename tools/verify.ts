/**
 * `npm test`: the type check, and the quick tests of test-suites.ts. Changes no source file.
 *
 *   --long         the other static checks and the long tests instead (`npm run test:long`)
 *   --part PART    with --long: `core`, the checks and tests that CI runs for every change, or `rest`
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
import { runJobs } from './job-scheduler.ts'
import { shardOf } from './shard-option.ts'
import { PROJECT_ROOT } from './source-files.ts'
import { findTestSuites, isCore, usesVirtualTime } from './test-suites.ts'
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
const isSelected = (name: string): boolean =>
  new RegExp(flags.only ?? '').test(name) && flags.part !== (isCore(name) ? 'rest' : 'core')

function planJobs(): readonly Job[] {
  const checks = staticChecks().filter(({ step }) => isSelected(step))
  if (flags.static === true) return checks
  const suites = findTestSuites(flags.long === true ? 'long' : 'quick')
  return [
    ...checks,
    ...unitBatches(suites.virtualTime, VIRTUAL_TIME_BATCHES, false),
    ...unitBatches(suites.realTime, 1, true),
    ...perFile('sweeps', suites.sweeps),
    ...perFile('process tests', suites.process),
  ]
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

/** A process per file would cost more than most unit test files do. The simulator's V8 flags save a sixth of the time. */
function unitBatches(suite: readonly string[], count: number, isRealTime: boolean): readonly Job[] {
  const size = Math.ceil(suite.length / count)
  return Array.from({ length: count }, (_, at) => suite.slice(at * size, (at + 1) * size).filter(isSelected))
    .filter((files) => files.length > 0)
    .map((files) => ({
      step: 'unit tests',
      label: `${files[0]} to ${files.at(-1)}`,
      isRealTime,
      command: [...NODE_TEST, ...V8_FLAGS, '--test-isolation=none', ...files],
      evaluate: evaluateTests,
    }))
}

/** Large files tend to run longest, so they start first. */
function perFile(step: string, files: readonly string[]): readonly Job[] {
  const sizeOf = (file: string): number => statSync(path.join(PROJECT_ROOT, file)).size
  return files
    .filter(isSelected)
    .toSorted((left, right) => sizeOf(right) - sizeOf(left))
    .map((label) => ({
      step,
      label,
      isRealTime: true,
      command: [...NODE_TEST, ...(usesVirtualTime(label) ? V8_FLAGS : []), label],
      evaluate: evaluateTests,
    }))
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
