/** SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP and the command table rows of BITFIELD. A bitmap is a string, stored in one record. */
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../../../base/bytes.ts'
import { exceedsWriteLimit, MEMORY_LIMIT_EXCEEDED } from '../../command-limits.ts'
import type { KvCommandSpec } from '../../command-spec.ts'
import { NOT_AN_INTEGER, STRING_TOO_LONG, SYNTAX_ERROR } from '../../errors.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { makeStringRecord, NO_EXPIRY } from '../../record.ts'
import { type ErrorReply, error, type Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { stringViewCommand, withBytes } from '../string/string-view.ts'
import { isTooLong, putStringKeepingExpiry, stringOf } from '../string/strings.ts'
import { bitfield } from './bitfield.ts'
import { bitAt, countBits, findBit, parseBitOffset, wordsOf } from './bits.ts'

const BAD_BIT = error('ERR bit is not an integer or out of range')
const BAD_SEARCHED_BIT = error('ERR The bit argument must be 1 or 0.')
const NOT_TAKES_ONE = error('ERR BITOP NOT must be called with a single source key.')

type Args = readonly ByteString[]
/** Indexes as the client gave them, in units of `unit` bits. */
type Range = { readonly start: number; readonly end: number; readonly unit: number }

function readString(transaction: KvTransaction, args: Args): ByteString | null | ErrorReply | undefined {
  const entry = transaction.open(args[1] as ByteString)
  return entry === undefined ? undefined : stringOf(entry)
}

function setBit(transaction: KvTransaction, args: Args): Reply | undefined {
  const offset = parseBitOffset(args[2] as ByteString)
  if (typeof offset !== 'number') return offset
  const bit = parseInteger(args[3] as ByteString)
  if (bit !== 0 && bit !== 1) return BAD_BIT
  const entry = transaction.open(args[1] as ByteString)
  if (entry === undefined) return undefined
  const value = stringOf(entry) ?? ''
  if (typeof value !== 'string') return value
  const [at, before] = [offset >>> 3, bitAt(value, offset)]
  if (at < value.length && before === bit) return before
  if (isTooLong(transaction, at + 1)) return STRING_TOO_LONG
  if (exceedsWriteLimit(transaction.limits.memory, at + 1)) return MEMORY_LIMIT_EXCEEDED
  const byte = value.charCodeAt(at) ^ ((before ^ bit) << (7 - (offset & 7)))
  putStringKeepingExpiry(transaction, entry, withBytes(value, at, String.fromCharCode(byte)))
  transaction.notify('$', 'setbit', entry)
  return before
}

function getBit(transaction: KvTransaction, args: Args): Reply | undefined {
  const offset = parseBitOffset(args[2] as ByteString)
  if (typeof offset !== 'number') return offset
  const value = readString(transaction, args)
  return typeof value === 'string' ? bitAt(value, offset) : value === null ? 0 : value
}

function parseUnit(text = 'byte'): number | null {
  const name = text.toLowerCase()
  return name === 'byte' ? 8 : name === 'bit' ? 1 : null
}

/** The first and last bit offset. The first is greater if the range is empty. */
function bitsOf({ start, end, unit }: Range, value: ByteString): readonly [number, number] {
  const length = (value.length * 8) / unit
  const resolve = (index: number): number => Math.max(0, index < 0 ? length + index : index)
  return [resolve(start) * unit, (Math.min(resolve(end), length - 1) + 1) * unit - 1]
}

function bitCount(transaction: KvTransaction, args: Args): Reply | undefined {
  const value = readString(transaction, args)
  if (typeof value !== 'string') return value === null ? 0 : value
  if (args.length === 3 || args.length > 5) return SYNTAX_ERROR
  const [start, end] = [parseInteger(args[2] ?? '0'), parseInteger(args[3] ?? '-1')]
  if (start === null || end === null) return NOT_AN_INTEGER
  if (start < 0 && end < 0 && start > end) return 0
  const unit = parseUnit(args[4])
  if (unit === null) return SYNTAX_ERROR
  const [first, last] = bitsOf({ start: Number(start), end: Number(end), unit }, value)
  return first > last ? 0 : countBits(value, first, last)
}

function bitPosition(transaction: KvTransaction, args: Args): Reply | undefined {
  const bit = parseInteger(args[2] as ByteString)
  if (bit !== 0 && bit !== 1) return bit === null ? NOT_AN_INTEGER : BAD_SEARCHED_BIT
  const value = readString(transaction, args)
  if (typeof value !== 'string') return value === null ? 0 - bit : value
  if (args.length > 6) return SYNTAX_ERROR
  const [start, end, unit] = [parseInteger(args[3] ?? '0'), parseInteger(args[4] ?? '-1'), parseUnit(args[5])]
  if (start === null) return NOT_AN_INTEGER
  if (unit === null) return SYNTAX_ERROR
  if (end === null) return NOT_AN_INTEGER
  const [first, last] = bitsOf({ start: Number(start), end: Number(end), unit }, value)
  if (first > last) return -1
  const found = findBit(value, bit, first, last)
  // Without an explicit end, the string is treated as if it were padded with zeros.
  return found === -1 && bit === 0 && args.length < 5 ? last + 1 : found
}

function combine(operation: string, [first = '', ...others]: Args, length: number): ByteString {
  const result = wordsOf(first, length)
  if (operation === 'not') for (let at = 0; at < result.length; at++) result[at] = ~(result[at] as number)
  for (const other of others) {
    const words = wordsOf(other)
    if (operation === 'and') result.fill(0, words.length)
    for (let at = 0; at < words.length; at++) {
      const left = result[at] as number
      const right = words[at] as number
      result[at] = operation === 'and' ? left & right : operation === 'or' ? left | right : left ^ right
    }
  }
  return Buffer.from(result.buffer).toString('latin1', 0, length)
}

function bitOperation(transaction: KvTransaction, args: Args): Reply | undefined {
  const operation = (args[1] as ByteString).toLowerCase()
  if (!['and', 'or', 'xor', 'not'].includes(operation)) return SYNTAX_ERROR
  if (operation === 'not' && args.length !== 4) return NOT_TAKES_ONE
  const entries = transaction.openAll(args.slice(2))
  if (entries === undefined) return undefined
  const target = entries[0] as KeyEntry
  const sources = entries.slice(1).map((entry) => stringOf(entry) ?? '')
  if (!sources.every((source) => typeof source === 'string'))
    return sources.find((one) => typeof one !== 'string')
  const length = sources.reduce((most, source) => Math.max(most, source.length), 0)
  if (length > 0) {
    transaction.putRecord(target, makeStringRecord(combine(operation, sources, length), NO_EXPIRY))
    transaction.notify('$', 'set', target)
  } else if (target.live !== null) {
    transaction.removeRecord(target)
    transaction.notify('g', 'del', target)
  }
  return length
}

const WRITE = ['write', 'denyoom'] as const
const FAST_READ = ['readonly', 'fast'] as const
const complexity = 'O(N) in the length of the value'

export const BITMAP_COMMANDS: readonly KvCommandSpec[] = (
  [
    [setBit, { name: 'setbit', arity: 4, flags: WRITE, since: '2.2.0', summary: 'Sets or clears one bit.' }],
    [getBit, { name: 'getbit', arity: 3, flags: FAST_READ, since: '2.2.0', summary: 'Returns one bit.' }],
    [
      bitCount,
      { name: 'bitcount', arity: -2, flags: ['readonly'], since: '2.6.0', summary: 'Counts the set bits.' },
    ],
    [
      bitPosition,
      {
        name: 'bitpos',
        arity: -3,
        flags: ['readonly'],
        since: '2.8.7',
        summary: 'Finds the first set or clear bit.',
      },
    ],
    [
      bitOperation,
      {
        name: 'bitop',
        arity: -4,
        flags: WRITE,
        keys: { first: 2, last: -1, step: 1 },
        since: '2.6.0',
        summary: 'Stores a bitwise operation on strings.',
      },
    ],
    [
      bitfield,
      {
        name: 'bitfield',
        arity: -2,
        flags: WRITE,
        since: '3.2.0',
        summary: 'Reads and changes integers at bit offsets.',
      },
    ],
    [
      bitfield,
      {
        name: 'bitfield_ro',
        arity: -2,
        flags: FAST_READ,
        since: '6.0.0',
        summary: 'Reads integers at bit offsets.',
      },
    ],
  ] as const
).map(([execute, row]) => stringViewCommand('bitmap', { ...row, complexity }, execute))
