/**
 * SQL's three truth values, one byte per row. Unknown has one of true's two bits, so `and` and `or` are
 * bitwise operations on four rows at a time.
 */
import type { Missing } from './blocks.ts'

export const FALSE = 0
export const UNKNOWN = 1
export const TRUE = 3

/** The length is a multiple of 4. Padding rows after the block's end hold arbitrary values. */
export type Truths = Uint8Array

export function makeTruths(count: number): Truths {
  return new Uint8Array((count + 3) & ~3)
}

function wordsOf(truths: Truths): Uint32Array {
  return new Uint32Array(truths.buffer, truths.byteOffset, truths.length / 4)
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

/** Negates in place. Unknown stays unknown. */
export function negateTruths(truths: Truths): void {
  for (let row = 0; row < truths.length; row++) {
    const truth = truths[row] as number
    truths[row] = truth === UNKNOWN ? UNKNOWN : TRUE - truth
  }
}

export function markUnknown(truths: Truths, isMissing: Missing): Truths {
  if (isMissing === null) return truths
  for (let row = 0; row < isMissing.length; row++) {
    if (isMissing[row] !== 0) truths[row] = UNKNOWN
  }
  return truths
}

/** Writes the true rows into a bitmap, starting at byte `to`. */
export function packTruths(truths: Truths, count: number, bitmap: Uint8Array, to: number): void {
  const whole = count >>> 3
  for (let byte = 0; byte < whole; byte++) bitmap[to + byte] = packByte(truths, byte * 8)
  let rest = 0
  for (let row = whole * 8; row < count; row++) rest |= highBit(truths, row) << (row & 7)
  if (count % 8 > 0) bitmap[to + whole] = rest
}

/** 1 only for true. */
function highBit(truths: Truths, row: number): number {
  return (truths[row] as number) >>> 1
}

function packByte(truths: Truths, row: number): number {
  return (
    highBit(truths, row) |
    (highBit(truths, row + 1) << 1) |
    (highBit(truths, row + 2) << 2) |
    (highBit(truths, row + 3) << 3) |
    (highBit(truths, row + 4) << 4) |
    (highBit(truths, row + 5) << 5) |
    (highBit(truths, row + 6) << 6) |
    (highBit(truths, row + 7) << 7)
  )
}
