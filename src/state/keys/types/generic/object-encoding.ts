/**
 * OBJECT ENCODING with the names of Redis. In Redis the encoding depends on a value's history. Holdfast
 * reports the encoding that Redis would choose if the value were written in one command.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { parseInteger } from '../../numbers/integers.ts'
import { hasFieldExpiry, parseAggregate, recordType, stringValue, ValueType } from '../../record.ts'
import type { Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { openKey } from '../aggregate/aggregate-key.ts'
import { guarded } from '../aggregate/control-flow.ts'
import { hashOf } from '../hash/hashes.ts'
import { List } from '../list/list.ts'
import { INTEGER_SET_MAX, nameOf, setOf } from '../set/sets.ts'
import { SortedSet } from '../sorted-set/sorted-set.ts'

/** The default limits of Redis. */
const EMBEDDED_BYTES_MAX = 44
const LISTPACK_FIELDS_MAX = 128
const LISTPACK_BYTES_MAX = 64

export const encodingOf = guarded((transaction, key: ByteString): Reply => {
  const entry = openKey(transaction, key)
  if (entry.live === null) return null
  const type = recordType(entry.live)
  if (type === ValueType.string) return stringEncoding(stringValue(entry.live))
  if (type === ValueType.stream) return 'stream'
  if (type === ValueType.queue) return 'queue'
  if (type === ValueType.list)
    return new List(transaction, entry).elements.isInline ? 'listpack' : 'quicklist'
  if (type === ValueType.set) return setEncoding(transaction, entry)
  const isFew = parseAggregate(entry.live).count <= LISTPACK_FIELDS_MAX
  const collection = type === ValueType.hash ? hashOf(transaction, entry) : new SortedSet(transaction, entry)
  if (isFew && collection.entries().flat().every(isShort))
    return hasFieldExpiry(entry.live) ? 'listpackex' : 'listpack'
  return type === ValueType.hash ? 'hashtable' : 'skiplist'
})

function setEncoding(transaction: KvTransaction, entry: KeyEntry): string {
  const set = setOf(transaction, entry)
  if (set.count > INTEGER_SET_MAX) return 'hashtable'
  const members = set.entries().map(nameOf)
  if (members.every((member) => parseInteger(member) !== null)) return 'intset'
  return set.count <= LISTPACK_FIELDS_MAX && members.every(isShort) ? 'listpack' : 'hashtable'
}

function stringEncoding(value: ByteString): string {
  if (parseInteger(value) !== null) return 'int'
  return value.length <= EMBEDDED_BYTES_MAX ? 'embstr' : 'raw'
}

function isShort(bytes: ByteString): boolean {
  return bytes.length <= LISTPACK_BYTES_MAX
}
