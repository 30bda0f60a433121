/** Decides whether a command passed. Its exit status is not enough: `node --test` exits with 0 if it ran no test or skipped all. */
import { globSync } from 'node:fs'
import { findEmptyTestFiles, findSkips, isInapplicable, parseTestSummary } from '../test-summary.ts'
import type { Result } from './results.ts'
import { testPatternsOf } from './suite.ts'

export type Verdict = Pick<Result, 'state' | 'notes'>

/** The status with which a script says that this host cannot run it, as in Automake's test harness. */
const EXIT_SKIPPED = 77
/** The line of Vitest's summary that counts tests, if it has skipped any. Vitest itself fails if it finds no test. */
const VITEST_SKIPS = /(?<=^ +)Tests .*\d+ (skipped|todo).*$/gm

export function judge(command: string, exit: number | 'timeout', output: string, root: string): Verdict {
  const failed = (...notes: string[]): Verdict => ({ state: 'failed', notes })
  if (exit === 'timeout') return failed('timed out')
  if (exit === EXIT_SKIPPED) return { state: 'skipped', notes: [`this host cannot run ${command}`] }
  if (exit !== 0) return failed(`exit status ${exit}`)

  const unmatched = testPatternsOf(command).filter((glob) => globSync(glob, { cwd: root }).length === 0)
  if (unmatched.length > 0) return failed(...unmatched.map((glob) => `no file matches ${glob}`))
  const empty = findEmptyTestFiles(output)
  if (empty.length > 0) return failed(...empty.map((file) => `${file} ran no test`))
  const skips = [...findSkips(output), ...(output.match(VITEST_SKIPS) ?? [])]
  if (skips.some((skip) => !isInapplicable(skip))) return { state: 'skipped', notes: skips }
  const summary = parseTestSummary(output)
  const ranNoTest = summary === null ? / --test /.test(command) : summary.passed === 0
  return ranNoTest ? failed('ran no test') : { state: 'passed', notes: skips }
}
