import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RowPace } from './row-pace.ts'

/** Answers what is expected within ten looks, after each look. */
function expectations(rowsSeen: readonly number[]): readonly number[] {
  const pace = new RowPace()
  return rowsSeen.map((rows) => {
    pace.look(rows)
    return pace.expectedWithin(10)
  })
}

test('rows that come at every look are over three looks after the last', () => {
  assert.deepEqual(expectations([100, 200, 300, 300, 300, 300]), [1_000, 1_000, 1_000, 1_000, 1_000, 0])
})

test('a pause between batches is not their end', () => {
  const seen = [100, 100, 100, 100, 200, 200, 200, 200, 300]
  // The first pause is longer than ever before.
  assert.deepEqual(expectations(seen), [1_000, 1_000, 1_000, 0, 250, 250, 250, 250, 250])
})

test('a long pause is forgotten where batches come faster again', () => {
  const slow = [1, 1, 1, 1, 1, 1, 1, 1, 2]
  const fast = [3, 4, 5, 6]
  assert.equal(expectations([...slow, ...fast, 6, 6, 6]).at(-1), 0)
  assert.equal(expectations([...slow, 2, 2, 2]).at(-1), 1.25)
})

test('rows that go are no reason to wait', () => {
  assert.deepEqual(expectations([100, 50, 50, 50]), [1_000, 1_000, 1_000, 0])
})

test('rows that come long after the others are waited for as a slow client’s, not as long as it was quiet', () => {
  const quiet = Array.from({ length: 10_000 }, () => 100)
  const after = Array.from({ length: 81 }, () => 200)
  assert.equal(expectations([...quiet, ...after]).at(-1), 0.1)
  assert.equal(expectations([...quiet, ...after, 200]).at(-1), 0)
})
