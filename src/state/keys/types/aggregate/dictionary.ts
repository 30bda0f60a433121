/**
 * The fields of a hash, or the members of a set (whose values are empty), during one command.
 *
 * A small dictionary is inline in its key record, in insertion order. Once it outgrows the record, each field has a
 * member record of its own, and it stays that way. Below cluster version 3 nothing is inline.
 *
 * Expired hash fields (field-expiries.ts) are invisible through every method except `reclaim`.
 */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../../base/feature-versions.ts'
import type { KeyValue } from '../../../../base/machine.ts'
import { readBatch } from '../../read-batch.ts'
import { makeMember, memberExpireMs, memberValue, NO_EXPIRY } from '../../record.ts'
import { MEMBER_POSITION_END, memberKey, memberPrefix, memberRange } from '../../record-keys.ts'
import type { Reply } from '../../reply.ts'
import { replyBytes } from '../../reply-size.ts'
import { answerInParts, answerRange, isLongRead, readAll } from '../../whole-range.ts'
import { type AggregateKey } from './aggregate-key.ts'
import { loaded, requireReads } from './control-flow.ts'
import { FieldExpiries } from './field-expiries.ts'
import { checkElementCount } from './limits.ts'
import { isLive, liveMembers, type Member, type MemberIndex, memberOf, readWindow } from './member-index.ts'
import { findPair, itemAt, longestItem, packOne, skipPacked, unpack } from './packing.ts'
import { drawRanks, makeDraw } from './random.ts'

const INLINE_FIELDS_MAX = 128
const INLINE_BYTES_MAX = 4_096
/**
 * If all fields and values are at most this long, `INLINE_BYTES_MAX` does not apply. Redis also keeps such hashes in
 * insertion order.
 */
