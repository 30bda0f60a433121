/** Stores a large decoded DUMP payload in parts (state/keys/transactions/parts.ts). The first part replaces the key, and the others append to it. */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { makeMember } from '../record.ts'
import { memberKey } from '../record-keys.ts'
import type { KeyEntry, KvTransaction } from '../transaction.ts'
import { chunksOf, type Parts } from '../transactions/parts.ts'
import { openKey } from '../types/aggregate/aggregate-key.ts'
import { guarded } from '../types/aggregate/control-flow.ts'
import { pack } from '../types/aggregate/packing.ts'
import { hashOf } from '../types/hash/hashes.ts'
import { List } from '../types/list/list.ts'
import { setOf } from '../types/set/sets.ts'
import { memberPart, scoreBytes, scoreOf, scorePart } from '../types/sorted-set/scores.ts'
import { SortedSet } from '../types/sorted-set/sorted-set.ts'
import type { ConsumerGroup } from '../types/stream/consumer-group.ts'
import { Stream } from '../types/stream/stream.ts'
import type { DumpedValue } from './dump-reader.ts'
import { storedConsumer, storedExpiry, storedPending } from './dumped-times.ts'
import { type Pausing, visitAll } from './pauses.ts'
import { storeValue } from './store-value.ts'
import type { DumpedStream } from './stream-reader.ts'

/**
 * The number of elements appended per part. It can be large because appending to a tree is cheap, and it is a multiple of
 * the leaf size so that the leaves are full.
 */
const APPENDED_ELEMENTS = 4_096

type Edit = (transaction: KvTransaction, entry: KeyEntry) => void

export function* storeInParts(key: ByteString, value: DumpedValue, expireMs: number): Parts<void> {
  const begin =
    (head: DumpedValue): Edit =>
    (transaction, entry) =>
      storeValue(transaction, entry, head, expireMs)
  const edits =
    value.kind === 'sortedSet'
      ? sortedSetEdits(yield* sortedElements(value.scores), begin)
      : editsOf(value, begin)
  for (const edit of edits) {
    yield guarded((transaction) => {
      edit(transaction, openKey(transaction, key))
      return null
    })
  }
}

function* editsOf(
  value: Exclude<DumpedValue, { readonly kind: 'sortedSet' }>,
  begin: (head: DumpedValue) => Edit,
): Generator<Edit, void> {
  if (value.kind === 'string') return yield begin(value)
  if (value.kind === 'stream') {
    yield begin({ ...value, entries: [], groups: [] })
    return yield* streamEdits(value)
  }
  if (value.kind === 'list') {
    yield begin({ kind: 'list', elements: value.elements.slice(0, APPENDED_ELEMENTS) })
    for (let at = APPENDED_ELEMENTS; at < value.elements.length; at += APPENDED_ELEMENTS) {
      yield (transaction, entry) => {
        const list = new List(transaction, entry)
        list.elements.append(value.elements.slice(at, at + APPENDED_ELEMENTS))
        list.save()
      }
    }
    return
  }
  const chunks = chunksOf(value.members)
  yield begin({ ...value, members: new Map(chunks.next().value ?? []) })
  for (const members of chunks) {
    yield (transaction, entry) => {
      const dictionary = (value.kind === 'hash' ? hashOf : setOf)(transaction, entry)
      for (const [field, text] of members)
        dictionary.put(field, text, storedExpiry(value.expiries?.get(field), transaction))
      dictionary.save()
    }
  }
}

/** Holdfast dumps members in ascending order and Redis in descending order. Only other payloads need a sort. */
function* sortedElements(scores: ReadonlyMap<ByteString, number>): Pausing<readonly ByteString[]> {
  const elements: ByteString[] = []
  let rises = 0
  yield* visitAll(scores, ([member, score]) => {
    const element = scoreBytes(score) + member
    if (element > (elements.at(-1) ?? element)) rises += 1
    elements.push(element)
  })
  if (rises === 0) return elements.reverse()
  return rises === elements.length - 1 ? elements : elements.sort()
}

function* sortedSetEdits(
  elements: readonly ByteString[],
  begin: (head: DumpedValue) => Edit,
): Generator<Edit, void> {
  const chunks = chunksOf(elements)
  const head = (chunks.next().value ?? []).map((element) => [memberPart(element), scoreOf(element)] as const)
  yield begin({ kind: 'sortedSet', scores: new Map(head) })
  for (const chunk of chunks) {
    yield (transaction, entry) => {
      const set = new SortedSet(transaction, entry)
      const { slot, prefix } = set.index ?? assert.fail('a full part does not fit the key record')
      for (const element of chunk)
        transaction.write(slot, memberKey(prefix, memberPart(element)), makeMember(scorePart(element)), null)
      set.elements.append(chunk)
      set.save()
    }
  }
}

function* streamEdits({ entries, groups }: DumpedStream): Generator<Edit, void> {
  const edit =
    (change: (stream: Stream) => void): Edit =>
    (transaction, entry) => {
      const stream = new Stream(transaction, entry)
      change(stream)
      stream.save()
    }
  for (const chunk of chunksOf(entries))
    yield edit((stream) => stream.entries.append(chunk.map(({ id, fields }) => id + pack(fields))))
  for (const { name, lastId, entriesRead, consumers, pending } of groups) {
    const groupOf = (stream: Stream): ConsumerGroup => stream.groups.get(name) as ConsumerGroup
    yield edit((stream) => Object.assign(stream.groups.create(name), { lastId, entriesRead }))
    for (const chunk of chunksOf(consumers)) {
      yield edit((stream) => {
        for (const consumer of chunk)
          Object.assign(
            groupOf(stream).consumers.create(consumer.name),
            storedConsumer(consumer, stream.key.transaction),
          )
      })
    }
    for (const chunk of chunksOf(pending)) {
      yield edit((stream) => {
        for (const one of chunk) groupOf(stream).assign(storedPending(one, stream.key.transaction))
      })
    }
  }
}
