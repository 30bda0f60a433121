/** Runs in `npm test`, so it needs neither Git nor a node. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { coreEntryOf, findTestFiles } from '../test-suites.ts'
import { CORE_JOBS, GATE_BUDGET_SECONDS, GATE_SUITES } from './gate.ts'
import { SUITES } from './suites.ts'

it('the listed seconds of the gate fit its budget', () => {
  for (const [name, seconds] of Object.entries({ ...CORE_JOBS, ...GATE_SUITES }))
    assert(seconds >= 1, `${name} has no measured time`)
  const total = Object.values(GATE_SUITES).reduce((sum, seconds) => sum + seconds, 0)
  assert(
    total <= GATE_BUDGET_SECONDS,
    `the gate lists ${total} s, and its budget is ${GATE_BUDGET_SECONDS} s; remove an entry from tools/ci/gate.ts`,
  )
})

it('the gate starts with `npm test` and has whole-cluster seeds, and a release repeats all of it', () => {
  const gate = SUITES.filter(({ name }) => name in GATE_SUITES)
  assert.deepEqual(
    gate.map(({ name }) => name),
    Object.keys(GATE_SUITES),
  )
  assert.deepEqual([gate[0]?.setup, gate[0]?.parts], [undefined, ['npm test']])
  assert(gate.some(({ parts }) => parts.some((part) => part.includes('npm run sim -- --seeds'))))
  assert(gate.every(({ runsFor }) => runsFor.includes('release')))
})

it('each listed path or glob selects a test', () => {
  const used = new Set(findTestFiles('core').map(coreEntryOf))
  const unused = Object.keys(CORE_JOBS).filter((entry) => entry.includes('/') && !used.has(entry))
  assert.deepEqual(unused, [])
})

it('a process test or a sweep joins the gate only by its own path', () => {
  assert.equal(coreEntryOf('test/integration/tables/new.test.ts'), undefined)
  assert.equal(coreEntryOf('sim/seeds/full-disk-seed.test.ts'), 'sim/seeds/full-disk-seed.test.ts')
  assert.equal(coreEntryOf('sim/seeds/run-seed.test.ts'), undefined)
  assert.equal(coreEntryOf('sim/mutants/new.test.ts'), 'sim/mutants/*.test.ts')
})
