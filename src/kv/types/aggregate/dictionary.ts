/**
 * The fields of a hash, or the members of a set (whose values are empty), during one command.
 *
 * A small dictionary is inline in its key record, in insertion order. Once it outgrows the record, each field has a
 * member record of its own, and it stays that way. Below cluster version 3 nothing is inline.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import type { KeyValue } from '../../../base/machine.ts'
import { makeMember, memberValue } from '../../record.ts'
import { MEMBER_POSITION_END, memberKey, memberPrefix, memberRange } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import { answerInParts, answerRange, isLongRead, readAll } from '../../whole-range.ts'
import { AGGREGATES_VERSION, type AggregateKey } from './aggregate-key.ts'
import { loaded, requireReads } from './control-flow.ts'
import { checkElementCount } from './limits.ts'
import { type Member, type MemberIndex, memberOf, readWindow } from './member-index.ts'
import { findPair, itemAt, longestItem, packOne, skipPacked, unpack } from './packing.ts'
import { drawRanks, makeDraw } from './random.ts'

const INLINE_FIELDS_MAX = 128
const INLINE_BYTES_MAX = 4_096
/** With fields and values up to this length, the byte limit does not apply: Redis keeps their order too. */
const SHORT_BYTES_MAX = 64
/** A command with more lookups and edits than this unpacks the inline fields, so that its cost stays linear. */
const PACKED_SEARCHES_MAX = 16
/** Up to this many member records are returned sorted by field. */
const SORTED_FIELDS_MAX = 512
/** A sample is drawn from a window that is this much larger, which evens out the gaps between hashes. */
const WINDOW_SURPLUS = 64

/** A member record before the command and now. */
type Change = { readonly before: ByteString | null; after: ByteString | null }

export class Dictionary {
  readonly key: AggregateKey
  /** Null while the fields are inline. */
  readonly index: MemberIndex | null
  readonly #records = new Map<ByteString, Change>()
  readonly #written = new Set<ByteString>()
  /** The inline fields, edited in place until they are unpacked. */
  #packed: ByteString
  #searches = 0
  #unpacked: Map<ByteString, ByteString> | null = null
  #count: number

  constructor(key: AggregateKey) {
    const { slot } = key.entry
    this.key = key
    this.index = key.hasMembers
      ? { prefix: key.prefix(), end: memberPrefix(slot, key.version() + 1), slot }
      : null
    this.#count = key.stored?.count ?? 0
    this.#packed = key.stored?.body ?? ''
  }

  get count(): number {
    return this.#count
  }

  /** Loads many fields with one fetch. */
  prefetch(fields: Iterable<ByteString>): void {
    if (this.index === null) return
    for (const field of fields) this.#peek(field)
    requireReads(this.key.transaction)
  }

  /** As `prefetch` of one field, but the command continues after a miss. */
  request(field: ByteString): void {
    if (this.index !== null) this.#peek(field)
  }

