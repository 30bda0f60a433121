/** CLUSTER COUNTKEYSINSLOT and GETKEYSINSLOT. The key records of one slot are contiguous. */
import type { ByteString } from '../../../base/bytes.ts'
import { SLOT_COUNT } from '../../../base/ids.ts'
import type { KeyValue } from '../../../base/machine.ts'
import { NOT_AN_INTEGER } from '../errors.ts'
import { parseInteger } from '../numbers/integers.ts'
import { keyOfKeyRecord, keyRecordRange, scanPositionOfSlot } from '../record-keys.ts'
import { error, type Reply } from '../reply.ts'
import { replyBytes } from '../reply-size.ts'
import type { KvTransaction } from '../transaction.ts'
import { answerRange } from '../whole-range.ts'

const INVALID_SLOT = error('ERR Invalid slot')
const INVALID_SLOT_OR_COUNT = error('ERR Invalid slot or number of keys')

export function countKeysInSlot(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const slot = parseInteger(args[2] as ByteString)
  if (slot === null) return NOT_AN_INTEGER
  if (slot < 0 || slot >= SLOT_COUNT) return INVALID_SLOT
  let count = 0
  const take = (): number => {
    count++
    return 0
  }
  return visitSlot(transaction, Number(slot), take, () => count)
}

export function getKeysInSlot(transaction: KvTransaction, args: readonly ByteString[]): Reply | undefined {
  const [slot, limit] = [parseInteger(args[2] as ByteString), parseInteger(args[3] as ByteString)]
  if (slot === null || limit === null) return NOT_AN_INTEGER
  if (slot < 0 || slot >= SLOT_COUNT || limit < 0) return INVALID_SLOT_OR_COUNT
  const keys: ByteString[] = []
  const take = (key: ByteString): number => {
    if (keys.length >= limit) return 0
    keys.push(key)
    return replyBytes(key)
  }
  return visitSlot(transaction, Number(slot), take, () => keys)
}

function visitSlot(
  transaction: KvTransaction,
  slot: number,
  take: (key: ByteString) => number,
  finish: () => Reply,
): Reply | undefined {
  // Use the database's key count as the upper bound, because the slot may hold every key.
  const atMost = transaction.keyCount()
  if (atMost === undefined) return undefined
  const range = keyRecordRange(
    scanPositionOfSlot(slot),
    scanPositionOfSlot(slot + 1),
    1,
    transaction.database,
  )
  const visit = ({ key, value }: KeyValue): number =>
    transaction.isVisible(value) ? take(keyOfKeyRecord(key)) : 0
  return answerRange(transaction, range, atMost, visit, finish)
}
