/**
 * SQL's three truth values, one byte per row. Unknown has one of true's two bits, so `and` and `or` are
 * bitwise operations on four rows at a time.
 */

import { pooledArray } from '../../../base/pooled-array.ts'
import type { Missing } from './blocks.ts'

export const FALSE = 0
export const UNKNOWN = 1
export const TRUE = 3
/** The low bit of each of a word's four rows. */
const LOW_BITS = 0x0101_0101

/** The length is a multiple of 4. Padding rows after the block's end hold arbitrary values. */
export type Truths = Uint8Array

export function makeTruths(count: number): Truths {
  return pooledArray(Uint8Array, (count + 3) & ~3)
}

function wordsOf(truths: Truths): Uint32Array {
  return new Uint32Array(truths.buffer, truths.byteOffset, truths.length >>> 2)
}

/** Modifies `left`. */
export function combineTruths(operator: 'and' | 'or', left: Truths, right: Truths): void {
  const target = wordsOf(left)
  const other = wordsOf(right)
  if (operator === 'and') {
    for (let at = 0; at < target.length; at++) target[at] = (target[at] as number) & (other[at] as number)
  } else {
    for (let at = 0; at < target.length; at++) target[at] = (target[at] as number) | (other[at] as number)
  }
}

/** In place, makes the true rows false and all others true. */
export function complementTruths(truths: Truths): void {
  const words = wordsOf(truths)
  for (let at = 0; at < words.length; at++) words[at] = ((~(words[at] as number) >>> 1) & LOW_BITS) * TRUE
}

/** Negates in place, by swapping and inverting the two bits of each row. Unknown stays unknown. */
export function negateTruths(truths: Truths): void {
  const words = wordsOf(truths)
  for (let at = 0; at < words.length; at++) {
    const inverted = ~(words[at] as number)
    words[at] = ((inverted & LOW_BITS) << 1) | ((inverted >>> 1) & LOW_BITS)
  }
}

/** True for the rows without a value, and false for the others. */
export function testMissing(isMissing: Missing, count: number): Truths {
  const truths = makeTruths(count)
  if (isMissing === null) return truths
  truths.set(isMissing)
  const words = wordsOf(truths)
  for (let at = 0; at < words.length; at++) words[at] = (words[at] as number) * TRUE
  return truths
}

/** Marks the rows that have the `decisive` value, which no further operand of their `and` or `or` can change. */
export function decidedRows(truths: Truths, decisive: typeof TRUE | typeof FALSE, count: number): Uint8Array {
  const isDecided = makeTruths(count)
  const [words, decided] = [wordsOf(truths), wordsOf(isDecided)]
  for (let at = 0; at < decided.length; at++) {
    const word = words[at] as number
    decided[at] = (decisive === TRUE ? word >>> 1 : ~word) & LOW_BITS
  }
  return isDecided.subarray(0, count)
}

export function eitherMissing(left: Missing, right: Missing): Missing {
  if (left === null || right === null) return left ?? right
  const [either, other] = [makeTruths(left.length), makeTruths(left.length)]
  either.set(left)
  other.set(right)
  combineTruths('or', either, other)
  return either.subarray(0, left.length)
}

export function markUnknown(truths: Truths, isMissing: Missing): Truths {
  if (isMissing === null) return truths
  const [words, missingWords] = [wordsOf(truths), wordsOf(isMissing)]
  for (let at = 0; at < missingWords.length; at++) {
    const missing = missingWords[at] as number
    words[at] = ((words[at] as number) & ~(missing << 1)) | missing
  }
  for (let row = 4 * missingWords.length; row < isMissing.length; row++) {
    const missing = isMissing[row] as number
    truths[row] = ((truths[row] as number) & (missing - 1)) | missing
  }
  return truths
}

/** Writes the true rows into a bitmap, starting at byte `to`. */
export function packTruths(truths: Truths, count: number, bitmap: Uint8Array, to: number): void {
  const words = wordsOf(truths)
  const whole = count >>> 3
  for (let byte = 0; byte < whole; byte++) {
    const low = ((words[2 * byte] as number) >>> 1) & LOW_BITS
    const high = ((words[2 * byte + 1] as number) >>> 1) & LOW_BITS
    // The product has the bits of all eight rows in its top byte.
    bitmap[to + byte] = Math.imul(low | (high << 4), 0x0102_0408) >>> 24
  }
  let rest = 0
  for (let row = whole * 8; row < count; row++) rest |= ((truths[row] as number) >>> 1) << (row & 7)
  if (count % 8 > 0) bitmap[to + whole] = rest
}
