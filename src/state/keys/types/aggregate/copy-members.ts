/** Copies an aggregate with all its records to another key, under a new version. */
import type { ByteString } from '../../../../base/bytes.ts'
import type { KeyValue } from '../../../../base/machine.ts'
import {
  type AggregateType,
  makeAggregateRecord,
  parseAggregate,
  recordExpireMs,
  recordType,
  ValueType,
} from '../../record.ts'
import {
  expiryTreeVersion,
  garbagePageKey,
  garbagePageRange,
  memberPrefix,
  memberRange,
  parseGarbageKey,
} from '../../record-keys.ts'
import { error } from '../../reply.ts'
import type { KeyEntry } from '../../transaction.ts'
import { readAll } from '../../whole-range.ts'
import { fail, guarded, loaded } from './control-flow.ts'
import { ELEMENTS_MAX } from './limits.ts'

const TOO_MANY_FIELDS = error('ERR too many fields for one reply')
const TOO_MANY_MEMBERS = error(
  `ERR a set or sorted set of more than ${ELEMENTS_MAX} members cannot be copied; nothing was changed. ` +
    'RENAME does not copy if both keys have the same {hash tag}',
)
/** The record count assumed for the first read of a tree, whose number of pages is unknown. */
const PAGES_EXPECTED = 65_535

export const copyMembers = guarded((transaction, source: KeyEntry, target: KeyEntry): true => {
  const record = source.live as ByteString
  const type = recordType(record) as AggregateType
  const collection = parseAggregate(record)
  const isIndexed = type === ValueType.set || type === ValueType.sortedSet
  if (isIndexed && collection.count > ELEMENTS_MAX) fail(TOO_MANY_MEMBERS)
  const version = loaded(transaction.revision())
  const { slot } = source
  const hasPages = type !== ValueType.hash && type !== ValueType.set
  const expected = hasPages ? PAGES_EXPECTED : collection.count
  const members = loaded(readAll(transaction, memberRange(slot, collection.version, 1), expected))
  // Detached pages are copied too, so copy their garbage records as well.
  const garbage = hasPages
    ? loaded(readAll(transaction, garbagePageRange(slot, collection.version, 1), expected))
    : []
  const expiryPages =
    collection.fieldExpiry === null
      ? []
      : loaded(readAll(transaction, memberRange(slot, expiryTreeVersion(collection.version), 1), expected))
  if (members === null || garbage === null || expiryPages === null) fail(TOO_MANY_FIELDS)
  const copy = (records: readonly KeyValue[], prefix: ByteString): void => {
    for (const { key, value } of records)
      transaction.write(target.slot, prefix + key.slice(prefix.length), value, null)
  }
  copy(members, memberPrefix(target.slot, version))
  copy(expiryPages, memberPrefix(target.slot, expiryTreeVersion(version)))
  for (const { key } of garbage)
    transaction.write(
      target.slot,
      garbagePageKey(target.slot, version, parseGarbageKey(key).page as number),
      '',
      null,
    )
  transaction.putRecord(target, makeAggregateRecord(type, { ...collection, version }, recordExpireMs(record)))
  return true
})
