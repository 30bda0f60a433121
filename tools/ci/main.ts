/** The command line of `.ci/run`. Exits with 1 unless every selected suite has passed, and with 2 for a usage error. */
import { spawnSync } from 'node:child_process'
import { parseArgs } from 'node:util'
import { PROJECT_ROOT } from '../source-files.ts'
import { type Policy, type Report, reportOn } from './report.ts'
import { readResults, readTree } from './results.ts'
import { runSuites } from './run-suites.ts'
import { isPortable, type Stage, type Suite } from './suite.ts'
import { SUITES } from './suites.ts'

const USAGE = `.ci/run [--full | --nightly] [OPTION...] [SUITE...]

Without SUITE, installs the dependencies and runs the suites for every change.
A part that has passed on the same files does not run again.

  --full              the suites of a release; a skipped test is a failure
  --nightly           the suites of the nightly workflow
  --again             also run the parts that have passed
  --allow-skip=SUITE  accept this suite's skips in a release; repeatable
  --status            print the recorded results, and run nothing
  --list              print the portable suites as a workflow's matrix, and run nothing

Suites: ${SUITES.map(({ name }) => name).join(' ')}`

function usageError(reason: string): never {
  console.error(`${reason}\n\n${USAGE}`)
  process.exit(2)
}

function parseCommandLine() {
  const flag = { type: 'boolean', default: false } as const
  const flags = { full: flag, nightly: flag, again: flag, status: flag, list: flag, help: flag }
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

function isRepeated({ name, stages }: Suite): boolean {
  // Every plain run starts with `npm test`. The suites that only run nightly draw their seeds or depend on the date.
  return values.again || (name === 'quick' && stage === 'change') || !stages.includes('release')
}

function run(suites: readonly Suite[], policy: Policy): Promise<Report> {
  // A pass must not come from a build of other files. Without SUITE, `npm ci` has just built dist/.
  if (names.length > 0 && spawnSync('node', ['tools/build.js'], { stdio: 'inherit' }).status !== 0)
    process.exit(1)
  const interrupt = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interrupt.abort())
  process.stdout.on('error', () => interrupt.abort())
  const repeated = suites.filter(isRepeated).map(({ name }) => name)
  const options = { ...policy, root: PROJECT_ROOT, repeated, signal: interrupt.signal, print: console.log }
  return runSuites(suites, options).catch((error: unknown) => {
    // Node.js exits with 1 once the other suite's processes have ended.
    interrupt.abort()
    return { text: `the runner failed: ${(error as Error).stack}`, isSuccess: false }
  })
}

const { values, positionals: names } = parseCommandLine()
if (values.full && values.nightly) usageError('--full and --nightly exclude each other')
const stage: Stage = values.full ? 'release' : values.nightly ? 'nightly' : 'change'
const selected =
  names.length > 0
    ? [...new Set(names)].map(suiteNamed)
    : SUITES.filter(({ stages }) => stages.includes(stage))
const allowedSkips = (values['allow-skip'] ?? []).map((name) => suiteNamed(name).name)
const policy = { isRelease: values.full, allowedSkips }

if (values.help) console.log(USAGE)
else if (values.list) {
  const matrix = selected.filter(isPortable).map(({ name, container = '' }) => ({ suite: name, container }))
  console.log(JSON.stringify(matrix))
} else {
  const report = values.status
    ? reportOn(selected, readResults(PROJECT_ROOT), readTree(PROJECT_ROOT), policy)
    : await run(selected, policy)
  console.log(report.text)
  process.exitCode = report.isSuccess ? 0 : 1
}
