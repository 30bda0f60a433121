/** Helpers shared by the hash commands. A hash is a dictionary (aggregate/dictionary.ts). */
import type { ByteString } from '../../../base/bytes.ts'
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
import { addIntegers, parseInteger } from '../../integers.ts'
import { addLongDoubles, formatLongDouble, parseLongDouble } from '../../long-double.ts'
import { memberValue, ValueType } from '../../record.ts'
import { memberKey } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { isLongRead, walkKeys } from '../../whole-range.ts'
import { AggregateKey, openKey } from '../aggregate/aggregate-key.ts'
import { fail, guarded } from '../aggregate/control-flow.ts'
import { Dictionary } from '../aggregate/dictionary.ts'
import { checkValueSize } from '../aggregate/limits.ts'
import { type Member, scanMembers } from '../aggregate/member-index.ts'

type Words = readonly ByteString[]

export function hashOf(transaction: KvTransaction, entry: KeyEntry, mode?: 'replace'): Dictionary {
  return new Dictionary(new AggregateKey(transaction, entry, ValueType.hash, mode))
}

export function openHash(transaction: KvTransaction, key: ByteString): Dictionary {
  return hashOf(transaction, openKey(transaction, key))
}

/** The value of a field; null when it is absent. */
export const readField = guarded((transaction, key: ByteString, field: ByteString) =>
  openHash(transaction, key).get(field),
)

/** The values in the order of `fields`; null for one that is absent. */
export const readFields = guarded((transaction, key: ByteString, fields: Words): Reply | undefined => {
  const hash = openHash(transaction, key)
  if (hash.index === null || !isLongRead(transaction, fields.length)) {
    hash.prefetch(fields)
    return fields.map((field) => hash.get(field))
  }
  const values: Reply[] = []
  const take = (member: ByteString | null): number => {
    const value = member === null ? null : memberValue(member)
    values.push(value)
    return replyBytes(value)
  }
  return walkKeys(transaction, memberKeysOf(hash.index.prefix, fields), take, () => values)
})

function* memberKeysOf(prefix: ByteString, fields: Words): Generator<ByteString, void> {
  for (const field of fields) yield memberKey(prefix, field)
}

/** Converts every field with its value, and makes the reply from the results. */
export function answerMembers<Item extends Reply>(
  transaction: KvTransaction,
  key: ByteString,
  convert: (member: Member) => Item,
  finish: (items: Item[]) => Reply | undefined,
): Reply | undefined {
  return guarded(() => openHash(transaction, key).answer(convert, finish))(transaction)
}

export const scanFields = guarded((transaction, args: Words) =>
  scanMembers(
    transaction,
    args,
    () => openHash(transaction, args[1] as ByteString),
    (member) => member,
  ),
)

/** HSET and HMSET: returns how many fields are new. */
export const setFields = guarded((transaction, args: Words): number => {
  if (args.length % 2 === 1) fail(wrongArity(args[0] as ByteString))
  const values = new Map<ByteString, ByteString>()
  for (let index = 2; index < args.length; index += 2) {
    checkValueSize(transaction, args[index + 1] as ByteString)
    values.set(args[index] as ByteString, args[index + 1] as ByteString)
  }
  const hash = openHash(transaction, args[1] as ByteString)
  const before = hash.count
  hash.prefetch(values.keys())
  for (const [field, value] of values) hash.put(field, value)
  hash.save('hset')
  return hash.count - before
})

/** HINCRBY key field increment */
export const incrementField = guarded((transaction, args: Words): Reply => {
  const increment = parseInteger(args[3] as ByteString) ?? fail(NOT_AN_INTEGER)
  const hash = openHash(transaction, args[1] as ByteString)
  const number = parseInteger(hash.get(args[2] as ByteString) ?? '0') ?? fail(HASH_VALUE_NOT_AN_INTEGER)
  const sum = addIntegers(number, increment) ?? fail(INCREMENT_OVERFLOW)
  hash.put(args[2] as ByteString, String(sum))
  hash.save('hincrby')
  return sum
})

/** HINCRBYFLOAT key field increment */
export const incrementFieldByFloat = guarded((transaction, args: Words): Reply => {
  const increment = parseLongDouble(args[3] as ByteString) ?? fail(NOT_A_FLOAT)
  if (increment === 'infinity') return VALUE_NAN_OR_INFINITY
  const hash = openHash(transaction, args[1] as ByteString)
  const number = parseLongDouble(hash.get(args[2] as ByteString) ?? '0') ?? fail(HASH_VALUE_NOT_A_FLOAT)
  const sum = number === 'infinity' ? null : addLongDoubles(number, increment)
  const text = formatLongDouble(sum ?? fail(NAN_OR_INFINITY))
  hash.put(args[2] as ByteString, text)
  hash.save('hincrbyfloat')
  return text
})

/** HSETNX key field value */
export const setFieldIfAbsent = guarded((transaction, args: Words): Reply => {
  const [, key, field, value] = args as readonly [ByteString, ByteString, ByteString, ByteString]
  checkValueSize(transaction, value)
  const hash = openHash(transaction, key)
  if (hash.get(field) !== null) return 0
  hash.put(field, value)
  hash.save('hset')
  return 1
})

/** HDEL: returns how many of the fields existed. */
export const deleteFields = guarded((transaction, args: Words): Reply => {
  const hash = openHash(transaction, args[1] as ByteString)
  const before = hash.count
  for (const field of hash.filter(args.slice(2))) hash.put(field, null)
  if (hash.count < before) hash.save('hdel')
  return before - hash.count
})
