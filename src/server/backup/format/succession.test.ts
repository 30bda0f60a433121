import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BRANCH_REASONS, type Family, headsOf, linkGeneration, primaryOf } from './succession.ts'

/** Each history is `ID LAST_WRITE`, followed by `REASON PARENT FORK_TIME` if it has a parent. */
function familyOf(text: string): Family {
  return text.split(', ').map((one) => {
    const [id = '', written, reason, parent, forked] = one.split(' ')
    const link = { timeMs: Number(forked), reason: BRANCH_REASONS[reason as 'copied'] }
    return { id, writtenMs: Number(written), parent: parent === undefined ? null : { id: parent, ...link } }
  })
}

/** The family, its heads, and the history that a standby of A promotes. */
const CASES = {
  'two moves': ['A 1, B 3 copied A 2, C 5 copied B 4', 'C', 'C'],
  'an expired parent': ['B 3 copied A 2', 'B', 'B'],
  'two copies': ['A 1, B 3 copied A 2, C 5 copied A 4', 'BC', null],
  'two restores of one history': ['A 1, B 3 restored A 2, C 5 restored A 4', 'BC', null],
  'a rollback': ['A 1, B 3 diverged A 2', 'AB', null],
  'a parent that wrote after the fork': ['A 3, B 4 copied A 2', 'AB', null],
  'an outlived test copy': ['A 4, B 3 copied A 2', 'AB', 'A'],
  'a move after a test copy': ['A 4, B 3 copied A 2, C 6 copied A 5', 'BC', 'C'],
  'a clone that took the history': ['A 4, B 3 takenOver A 2', 'AB', null],
  'a restore that settles an ambiguity': ['A 3, B 4 restored A 2, C 6 restored B 5', 'C', 'C'],
} as const

for (const [name, [text, heads, promoted]] of Object.entries(CASES))
  test(`succession after ${name}`, () => {
    const family = familyOf(text)
    const { id, isAmbiguous } = primaryOf(family, 'A')
    assert.equal(
      headsOf(family)
        .map((one) => one.id)
        .join(''),
      heads,
    )
    assert.equal(isAmbiguous ? null : id, promoted)
  })

/** Adds the history that `restore-if-empty` begins from `parent`. */
function restart(family: Family, parent: string, id: string, writtenMs: number): Family {
  return [...family, { id, writtenMs, parent: linkGeneration(family, parent, writtenMs) }]
}

const idsOf = (family: Family): string => family.map(({ id }) => id).join('')

test('a generation replaces its parent whatever their clocks say, until the parent writes again', () => {
  const family = restart(restart(familyOf('A 100'), 'A', 'B', 5), 'B', 'C', 3)
  assert.equal(idsOf(headsOf(family)), 'C')
  assert.deepEqual(family.at(-1)?.parent?.replaces, { B: 5 })
  assert.deepEqual(primaryOf(family, 'A'), { id: 'C', isAmbiguous: false })
  const overlapped = family.map((one) => (one.id === 'B' ? { ...one, writtenMs: 6 } : one))
  assert.equal(idsOf(headsOf(overlapped)), 'BC')
})

test('two generations that start from one parent are both heads, until a later one replaces them', () => {
  const before = familyOf('A 1')
  const family = [...restart(before, 'A', 'B', 2), ...restart(before, 'A', 'C', 3).slice(1)]
  assert.equal(idsOf(headsOf(family)), 'BC')
  assert.equal(idsOf(headsOf(restart(family, 'B', 'D', 4))), 'D')
})
