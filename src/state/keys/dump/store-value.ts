/** Stores a decoded DUMP payload in place of whatever a key holds. */

import type { ByteString } from '../../../base/bytes.ts'
import { makeStringRecord } from '../record.ts'
import type { KeyEntry, KvTransaction } from '../transaction.ts'
import { hashOf } from '../types/hash/hashes.ts'
import { List } from '../types/list/list.ts'
import { setOf } from '../types/set/sets.ts'
import { scoreBytes } from '../types/sorted-set/scores.ts'
import { SortedSet } from '../types/sorted-set/sorted-set.ts'
import { Stream } from '../types/stream/stream.ts'
import type { DumpedValue } from './dump-reader.ts'
import { storedConsumer, storedExpiry, storedPending } from './dumped-times.ts'
import { type Pausing, visitAll } from './pauses.ts'
import type { DumpedStream } from './stream-reader.ts'

/** The length of the longest value. Set members are excluded, because the record key limit applies to them instead. */
export function* longestValue(value: DumpedValue): Pausing<number> {
  let longest = 0
  const note = ({ length }: ByteString): void => {
    longest = Math.max(longest, length)
  }
  if (value.kind === 'string') note(value.value)
  else if (value.kind === 'list') yield* visitAll(value.elements, note)
  else if (value.kind === 'stream') yield* visitAll(value.entries, ({ fields }) => fields.forEach(note))
  else if (value.kind !== 'sortedSet') yield* visitAll(value.members.values(), note)
  return longest
}

export function storeValue(
  transaction: KvTransaction,
  entry: KeyEntry,
  value: DumpedValue,
  expireMs: number,
): void {
  if (value.kind === 'string') {
    transaction.putRecord(entry, makeStringRecord(value.value, expireMs))
    return
  }
  const collection = build(transaction, entry, value)
  collection.key.expireMs = expireMs
  collection.save()
}

function build(
  transaction: KvTransaction,
  entry: KeyEntry,
  value: Exclude<DumpedValue, { readonly kind: 'string' }>,
): Pick<List, 'key' | 'save'> {
  if (value.kind === 'stream') return buildStream(new Stream(transaction, entry, 'replace'), value)
  if (value.kind === 'list') {
    const list = new List(transaction, entry, 'replace')
    list.elements.fill(value.elements)
    return list
  }
  if (value.kind === 'sortedSet') {
    const set = new SortedSet(transaction, entry, 'replace')
    set.fill(Array.from(value.scores, ([member, score]) => scoreBytes(score) + member).sort())
    return set
  }
  const dictionary = (value.kind === 'hash' ? hashOf : setOf)(transaction, entry, 'replace')
  for (const [field, text] of value.members)
    dictionary.put(field, text, storedExpiry(value.expiries?.get(field), transaction))
  return dictionary
}

function buildStream(
  stream: Stream,
  { entries, groups, lastId, maxDeletedId, entriesAdded }: DumpedStream,
): Stream {
  for (const { id, fields } of entries) stream.append(id, fields)
  for (const dumped of groups) {
    const group = stream.groups.create(dumped.name)
    group.lastId = dumped.lastId
    group.entriesRead = dumped.entriesRead
    for (const consumer of dumped.consumers)
      Object.assign(group.consumers.create(consumer.name), storedConsumer(consumer, stream.key.transaction))
    for (const pending of dumped.pending) group.assign(storedPending(pending, stream.key.transaction))
  }
  return Object.assign(stream, { lastId, maxDeletedId, entriesAdded })
}
