/** BITFIELD and BITFIELD_RO: integers of 1 to 64 bits at any bit offset of a string. */
import type { ByteString } from '../../../../base/bytes.ts'
import { exceedsWriteLimit, MEMORY_LIMIT_EXCEEDED } from '../../command-limits.ts'
import { NOT_AN_INTEGER, STRING_TOO_LONG, SYNTAX_ERROR } from '../../errors.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { type ErrorReply, error, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { paddedBytes } from '../string/string-view.ts'
import { isTooLong, putStringKeepingExpiry, stringOf } from '../string/strings.ts'
import { bitAt, parseBitOffset } from './bits.ts'

const BAD_TYPE = error(
  'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.',
)
const BAD_OVERFLOW = error('ERR Invalid OVERFLOW type specified')
const ONLY_GET = error('ERR BITFIELD_RO only supports the GET subcommand')
const OPERANDS: ReadonlyMap<string, number> = new Map([
  ['get', 2],
  ['set', 3],
  ['incrby', 3],
  ['overflow', 1],
])

type Operation = {
  readonly name: string
  readonly isSigned: boolean
  readonly width: number
  readonly offset: number
  readonly operand: bigint
  readonly overflow: string
}

export function bitfield(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const operations = parseOperations(args)
  if ('kind' in operations) return operations
  const writes = operations.filter(({ name }) => name !== 'get')
  if (writes.length > 0 && args[0] === 'bitfield_ro') return ONLY_GET
  const entry = transaction.open(args[1] as ByteString)
  if (entry === undefined) return undefined
  const before = stringOf(entry) ?? ''
  if (typeof before !== 'string') return before
  if (writes.length === 0)
    return operations.map((operation) => integerReply(readField(operation, (at) => bitAt(before, at))))
  const length = writes.reduce(
    (most, { offset, width }) => Math.max(most, Math.ceil((offset + width) / 8)),
    0,
  )
  if (isTooLong(transaction, length)) return STRING_TOO_LONG
  if (exceedsWriteLimit(transaction.limits.memory, length)) return MEMORY_LIMIT_EXCEEDED
  const bytes = paddedBytes(before, Math.max(length, before.length))
  const replies = operations.map((operation) => apply(bytes, operation))
  const after = bytes.toString('latin1')
  if (after === before) return replies
  putStringKeepingExpiry(transaction, entry, after)
  transaction.notify('$', 'setbit', entry)
  return replies
}

function parseOperations(args: readonly ByteString[]): readonly Operation[] | ErrorReply {
  const operations: Operation[] = []
  let overflow = 'wrap'
  for (let at = 2; at < args.length;) {
    const name = (args[at] as ByteString).toLowerCase()
    const end = at + 1 + (OPERANDS.get(name) ?? args.length)
    if (end > args.length) return SYNTAX_ERROR
    const [type = '', position = '', operandText = '0'] = args.slice(at + 1, end)
    at = end
    if (name === 'overflow') {
      overflow = type.toLowerCase()
      if (!['wrap', 'sat', 'fail'].includes(overflow)) return BAD_OVERFLOW
      continue
    }
    const isSigned = type.startsWith('i')
    const width = isSigned || type.startsWith('u') ? Number(parseInteger(type.slice(1))) : 0
    if (width < 1 || width > (isSigned ? 64 : 63)) return BAD_TYPE
    const offset = parseBitOffset(position, width)
    if (typeof offset !== 'number') return offset
    const operand = parseInteger(operandText)
    if (operand === null) return NOT_AN_INTEGER
    operations.push({ name, isSigned, width, offset, operand: BigInt(operand), overflow })
  }
  return operations
}

function readField({ isSigned, width, offset }: Operation, bit: (offset: number) => number): bigint {
  let value = 0n
  for (let at = offset; at < offset + width; at++) value = (value << 1n) | BigInt(at < 2 ** 32 ? bit(at) : 0)
  return isSigned ? BigInt.asIntN(width, value) : value
}

function apply(bytes: Uint8Array, operation: Operation): Reply {
  const { name, isSigned, width, offset, operand } = operation
  const before = readField(operation, (at) => ((bytes[at >>> 3] ?? 0) >>> (7 - (at & 7))) & 1)
  if (name === 'get') return integerReply(before)
  // Redis reads a negative value for an unsigned field as a large one.
  const assigned = isSigned ? operand : BigInt.asUintN(64, operand)
  const after = fit(name === 'set' ? assigned : before + operand, operation)
  if (after === null) return null
  for (let index = 0; index < width; index++) {
    const at = offset + index
    const mask = 0x80 >>> (at & 7)
    const isSet = ((after >> BigInt(width - 1 - index)) & 1n) === 1n
    bytes[at >>> 3] = ((bytes[at >>> 3] as number) & ~mask) | (isSet ? mask : 0)
  }
  return integerReply(name === 'set' ? before : after)
}

/** Null if the value does not fit and the policy is FAIL. */
function fit(value: bigint, { isSigned, width, overflow }: Operation): bigint | null {
  const wrapped = isSigned ? BigInt.asIntN(width, value) : BigInt.asUintN(width, value)
  if (wrapped === value || overflow === 'wrap') return wrapped
  if (overflow === 'fail') return null
  const max = (1n << BigInt(isSigned ? width - 1 : width)) - 1n
  if (value > max) return max
  return isSigned ? -max - 1n : 0n
}

function integerReply(value: bigint): Reply {
  return Number.isSafeInteger(Number(value)) ? Number(value) : value
}
