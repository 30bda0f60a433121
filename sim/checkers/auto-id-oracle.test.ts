import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AutoIdOracle } from './auto-id-oracle.ts'

/** Rows 1 and 2 were written together, with the keys 11 and 12. */
function withTwoRows(): AutoIdOracle {
  const oracle = new AutoIdOracle()
  oracle.write([1, 2])
  oracle.written([1, 2], [11, 12])
  return oracle
}

const BOTH = [
  [11, 1],
  [12, 2],
] as const

test('an acknowledged row must be present exactly once, with the key that the reply returned', () => {
  withTwoRows().read()(BOTH)
  assert.throws(() => withTwoRows().read()([[11, 1]]), /row 2 was visible and is now missing/)
  assert.throws(() => withTwoRows().read()([...BOTH, [13, 1]]), /row 1 has two keys, 11 and 13/)
  assert.throws(() => withTwoRows().read()([...BOTH, [13, 3]]), /row 3 was never written/)
})

test('a key is never reused, even after its row is deleted', () => {
  const oracle = withTwoRows()
  oracle.delete([11])
  oracle.deleted([11])
  oracle.write([3])
  assert.throws(() => oracle.written([3], [11]), /key 11 belongs to two rows, 1 and 3/)
})

test('an unanswered write appears atomically, at any time or never, and then stays', () => {
  const oracle = new AutoIdOracle()
  oracle.write([1, 2])
  oracle.read()([])
  assert.throws(() => oracle.read()([[11, 1]]), /row 2 is missing, but row 1 of the same write is visible/)
  oracle.read()(BOTH)
  assert.throws(() => oracle.read()([]), /row 1 was visible and is now missing/)
})

test('a read may miss a write that is acknowledged while the read is in flight', () => {
  const oracle = new AutoIdOracle()
  oracle.write([1])
  const answered = oracle.read()
  oracle.written([1], [11])
  answered([])
  assert.throws(() => oracle.read()([]), /row 1 was visible and is now missing/)
})

test('a deleted row never returns, and a refused row never appears', () => {
  const oracle = withTwoRows()
  oracle.delete([11])
  oracle.read()(BOTH)
  oracle.read()([[12, 2]])
  assert.throws(() => oracle.read()(BOTH), /row 1 was deleted, but is visible/)
  oracle.deleted([11])
  oracle.write([3])
  oracle.refused([3])
  assert.throws(
    () =>
      oracle.read()([
        [12, 2],
        [13, 3],
      ]),
    /row 3 was refused, but the row is visible/,
  )
})
