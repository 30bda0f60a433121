/** DUMP for each type. A standalone query builds a long payload over several event loop turns. */

import { Buffer } from 'node:buffer'
import type { ByteString } from '../../../base/bytes.ts'
import { toWallMs } from '../../../base/clock-offset.ts'
import { STRING_TOO_LONG } from '../errors.ts'
import { hasFieldExpiry, NO_EXPIRY, parseAggregate, recordType, stringValue, ValueType } from '../record.ts'
import { error, type Reply } from '../reply.ts'
import type { KeyEntry, KvTransaction } from '../transaction.ts'
import type { Dictionary } from '../types/aggregate/dictionary.ts'
import type { Member } from '../types/aggregate/member-index.ts'
import { hashOf } from '../types/hash/hashes.ts'
import { List } from '../types/list/list.ts'
import { setOf } from '../types/set/sets.ts'
import { memberPart, scoreOf } from '../types/sorted-set/scores.ts'
import { SortedSet } from '../types/sorted-set/sorted-set.ts'
import { Stream } from '../types/stream/stream.ts'
import { isTooLong } from '../types/string/strings.ts'
import { answerInParts } from '../whole-range.ts'
import { DumpWriter, RdbType } from './dump-writer.ts'
import { dumpStream } from './stream-dump.ts'

/** Checksumming more than this takes too long for one event loop turn. */
const LONG_VALUE_BYTES = 512 * 1024
const NO_QUEUE_FORMAT = error('ERR the DUMP format cannot hold a queue; use COPY or a backup')
const RDB_TYPES = {
  [ValueType.hash]: RdbType.hash,
  [ValueType.set]: RdbType.set,
  [ValueType.list]: RdbType.list,
  [ValueType.sortedSet]: RdbType.sortedSet,
} as const

export function dumpValue(transaction: KvTransaction, entry: KeyEntry): Reply | undefined {
  if (entry.live === null) return null
  const type = recordType(entry.live)
  if (type === ValueType.queue) return NO_QUEUE_FORMAT
  if (type === ValueType.string) {
    const plain = new DumpWriter(RdbType.string)
    plain.addString(stringValue(entry.live))
    return answerInParts(transaction, plain.bytes > LONG_VALUE_BYTES, () => plain.finish())
  }
  if (hasFieldExpiry(entry.live)) return dumpExpiringHash(hashOf(transaction, entry))
  const writer =
    type === ValueType.stream ? dumpStream(new Stream(transaction, entry)) : new DumpWriter(RDB_TYPES[type])
  const finish = (): Reply | undefined =>
    isTooLong(transaction, writer.bytes) ? STRING_TOO_LONG : writer.finish()
  if (type === ValueType.stream) return answerInParts(transaction, writer.bytes > LONG_VALUE_BYTES, finish)
  const { count } = parseAggregate(entry.live)
  writer.addCount(count)
  const add = (text: ByteString, raw: ByteString = ''): null => {
    if (isTooLong(transaction, writer.bytes)) return null
    writer.addString(text)
    writer.addRaw(raw)
    return null
  }
  const all = { from: 0, to: count }
  if (type === ValueType.list)
    return new List(transaction, entry).elements.answer(all, (one) => add(one), finish)
  if (type === ValueType.sortedSet)
    return new SortedSet(transaction, entry).elements.answer(
      all,
      (one) => add(memberPart(one), scoreBytes(one)),
      finish,
    )
  if (type === ValueType.set)
    return setOf(transaction, entry).answer(([member]) => add(member), finish, 'stored')
  const addField = ([field, value]: Member): null => {
    add(field)
    return add(value)
  }
  return hashOf(transaction, entry).answer(addField, finish, 'stored')
}

function dumpExpiringHash(hash: Dictionary): Reply | undefined {
  const { transaction, stored } = hash.key
  const baseMs = stored?.fieldExpiry?.firstMs ?? 0
  const base = Buffer.alloc(8)
  base.writeBigUInt64LE(BigInt(toWallMs(baseMs, transaction)))
  const writer = new DumpWriter(RdbType.expiringHash)
  writer.addRaw(base.toString('latin1'))
  writer.addCount(hash.count)
  const add = ([field, value]: Member, expireMs: number): void => {
    if (isTooLong(transaction, writer.bytes)) return
    writer.addCount(expireMs === NO_EXPIRY ? 0 : expireMs - baseMs + 1)
    writer.addString(field)
    writer.addString(value)
  }
  return hash.answerWithExpiries(add, () =>
    isTooLong(transaction, writer.bytes) ? STRING_TOO_LONG : writer.finish(),
  )
}

function scoreBytes(element: ByteString): ByteString {
  const bytes = Buffer.alloc(8)
  bytes.writeDoubleLE(scoreOf(element))
  return bytes.toString('latin1')
}
