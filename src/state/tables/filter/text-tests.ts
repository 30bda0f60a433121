/**
 * Text predicates, evaluated on UTF-8 bytes, whose order matches code point order. Rows without a text are
 * skipped.
 */
import type { TextBlock } from './blocks.ts'
import { findPrefix } from './find-prefix.ts'
import { type LikePattern, matchesPattern, prefixOf } from './like-pattern.ts'
import { holds } from './syntax/fold-constants.ts'
import type { ComparisonOperator } from './syntax/syntax.ts'
import { FALSE, makeTruths, markUnknown, negateTruths, TRUE, type Truths, UNKNOWN } from './truth.ts'
import { FEW_MEMBERS, findText, type TextSet, textsOf } from './value-sets.ts'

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
    const truths = testPrefixes(texts, [text], true)
    if (operator === '!=') negateTruths(truths)
    return truths
  }
  return testTexts(texts, (bytes, start, end) =>
    holds(operator, compareBytes(bytes, start, end, text, 0, length)),
  )
}

/** Tests whether a text starts with one of the `prefixes` or, with `isWhole`, equals it. */
function testPrefixes(texts: TextBlock, prefixes: readonly Uint8Array[], isWhole: boolean): Truths {
  const truths = makeTruths(texts.starts.length)
  for (const prefix of prefixes)
    findPrefix(texts, prefix, isWhole, (row) => {
      truths[row] = TRUE
    })
  return markUnknown(truths, texts.isMissing)
}

export function testTextMember(texts: TextBlock, set: TextSet): Truths {
  if (set.size <= FEW_MEMBERS) return testPrefixes(texts, textsOf(set), true)
  return testTexts(texts, (bytes, start, end) => findText(set, bytes, start, end) >= 0)
}

export function testLike(texts: TextBlock, pattern: LikePattern): Truths {
  const prefix = prefixOf(pattern)
  if (prefix !== null) return testPrefixes(texts, [prefix], false)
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