  get(field: ByteString): ByteString | null {
    if (this.index !== null) {
      const { after } = loaded(this.#peek(field))
      return after === null ? null : memberValue(after)
    }
    if (!this.#staysPacked()) return this.#inline().get(field) ?? null
    const at = findPair(this.#packed, field)
    return at === -1 ? null : itemAt(this.#packed, skipPacked(this.#packed, at))
  }

  /** The members of `fields` that exist. */
  filter(fields: readonly ByteString[], isPresent: boolean = true): ByteString[] {
    this.prefetch(fields)
    return fields.filter((field) => (this.get(field) !== null) === isPresent)
  }

  /** Sets a field, or deletes it if `value` is null. Returns whether it existed. */
  put(field: ByteString, value: ByteString | null): boolean {
    let existed: boolean
    if (this.index === null) existed = this.#putInline(field, value)
    else {
      const record = loaded(this.#peek(field))
      existed = record.after !== null
      record.after = value === null ? null : makeMember(value)
      if (existed || value !== null) this.#written.add(field)
    }
    this.#count += Number(value !== null) - Number(existed)
    return existed
  }

  /** All fields as they were before the command. */
  entries(order: 'sorted' | 'stored' = 'sorted'): Member[] {
    const { index, count } = this
    if (index === null) return [...this.#inline()]
    checkElementCount(count)
    const records = loaded(
      readAll(this.key.transaction, memberRange(index.slot, this.key.version(), 1), count),
    )
    assert(records?.length === count, 'the member records do not match the count')
    const members = records.map((record) => memberOf(index, record))
    return order === 'sorted' && count <= SORTED_FIELDS_MAX ? members.sort(byField) : members
  }

  /** Replies with all fields. A long reply of a standalone query is built in several turns. */
  answer<Item extends Reply>(
    convert: (member: Member) => Item,
    finish: (items: Item[]) => Reply | undefined,
    order: 'sorted' | 'stored' = 'sorted',
  ): Reply | undefined {
    const { index, count } = this
    const { transaction } = this.key
    const isAtOnce = transaction.machineVersion >= AGGREGATES_VERSION && !isLongRead(transaction, count)
    if (index === null || isAtOnce) {
      const all = this.entries(order).map(convert)
      return answerInParts(transaction, false, () => finish(all))
    }
    const isSorted = order === 'sorted' && count <= SORTED_FIELDS_MAX
    const unsorted: Member[] = []
    const items: Item[] = []
    const take = (record: KeyValue): number => {
      const member = memberOf(index, record)
      if (isSorted) unsorted.push(member)
      else items.push(convert(member))
      return replyBytes(isSorted ? member : (items.at(-1) as Item))
    }
    return answerRange(transaction, memberRange(index.slot, this.key.version(), 1), count, take, () => {
      for (const member of unsorted.splice(0).sort(byField)) items.push(convert(member))
      assert(items.length === count, 'the member records do not match the count')
      return finish(items)
    })
  }

  /** Up to `count` distinct random fields, or `-count` with repetition. Reads about as many records as it returns. */
  sample(count: number): Member[] {
    const { transaction } = this.key
    const draw = makeDraw(transaction.seed)
    const ranks = drawRanks(draw, this.count, count)
    const distinct = [...new Set(ranks)]
    const size = distinct.length + WINDOW_SURPLUS
    if (this.index === null || size >= this.count) {
      const all = this.entries()
      return ranks.map((rank) => all[rank] as Member)
    }
    // Member records have no ranks, so each distinct rank stands for another member of a random window.
    const window = readWindow(transaction, this.index, draw(MEMBER_POSITION_END), size)
    const places = drawRanks(draw, size, distinct.length)
    const members = new Map(distinct.map((rank, at) => [rank, window[places[at] as number] as Member]))
    return ranks.map((rank) => members.get(rank) as Member)
  }

  save(...events: readonly string[]): void {
    const { key } = this
    const { transaction, entry } = key
    for (const field of this.#written) {
      const { before, after } = this.#records.get(field) as Change
      transaction.write(entry.slot, memberKey(key.prefix(), field), after, before)
    }
    const body = this.index === null ? this.#packInline() : ''
    if (body === null) {
      for (const [field, value] of this.#inline())
        transaction.write(entry.slot, memberKey(key.prefix(), field), makeMember(value), null)
    }
    key.save(this.#count, body ?? '', events)
  }

  /** Null if the fields do not fit the key record. */
  #packInline(): ByteString | null {
    if (this.#count > INLINE_FIELDS_MAX || this.key.transaction.machineVersion < AGGREGATES_VERSION)
      return null
    if (this.#unpacked === null) {
      const packed = this.#packed
      return packed.length <= INLINE_BYTES_MAX || longestItem(packed) <= SHORT_BYTES_MAX ? packed : null
    }
    let body = ''
    let isShort = true
    for (const [field, value] of this.#inline()) {
      isShort &&= field.length <= SHORT_BYTES_MAX && value.length <= SHORT_BYTES_MAX
      body += packOne(field) + packOne(value)
      if (!isShort && body.length > INLINE_BYTES_MAX) return null
    }
    return body
  }

  #putInline(field: ByteString, value: ByteString | null): boolean {
    // A large value leaves the record, and searching past it would copy it.
    if (field.length + (value?.length ?? 0) > INLINE_BYTES_MAX || !this.#staysPacked()) {
      const fields = this.#inline()
      const existed = fields.has(field)
      if (value === null) fields.delete(field)
      else fields.set(field, value)
      return existed
    }
    const packed = this.#packed
    const at = findPair(packed, field)
    const pair = value === null ? '' : packOne(field) + packOne(value)
    this.#packed =
      at === -1
        ? packed + pair
        : packed.slice(0, at) + pair + packed.slice(skipPacked(packed, skipPacked(packed, at)))
    return at !== -1
  }

  #staysPacked(): boolean {
    this.#searches += 1
    return this.#unpacked === null && this.#searches <= PACKED_SEARCHES_MAX
  }

  #inline(): Map<ByteString, ByteString> {
    if (this.#unpacked !== null) return this.#unpacked
    const items = unpack(this.#packed)
    this.#unpacked = new Map()
    for (let at = 0; at < items.length; at += 2)
      this.#unpacked.set(items[at] as ByteString, items[at + 1] as ByteString)
    return this.#unpacked
  }

  #peek(field: ByteString): Change | undefined {
    const known = this.#records.get(field)
    if (known !== undefined) return known
    const before = this.key.transaction.get(memberKey(this.key.prefix(), field))
    if (before === undefined) return undefined
    const record = { before, after: before }
    this.#records.set(field, record)
    return record
  }
}

function byField([one]: Member, [other]: Member): number {
  return one < other ? -1 : 1
}
