/**
 * Text predicates, evaluated on UTF-8 bytes, whose order matches code point order. Rows without a text are
 * skipped.
 */
import type { TextBlock } from './blocks.ts'
import { type LikePattern, matchesPattern, prefixOf, startsWith } from './like-pattern.ts'
import { holds } from './syntax/fold-constants.ts'
import type { ComparisonOperator } from './syntax/syntax.ts'
import { FALSE, makeTruths, TRUE, type Truths, UNKNOWN } from './truth.ts'
import { findText, hasBytesAt, type TextSet } from './value-sets.ts'

export function testTexts(
  { bytes, starts, ends, isMissing }: TextBlock,
  passes: (bytes: Uint8Array, start: number, end: number) => boolean,
): Truths {
  const truths = makeTruths(starts.length)
  for (let row = 0; row < starts.length; row++) {
    if (isMissing !== null && isMissing[row] !== 0) truths[row] = UNKNOWN
    else truths[row] = passes(bytes, starts[row] as number, ends[row] as number) ? TRUE : FALSE
  }
  return truths
}

export function testTextOrder(texts: TextBlock, operator: ComparisonOperator, text: Uint8Array): Truths {
  const { length } = text
  if (operator === '==' || operator === '!=') {
    const isEqual = operator === '=='
    return testTexts(
      texts,
      (bytes, start, end) =>
        (end - start === length && hasBytesAt(bytes, start, text, 0, length)) === isEqual,
    )
  }
  return testTexts(texts, (bytes, start, end) =>
    holds(operator, compareBytes(bytes, start, end, text, 0, length)),
  )
}

export function testTextMember(texts: TextBlock, set: TextSet): Truths {
  return testTexts(texts, (bytes, start, end) => findText(set, bytes, start, end) >= 0)
}

export function testLike(texts: TextBlock, pattern: LikePattern): Truths {
  const prefix = prefixOf(pattern)
  if (prefix !== null) return testTexts(texts, (bytes, start, end) => startsWith(bytes, start, end, prefix))
  return testTexts(texts, (bytes, start, end) => matchesPattern(pattern, bytes, start, end))
}

/** Negative, zero or positive if the first text sorts before, equal to or after the second. */
export function compareBytes(
  left: Uint8Array,
  leftStart: number,
  leftEnd: number,
  right: Uint8Array,
  rightStart: number,
  rightEnd: number,
): number {
  const leftLength = leftEnd - leftStart
  const rightLength = rightEnd - rightStart
  const shared = Math.min(leftLength, rightLength)
  for (let index = 0; index < shared; index++) {
    const difference = (left[leftStart + index] as number) - (right[rightStart + index] as number)
    if (difference !== 0) return difference
  }
  return leftLength - rightLength
}