const SHORT_BYTES_MAX = 64
/** A command with more lookups and edits than this unpacks the inline fields, so that its cost stays linear. */
const PACKED_SEARCHES_MAX = 16
/** A dictionary with at most this many member records is returned sorted by field. */
const SORTED_FIELDS_MAX = 512
/**
 * A random sample is drawn from a window of consecutive records that has this many more members than the sample. This
 * reduces the bias from uneven gaps between field hashes.
 */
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
  /** Includes expired fields. */
  #count: number
  /** Null while no field has an expiry. */
  #expiries: FieldExpiries | null

  constructor(key: AggregateKey) {
    const { slot } = key.entry
    this.key = key
    this.index = key.hasMembers
      ? { prefix: key.prefix(), end: memberPrefix(slot, key.version() + 1), slot }
      : null
    this.#count = key.stored?.count ?? 0
    this.#packed = key.stored?.body ?? ''
    this.#expiries = key.stored === null || key.stored.fieldExpiry === null ? null : new FieldExpiries(key)
  }

  get count(): number {
    return this.#expiries === null ? this.#count : this.#count - this.#expiries.expiredCount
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
    if (this.#expiries !== null && this.key.transaction.isPast(this.#storedExpiry(field))) return null
    if (this.index !== null) {
      const { after } = loaded(this.#peek(field))
      return after === null ? null : memberValue(after)
    }
    if (!this.#staysPacked()) return this.#inline().get(field) ?? null
    const at = findPair(this.#packed, field)
    return at === -1 ? null : itemAt(this.#packed, skipPacked(this.#packed, at))
  }

  /** NO_EXPIRY also for an absent field. */
  expiryOf(field: ByteString): number {
    const expireMs = this.#storedExpiry(field)
    return this.key.transaction.isPast(expireMs) ? NO_EXPIRY : expireMs
  }

  /** Returns those of `fields` that exist or, if `isPresent` is false, those that do not. */
  filter(fields: readonly ByteString[], isPresent: boolean = true): ByteString[] {
    this.prefetch(fields)
    return fields.filter((field) => (this.get(field) !== null) === isPresent)
  }

  /** Sets a field and its expiry, which must be in the future, or deletes it if `value` is null. Returns whether it existed. */
  put(field: ByteString, value: ByteString | null, expireMs: number = NO_EXPIRY): boolean {
    if (expireMs !== NO_EXPIRY) this.#expiries ??= new FieldExpiries(this.key)
    const storedMs = this.#storedExpiry(field)
    this.#expiries?.change(field, storedMs, expireMs)
    let existed: boolean
    if (this.index === null) existed = this.#putInline(field, value)
    else {
      const record = loaded(this.#peek(field))
      existed = record.after !== null
      record.after = value === null ? null : makeMember(value, expireMs)
      if (existed || value !== null) this.#written.add(field)
    }
    this.#count += Number(value !== null) - Number(existed)
    return existed && !this.key.transaction.isPast(storedMs)
  }

  /** Deletes up to `limit` expired fields, and returns their number. */
  reclaim(limit: number): number {
    const fields = this.#expiries?.expiredFields(limit) ?? []
    const { transaction } = this.key
    // The values can be large, so the batch also has a byte limit.
    const { found } = loaded(
      this.index === null ? { found: fields } : readBatch(transaction, fields, (field) => this.#peek(field)),
    )
    for (const field of fields.slice(0, found.length)) this.put(field, null)
    return found.length
  }

  /** All fields as they were before the command. */
  entries(order: 'sorted' | 'stored' = 'sorted'): Member[] {
    const { index } = this
    const { transaction } = this.key
    if (index === null) {
      const all = [...this.#inline()]
      return this.#expiries === null
        ? all
        : all.filter(([field]) => !transaction.isPast(this.#storedExpiry(field)))
    }
    checkElementCount(this.#count)
    const records = loaded(readAll(transaction, memberRange(index.slot, this.key.version(), 1), this.#count))
    assert(records?.length === this.#count, 'the member records do not match the count')
    const members = liveMembers(transaction, index, records)
    return order === 'sorted' && members.length <= SORTED_FIELDS_MAX ? members.sort(byField) : members
  }

  /** Visits all fields with their expiries, in stored order. As in `answer`, a long read takes several event loop turns. */
  answerWithExpiries(
    visit: (member: Member, expireMs: number) => void,
    finish: () => Reply | undefined,
  ): Reply | undefined {
    const { index } = this
    const { transaction } = this.key
    if (index === null) {
      for (const member of this.entries()) visit(member, this.expiryOf(member[0]))
      return answerInParts(transaction, false, finish)
    }
    const take = (record: KeyValue): number => {
      if (isLive(transaction, record.value)) visit(memberOf(index, record), memberExpireMs(record.value))
      return record.value.length
    }
    return answerRange(transaction, memberRange(index.slot, this.key.version(), 1), this.#count, take, finish)
  }

  /** Replies with all fields. A long reply of a standalone query is built over several event loop turns. */
  answer<Item extends Reply>(
    convert: (member: Member) => Item,
    finish: (items: Item[]) => Reply | undefined,
    order: 'sorted' | 'stored' = 'sorted',
  ): Reply | undefined {
    const { index, count } = this
    const { transaction } = this.key
    const isAtOnce =
      transaction.machineVersion >= FEATURE_VERSIONS.aggregates && !isLongRead(transaction, this.#count)
    if (index === null || isAtOnce) {
      const all = this.entries(order).map(convert)
      return answerInParts(transaction, false, () => finish(all))
    }
    const isSorted = order === 'sorted' && count <= SORTED_FIELDS_MAX
    const unsorted: Member[] = []
    const items: Item[] = []
    const take = (record: KeyValue): number => {
      if (!isLive(transaction, record.value)) return 0
      const member = memberOf(index, record)
      if (isSorted) unsorted.push(member)
      else items.push(convert(member))
      return replyBytes(isSorted ? member : (items.at(-1) as Item))
    }
    return answerRange(transaction, memberRange(index.slot, this.key.version(), 1), this.#count, take, () => {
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
    // Member records cannot be read by rank, so map each distinct rank to a different member of a window at a random position.
    const position = draw(MEMBER_POSITION_END)
    let window: Member[] = []
    // Expired fields are skipped, so read more records until the window has enough live members.
    for (let records = size; window.length < size; records *= 2)
      window = readWindow(transaction, this.index, position, Math.min(records, this.#count))
    const places = drawRanks(draw, size, distinct.length)
    const members = new Map(distinct.map((rank, at) => [rank, window[places[at] as number] as Member]))
    return ranks.map((rank) => members.get(rank) as Member)
  }

  save(...events: readonly string[]): void {
    const { key } = this
    const { transaction, entry } = key
    if (this.#count > 0 && this.count === 0) {
      // Only expired fields remain. Garbage collection deletes their records.
      key.notify(events)
      transaction.removeRecord(entry)
      transaction.notify('g', 'del', entry)
      return
    }
    const fieldExpiry = this.#expiries?.save(this.#count) ?? null
    for (const field of this.#written) {
      const { before, after } = this.#records.get(field) as Change
      transaction.write(entry.slot, memberKey(key.prefix(), field), after, before)
    }
    const body = this.index === null ? this.#packInline() : ''
    if (body === null) {
      for (const [field, value] of this.#inline())
        transaction.write(
          entry.slot,
          memberKey(key.prefix(), field),
          makeMember(value, this.#storedExpiry(field)),
          null,
        )
    }
    key.save(this.#count, body ?? '', events, fieldExpiry)
  }

  #storedExpiry(field: ByteString): number {
    if (this.#expiries === null) return NO_EXPIRY
    if (this.index === null) return this.#expiries.ofInlineField(field)
    const { after } = loaded(this.#peek(field))
    return after === null ? NO_EXPIRY : memberExpireMs(after)
  }

  /** Null if the fields do not fit the key record. */
  #packInline(): ByteString | null {
    if (this.#count > INLINE_FIELDS_MAX || this.key.transaction.machineVersion < FEATURE_VERSIONS.aggregates)
      return null
    if (this.#expiries?.isInline === false) return null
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
    // Unpack the fields for a large value: it will not stay inline, and searching the packed form past it would copy it.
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
