/** Sorted set commands that read, count, store, remove or pop a range. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { error, NIL_ARRAY, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { PART_ELEMENTS, type Parts } from '../../transactions/parts.ts'
import { openKeys, openPair } from '../aggregate/aggregate-key.ts'
import { checkTimeout, integer, integerFrom, parseMultiPop } from '../aggregate/arguments.ts'
import { fail, guarded } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { checkElementCount } from '../aggregate/limits.ts'
import type { RankRange, Tree } from '../aggregate/tree.ts'
import { parseRange, type RangeKind, rangeKindOf } from './bounds.ts'
import { elementsReply, memberPart, scoredPair } from './scores.ts'
import { openSortedSet, SortedSet } from './sorted-set.ts'

const LIMIT_WITH_RANKS = error(
  'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX',
)
const SCORES_WITH_LEX = error('ERR syntax error, WITHSCORES not supported in combination with BYLEX')

type Options = { kind: RangeKind; isReverse: boolean; withScores: boolean; offset: number; limit: number }
type Selection = Pick<Options, 'isReverse' | 'withScores'> & {
  readonly resolve: (elements: Tree) => RankRange
}

function parseOptions(args: Args, from: number): Options {
  const name = args[0]
  const isGeneral = name === 'zrange' || name === 'zrangestore'
  const options = {
    kind: rangeKindOf(name),
    isReverse: name.startsWith('zrev'),
    withScores: false,
    offset: 0,
    limit: -1,
  }
  for (let at = from; at < args.length; at++) {
    const option = args[at]?.toLowerCase()
    if (option === 'withscores' && name !== 'zrangestore') options.withScores = true
    else if (option === 'limit' && at + 2 < args.length) {
      options.offset = integer(args[++at] as ByteString)
      options.limit = integer(args[++at] as ByteString)
    } else if (option === 'rev' && isGeneral && !options.isReverse) options.isReverse = true
    else if ((option === 'byscore' || option === 'bylex') && isGeneral && options.kind === 'rank')
      options.kind = rangeKindOf(option)
    else fail(SYNTAX_ERROR)
  }
  return options
}

function parseSelection(args: Args, startAt: number): Selection {
  const { kind, isReverse, withScores, offset, limit } = parseOptions(args, startAt + 2)
  if (kind === 'rank' && limit !== -1) fail(LIMIT_WITH_RANKS)
  if (kind === 'lex' && withScores) fail(SCORES_WITH_LEX)
  const whole = parseRange(kind, args[startAt] as ByteString, args[startAt + 1] as ByteString, isReverse)
  const resolve = (elements: Tree): RankRange => {
    const { from, to } = whole(elements)
    if (kind === 'rank') return { from, to }
    if (offset < 0 || offset >= to - from) return { from: 0, to: 0 }
    const length = limit < 0 ? to - from - offset : Math.min(limit, to - from - offset)
    const first = isReverse ? to - offset - length : from + offset
    return { from: first, to: first + length }
  }
  return { isReverse, withScores, resolve }
}

/** ZRANGE and its five older forms. */
export function zrange(transaction: KvTransaction, args: Args): Reply | undefined {
  const { isReverse, withScores, resolve } = parseSelection(args, 2)
  const { elements } = openSortedSet(transaction, args[1])
  const ordered = <Item>(items: Item[]): Item[] => (isReverse ? items.reverse() : items)
  return withScores
    ? elements.answer(resolve(elements), scoredPair, (pairs) => ({ kind: 'pairs', entries: ordered(pairs) }))
    : elements.answer(resolve(elements), memberPart, ordered)
}

export function zrangestore(transaction: KvTransaction, args: Args): Reply {
  const { resolve } = parseSelection(args, 3)
  const [targetEntry, sourceEntry] = openPair(transaction, args[1], args[2])
  const { elements } = new SortedSet(transaction, sourceEntry)
  const { from, to } = resolve(elements)
  const target = new SortedSet(transaction, targetEntry, 'replace')
  target.fill(elements.slice(from, to))
  target.save('zrangestore')
  return to - from
}

/** ZCOUNT and ZLEXCOUNT. */
export function zcount(transaction: KvTransaction, args: Args): Reply {
  const resolve = parseRange(rangeKindOf(args[0]), args[2], args[3])
  const { from, to } = resolve(openSortedSet(transaction, args[1]).elements)
  return to - from
}

