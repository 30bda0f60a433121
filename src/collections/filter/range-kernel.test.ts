import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BLOCK_ROWS } from './blocks.ts'
import { testBlockRange } from './range-kernel.ts'
import { FALSE, TRUE } from './truth.ts'

const LONGS = [
  -(2n ** 63n),
  -(2n ** 32n),
  -1n,
  0n,
  2n ** 31n,
  2n ** 32n,
  2n ** 53n,
  2n ** 53n + 1n,
  2n ** 63n - 1n,
]
const DOUBLES = [
  Number.NEGATIVE_INFINITY,
  -1.5,
  -0,
  0,
  Number.MIN_VALUE,
  Number.POSITIVE_INFINITY,
  Number.NaN,
]

test('the range kernel agrees with the comparison operators on extreme values and empty ranges', () => {
  for (const [bounds, values] of [
    [LONGS, new BigInt64Array(BLOCK_ROWS).map((_, row) => LONGS[row % LONGS.length] as bigint)],
    [DOUBLES, new Float64Array(BLOCK_ROWS).map((_, row) => DOUBLES[row % DOUBLES.length] as number)],
    [DOUBLES, new Float32Array(BLOCK_ROWS).map((_, row) => DOUBLES[row % DOUBLES.length] as number)],
    [DOUBLES, new Int32Array(BLOCK_ROWS).map((_, row) => row - BLOCK_ROWS / 2)],
  ] as const)
    for (const low of bounds)
      for (const high of bounds)
        for (const isInside of [true, false])
          assert.deepEqual(
            testBlockRange(values, low, high, isInside),
            Uint8Array.from([...values], (value) =>
              (value >= low && value <= high) === isInside ? TRUE : FALSE,
            ),
          )
})
