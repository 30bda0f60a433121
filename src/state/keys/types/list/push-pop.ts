/**
 * Commands that push and pop at the ends of lists. The blocking forms never wait in the state machine: the gateway retries
 * them.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { wrongArity } from '../../errors.ts'
import { NIL_ARRAY, type Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { openKeys, openPair } from '../aggregate/aggregate-key.ts'
import { checkTimeout, integerFrom, isSecondKeyword, parseMultiPop } from '../aggregate/arguments.ts'
import { fail } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { List, openList } from './list.ts'

/** LPUSH, RPUSH, LPUSHX and RPUSHX, distinguished by the command name in `args[0]`. */
export function push(transaction: KvTransaction, args: Args): Reply {
  const isTail = args[0].startsWith('r')
  const list = openList(transaction, args[1])
  if (list.count === 0 && args[0].endsWith('x')) return 0
  for (let at = 2; at < args.length; at++) list.push(isTail, args[at] as ByteString)
  list.save(pushEvent(isTail))
  return list.count
}

/** LPOP and RPOP. */
export function pop(transaction: KvTransaction, args: Args): Reply {
  if (args.length > 3) fail(wrongArity(args[0]))
  const count = args.length === 3 ? integerFrom(0, args[2]) : null
  const list = openList(transaction, args[1])
  if (list.count === 0) return count === null ? null : NIL_ARRAY
  if (count === 0) return []
  const popped = popAndSave(list, args[0] === 'rpop', count ?? 1)
  return count === null ? (popped[0] as ByteString) : popped
}

/** BLPOP and BRPOP. */
export function blockingPop(transaction: KvTransaction, args: Args): Reply {
  checkTimeout(args.at(-1) as ByteString)
  const list = firstList(transaction, args.slice(1, -1))
  return list === null ? NIL_ARRAY : [list.key.entry.key, ...popAndSave(list, args[0] === 'brpop', 1)]
}

/** LMPOP and BLMPOP. */
export function multiPop(transaction: KvTransaction, args: Args): Reply {
  const isBlocking = args[0] === 'blmpop'
  const { keys, isTail, count } = parseMultiPop(args, isBlocking ? 2 : 1, 'left', 'right')
  if (isBlocking) checkTimeout(args[1])
  const list = firstList(transaction, keys)
  return list === null ? NIL_ARRAY : [list.key.entry.key, popAndSave(list, isTail, count)]
}

/** LMOVE, BLMOVE, RPOPLPUSH and BRPOPLPUSH. */
export function move(transaction: KvTransaction, args: Args): Reply {
  const hasEnds = args[0].endsWith('lmove')
  const isFromTail = !hasEnds || isSecondKeyword(args[3], 'left', 'right')
  const isToTail = hasEnds && isSecondKeyword(args[4], 'left', 'right')
  if (args[0].startsWith('b')) checkTimeout(args.at(-1) as ByteString)
  const [from, to] = openPair(transaction, args[1], args[2])
  const source = new List(transaction, from)
  if (source.count === 0) return null
  const target = from === to ? source : new List(transaction, to)
  const [element] = source.pop(isFromTail, 1) as [ByteString]
  target.elements.insert(isToTail ? target.count : 0, element)
  if (target === source) source.save(pushEvent(isToTail), popEvent(isFromTail))
  else {
    target.save(pushEvent(isToTail))
    source.save(popEvent(isFromTail))
  }
  return element
}

function firstList(transaction: KvTransaction, keys: readonly ByteString[]): List | null {
  const entry = openKeys(transaction, keys).find(({ live }) => live !== null)
  return entry === undefined ? null : new List(transaction, entry)
}

function popAndSave(list: List, isTail: boolean, count: number): readonly ByteString[] {
  const popped = list.pop(isTail, count)
  list.save(popEvent(isTail))
  return popped
}

function pushEvent(isTail: boolean): string {
  return isTail ? 'rpush' : 'lpush'
}

function popEvent(isTail: boolean): string {
  return isTail ? 'rpop' : 'lpop'
}
