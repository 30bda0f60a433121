/** Tests the checker on fixed collection histories that contain the replies of a faulty store. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import type { Call } from '../../checkers/linearizability.ts'
import { createSimRandom } from '../../world/random.ts'
import { checkRowCalls } from './row-history.ts'
import { DONE, distanceTo, type Row, type RowAnswer, type RowOperation } from './row-model.ts'

const KEYS = 4

type Recorded = readonly [operation: RowOperation, answer: RowAnswer | null]

/** Checks sequential calls. A null reply means that none arrived. */
function verdictOf(...recorded: readonly Recorded[]): string {
  const calls = recorded.map(
    ([input, output], at): Call<RowOperation, RowAnswer> => ({
      client: 'a',
      input,
      invokedAt: 2 * at,
      answer: output === null ? null : { at: 2 * at + 1, output },
    }),
  )
  return checkRowCalls(calls, KEYS)
}

const write = (...rows: readonly Row[]): RowOperation => ({ kind: 'write', rows })
const wrote = (...rows: readonly Row[]): Recorded => [write(...rows), DONE]
const tried = (...rows: readonly Row[]): Recorded => [write(...rows), null]
const deleted = (key: number): Recorded => [{ kind: 'delete', key }, DONE]
const read = (...rows: readonly Row[]): Recorded => [
  { kind: 'read', partition: null, near: null },
  { kind: 'rows', rows, bound: Number.POSITIVE_INFINITY },
]
const counted = (partition: number | null, count: number): Recorded => [
  { kind: 'count', partition },
  { kind: 'count', count },
]

describe('the row history checker', () => {
  test('rejects a lost write and a stale read', () => {
    assert.equal(verdictOf(wrote([0, 2]), read([0, 2])), 'linearizable')
    assert.equal(verdictOf(wrote([0, 2]), read()), 'violated')
    assert.equal(verdictOf(wrote([0, 2]), wrote([0, 4]), read([0, 2])), 'violated')
  })

  test('allows an unanswered write to apply atomically, at most once', () => {
    assert.equal(verdictOf(tried([0, 2], [1, 4]), read()), 'linearizable')
    assert.equal(verdictOf(tried([0, 2], [1, 4]), read([0, 2], [1, 4])), 'linearizable')
    assert.equal(verdictOf(tried([0, 2], [1, 4]), read([0, 2])), 'violated')
    const replaced: Recorded[] = [tried([0, 2]), read([0, 2]), wrote([0, 4])]
    assert.equal(verdictOf(...replaced, read([0, 4])), 'linearizable')
    assert.equal(verdictOf(...replaced, read([0, 2])), 'violated', 'the write was applied again')
  })

  test('requires a delete to remove earlier writes, and no later ones', () => {
    assert.equal(verdictOf(wrote([0, 2]), deleted(0), read()), 'linearizable')
    assert.equal(verdictOf(wrote([0, 2]), deleted(0), read([0, 2])), 'violated')
    assert.equal(verdictOf(deleted(0), wrote([0, 2]), read()), 'violated')
  })

  test('decides a history with a hundred unanswered writes', () => {
    const random = createSimRandom(7)
    const rows = new Map<number, number>()
    const recorded: Recorded[] = []
    for (let serial = 2; serial < 400; serial += 4) {
      const keys = random.shuffle([0, 1, 2, 3])
      const written = keys.slice(0, 2).map((key, at): Row => [key, serial + 2 * at])
      const lost = keys[3] as number
      recorded.push(tried(...written), [{ kind: 'delete', key: lost }, null])
      if (random.chance(0.6)) for (const [key, own] of written) rows.set(key, own)
      if (random.chance(0.3)) rows.delete(lost)
      if (random.chance(0.1)) recorded.push(read(...rows))
      if (random.chance(0.2)) recorded.push(counted(null, rows.size))
    }
    assert.equal(verdictOf(...recorded), 'linearizable')
  })

  test('does not use writes that are read much later to explain counts (seed 546095)', () => {
    const rows = Array.from({ length: 36 }, (_, at): Row => [0, 2 + 2 * at])
    const [seen, unseen] = [rows.slice(0, 24), rows.slice(24)]
    const recorded = [
      ...rows.map((row) => tried(row)),
      ...unseen.flatMap(() => [counted(null, 1), deleted(0)]),
      ...seen.map((row) => read(row)),
    ]
    assert.equal(verdictOf(...recorded), 'linearizable')
  })

  test('rejects a row that was never written', () => {
    assert.equal(verdictOf(wrote([0, 2]), read([0, 2], [1, 6])), 'violated')
  })

  test('checks row counts, in total and per partition', () => {
    const both = wrote([0, 2], [1, 3])
    assert.equal(verdictOf(both, counted(null, 2), counted(1, 1)), 'linearizable')
    assert.equal(verdictOf(both, counted(null, 1)), 'violated')
    assert.equal(verdictOf(both, counted(0, 2)), 'violated')
  })

  test('requires a search to return the nearest rows', () => {
    const near = [7, 13] as const
    const rows: readonly Row[] = [
      [0, 2],
      [1, 4],
      [2, 6],
    ]
    const byDistance = rows.toSorted(
      ([, left], [, right]) => distanceTo(near, left) - distanceTo(near, right),
    )
    const [first, second, third] = byDistance as [Row, Row, Row]
    const found = (...found: readonly Row[]): Recorded => [
      { kind: 'read', partition: null, near },
      { kind: 'rows', rows: found, bound: Math.max(...found.map(([, serial]) => distanceTo(near, serial))) },
    ]
    assert.equal(verdictOf(wrote(...rows), found(first, second)), 'linearizable')
    assert.equal(verdictOf(wrote(...rows), found(first, third)), 'violated')
  })
})

test('accepts changes that stayed pending while dozens of others were answered (seed 600623)', () => {
  const lines = readFileSync(new URL('late-changes.jsonl', import.meta.url), 'utf8')
    .trim()
    .split('\n')
  const calls = lines.map((line) => JSON.parse(line) as Call<RowOperation, RowAnswer>)
  assert.equal(checkRowCalls(calls, 5), 'linearizable')
})
