/** Writes the table of suites into CONTRIBUTING.md. A test fails while the page is stale. */
import { readFileSync, writeFileSync } from 'node:fs'
import { GATE_SUITES } from '../ci/gate.ts'
import { SUITES } from '../ci/suites.ts'

export const CONTRIBUTING = new URL('../../CONTRIBUTING.md', import.meta.url)
const TABLE = /^\| Suite \| Checks \|.*\n(\|.*\n)*/m

export function withSuiteTable(page: string): string {
  if (!TABLE.test(page)) throw new Error('CONTRIBUTING.md has no table of suites')
  const rows = SUITES.map(
    ({ name, summary, runsFor, needs = '' }) =>
      `| \`${name}\` | ${summary} | ${[...(name in GATE_SUITES ? ['gate'] : []), ...runsFor].join(', ')} | ${needs} |\n`,
  )
  return page.replace(
    TABLE,
    () => `| Suite | Checks | Runs for | Needs |\n|---|---|---|---|\n${rows.join('')}`,
  )
}

if (import.meta.main) writeFileSync(CONTRIBUTING, withSuiteTable(readFileSync(CONTRIBUTING, 'utf8')))
