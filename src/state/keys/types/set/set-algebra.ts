/** Intersection, union and difference of sets. An intersection reads its smallest input and probes the others. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { error, type Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { openKeys } from '../aggregate/aggregate-key.ts'
import { BAD_KEY_COUNT, integerFrom } from '../aggregate/arguments.ts'
import { fail, mapTogether } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import type { Dictionary } from '../aggregate/dictionary.ts'
import { checkElementCount, checkLookupCount } from '../aggregate/limits.ts'
import { nameOf, setOf, setReply } from './sets.ts'

export const NEGATIVE_LIMIT = error("ERR LIMIT can't be negative")
const TOO_FEW_KEYS = error("ERR Number of keys can't be greater than number of args")

/** SINTER, SUNION, SDIFF and their STORE forms, distinguished by the command name in `args[0]`. */
export function combineSets(transaction: KvTransaction, args: Args): Reply {
  const name = args[0]
  const isStored = name.endsWith('store')
  const entries = openKeys(transaction, args.slice(1))
  const sets = entries.slice(isStored ? 1 : 0).map((entry) => setOf(transaction, entry))
  const combine = name.startsWith('sinter') ? intersection : name.startsWith('sunion') ? union : difference
  const members = combine(transaction, sets)
  if (!isStored) return setReply(members)
  const target = setOf(transaction, entries[0] as KeyEntry, 'replace')
  for (const member of members) target.put(member, '')
  target.save(name)
  return members.length
}

export function sintercard(transaction: KvTransaction, args: Args): Reply {
  const end = 2 + integerFrom(1, args[1], BAD_KEY_COUNT)
  if (end > args.length) fail(TOO_FEW_KEYS)
  let limit = 0
  for (let at = end; at < args.length; at += 2) {
    if (args[at]?.toLowerCase() !== 'limit') fail(SYNTAX_ERROR)
    limit = integerFrom(0, args[at + 1] ?? fail(SYNTAX_ERROR), NEGATIVE_LIMIT)
  }
  const sets = openKeys(transaction, args.slice(2, end)).map((entry) => setOf(transaction, entry))
  const { length } = intersection(transaction, sets)
  return Math.min(length, limit || length)
}

function intersection(transaction: KvTransaction, sets: readonly Dictionary[]): readonly ByteString[] {
  const [smallest, ...others] = sets.toSorted((a, b) => a.count - b.count) as [Dictionary, ...Dictionary[]]
  return filterByAll(transaction, smallest, others, true)
}

function union(transaction: KvTransaction, sets: readonly Dictionary[]): readonly ByteString[] {
  checkElementCount(sets.reduce((sum, { count }) => sum + count, 0))
  return [...new Set(mapTogether(transaction, sets, (set) => set.entries().map(nameOf)).flat())]
}

function difference(transaction: KvTransaction, sets: readonly Dictionary[]): readonly ByteString[] {
  const [first, ...others] = sets as [Dictionary, ...Dictionary[]]
  return filterByAll(transaction, first, others, false)
}

/** The members of `source` that are present in, or absent from, each of the others. */
function filterByAll(
  transaction: KvTransaction,
  source: Dictionary,
  others: readonly Dictionary[],
  isPresent: boolean,
): readonly ByteString[] {
  checkLookupCount(source.count * others.length)
  const members = source.entries().map(nameOf)
  mapTogether(transaction, others, (set) => set.prefetch(members))
  return others.reduce((kept, set) => set.filter(kept, isPresent), members)
}
