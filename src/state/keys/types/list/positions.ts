/** List commands that address elements by index or search for them. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { error, OK, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import {
  integer,
  integerFrom,
  isSecondKeyword,
  NO_SUCH_KEY,
  negatableInteger,
  rankRange,
} from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { checkElementCount, checkValueSize } from '../aggregate/limits.ts'
import { type List, openList } from './list.ts'

const INDEX_OUT_OF_RANGE = error('ERR index out of range')
const ZERO_RANK = error(
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
    'or use negative to start from the end of the list',
)
const NEGATIVE_COUNT = error("ERR COUNT can't be negative")
const NEGATIVE_MAXLEN = error("ERR MAXLEN can't be negative")
const ALL = Number.POSITIVE_INFINITY

export function lindex(transaction: KvTransaction, args: Args): Reply {
  const list = openList(transaction, args[1])
  const rank = list.count === 0 ? null : rankOfIndex(list, args[2])
  return rank === null ? null : list.elements.at(rank)
}

export function lset(transaction: KvTransaction, args: Args): Reply {
  const list = openList(transaction, args[1])
  if (list.count === 0) return NO_SUCH_KEY
  const rank = rankOfIndex(list, args[2]) ?? fail(INDEX_OUT_OF_RANGE)
  checkValueSize(transaction, args[3])
  list.elements.replace(rank, args[3])
  list.save('lset')
  return OK
}

export function lrange(transaction: KvTransaction, args: Args): Reply | undefined {
  const [start, stop] = [integer(args[2]), integer(args[3])]
  const list = openList(transaction, args[1])
  return list.elements.answer(
    rankRange(start, stop, list.count),
    (element) => element,
    (elements) => elements,
  )
}

export function ltrim(transaction: KvTransaction, args: Args): Reply {
  const [start, stop] = [integer(args[2]), integer(args[3])]
  const list = openList(transaction, args[1])
  if (list.count === 0) return OK
  const { from, to } = rankRange(start, stop, list.count)
  list.elements.remove(to, list.count)
  list.elements.remove(0, from)
  list.save('ltrim')
  return OK
}

export function linsert(transaction: KvTransaction, args: Args): Reply {
  const isAfter = isSecondKeyword(args[2], 'before', 'after')
  const list = openList(transaction, args[1])
  if (list.count === 0) return 0
  const [pivot] = findRanks(list, args[3], false, 1)
  if (pivot === undefined) return -1
  checkValueSize(transaction, args[4])
  list.elements.insert(isAfter ? pivot + 1 : pivot, args[4])
  list.save('linsert')
  return list.count
}

export function lrem(transaction: KvTransaction, args: Args): Reply {
  const count = integer(args[2])
  const list = openList(transaction, args[1])
  const ranks = findRanks(list, args[3], count < 0, Math.abs(count) || ALL)
  if (ranks.length === 0) return 0
  // Highest first, so that a removal does not shift the remaining ranks.
  for (const rank of count < 0 ? ranks : ranks.reverse()) list.elements.remove(rank, rank + 1)
  list.save('lrem')
  return ranks.length
}

export function lpos(transaction: KvTransaction, args: Args): Reply {
  let rank = 1
  let count: number | null = null
  let compared = 0
  for (let at = 3; at < args.length; at += 2) {
    const option = args[at]?.toLowerCase()
    const value = args[at + 1] ?? fail(SYNTAX_ERROR)
    if (option === 'rank') rank = negatableInteger(value) || fail(ZERO_RANK)
    else if (option === 'count') count = integerFrom(0, value, NEGATIVE_COUNT)
    else if (option === 'maxlen') compared = integerFrom(0, value, NEGATIVE_MAXLEN)
    else fail(SYNTAX_ERROR)
  }
  const skipped = Math.abs(rank) - 1
  const most = skipped + ((count ?? 1) || ALL)
  const ranks = findRanks(openList(transaction, args[1]), args[2], rank < 0, most, compared || ALL)
  return count === null ? (ranks[skipped] ?? null) : ranks.slice(skipped)
}

function rankOfIndex({ count }: List, text: ByteString): number | null {
  const index = integer(text)
  const rank = index < 0 ? count + index : index
  return rank >= 0 && rank < count ? rank : null
}

/** The ranks of the first `most` matches among the first `compared` elements, counted from the head or the tail. */
function findRanks(
  list: List,
  element: ByteString,
  isReverse: boolean,
  most: number,
  compared = ALL,
): number[] {
  const { count } = list
  const length = Math.min(count, compared)
  const ranks: number[] = []
  const range = isReverse ? { from: count - length, to: count } : { from: 0, to: length }
  list.elements.search(range, isReverse, (item, rank) => {
    if (item === element) checkElementCount(ranks.push(rank))
    return ranks.length < most
  })
  return ranks
}
