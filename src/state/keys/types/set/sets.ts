/** Commands on the members of one set, and SMOVE. A set is a dictionary with empty values. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { parseInteger, type RedisInteger } from '../../numbers/integers.ts'
import { ValueType } from '../../record.ts'
import type { Reply, SetReply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { AggregateKey, openKey, openPair } from '../aggregate/aggregate-key.ts'
import { integerFrom, negatableInteger } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { Dictionary } from '../aggregate/dictionary.ts'
import { withinReplyLimit } from '../aggregate/limits.ts'
import { type Member, scanMembers } from '../aggregate/member-index.ts'

/** Redis keeps a set of up to this many integers in numeric order. */
export const INTEGER_SET_MAX = 512

export function setOf(transaction: KvTransaction, entry: KeyEntry, mode?: 'replace'): Dictionary {
  return new Dictionary(new AggregateKey(transaction, entry, ValueType.set, mode))
}

export function openSet(transaction: KvTransaction, key: ByteString): Dictionary {
  return setOf(transaction, openKey(transaction, key))
}

export function nameOf([member]: Member): ByteString {
  return member
}

export function setReply(members: readonly ByteString[]): SetReply {
  const numbers = members.length <= INTEGER_SET_MAX ? members.map(parseInteger) : [null]
  if (numbers.includes(null)) return { kind: 'set', members }
  return { kind: 'set', members: (numbers as RedisInteger[]).sort((a, b) => (a < b ? -1 : 1)).map(String) }
}

export function sadd(transaction: KvTransaction, args: Args): Reply {
  const set = openSet(transaction, args[1])
  const before = set.count
  for (const member of set.filter(args.slice(2), false)) set.put(member, '')
  if (set.count > before) set.save('sadd')
  return set.count - before
}

export function srem(transaction: KvTransaction, args: Args): Reply {
  const set = openSet(transaction, args[1])
  const before = set.count
  for (const member of set.filter(args.slice(2))) set.put(member, null)
  if (set.count < before) set.save('srem')
  return before - set.count
}

export function smove(transaction: KvTransaction, args: Args): Reply {
  const [from, to] = openPair(transaction, args[1], args[2])
  if (from.live === null) return 0
  const [source, target] = [setOf(transaction, from), setOf(transaction, to)]
  if (source.get(args[3]) === null) return 0
  if (from === to) return 1
  const isNew = !target.put(args[3], '')
  source.put(args[3], null)
  source.save('srem')
  if (isNew) target.save('sadd')
  return 1
}

export function sismember(transaction: KvTransaction, args: Args): Reply {
  return Number(openSet(transaction, args[1]).get(args[2]) !== null)
}

export function smismember(transaction: KvTransaction, args: Args): Reply {
  const members = args.slice(2)
  const present = new Set(openSet(transaction, args[1]).filter(members))
  return members.map((member) => Number(present.has(member)))
}

export function smembers(transaction: KvTransaction, args: Args): Reply | undefined {
  return openSet(transaction, args[1]).answer(nameOf, setReply)
}

export function srandmember(transaction: KvTransaction, args: Args): Reply {
  if (args.length > 3) fail(SYNTAX_ERROR)
  const count = args.length === 3 ? negatableInteger(args[2]) : null
  const members = openSet(transaction, args[1])
    .sample(count ?? 1)
    .map(nameOf)
  return count === null ? (members[0] ?? null) : withinReplyLimit(members)
}

export function spop(transaction: KvTransaction, args: Args): Reply {
  if (args.length > 3) fail(SYNTAX_ERROR)
  const count = args.length === 3 ? integerFrom(0, args[2]) : null
  const set = openSet(transaction, args[1])
  const members = set.sample(count ?? 1).map(nameOf)
  set.prefetch(members)
  for (const member of members) set.put(member, null)
  if (members.length > 0) set.save('spop')
  return count === null ? (members[0] ?? null) : { kind: 'set', members }
}

export function sscan(transaction: KvTransaction, args: Args): Reply {
  return scanMembers(
    transaction,
    args,
    () => openSet(transaction, args[1]),
    ([member]) => [member],
  )
}
