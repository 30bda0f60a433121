/** What a suite is, and which suites may run at the same time. The table is in suites.ts. */

/**
 * `release` is `.ci/run --full`, and `nightly` is the nightly workflow, which runs every portable suite. A plain `.ci/run` runs the
 * suites that gate.ts lists.
 */
export type Occasion = 'release' | 'nightly'

/**
 * What a suite does to the host. Two suites run at a time where these allow it, because most leave a core idle.
 *
 * - `alone`: it has deadlines that even a simulation's load could exceed, or it leaves no CPU time for one.
 * - `simulation`: it uses one core at low priority and starts no node, so it runs beside any suite that is not `alone`.
 * - `exclusive`: it rebuilds dist/, compares times or runs several tests at once, so only a simulation runs beside it.
 * - `shared`: it starts nodes, and tolerates a second such suite.
 */
export type Load = 'alone' | 'simulation' | 'exclusive' | 'shared'

export type Suite = {
  readonly name: string
  /** What it checks, for CONTRIBUTING.md. */
  readonly summary: string
  /** What the host must provide besides Linux and the packages of setup-debian.sh. */
  readonly needs?: string
  readonly runsFor: readonly Occasion[]
  readonly load: Load
  /** Bash commands that install what the parts need. A run executes each command once, and never two at a time. */
  readonly setup?: readonly string[]
  /** Independent Bash commands of at most about 15 minutes. A resumed run omits those that have passed. */
  readonly parts: readonly string[]
  /** The paths or globs of the test files that the parts run without naming them. */
  readonly tests?: readonly string[]
  /** Prefixes of the files that the parts read and that inputs.ts cannot find by itself. The empty prefix means every file. */
  readonly reads?: readonly string[]
  /** The timeout of each command, if not `TIMEOUT_MINUTES`. It is twice the time that the longest part takes on a slow host. */
  readonly timeoutMinutes?: number
  /** The image in which a workflow runs the suite, if the runner's Ubuntu does not do. */
  readonly container?: string
}

/** Ends only a command that hangs: a slow host is not a failure. */
export const TIMEOUT_MINUTES = 40
const CONCURRENT_SUITES_MAX = 2

/** The first waiting suite that may start now. No suite overtakes one that runs alone, which would otherwise start last. */
export function nextSuite(waiting: readonly Suite[], running: readonly Suite[]): Suite | undefined {
  if (running.length >= CONCURRENT_SUITES_MAX) return undefined
  for (const suite of waiting) {
    if (running.every((other) => mayOverlap([suite.load, other.load]))) return suite
    if (suite.load === 'alone') break
  }
  return undefined
}

function mayOverlap(loads: readonly Load[]): boolean {
  if (loads.includes('alone')) return false
  return loads.includes('simulation') || loads.every((load) => load === 'shared')
}

/** How long a part of the suite may take on a slow host. */
export function slowPartMs({ timeoutMinutes = TIMEOUT_MINUTES }: Suite): number {
  return (timeoutMinutes / 2) * 60_000
}

/** Whether GitHub's runners can run the suite. */
export function isPortable({ runsFor }: Suite): boolean {
  return runsFor.includes('nightly')
}

/** The paths and globs of test files in a command. */
export function testPatternsOf(command: string): readonly string[] {
  return command.match(/[^\s']+\.test\.[\w{},]+/g) ?? []
}
