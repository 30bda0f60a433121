import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RowPace } from './row-pace.ts'

/** After each poll, the number of rows expected within the next ten polls. */
function expectations(rowsSeen: readonly number[]): readonly number[] {
  const pace = new RowPace()
  return rowsSeen.map((rows) => {
    pace.poll(rows)
    return pace.expectedWithin(10)
  })
}

test('a load that adds rows at every poll counts as finished after three idle polls', () => {
  assert.deepEqual(expectations([100, 200, 300, 300, 300, 300]), [1_000, 1_000, 1_000, 1_000, 1_000, 0])
})

test('a pause between batches does not end the load', () => {
  const seen = [100, 100, 100, 100, 200, 200, 200, 200, 300]
  // The first pause is longer than any seen before, so it counts as the end.
  assert.deepEqual(expectations(seen), [1_000, 1_000, 1_000, 0, 250, 250, 250, 250, 250])
})

test('a long pause is forgotten once batches arrive faster again', () => {
  const slow = [1, 1, 1, 1, 1, 1, 1, 1, 2]
  const fast = [3, 4, 5, 6]
  assert.equal(expectations([...slow, ...fast, 6, 6, 6]).at(-1), 0)
  assert.equal(expectations([...slow, 2, 2, 2]).at(-1), 1.25)
})

test('deleted rows do not count as an ongoing load', () => {
  assert.deepEqual(expectations([100, 50, 50, 50]), [1_000, 1_000, 1_000, 0])
})

test('rows that arrive after a long idle period cause only a bounded wait', () => {
  const quiet = Array.from({ length: 10_000 }, () => 100)
  const after = Array.from({ length: 81 }, () => 200)
  assert.equal(expectations([...quiet, ...after]).at(-1), 0.1)
  assert.equal(expectations([...quiet, ...after, 200]).at(-1), 0)
})