/** ZREMRANGEBYRANK, ZREMRANGEBYSCORE and ZREMRANGEBYLEX. */
export function zremrange(transaction: KvTransaction, args: Args): Reply {
  const resolve = parseRange(rangeKindOf(args[0]), args[2], args[3])
  const set = openSortedSet(transaction, args[1])
  const { from, to } = resolve(set.elements)
  const removed = to - from
  if (removed === 0) return 0
  const kept = set.count - removed
  if (set.index === null || removed <= kept) {
    set.take({ from, to })
    set.save(args[0])
    return removed
  }
  // Copying the remainder is cheaper. Garbage collection deletes the old records.
  checkElementCount(kept)
  const remainder = new SortedSet(transaction, set.key.entry, 'replace')
  remainder.key.expireMs = set.key.expireMs
  remainder.fill([...set.elements.slice(0, from), ...set.elements.slice(to, set.count)])
  if (kept === 0) set.key.notify([args[0]])
  remainder.save(args[0])
  return removed
}

/** Runs `zremrange` in one step if it removes or keeps few members. Otherwise removes the range in batches of `PART_ELEMENTS`. */
export function* splitRangeRemoval(words: readonly ByteString[]): Parts {
  const args = words as Args
  // `left` is negative until the first part has resolved the range.
  let [first, removed, left] = [0, 0, -1]
  const removeSome = guarded((transaction): Reply => {
    const resolve = parseRange(rangeKindOf(args[0]), args[2], args[3])
    const set = openSortedSet(transaction, args[1])
    const { from, to } = left < 0 ? resolve(set.elements) : { from: first, to: first + left }
    if (left < 0 && Math.min(to - from, set.count - (to - from)) <= PART_ELEMENTS)
      return [from, zremrange(transaction, args), 0]
    const count = Math.min(to - from, PART_ELEMENTS)
    set.take({ from, to: from + count })
    set.save(args[0])
    return [from, count, to - from - count]
  })
  while (left !== 0) {
    const [from, count, rest] = (yield removeSome) as readonly [number, number, number]
    first = from
    removed += count
    left = rest
  }
  return removed
}

/** ZPOPMIN and ZPOPMAX. */
export function zpop(transaction: KvTransaction, args: Args): Reply {
  if (args.length > 3) fail(SYNTAX_ERROR)
  const count = args.length === 3 ? integerFrom(0, args[2]) : null
  const popped = popAndSave(openSortedSet(transaction, args[1]), args[0] === 'zpopmax', count ?? 1)
  return count === null ? popped.flatMap(scoredPair) : elementsReply(popped, true)
}

/** BZPOPMIN and BZPOPMAX. They never wait in the state machine: the gateway retries them. */
export function blockingZpop(transaction: KvTransaction, args: Args): Reply {
  checkTimeout(args.at(-1) as ByteString)
  const set = firstSet(transaction, args.slice(1, -1))
  if (set === null) return NIL_ARRAY
  return [set.key.entry.key, ...popAndSave(set, args[0] === 'bzpopmax', 1).flatMap(scoredPair)]
}

/** ZMPOP and BZMPOP. */
export function zmpop(transaction: KvTransaction, args: Args): Reply {
  const isBlocking = args[0] === 'bzmpop'
  const { keys, isTail, count } = parseMultiPop(args, isBlocking ? 2 : 1, 'min', 'max')
  if (isBlocking) checkTimeout(args[1])
  const set = firstSet(transaction, keys)
  return set === null ? NIL_ARRAY : [set.key.entry.key, popAndSave(set, isTail, count).map(scoredPair)]
}

function firstSet(transaction: KvTransaction, keys: readonly ByteString[]): SortedSet | null {
  const entry = openKeys(transaction, keys).find(({ live }) => live !== null)
  return entry === undefined ? null : new SortedSet(transaction, entry)
}

function popAndSave(set: SortedSet, isHighest: boolean, most: number): readonly ByteString[] {
  const length = Math.min(most, set.count)
  if (length === 0) return []
  const from = isHighest ? set.count - length : 0
  const popped = set.take({ from, to: from + length })
  set.save(isHighest ? 'zpopmax' : 'zpopmin')
  return isHighest ? popped.reverse() : popped
}
