/** Sorted set commands that take individual members as arguments. */
import type { ByteString } from '../../../../base/bytes.ts'
import { formatDouble } from '../../../../base/display/format-double.ts'
import { NOT_A_FLOAT, SYNTAX_ERROR, wrongArity } from '../../errors.ts'
import { error, NIL_ARRAY, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { doubleReply, parseDouble } from '../aggregate/doubles.ts'
import { withinReplyLimit } from '../aggregate/limits.ts'
import { scanMembers } from '../aggregate/member-index.ts'
import { drawRanks, makeDraw, parseRandomCount } from '../aggregate/random.ts'
import { elementsReply, memberPart, scoreBytes, scoreOf } from './scores.ts'
import { openSortedSet, type SortedSet } from './sorted-set.ts'

const ADD_OPTIONS: ReadonlySet<string> = new Set(['nx', 'xx', 'gt', 'lt', 'ch', 'incr'])
const NX_WITH_XX = error('ERR XX and NX options at the same time are not compatible')
const CONFLICTING_COMPARISONS = error('ERR GT, LT, and/or NX options at the same time are not compatible')
const SEVERAL_INCREMENTS = error('ERR INCR option supports a single increment-element pair')
const RESULT_IS_NAN = error('ERR resulting score is not a number (NaN)')

type Addition = {
  readonly options: ReadonlySet<string>
  readonly members: ByteString[]
  readonly scores: number[]
}

/** The number of arguments before the first score. */
export function additionHeadLength(args: readonly ByteString[]): number {
  let at = 2
  while (ADD_OPTIONS.has(args[at]?.toLowerCase() ?? '')) at++
  return at
}

function parseAddition(args: Args): Addition {
  const options = new Set<string>(args[0] === 'zincrby' ? ['incr'] : [])
  let at = additionHeadLength(args)
  for (let option = 2; option < at; option++) options.add((args[option] as ByteString).toLowerCase())
  const rest = args.length - at
  if (rest === 0 || rest % 2 === 1) fail(SYNTAX_ERROR)
  if (options.has('nx') && options.has('xx')) fail(NX_WITH_XX)
  if (['nx', 'gt', 'lt'].filter((option) => options.has(option)).length > 1) fail(CONFLICTING_COMPARISONS)
  if (options.has('incr') && rest > 2) fail(SEVERAL_INCREMENTS)
  const addition: Addition = { options, members: [], scores: [] }
  for (; at < args.length; at += 2) {
    addition.scores.push(parseDouble(args[at] as ByteString) ?? fail(NOT_A_FLOAT))
    addition.members.push(args[at + 1] as ByteString)
  }
  return addition
}

/** The new score of a member; null if the options exclude it. */
function nextScore(options: ReadonlySet<string>, current: number | null, given: number): number | null {
  if (current === null) return options.has('xx') ? null : given
  if (options.has('nx')) return null
  const score = options.has('incr') ? current + given : given
  if (Number.isNaN(score)) fail(RESULT_IS_NAN)
  return (options.has('gt') && score <= current) || (options.has('lt') && score >= current) ? null : score
}

/** ZADD and ZINCRBY. */
export function zadd(transaction: KvTransaction, args: Args): Reply {
  const addition = parseAddition(args)
  return addMembers(openSortedSet(transaction, args[1]), addition)
}

export function addMembers(set: SortedSet, { options, members, scores }: Addition): Reply {
  set.prefetch(members)
  let added = 0
  let updated = 0
  let score: number | null = null
  for (const [at, member] of members.entries()) {
    const current = set.score(member)
    score = nextScore(options, current, scores[at] as number)
    if (score === null || score === current) continue
    set.put(member, score)
    if (current === null) added++
    else updated++
  }
  if (added + updated > 0) set.save(options.has('incr') ? 'zincr' : 'zadd')
  if (options.has('incr')) return scoreReply(score)
  return options.has('ch') ? added + updated : added
}

export function zrem(transaction: KvTransaction, args: Args): Reply {
  const set = openSortedSet(transaction, args[1])
  const members = new Set(args.slice(2))
  set.prefetch(members)
  const present = [...members].filter((member) => set.score(member) !== null)
  for (const member of present) set.put(member, null)
  if (present.length > 0) set.save('zrem')
  return present.length
}

export function zscore(transaction: KvTransaction, args: Args): Reply {
  return scoreReply(openSortedSet(transaction, args[1]).score(args[2]))
}

export function zmscore(transaction: KvTransaction, args: Args): Reply {
  const set = openSortedSet(transaction, args[1])
  const members = args.slice(2)
  set.prefetch(members)
  return members.map((member) => scoreReply(set.score(member)))
}

/** ZRANK and ZREVRANK. */
export function zrank(transaction: KvTransaction, args: Args): Reply {
  if (args.length > 4) fail(wrongArity(args[0]))
  const withScore = args.length === 4
  if (withScore && args[3].toLowerCase() !== 'withscore') fail(SYNTAX_ERROR)
  const set = openSortedSet(transaction, args[1])
  const score = set.score(args[2])
  if (score === null) return withScore ? NIL_ARRAY : null
  const ascending = set.elements.rankOf(scoreBytes(score) + args[2])
  const rank = args[0] === 'zrank' ? ascending : set.count - 1 - ascending
  return withScore ? [rank, doubleReply(score)] : rank
}

export function zrandmember(transaction: KvTransaction, args: Args): Reply {
  const options = args.length === 2 ? null : parseRandomCount(args, 'withscores')
  const set = openSortedSet(transaction, args[1])
  const elements = set.elements.atAll(drawRanks(makeDraw(transaction.seed), set.count, options?.count ?? 1))
  return options === null
    ? (elements.map(memberPart)[0] ?? null)
    : withinReplyLimit(elementsReply(elements, options.withValues))
}

export function zscan(transaction: KvTransaction, args: Args): Reply {
  return scanMembers(
    transaction,
    args,
    () => openSortedSet(transaction, args[1]),
    ([member, score]) => [member, formatDouble(scoreOf(score))],
  )
}

function scoreReply(score: number | null): Reply {
  return score === null ? null : doubleReply(score)
}
