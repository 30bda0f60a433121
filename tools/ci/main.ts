/** The command line of `.ci/run`. */
import { spawnSync } from 'node:child_process'
import { parseArgs } from 'node:util'
import { PROJECT_ROOT } from '../source-files.ts'
import { GATE_SUITES } from './gate.ts'
import { type Policy, type Report, reportOn } from './report.ts'
import { RESULTS_DIRECTORY, readInputs, readResults, readTree } from './results.ts'
import { runSuites } from './run-suites.ts'
import { isPortable, type Suite } from './suite.ts'
import { SUITES } from './suites.ts'

/** With the installation before it, a stage of `--full` ends within 80 minutes. */
const STAGE_MINUTES = 75
const EXIT_UNFINISHED = 3

const USAGE = `.ci/run [--full | --nightly] [OPTION...] [SUITE...]

Without SUITE, installs the dependencies and runs the gate.
A part that has passed does not run again until a file that its suite reads changes.

  --full              the suites of a release; a skipped test is a failure. Without SUITE,
                      runs one stage of under 80 minutes, and the next run continues
  --nightly           the suites of the nightly workflow
  --again             also run the parts that have passed
  --allow-skip=SUITE  accept this suite's skips in a release; repeatable
  --status            print the recorded results, and run nothing
  --inputs            print the files that the suites read, and run nothing
  --list              print the portable suites as a workflow's matrix, and run nothing

Exits with 0 if every suite has passed, 1 after a failure, 2 for a usage error,
and ${EXIT_UNFINISHED} if nothing has failed but parts have yet to run.

Suites: ${SUITES.map(({ name }) => name).join(' ')}`

function usageError(reason: string): never {
  console.error(`${reason}\n\n${USAGE}`)
  process.exit(2)
}

function parseCommandLine() {
  const flag = { type: 'boolean', default: false } as const
  const flags = { full: flag, nightly: flag, again: flag, status: flag, inputs: flag, list: flag, help: flag }
  try {
    const options = { ...flags, 'allow-skip': { type: 'string', multiple: true } } as const
    return parseArgs({ options, allowPositionals: true })
  } catch (error) {
    return usageError((error as Error).message)
  }
}

function suiteNamed(name: string): Suite {
  return SUITES.find((suite) => suite.name === name) ?? usageError(`unknown suite: ${name}`)
}

function isSelected({ name, runsFor }: Suite): boolean {
  return occasion === undefined ? name in GATE_SUITES : runsFor.includes(occasion)
}

function isRepeated({ name, runsFor }: Suite): boolean {
  // Every plain run starts with `npm test`. The suites that only run nightly draw their seeds or depend on the date.
  return values.again || (name === 'quick' && occasion === undefined) || !runsFor.includes('release')
}

function recordedReport(suites: readonly Suite[], policy: Policy): Report {
  const tree = readTree(PROJECT_ROOT)
  return reportOn(suites, readResults(PROJECT_ROOT), tree, readInputs(PROJECT_ROOT, tree), policy)
}

function run(suites: readonly Suite[], policy: Policy): Promise<Report> {
  // A pass must not come from a build of other files. Without SUITE, `npm ci` has just built dist/.
  if (names.length > 0 && spawnSync('node', ['tools/build.js'], { stdio: 'inherit' }).status !== 0)
    process.exit(1)
  const interrupt = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interrupt.abort())
  process.stdout.on('error', () => interrupt.abort())
  const repeated = suites.filter(isRepeated).map(({ name }) => name)
  const stage = values.full && names.length === 0 ? { stageMs: STAGE_MINUTES * 60_000 } : {}
  const options = {
    ...policy,
    ...stage,
    root: PROJECT_ROOT,
    repeated,
    signal: interrupt.signal,
    print: console.log,
  }
  return runSuites(suites, options).catch((error: unknown) => {
    // Node.js exits with 1 once the other suite's processes have ended.
    interrupt.abort()
    return { text: `the runner failed: ${(error as Error).stack}`, isSuccess: false, hasFailure: true }
  })
}

const { values, positionals: names } = parseCommandLine()
if (values.full && values.nightly) usageError('--full and --nightly exclude each other')
if (values.full && values.again && names.length === 0)
  usageError(`--again would restart every stage of --full; name the suites, or delete ${RESULTS_DIRECTORY}`)
const occasion = values.full ? 'release' : values.nightly ? 'nightly' : undefined
const selected = names.length > 0 ? [...new Set(names)].map(suiteNamed) : SUITES.filter(isSelected)
const allowedSkips = (values['allow-skip'] ?? []).map((name) => suiteNamed(name).name)
const policy = { isRelease: values.full, allowedSkips }

if (values.help) console.log(USAGE)
else if (values.list) {
  const matrix = selected.filter(isPortable).map(({ name, container = '' }) => ({ suite: name, container }))
  console.log(JSON.stringify(matrix))
} else if (values.inputs) {
  const inputs = readInputs(PROJECT_ROOT, readTree(PROJECT_ROOT))
  console.log([...new Set(selected.flatMap((suite) => inputs.filesOf(suite)))].join('\n'))
} else {
  const report = values.status ? recordedReport(selected, policy) : await run(selected, policy)
  console.log(report.text)
  process.exitCode = report.isSuccess ? 0 : report.hasFailure ? 1 : EXIT_UNFINISHED
  if (process.exitCode === EXIT_UNFINISHED)
    console.log('Nothing has failed. The next run continues with the remaining parts.')
}
