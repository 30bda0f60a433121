/** Checks that the mutant table still matches the sources, and that only real detections count as kills. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { stripTypeScriptTypes } from 'node:module'
import path from 'node:path'
import { test } from 'node:test'
import { DIRECTED_TESTS } from './directed-tests.ts'
import { edit, edited, type Mutant } from './mutant.ts'
import { MUTANTS } from './mutant-table.ts'
import { FIRST_SEED, tryMutant } from './trial.ts'
import { chainOf, verdictOf } from './verdict.ts'
import { withMutant, withWorkspace } from './workspace.ts'

const ROOT = path.join(import.meta.dirname, '..', '..')

function mutantNamed(name: string): Mutant {
  return MUTANTS.find((mutant) => mutant.name === name) ?? assert.fail(`unknown mutant: ${name}`)
}

function mutatedFiles(mutant: Mutant): ReadonlyMap<string, string> {
  const texts = new Map<string, string>()
  for (const one of mutant.edits) {
    assert.match(one.file, /^src\/.*(?<!\.test)\.ts$/, 'mutants edit the product, not its tests')
    const before = texts.get(one.file) ?? readFileSync(path.join(ROOT, one.file), 'utf8')
    texts.set(one.file, edited(before, one))
  }
  return texts
}

test('every edit matches the sources exactly once, and the mutated files still parse', () => {
  for (const mutant of MUTANTS) {
    for (const text of mutatedFiles(mutant).values())
      assert.doesNotThrow(() => stripTypeScriptTypes(text), mutant.name)
  }
})

test('mutant names are unique, and a mutant that no simulation judges has a directed test', () => {
  const names = MUTANTS.map(({ name }) => name)
  assert.equal(new Set(names).size, names.length)
  for (const { name, isDirectedOnly } of MUTANTS) assert(!isDirectedOnly || name in DIRECTED_TESTS, name)
})

test('an edit that matches nowhere, or twice, is rejected', () => {
  assert.throws(() => edited('a b a', edit('x.ts', 'a', 'c')), /2 occurrences/)
  assert.throws(() => edited('a b a', edit('x.ts', 'd', 'c')), /0 occurrences/)
  assert.equal(edited('a b', edit('x.ts', 'b', '$&')), 'a $&')
})

test('a checker failure kills a mutant, but an incidental error such as a TypeError does not', () => {
  const of = (error: unknown) => verdictOf(chainOf(error)).kind
  const assertion = new assert.AssertionError({ message: 'both 1 and 2 lead term 3' })
  assert.equal(of(new Error('seed 1 failed', { cause: assertion })), 'killed')
  assert.equal(
    of(new Error('seed 1 failed', { cause: new Error('n1 exited without a cause', { cause: assertion }) })),
    'killed',
  )
  assert.equal(of(new Error('n1 exited without a cause')), 'broken')
  assert.equal(of(new Error('seed 1 failed', { cause: new TypeError('x is not a function') })), 'broken')
  assert.equal(of(new Error('applying the log failed: RangeError: out of bounds')), 'broken')
  assert.equal(of('a text'), 'killed')
})

test('an undecided linearizability search does not kill a mutant', () => {
  const of = (verdict: string) => verdictOf(chainOf(new Error(`not linearizable: ${verdict}`))).kind
  assert.deepEqual([of('violated'), of('undecided')], ['killed', 'broken'])
})

test('every directed test exists and belongs to a mutant', () => {
  for (const [name, { file, title }] of Object.entries(DIRECTED_TESTS)) {
    mutantNamed(name)
    assert(readFileSync(path.join(ROOT, file), 'utf8').includes(title), `${file} has no test "${title}"`)
  }
})

test('a seed or a directed test kills only if it fails with the mutant and passes without it', () =>
  withWorkspace(async (folder) => {
    const unrelated = mutantNamed('vote-before-durable')
    const search = { simulation: 'raft', from: FIRST_SEED, budget: { seedsMax: 20, cpuSeconds: 20 } } as const
    const { status, reason } = await tryMutant(folder, unrelated, [search])
    assert.equal(status, 'killed', reason)

    const mutant = mutantNamed('sequences-acknowledged-too-early')
    const directed = { simulation: 'directed', ...(DIRECTED_TESTS[mutant.name] ?? assert.fail()) } as const
    assert.equal((await tryMutant(folder, mutant, [directed])).status, 'killed')
    const missing = await tryMutant(folder, mutant, [{ ...directed, title: 'no such title' }])
    assert.equal(missing.status, 'broken')
    const failing = await withMutant(folder, mutant, () => tryMutant(folder, unrelated, [directed]))
    assert.equal(failing.status, 'broken')
    assert.match(failing.reason, /fails without the mutant/)
  }))
