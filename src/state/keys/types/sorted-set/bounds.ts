/** Ranges of a sorted set by rank, score or member. Each is parsed first and resolved to ranks once the set is open. */
import type { ByteString } from '../../../../base/bytes.ts'
import { error } from '../../reply.ts'
import { integer, rankRange } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import { parseLenient } from '../aggregate/doubles.ts'
import type { RankRange, Tree } from '../aggregate/tree.ts'
import { afterScore, scoreBytes, scorePart } from './scores.ts'

export type RangeKind = 'rank' | 'score' | 'lex'
type Bound = (elements: Tree) => number

const BAD_SCORE_BOUND = error('ERR min or max is not a float')
const BAD_LEX_BOUND = error('ERR min or max not valid string range item')
const EMPTY: RankRange = { from: 0, to: 0 }

/** The kind of range that a command's name implies. */
export function rangeKindOf(name: string): RangeKind {
  if (name.includes('lex')) return 'lex'
  return name.endsWith('score') || name === 'zcount' ? 'score' : 'rank'
}

/** With `isReverse`, `start` is the upper bound and ranks count from the highest score. */
export function parseRange(
  kind: RangeKind,
  start: ByteString,
  stop: ByteString,
  isReverse: boolean = false,
): (elements: Tree) => RankRange {
  if (kind === 'rank') {
    const [first, last] = [integer(start), integer(stop)]
    return ({ count }) => {
      const { from, to } = rankRange(first, last, count)
      return isReverse ? { from: count - to, to: count - from } : { from, to }
    }
  }
  const parse = kind === 'score' ? scoreBound : lexBound
  const [lower, upper] = [parse(isReverse ? stop : start, false), parse(isReverse ? start : stop, true)]
  return (elements) => {
    if (elements.count === 0) return EMPTY
    const [from, to] = [lower(elements), upper(elements)]
    return from < to ? { from, to } : EMPTY
  }
}

function scoreBound(text: ByteString, isUpper: boolean): Bound {
  const isExclusive = text.startsWith('(')
  const score = parseLenient(isExclusive ? text.slice(1) : text) ?? fail(BAD_SCORE_BOUND)
  const key = isExclusive === isUpper ? scoreBytes(score) : afterScore(score)
  return (elements) => elements.rankOf(key)
}

/** As in Redis, a lexicographic range is defined only if all members have the same score. */
function lexBound(text: ByteString, isUpper: boolean): Bound {
  if (text === '-') return () => 0
  if (text === '+') return ({ count }) => count
  const isExclusive = text.startsWith('(')
  if (!isExclusive && !text.startsWith('[')) fail(BAD_LEX_BOUND)
  const member = text.slice(1) + (isExclusive === isUpper ? '' : '\0')
  return (elements) => elements.rankOf(scorePart(elements.at(0)) + member)
}
