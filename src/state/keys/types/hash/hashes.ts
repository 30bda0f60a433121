/** The hash commands that take no field expiry. A hash is a dictionary (aggregate/dictionary.ts). */
import type { ByteString } from '../../../../base/bytes.ts'
import {
  HASH_VALUE_NOT_A_FLOAT,
  HASH_VALUE_NOT_AN_INTEGER,
  INCREMENT_OVERFLOW,
  NAN_OR_INFINITY,
  NOT_A_FLOAT,
  NOT_AN_INTEGER,
  VALUE_NAN_OR_INFINITY,
  wrongArity,
} from '../../errors.ts'
import { addIntegers, parseInteger } from '../../numbers/integers.ts'
import { addLongDoubles, formatLongDouble, parseLongDouble } from '../../numbers/long-double.ts'
import { memberValue, ValueType } from '../../record.ts'
import { memberKey } from '../../record-keys.ts'
import { OK, type Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { isLongRead, walkKeys } from '../../whole-range.ts'
import { AggregateKey, openKey } from '../aggregate/aggregate-key.ts'
import { fail, guarded } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { Dictionary } from '../aggregate/dictionary.ts'
import { checkValueSize } from '../aggregate/limits.ts'
import { isLive, scanMembers } from '../aggregate/member-index.ts'

export function hashOf(transaction: KvTransaction, entry: KeyEntry, mode?: 'replace'): Dictionary {
  return new Dictionary(new AggregateKey(transaction, entry, ValueType.hash, mode))
}

export function openHash(transaction: KvTransaction, key: ByteString): Dictionary {
  return hashOf(transaction, openKey(transaction, key))
}

/** HMGET: the values in the order of the fields; null for one that is absent. */
export function hmget(transaction: KvTransaction, args: Args): Reply | undefined {
  const hash = openHash(transaction, args[1])
  const fields = args.slice(2)
  if (hash.index === null || !isLongRead(transaction, fields.length)) {
    hash.prefetch(fields)
    return fields.map((field) => hash.get(field))
  }
  const values: Reply[] = []
  const take = (member: ByteString | null): number => {
    const value = member !== null && isLive(transaction, member) ? memberValue(member) : null
    values.push(value)
    return replyBytes(value)
  }
  return walkKeys(transaction, memberKeysOf(hash.index.prefix, fields), take, () => values)
}

export function* memberKeysOf(
  prefix: ByteString,
  fields: readonly ByteString[],
): Generator<ByteString, void> {
  for (const field of fields) yield memberKey(prefix, field)
}

/** HGETALL, HKEYS and HVALS. */
export function hgetall(transaction: KvTransaction, args: Args): Reply | undefined {
  const hash = openHash(transaction, args[1])
  if (args[0] === 'hgetall')
    return hash.answer(
      (member) => member,
      (entries) => ({ kind: 'map', entries }),
    )
  const column = args[0] === 'hkeys' ? 0 : 1
  return hash.answer(
    (member) => member[column],
    (items) => items,
  )
}

export function hscan(transaction: KvTransaction, args: Args): Reply {
  return scanMembers(
    transaction,
    args,
    () => openHash(transaction, args[1]),
    (member) => member,
  )
}

/** HSET and HMSET. */
export function hset(transaction: KvTransaction, args: Args): Reply {
  if (args.length % 2 === 1) fail(wrongArity(args[0]))
  const values = fieldValues(transaction, args, 2)
  const hash = openHash(transaction, args[1])
  const before = hash.count
  hash.prefetch(values.keys())
  for (const [field, value] of values) hash.put(field, value)
  hash.save('hset')
  return args[0] === 'hmset' ? OK : hash.count - before
}

/** The pairs in `words` from index `from` on. The last value of a repeated field wins. */
export function fieldValues(
  transaction: KvTransaction,
  words: readonly ByteString[],
  from: number,
): ReadonlyMap<ByteString, ByteString> {
  const values = new Map<ByteString, ByteString>()
  for (let index = from; index < words.length; index += 2) {
    checkValueSize(transaction, words[index + 1] as ByteString)
    values.set(words[index] as ByteString, words[index + 1] as ByteString)
  }
  return values
}

export function hincrby(transaction: KvTransaction, args: Args): Reply {
  const increment = parseInteger(args[3]) ?? fail(NOT_AN_INTEGER)
  const hash = openHash(transaction, args[1])
  const number = parseInteger(hash.get(args[2]) ?? '0') ?? fail(HASH_VALUE_NOT_AN_INTEGER)
  const sum = addIntegers(number, increment) ?? fail(INCREMENT_OVERFLOW)
  hash.put(args[2], String(sum), hash.expiryOf(args[2]))
  hash.save('hincrby')
  return sum
}

export function hincrbyfloat(transaction: KvTransaction, args: Args): Reply {
  const increment = parseLongDouble(args[3]) ?? fail(NOT_A_FLOAT)
  if (increment === 'infinity') return VALUE_NAN_OR_INFINITY
  const hash = openHash(transaction, args[1])
  const number = parseLongDouble(hash.get(args[2]) ?? '0') ?? fail(HASH_VALUE_NOT_A_FLOAT)
  const sum = number === 'infinity' ? null : addLongDoubles(number, increment)
  const text = formatLongDouble(sum ?? fail(NAN_OR_INFINITY))
  hash.put(args[2], text, hash.expiryOf(args[2]))
  hash.save('hincrbyfloat')
  return text
}

export function hsetnx(transaction: KvTransaction, [, key, field, value]: Args): Reply {
  checkValueSize(transaction, value)
  const hash = openHash(transaction, key)
  if (hash.get(field) !== null) return 0
  hash.put(field, value)
  hash.save('hset')
  return 1
}

export function hdel(transaction: KvTransaction, args: Args): Reply {
  const hash = openHash(transaction, args[1])
  const before = hash.count
  for (const field of hash.filter(args.slice(2))) hash.put(field, null)
  if (hash.count < before) hash.save('hdel')
  return before - hash.count
}

/** Deletes up to `limit` expired fields of a hash that also has live ones. Undefined after a cache miss. */
export const reclaimFields = guarded((transaction, entry: KeyEntry, limit: number): number => {
  const hash = hashOf(transaction, entry)
  const count = hash.reclaim(limit)
  hash.save('hexpired')
  return count
})
