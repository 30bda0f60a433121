/**
 * Numeric predicates. Their loops are branch-free, which halves the time on values in random order (1.4 ns
 * per row instead of 2.9).
 */
import { pooledArray } from '../../../base/pooled-array.ts'
import { BLOCK_ROWS, type DoubleBlock, type LongBlock, type NumberBlock } from './blocks.ts'
import { testBlockRange } from './range-kernel.ts'
import { wordsOf } from './row-blocks.ts'
import { combineTruths, FALSE, makeTruths, markUnknown, TRUE, type Truths } from './truth.ts'
import { FEW_MEMBERS, findWide, type WideSet, wideValuesOf } from './value-sets.ts'

export function testDoubleRange(
  { values, isMissing }: NumberBlock,
  low: number,
  high: number,
  isInside: boolean,
): Truths {
  const tested = testBlockRange(values, low, high, isInside)
  if (tested !== null) return markUnknown(tested, isMissing)
  const truths = makeTruths(values.length)
  const outside = isInside ? FALSE : TRUE
  // The loop is fast only while it sees one type of array.
  const doubles: Float64Array =
    values instanceof Float64Array ? values : pooledArray(Float64Array, values.length)
  if (doubles !== values) doubles.set(values)
  for (let row = 0; row < doubles.length; row++) {
    const value = doubles[row] as number
    truths[row] = ((Number(value >= low) & Number(value <= high)) * TRUE) ^ outside
  }
  return markUnknown(truths, isMissing)
}

/** Compares 32-bit words, because a loop that creates bigints is several times slower. */
export function testLongRange(
  { values, isMissing }: LongBlock,
  low: bigint,
  high: bigint,
  isInside: boolean,
): Truths {
  const tested = testBlockRange(values, low, high, isInside)
  if (tested !== null) return markUnknown(tested, isMissing)
  const words = wordsOf(values)
  const [lowLow = 0, lowHigh = 0, highLow = 0, highHigh = 0] = wordsOf(BigInt64Array.of(low, high))
  const truths = makeTruths(values.length)
  const outside = isInside ? FALSE : TRUE
  for (let row = 0; row < values.length; row++) {
    const lowWord = (words[row * 2] as number) >>> 0
    const highWord = words[row * 2 + 1] as number
    const isAbove = highWord > lowHigh || (highWord === lowHigh && lowWord >= lowLow >>> 0)
    const isBelow = highWord < highHigh || (highWord === highHigh && lowWord <= highLow >>> 0)
    truths[row] = ((Number(isAbove) & Number(isBelow)) * TRUE) ^ outside
  }
  return markUnknown(truths, isMissing)
}

export function testWideMember({ values, isMissing }: DoubleBlock | LongBlock, set: WideSet): Truths {
  if (set.size <= FEW_MEMBERS && values.length === BLOCK_ROWS)
    return markUnknown(testEachMember(values, set), isMissing)
  const words = wordsOf(values instanceof Float64Array ? withOneZero(values) : values)
  const truths = makeTruths(values.length)
  for (let row = 0; row < values.length; row++) {
    const ordinal = findWide(set, words[row * 2] as number, words[row * 2 + 1] as number)
    truths[row] = ordinal >= 0 ? TRUE : FALSE
  }
  return markUnknown(truths, isMissing)
}

function testEachMember(values: Float64Array | BigInt64Array, set: WideSet): Truths {
  const truths = makeTruths(values.length)
  for (const member of wideValuesOf(set, values instanceof Float64Array ? 'doubles' : 'longs')) {
    const equal =
      values instanceof Float64Array
        ? testDoubleRange({ values, isMissing: null }, Number(member), Number(member), true)
        : testLongRange({ values, isMissing: null }, BigInt(member), BigInt(member), true)
    combineTruths('or', truths, equal)
  }
  return truths
}

/** Normalises -0 to 0, since they are equal but have different bits. */
export function withOneZero(values: Float64Array): Float64Array {
  const result = new Float64Array(values.length)
  for (let row = 0; row < values.length; row++) result[row] = (values[row] as number) + 0
  return result
}
