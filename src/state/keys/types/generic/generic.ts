/** The short commands on keys of any type, and their helpers. */
import type { ByteString } from '../../../../base/bytes.ts'
import { recordType, ValueType } from '../../record.ts'
import { keyRecordKey } from '../../record-keys.ts'
import { error, type Reply, status } from '../../reply.ts'
import { hashKey, slotOf } from '../../slot.ts'
import type { KvTransaction } from '../../transaction.ts'
import { isLongRead, walkKeys } from '../../whole-range.ts'
import type { Args } from '../aggregate/define-command.ts'

const TYPE_NAMES: Readonly<Record<ValueType, string>> = {
  [ValueType.string]: 'string',
  [ValueType.hash]: 'hash',
  [ValueType.list]: 'list',
  [ValueType.set]: 'set',
  [ValueType.sortedSet]: 'zset',
  [ValueType.stream]: 'stream',
  [ValueType.queue]: 'queue',
}

/** The type name that TYPE returns. */
export function typeName(record: ByteString): string {
  return TYPE_NAMES[recordType(record)]
}

/** DEL and UNLINK. */
export function deleteKeys(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const entries = transaction.openAll(args.slice(1))
  if (entries === undefined) return undefined
  let count = 0
  for (const entry of entries) {
    if (entry.live !== null) {
      count++
      transaction.notify('g', 'del', entry)
    }
    transaction.removeRecord(entry)
  }
  return count
}

/** EXISTS and TOUCH. */
export function countExisting(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  let count = 0
  if (isLongRead(transaction, args.length - 1)) {
    const take = (stored: ByteString | null): number => {
      if (transaction.visibleRecord(stored) !== null) count++
      return 0
    }
    return walkKeys(transaction, recordKeysOf(args, transaction.database), take, () => count)
  }
  const entries = transaction.openAll(args.slice(1))
  if (entries === undefined) return undefined
  for (const entry of entries) if (entry.live !== null) count++
  return count
}

/** The record keys of a command whose arguments are all keys. */
export function* recordKeysOf(args: readonly ByteString[], database: number): Generator<ByteString, void> {
  for (let at = 1; at < args.length; at++) {
    const key = args[at] as ByteString
    yield keyRecordKey(slotOf(key), hashKey(key), key, database)
  }
}

/** TYPE key */
export function typeOfKey(transaction: KvTransaction, args: Args): Reply | undefined {
  const entry = transaction.open(args[1])
  if (entry === undefined) return undefined
  return status(entry.live === null ? 'none' : typeName(entry.live))
}

const NOT_TRACKED = error(
  'ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when ' +
    'switching between policies at runtime LRU and LFU data will take some time to adjust.',
)

/** OBJECT FREQ, IDLETIME and REFCOUNT. Holdfast tracks none of them. */
export function objectStatistic(transaction: KvTransaction, [name, , key]: Args): Reply | undefined {
  const entry = transaction.open(key)
  if (entry === undefined) return undefined
  if (entry.live === null) return null
  return name === 'object|freq' ? NOT_TRACKED : Number(name === 'object|refcount')
}
