/** PFADD, PFCOUNT and PFMERGE. */
import type { ByteString } from '../../../../base/bytes.ts'
import type { KvCommandSpec } from '../../command-spec.ts'
import { STRING_TOO_LONG } from '../../errors.ts'
import { type ErrorReply, error, OK, type Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { stringViewCommand } from '../string/string-view.ts'
import { isTooLong, putStringKeepingExpiry, stringOf } from '../string/strings.ts'
import {
  denseRegister,
  encodeRegisters,
  estimate,
  isDense,
  isHyperLogLog,
  mergeInto,
  placeOf,
  REGISTER_COUNT,
  withDenseRegisters,
} from './registers.ts'

const NOT_A_HYPERLOGLOG = error('WRONGTYPE Key is not a valid HyperLogLog string value.')
const CORRUPT = error('INVALIDOBJ Corrupted HLL object detected')

type Union = { readonly registers: Uint8Array; readonly hasDense: boolean }

function unionOf(entries: readonly KeyEntry[]): Union | ErrorReply {
  const registers = new Uint8Array(REGISTER_COUNT)
  let hasDense = false
  for (const entry of new Set(entries)) {
    const value = stringOf(entry)
    if (value === null) continue
    if (typeof value !== 'string') return value
    if (!isHyperLogLog(value)) return NOT_A_HYPERLOGLOG
    if (!mergeInto(registers, value)) return CORRUPT
    hasDense ||= isDense(value)
  }
  return { registers, hasDense }
}

function store(transaction: KvTransaction, entry: KeyEntry, value: ByteString, reply: Reply): Reply {
  if (isTooLong(transaction, value.length)) return STRING_TOO_LONG
  putStringKeepingExpiry(transaction, entry, value)
  transaction.notify('$', 'pfadd', entry)
  return reply
}

/** Returns the registers that adding the elements would increase, each with its new rank. */
function raisedBy(elements: readonly ByteString[], rankAt: (index: number) => number): Map<number, number> {
  const raised = new Map<number, number>()
  for (const element of elements) {
    const [index, rank] = placeOf(element)
    if (rank > (raised.get(index) ?? rankAt(index))) raised.set(index, rank)
  }
  return raised
}

function add(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const entry = transaction.open(args[1] as ByteString)
  if (entry === undefined) return undefined
  const value = stringOf(entry)
  if (typeof value === 'string' && isDense(value)) {
    const raised = raisedBy(args.slice(2), (index) => denseRegister(value, index))
    return raised.size === 0 ? 0 : store(transaction, entry, withDenseRegisters(value, raised), 1)
  }
  const union = unionOf([entry])
  if ('kind' in union) return union
  const { registers } = union
  const raised = raisedBy(args.slice(2), (index) => registers[index] as number)
  if (raised.size === 0 && value !== null) return 0
  for (const [index, rank] of raised) registers[index] = rank
  return store(transaction, entry, encodeRegisters(registers, true), 1)
}

function count(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const entries = transaction.openAll(args.slice(1))
  if (entries === undefined) return undefined
  const union = unionOf(entries)
  return 'kind' in union ? union : estimate(union.registers)
}

function merge(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const entries = transaction.openAll(args.slice(1))
  if (entries === undefined) return undefined
  const union = unionOf(entries)
  if ('kind' in union) return union
  return store(transaction, entries[0] as KeyEntry, encodeRegisters(union.registers, !union.hasDense), OK)
}

const since = '2.8.9'
const ALL_KEYS = {
  arity: -2,
  keys: { first: 1, last: -1, step: 1 },
  since,
  complexity: 'O(N) in the number of keys',
}

export const HYPERLOGLOG_COMMANDS: readonly KvCommandSpec[] = [
  stringViewCommand(
    'hyperloglog',
    {
      name: 'pfadd',
      arity: -2,
      flags: ['write', 'denyoom', 'fast'],
      since,
      complexity: 'O(1) per element',
      summary: 'Adds elements to a HyperLogLog.',
    },
    add,
  ),
  stringViewCommand(
    'hyperloglog',
    {
      ...ALL_KEYS,
      name: 'pfcount',
      flags: ['readonly'],
      summary: 'Estimates the cardinality of the union of HyperLogLogs.',
    },
    count,
  ),
  stringViewCommand(
    'hyperloglog',
    {
      ...ALL_KEYS,
      name: 'pfmerge',
      flags: ['write', 'denyoom'],
      summary: 'Merges HyperLogLogs into the first.',
    },
    merge,
  ),
]
