/** Checks the table against the repository, so that a moved file fails here instead of hours into a release's checks. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { it } from 'node:test'
import { DIRECTED_TESTS } from '../../sim/mutants/directed-tests.ts'
import { CONTRIBUTING, withSuiteTable } from '../generators/generate-suite-table.ts'
import { PROJECT_ROOT, readSourceFiles } from '../source-files.ts'
import { readInputs, readTree } from './results.ts'
import { testPatternsOf } from './suite.ts'
import { SUITES } from './suites.ts'

const commands = SUITES.flatMap(({ setup = [], parts }) => [...setup, ...parts])
const testFiles = readSourceFiles()
  .map((file) => file.path)
  .filter((file) => /\.(test|spec)\.(ts|mjs|js)$/.test(file))

it('every test file belongs to exactly one suite', () => {
  const owners = new Map(testFiles.map((file): [string, string[]] => [file, []]))
  for (const { name, parts, tests = [] } of SUITES)
    for (const glob of new Set([...parts.flatMap(testPatternsOf), ...tests])) {
      const files = owners.has(glob) ? [glob] : testFiles.filter((file) => path.matchesGlob(file, glob))
      assert(files.length > 0, `${name}: no file matches ${glob}`)
      for (const file of files) owners.get(file)?.push(name)
    }
  assert.deepEqual(
    [...owners].filter(([, names]) => names.length !== 1),
    [],
  )
  assert.equal(new Set(SUITES.map(({ name }) => name)).size, SUITES.length)
})

it('every script of a suite exists', () => {
  for (const [script] of commands.join(' ').matchAll(/(?<= )[\w/-]+\.(ts|mjs|sh)\b/g))
    assert(existsSync(path.join(PROJECT_ROOT, script)), `${script} does not exist`)
})

it('a suite reads the product, its own scripts and the pages that it follows, and no other page', () => {
  const inputs = readInputs(PROJECT_ROOT, readTree(PROJECT_ROOT))
  const filesOf = (name: string) =>
    inputs.filesOf(SUITES.find((suite) => suite.name === name) ?? assert.fail())
  const assertReads = (name: string, ...files: string[]) =>
    assert.deepEqual(
      files.filter((file) => !filesOf(name).includes(file)),
      [],
      name,
    )
  assertReads('memory', 'src/raft/raft.ts', 'package-lock.json', 'test/faults/memory-limit/drill.ts')
  assertReads('nemesis', 'sim/checkers/linearizability.ts', 'test/faults/nemesis/power-loss/shim.c')
  assertReads('seeds', 'sim/seeds/seed-plan.ts')
  assertReads('mutants', ...Object.values(DIRECTED_TESTS).map(({ file }) => file))
  assertReads('growth', 'docs/guide/growing.md')
  assertReads('package', 'test/integration/api/listed-cases.ts')
  assertReads('old_releases', 'test/compatibility/fixtures/cluster-1/nodes.tar.gz')
  assert(!filesOf('long').includes('docs/internals/README.md'))
  for (const name of ['memory', 'long_soak', 'more_seeds', 'long_nemesis'])
    assert.deepEqual(
      filesOf(name).filter((file) => /\.md$|^src\/.*\.test\.ts$/.test(file)),
      [],
      name,
    )
})

it('the table in CONTRIBUTING.md is current; `npm run generate` rewrites it', () => {
  const page = readFileSync(CONTRIBUTING, 'utf8')
  assert.equal(page, withSuiteTable(page))
})
