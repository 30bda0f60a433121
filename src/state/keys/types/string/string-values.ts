/** The string commands that read or edit values and take no options. */
import type { ByteString } from '../../../../base/bytes.ts'
import { exceedsWriteLimit, MEMORY_LIMIT_EXCEEDED } from '../../command-limits.ts'
import {
  DECREMENT_OVERFLOW,
  NAN_OR_INFINITY,
  NOT_A_FLOAT,
  NOT_AN_INTEGER,
  OFFSET_OUT_OF_RANGE,
  STRING_TOO_LONG,
  WRONG_TYPE,
} from '../../errors.ts'
import { negateInteger, parseInteger } from '../../numbers/integers.ts'
import { addLongDoubles, formatLongDouble, parseLongDouble } from '../../numbers/long-double.ts'
import {
  makeStringRecord,
  NO_EXPIRY,
  recordType,
  stringLength,
  stringValue,
  ValueType,
} from '../../record.ts'
import { OK, type Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import type { KvTransaction } from '../../transaction.ts'
import { isLongRead, walkKeys } from '../../whole-range.ts'
import type { Args } from '../aggregate/define-command.ts'
import { recordKeysOf } from '../generic/generic.ts'
import { incrementString, isTooLong, putStringKeepingExpiry, setMany, stringOf } from './strings.ts'

/** APPEND key value */
export function append(transaction: KvTransaction, args: Args): Reply | undefined {
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  const before = stringOf(entry) ?? ''
  if (typeof before !== 'string') return before
  const value = before + args[2]
  if (isTooLong(transaction, value.length)) return STRING_TOO_LONG
  putStringKeepingExpiry(transaction, entry, value)
  transaction.notify('$', 'append', entry)
  return value.length
}

/** DECRBY key decrement */
export function decrby(transaction: KvTransaction, args: Args): Reply | undefined {
  const decrement = parseInteger(args[2])
  if (decrement === null) return NOT_AN_INTEGER
  const increment = negateInteger(decrement)
  if (increment === null) return DECREMENT_OVERFLOW
  return incrementString(transaction, args[1], increment)
}

/** GET key */
export function get(transaction: KvTransaction, args: Args): Reply | undefined {
  const entry = transaction.open(args[1])
  return entry === undefined ? undefined : stringOf(entry)
}

/** GETDEL key */
export function getdel(transaction: KvTransaction, args: Args): Reply | undefined {
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  const value = stringOf(entry)
  if (typeof value !== 'string') return value
  transaction.removeRecord(entry)
  transaction.notify('g', 'del', entry)
  return value
}

/** GETRANGE key start end */
export function getrange(transaction: KvTransaction, args: Args): Reply | undefined {
  const start = parseInteger(args[2])
  const end = parseInteger(args[3])
  if (start === null || end === null) return NOT_AN_INTEGER
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  const value = stringOf(entry) ?? ''
  if (typeof value !== 'string') return value
  if (start < 0 && end < 0 && start > end) return ''
  const from = positionIn(value, Number(start))
  const to = Math.min(positionIn(value, Number(end)), value.length - 1)
  return from > to ? '' : value.slice(from, to + 1)
}

/** A negative position counts from the end and is clamped to 0. */
function positionIn(value: ByteString, position: number): number {
  return position < 0 ? Math.max(0, value.length + position) : position
}

/** GETSET key value */
export function getset(transaction: KvTransaction, args: Args): Reply | undefined {
  const value = args[2]
  if (isTooLong(transaction, value.length)) return STRING_TOO_LONG
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  const before = stringOf(entry)
  if (before !== null && typeof before !== 'string') return before
  transaction.putRecord(entry, makeStringRecord(value, NO_EXPIRY))
  transaction.notify('$', 'set', entry)
  return before
}

/** INCRBY key increment */
export function incrby(transaction: KvTransaction, args: Args): Reply | undefined {
  const increment = parseInteger(args[2])
  if (increment === null) return NOT_AN_INTEGER
  return incrementString(transaction, args[1], increment)
}

/** INCRBYFLOAT key increment */
export function incrbyfloat(transaction: KvTransaction, args: Args): Reply | undefined {
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  const before = stringOf(entry) ?? '0'
  if (typeof before !== 'string') return before
  const number = parseLongDouble(before)
  const increment = parseLongDouble(args[2])
  if (number === null || increment === null) return NOT_A_FLOAT
  if (number === 'infinity' || increment === 'infinity') return NAN_OR_INFINITY
  const sum = addLongDoubles(number, increment)
  if (sum === null) return NAN_OR_INFINITY
  const text = formatLongDouble(sum)
  putStringKeepingExpiry(transaction, entry, text)
  transaction.notify('$', 'incrbyfloat', entry)
  return text
}

/** MGET key [key …] */
export function mget(transaction: KvTransaction, args: Args): Reply | undefined {
  const values: Reply[] = []
  if (isLongRead(transaction, args.length - 1)) {
    const take = (stored: ByteString | null): number => {
      const record = transaction.visibleRecord(stored)
      const isString = record !== null && recordType(record) === ValueType.string
      const value = isString ? stringValue(record) : null
      values.push(value)
      return replyBytes(value)
    }
    return walkKeys(transaction, recordKeysOf(args, transaction.database), take, () => values)
  }
  const entries = transaction.openAll(args.slice(1))
  if (entries === undefined) return undefined
  for (const entry of entries) {
    const value = stringOf(entry)
    values.push(typeof value === 'string' ? value : null)
  }
  return values
}

/** MSET key value [key value …] */
export function mset(transaction: KvTransaction, args: Args): Reply | undefined {
  const reply = setMany(transaction, args, () => true)
  return typeof reply === 'number' ? OK : reply
}

/** SETNX key value */
export function setnx(transaction: KvTransaction, args: Args): Reply | undefined {
  const value = args[2]
  if (isTooLong(transaction, value.length)) return STRING_TOO_LONG
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  if (entry.live !== null) return 0
  transaction.putRecord(entry, makeStringRecord(value, NO_EXPIRY))
  transaction.notify('$', 'set', entry)
  return 1
}

/** SETRANGE key offset value */
export function setrange(transaction: KvTransaction, args: Args): Reply | undefined {
  const offset = parseInteger(args[2])
  const part = args[3]
  if (offset === null) return NOT_AN_INTEGER
  if (offset < 0) return OFFSET_OUT_OF_RANGE
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  const before = stringOf(entry) ?? ''
  if (typeof before !== 'string') return before
  if (part.length === 0) return before.length
  const from = Number(offset)
  if (isTooLong(transaction, from + part.length)) return STRING_TOO_LONG
  if (exceedsWriteLimit(transaction.limits.memory, from + part.length)) return MEMORY_LIMIT_EXCEEDED
  const value = before.slice(0, from).padEnd(from, '\0') + part + before.slice(from + part.length)
  putStringKeepingExpiry(transaction, entry, value)
  transaction.notify('$', 'setrange', entry)
  return value.length
}

/** STRLEN key */
export function strlen(transaction: KvTransaction, args: Args): Reply | undefined {
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  if (entry.live === null) return 0
  return recordType(entry.live) === ValueType.string ? stringLength(entry.live) : WRONG_TYPE
}
