/**
 * Text predicates, evaluated on UTF-8 bytes, whose order matches code point order. Rows without a text are
 * skipped. Equality, prefixes and lists have loops of their own, because a call for each row costs more than their test.
 */
import type { TextBlock } from './blocks.ts'
import { type LikePattern, matchesPattern, prefixOf } from './like-pattern.ts'
import { holds } from './syntax/fold-constants.ts'
import type { ComparisonOperator } from './syntax/syntax.ts'
import {
  areAllMarked,
  FALSE,
  makeTruths,
  markUnknown,
  negateTruths,
  TRUE,
  type Truths,
  UNKNOWN,
} from './truth.ts'
import { findText, hasBytesAt, mayBeMember, type TextSet } from './value-sets.ts'

export function testTexts(
  { bytes, starts, ends, isMissing }: TextBlock,
  passes: (bytes: Uint8Array, start: number, end: number) => boolean,
): Truths {
  const truths = makeTruths(starts.length)
  if (areAllMarked(isMissing)) return truths.fill(UNKNOWN)
  for (let row = 0; row < starts.length; row++) {
    if (isMissing !== null && isMissing[row] !== 0) truths[row] = UNKNOWN
    else truths[row] = passes(bytes, starts[row] as number, ends[row] as number) ? TRUE : FALSE
  }
  return truths
}

export function testTextOrder(texts: TextBlock, operator: ComparisonOperator, text: Uint8Array): Truths {
  const { length } = text
  if (operator === '==' || operator === '!=') {
    const truths = testPrefix(texts, text, length)
    if (operator === '!=') negateTruths(truths)
    return truths
  }
  return testTexts(texts, (bytes, start, end) =>
    holds(operator, compareBytes(bytes, start, end, text, 0, length)),
  )
}

/** Tests whether a text starts with `prefix` and has at most `lengthMax` bytes. */
function testPrefix(
  { bytes, starts, ends, isMissing }: TextBlock,
  prefix: Uint8Array,
  lengthMax: number,
): Truths {
  const { length } = prefix
  const count = ends.length
  const truths = makeTruths(count)
  // Names and IDs differ most at their end, so the prefix's last two bytes reject nearly all rows.
  const [lastAt, previousAt] = [length - 1, Math.max(0, length - 2)]
  const [last, previous] = [prefix[lastAt] ?? 0, prefix[previousAt] ?? 0]
  for (let row = 0; row < count; row++) {
    const start = starts[row] as number
    const size = (ends[row] as number) - start
    if (size < length || size > lengthMax) continue
    if (
      length > 0 &&
      (((bytes[start + lastAt] as number) ^ last) | ((bytes[start + previousAt] as number) ^ previous)) !== 0
    )
      continue
    if (isMissing?.[row] !== 1 && hasBytesAt(bytes, start, prefix, 0, length)) truths[row] = TRUE
  }
  return markUnknown(truths, isMissing)
}

export function testTextMember({ bytes, starts, ends, isMissing }: TextBlock, set: TextSet): Truths {
  const { endings } = set
  const count = ends.length
  const truths = makeTruths(count)
  for (let row = 0; row < count; row++) {
    const start = starts[row] as number
    const end = ends[row] as number
    if (!mayBeMember(endings, bytes, start, end) || isMissing?.[row] === 1) continue
    if (findText(set, bytes, start, end) >= 0) truths[row] = TRUE
  }
  return markUnknown(truths, isMissing)
}

export function testLike(texts: TextBlock, pattern: LikePattern): Truths {
  const prefix = prefixOf(pattern)
  if (prefix !== null) return testPrefix(texts, prefix, texts.bytes.length)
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
