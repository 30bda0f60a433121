/** Checks the table against the repository, so that a moved file fails here instead of hours into a release's checks. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { it } from 'node:test'
import { CONTRIBUTING, withSuiteTable } from '../generators/generate-suite-table.ts'
import { PROJECT_ROOT, readSourceFiles } from '../source-files.ts'
import { findTestSuites } from '../test-suites.ts'
import { testPatternsOf } from './suite.ts'
import { SUITES } from './suites.ts'

const commands = SUITES.flatMap(({ setup = [], parts }) => [...setup, ...parts])
const testFiles = readSourceFiles()
  .map((file) => file.path)
  .filter((file) => /\.test\.(ts|mjs)$/.test(file))

it('each test file is run by `npm test`, by `npm run test:long` or by a command of a suite', () => {
  const patterns = [
    ...commands.flatMap(testPatternsOf),
    'test/faults/{kubernetes,platforms}/*.test.ts', // Their run.sh
  ]
  const withoutCommand = testFiles.filter((file) => !patterns.some((glob) => path.matchesGlob(file, glob)))
  const suites = [findTestSuites('quick'), findTestSuites('long')].flatMap((each) => Object.values(each))
  assert.deepEqual(suites.flat().sort(), withoutCommand)
})

it('every script and test pattern of a suite exists', () => {
  for (const glob of commands.flatMap(testPatternsOf))
    assert(
      testFiles.some((file) => path.matchesGlob(file, glob)),
      `no file matches ${glob}`,
    )
  for (const [script] of commands.join(' ').matchAll(/(?<= )[\w/-]+\.(ts|mjs|sh)\b/g))
    assert(existsSync(path.join(PROJECT_ROOT, script)), `${script} does not exist`)
})

it('a run for a change starts with `npm test` and has whole-cluster seeds, and a release repeats all of it', () => {
  const change = SUITES.filter(({ stages }) => stages.includes('change'))
  assert.deepEqual([change[0]?.setup, change[0]?.parts], [undefined, ['npm test']])
  assert(change.some(({ parts }) => parts.some((part) => part.includes('npm run sim -- --seeds'))))
  assert(change.every(({ stages }) => stages.includes('release')))
  assert.equal(new Set(SUITES.map(({ name }) => name)).size, SUITES.length)
})

it('the table in CONTRIBUTING.md is current; `npm run generate` rewrites it', () => {
  const page = readFileSync(CONTRIBUTING, 'utf8')
  assert.equal(page, withSuiteTable(page))
})
