/**
 * Measures the headline figures, saves them in bench/results/headline.json, and renders README.md and the performance page from them.
 * It takes about 14 minutes on two cores, after `bash bench/headline/setup.sh`.
 *
 *   npm run bench -- [--only ROWS] [--discard] [--quick]
 *
 * The saved rows always come from one commit and one host. A full run replaces the rows of any other; a run with `--only` does so only
 * with `--discard`. Rows are saved after each benchmark, so a failure loses only its own. Nothing is saved from a checkout with
 * uncommitted source, or from a benchmark that shared the host. `--quick` is a smoke test, which runs anywhere and saves nothing.
 */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { HOLDFAST_VERSION } from '../../src/base/version.ts'
import { PROJECT_ROOT } from '../../tools/source-files.ts'
import { isIdleFor, temporaryDirectory } from '../application/servers.ts'
import { choose } from '../choose.ts'
import { otherProgramsCpuMicroseconds } from '../probes/process-usage.ts'
import { HEADLINE_FILE, readHeadline, writePages } from '../reports/pages.ts'
import { type Comparison, describeHost, readRuns, writeResults } from '../results.ts'
import { flag } from '../runner/benchmark.ts'
import { searchComparison, type VectorRun } from '../vectors/figures.ts'
import { type Headline, type Origin, pickRow, renderHeadline, rowsFrom } from './figures.ts'
import { BENCHMARKS, type Benchmark, ROW_NAMES, ROWS, type RowName } from './rows.ts'

/** The files that can change a figure. A commit of other files, such as the results, does not count as another commit. */
const MEASURED_PATHS = [
  'src',
  'native',
  'protocols',
  'package-lock.json',
  'bench',
  ':!bench/results',
  ':!*.md',
  ':!*.svg',
  ':!*.test.ts',
]
/** The share of the host's CPU time that other programs may use during a benchmark. */
const OTHER_PROGRAMS_SHARE_MAX = 0.05
const IDLE_WINDOW_MS = 1_000
const IDLE_WINDOWS_MAX = 20

const { values } = parseArgs({
  options: {
    only: flag(ROW_NAMES.join()),
    discard: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
  },
})
const chosen = choose('--only', values.only, ROW_NAMES)
const git = (...words: string[]): string =>
  execFileSync('git', [...words, '--', ...MEASURED_PATHS], { cwd: PROJECT_ROOT, encoding: 'utf8' }).trim()
const measuredCommit = (): string => git('log', '-1', '--format=%h', '--abbrev=8')
const origin: Origin = {
  release: `Holdfast ${HOLDFAST_VERSION}`,
  commit: measuredCommit(),
  host: describeHost(),
}
const directory = temporaryDirectory()

function refuse(message: string): never {
  console.error(message)
  process.exit(1)
}

function requireSameSource(): void {
  const changes = git('status', '--porcelain')
  if (changes !== '') refuse(`The figures must belong to a commit. Commit these changes first:\n${changes}`)
  if (measuredCommit() !== origin.commit)
    refuse(`The checkout has left commit ${origin.commit} during the run.`)
}

async function requireIdleHost(): Promise<void> {
  for (let window = 0; window < IDLE_WINDOWS_MAX; window++) if (await isIdleFor(IDLE_WINDOW_MS)) return
  refuse(
    'The host is busy, so its figures would mean nothing. Stop the other programs, or use --quick for a smoke test.',
  )
}

/** Throws if the script fails, or if other programs shared the host. */
function runBenchmark(name: keyof typeof BENCHMARKS): Comparison {
  const { command, quick, results }: Benchmark = BENCHMARKS[name]
  const output = mkdtempSync(join(directory, name))
  const words = `bench/${command}${values.quick ? ` ${quick}` : ''}`.split(' ')
  console.error(`\n[${Math.round(process.uptime())} s] node ${words.join(' ')}`)
  const [startMs, othersBeforeUs] = [performance.now(), otherProgramsCpuMicroseconds()]
  const { status } = spawnSync(process.execPath, [...words, '--results', output], {
    cwd: PROJECT_ROOT,
    stdio: 'inherit',
  })
  assert(status === 0, 'its script failed')
  const hostUs = 1_000 * (performance.now() - startMs) * availableParallelism()
  const share = (otherProgramsCpuMicroseconds() - othersBeforeUs) / hostUs
  const usage = `other programs used ${(100 * share).toFixed(1)}% of the host's CPU time`
  assert(values.quick || share <= OTHER_PROGRAMS_SHARE_MAX, usage)
  console.error(usage)
  const [run = assert.fail('its script saved no results')] = readRuns(output, results)
  return name === 'vectors' ? searchComparison(run as VectorRun) : (run as Comparison)
}

let headline: Headline = {}
if (!values.quick) {
  requireSameSource()
  const saved = readHeadline()
  headline = rowsFrom(saved, origin)
  if (
    chosen.length < ROW_NAMES.length &&
    Object.keys(headline).length < Object.keys(saved).length &&
    !values.discard
  )
    refuse(
      'The saved rows are from another commit or host. Measure all rows, or add --discard to drop the saved ones.',
    )
}
const failed: RowName[] = []
for (const [benchmark, names] of Map.groupBy(chosen, (name) => ROWS[name].benchmark)) {
  if (!values.quick) await requireIdleHost()
  try {
    const { startedAt, method, loads } = runBenchmark(benchmark)
    const rows = names.map(
      (name) => [name, { ...origin, startedAt, method, ...pickRow(ROWS[name], loads) }] as const,
    )
    headline = { ...headline, ...Object.fromEntries(rows) }
  } catch (error) {
    if (!(error instanceof assert.AssertionError)) throw error
    console.error(`The benchmark "${benchmark}" has no figures: ${error.message}`)
    failed.push(...names)
    continue
  }
  if (values.quick) continue
  requireSameSource()
  writeResults(HEADLINE_FILE, headline)
  writePages()
}
console.log(`\n${renderHeadline(headline, 'reference')}`)
console.error(
  `${values.quick ? 'A smoke test: nothing was saved' : 'Done'}, after ${Math.round(process.uptime())} s.`,
)
if (failed.length > 0) refuse(`To repeat the failed rows: npm run bench -- --only ${failed.join()}`)
