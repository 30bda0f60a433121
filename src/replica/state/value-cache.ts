/**
 * Caches engine values within a limit on real memory use. Records are packed into segments outside the JavaScript heap,
 * and a lookup creates only the requested string. A `Map` of strings would take three times the memory, and the garbage
 * collector would scan all of it.
 *
 * Segments are filled in order. At the limit, the oldest is recycled: records that were used since they were written
 * move to its front, up to half the segment, and the rest are evicted. Overwritten and deleted records remain as dead
 * bytes, and a segment that is mostly dead is reused before the cache grows.
 * A value of the same length is overwritten in place; any other is appended. A long value counts as
 * its own segment and stays a string.
 *
 * record (8-byte aligned) = u32 key length | USED, u32 value length or ABSENT, key, value
 *
 * Failure model: any value may be evicted at any time. A hit always returns the last value that was set.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import type { ByteString } from '../../base/bytes.ts'
import { CHECKED_BYTES_MIN } from '../../base/memory-plan.ts'
import { hashOf, LocationIndex, NO_LOCATION } from './location-index.ts'

/**
 * A location packs a segment number and an offset, in units of this many bytes, into 32 bits. That addresses 32 GiB of short
 * values.
 */
const UNIT_BYTES = 8
const UNIT_BITS = 15
const SEGMENT_BYTES_MAX = UNIT_BYTES << UNIT_BITS
const SEGMENT_BYTES_MIN = 256
const SEGMENTS_MAX = 2 ** (32 - UNIT_BITS) - 1
/**
 * The minimum number of segments. A small cache uses smaller segments, so that it does not evict half of its contents at
 * once.
 */
const SEGMENTS_MIN = 8
/** The memory overhead of a segment. */
const SEGMENT_OVERHEAD_BYTES = 256
/** Records larger than 1 / `SHARED_DIVISOR` of a segment get their own segment. */
const SHARED_DIVISOR = 4
/** Records larger than 1 / `KEPT_DIVISOR` of the cache are not cached. */
const KEPT_DIVISOR = 4
/** The maximum number of bytes that one call of `limit` releases. */
const RELEASE_BYTES_MAX = 2 * SEGMENT_BYTES_MAX
/** A segment is reused once this share of it is dead. Its live records then fit into the half that recycling keeps. */
const DEAD_SHARE_MIN = 5 / 8
const HEADER_BYTES = 8
const USED = 0x8000_0000
const LENGTH_MASK = 0x7fff_ffff
const ABSENT = 0xffff_ffff
/** Keys up to this length are copied in a loop, which is faster than a native call. */
const SHORT_KEY_BYTES = 48
const TABLE_BITS_MAX = 8
const BYTES_PER_TABLE_LOG2 = 16

type Segment = {
  readonly number: number
  readonly kind: 'shared'
  readonly buffer: Buffer
  readonly words: Uint32Array
  end: number
  deadBytes: number
}
type LongValue = {
  readonly number: number
  readonly kind: 'long'
  readonly key: ByteString
  readonly bytes: number
  value: ByteString | null
  isUsed: boolean
}

export class ValueCache {
  #limitBytes: number
  readonly #segmentBytes: number
  readonly #index: LocationIndex
  /** Indexed by segment number. Numbers start at 1, so that no location equals `NO_LOCATION`. */
  #segments: (Segment | LongValue | null)[] = [null]
  #freeNumbers: number[] = []
  /** Oldest first. */
  readonly #order = new Set<Segment | LongValue>()
  readonly #mostlyDead = new Set<Segment>()
  #current: Segment | null = null
  #segmentsBytes = 0
  /** The key and result of the last lookup, which are kept because a write command reads the same key several times. */
  #lastKey: ByteString | null = null
  #lastValue: ByteString | null = null

  constructor(limitBytes: number) {
    assert(limitBytes >= 0)
    this.#limitBytes = limitBytes
    const wanted = 2 ** Math.floor(Math.log2(Math.max(1, limitBytes / SEGMENTS_MIN)))
    this.#segmentBytes = Math.min(SEGMENT_BYTES_MAX, Math.max(SEGMENT_BYTES_MIN, wanted))
    const tableBits = Math.floor(Math.log2(Math.max(1, limitBytes))) - BYTES_PER_TABLE_LOG2
    this.#index = new LocationIndex(this, Math.min(TABLE_BITS_MAX, Math.max(0, tableBits)))
  }

  /** Call repeatedly to shrink the cache. Each call releases only a little, to avoid blocking the event loop. */
  limit(bytes: number): void {
    assert(bytes >= 0)
    this.#limitBytes = Math.max(bytes, Math.min(this.#limitBytes, this.bytes - RELEASE_BYTES_MAX))
    this.#evict(0)
  }

  /** All allocated bytes, including unused ones. */
  get bytes(): number {
    return this.#segmentsBytes + this.#index.bytes
  }

  get(key: ByteString, hash = hashOf(key)): ByteString | null | undefined {
    return this.#look(key, hash, true)
  }

  /** Like `get`, but does not mark the value as used. */
  peek(key: ByteString, hash = hashOf(key)): ByteString | null | undefined {
    return this.#look(key, hash, false)
  }

  /** Neither `get` nor `has` evicts, so all values found by consecutive lookups are cached at the same time. */
  has(key: ByteString, hash = hashOf(key)): boolean {
    return key === this.#lastKey || this.#index.find(hash, key) !== NO_LOCATION
  }

  set(key: ByteString, value: ByteString | null, hash = hashOf(key)): void {
    this.#lastKey = null
    const location = this.#index.find(hash, key)
    if (location !== NO_LOCATION) {
      if (this.#overwrite(location, key, value)) return
      this.#index.remove(hash, key)
      this.#drop(location)
    }
    const bytes = recordBytes(key.length, value)
    // Too large to cache. The stale value has already been removed.
    if (bytes > this.#limitBytes / KEPT_DIVISOR) return
    if (!this.#evict(this.#index.growthBytes(hash))) return
    this.#index.prepare(hash)
    const isLong = bytes > this.#segmentBytes / SHARED_DIVISOR
    const written = isLong ? this.#addLong(key, value, bytes) : this.#append(key, value, bytes)
    if (written !== NO_LOCATION && !this.#index.insert(hash, written)) this.#drop(written)
  }

  delete(key: ByteString): void {
    this.#lastKey = null
    const hash = hashOf(key)
    const location = this.#index.find(hash, key)
    if (location === NO_LOCATION) return
    this.#index.remove(hash, key)
    this.#drop(location)
  }

  /** Frees the values whose memory the next garbage collection returns to the operating system. */
  evictLarge(): void {
    for (const segment of this.#order)
      if (segment.kind === 'long' && segment.bytes >= CHECKED_BYTES_MIN) this.delete(segment.key)
  }

  clear(): void {
    this.#lastKey = null
    this.#lastValue = null
    this.#index.clear()
    this.#segments = [null]
    this.#freeNumbers = []
    this.#order.clear()
    this.#mostlyDead.clear()
    this.#current = null
    this.#segmentsBytes = 0
  }

  /** Called by the index. */
  isKeyAt(location: number, key: ByteString): boolean {
    const segment = this.#segmentAt(location)
    if (segment.kind === 'long') return segment.key === key
    const at = placeIn(location)
    const { length } = key
    if (((segment.words[at >>> 2] as number) & LENGTH_MASK) !== length) return false
    const { buffer } = segment
    for (let from = at + HEADER_BYTES, char = 0; char < length; char++) {
      if (buffer[from + char] !== key.charCodeAt(char)) return false
    }
    return true
  }

  #look(key: ByteString, hash: number, isUse: boolean): ByteString | null | undefined {
    if (key === this.#lastKey) return this.#lastValue
    const location = this.#index.find(hash, key)
    if (location === NO_LOCATION) return undefined
    const segment = this.#segmentAt(location)
    if (segment.kind === 'long') {
      segment.isUsed ||= isUse
      return segment.value
    }
    const { words, buffer } = segment
    const at = placeIn(location)
    if (isUse) words[at >>> 2] = key.length | USED
    const length = words[(at >>> 2) + 1] as number
    const from = at + HEADER_BYTES + key.length
    const value = length === ABSENT ? null : buffer.latin1Slice(from, from + length)
    this.#lastKey = key
    this.#lastValue = value
    return value
  }

  /** Overwrites in place and marks the value as used. Returns false if the size differs. */
  #overwrite(location: number, key: ByteString, value: ByteString | null): boolean {
    const segment = this.#segmentAt(location)
    if (segment.kind === 'long') {
      if (recordBytes(key.length, value) !== segment.bytes) return false
      segment.value = value
      segment.isUsed = true
      return true
    }
    const { words, buffer } = segment
    const at = placeIn(location)
    if (words[(at >>> 2) + 1] !== lengthWord(value)) return false
    words[at >>> 2] = key.length | USED
    if (value !== null) buffer.latin1Write(value, at + HEADER_BYTES + key.length, value.length)
    return true
  }

  #append(key: ByteString, value: ByteString | null, bytes: number): number {
    let segment = this.#current
    if (segment === null || segment.end + bytes > this.#segmentBytes) segment = this.#nextSegment()
    if (segment === null) return NO_LOCATION
    const at = segment.end
    // The record always fits: at least half of a recycled segment is free, and any record stored in a shared segment is smaller
    // than that.
    assert(at + bytes <= this.#segmentBytes)
    segment.end += bytes
    segment.words[at >>> 2] = key.length
    segment.words[(at >>> 2) + 1] = lengthWord(value)
    const from = at + HEADER_BYTES
    if (key.length > SHORT_KEY_BYTES) segment.buffer.latin1Write(key, from, key.length)
    else for (let char = 0; char < key.length; char++) segment.buffer[from + char] = key.charCodeAt(char)
    if (value !== null) segment.buffer.latin1Write(value, from + key.length, value.length)
    return locationOf(segment.number, at)
  }

  #addLong(key: ByteString, value: ByteString | null, bytes: number): number {
    if (!this.#evict(bytes + SEGMENT_OVERHEAD_BYTES)) return NO_LOCATION
    const number = this.#takeNumber()
    this.#admit({ number, kind: 'long', key, value, bytes, isUsed: false })
    return locationOf(number, 0)
  }

  /** Reuses a mostly dead segment, or else allocates one, or at the limit recycles the oldest. Null if not even one fits. */
  #nextSegment(): Segment | null {
    const [mostlyDead] = this.#mostlyDead
    if (mostlyDead !== undefined) return this.#recycle(mostlyDead, true)
    const takes = this.#segmentBytes + SEGMENT_OVERHEAD_BYTES
    while (this.bytes + takes > this.#limitBytes || !this.#hasNumber) {
      const oldest = this.#takeOldest()
      if (oldest === null) return null
      if (oldest.kind === 'shared') return this.#recycle(oldest, false)
      this.#passOver(oldest)
    }
    const buffer = Buffer.allocUnsafeSlow(this.#segmentBytes)
    const words = new Uint32Array(buffer.buffer, buffer.byteOffset, this.#segmentBytes >>> 2)
    const segment: Segment = {
      number: this.#takeNumber(),
      kind: 'shared',
      buffer,
      words,
      end: 0,
      deadBytes: 0,
    }
    this.#admit(segment)
    this.#current = segment
    return segment
  }

  #recycle(segment: Segment, keepsUnused: boolean): Segment {
    this.#order.delete(segment)
    this.#order.add(segment)
    this.#moveUsed(segment, segment, keepsUnused)
    this.#current = segment
    return segment
  }

  /** Evicts until `bytes` fit. Returns false if they do not fit in the empty cache. */
  #evict(bytes: number): boolean {
    while (this.bytes + bytes > this.#limitBytes || !this.#hasNumber) {
      const oldest = this.#takeOldest()
      if (oldest === null) return false
      if (oldest.kind === 'long') this.#passOver(oldest)
      else this.#retire(oldest)
    }
    return true
  }

  /** Evicts a long value, or gives it a second chance if it was used. */
  #passOver(oldest: LongValue): void {
    if (oldest.isUsed) {
      oldest.isUsed = false
      this.#order.add(oldest)
      return
    }
    this.#index.remove(hashOf(oldest.key), oldest.key)
    this.#release(oldest)
  }

  /** Frees a segment instead of recycling it. Its used records move to the current segment. */
  #retire(segment: Segment): void {
    const isCurrent = segment === this.#current
    this.#moveUsed(segment, this.#current)
    if (isCurrent && segment.end > 0) {
      // The current segment still holds its used records, so requeue it. The move cleared their used flags, so the next eviction
      // pass frees it.
      this.#order.add(segment)
      return
    }
    if (isCurrent) this.#current = null
    this.#release(segment)
  }

  /**
   * Moves the used records to another segment while they fit, or to the front of the same segment, up to half of it.
   * Evicts the rest.
   */
  #moveUsed(segment: Segment, target: Segment | null, keepsUnused = false): void {
    this.#mostlyDead.delete(segment)
    segment.deadBytes = 0
    const { words, buffer, number, end } = segment
    if (target === segment) segment.end = 0
    const endMax = target === segment ? this.#segmentBytes / 2 : this.#segmentBytes
    for (let at = 0; at < end;) {
      const head = words[at >>> 2] as number
      const keyEnd = at + HEADER_BYTES + (head & LENGTH_MASK)
      const next = at + recordBytesAt(segment, at)
      const key = buffer.latin1Slice(at + HEADER_BYTES, keyEnd)
      const hash = hashOf(key)
      if (this.#index.find(hash, key) === locationOf(number, at)) {
        if ((keepsUnused || head >= USED) && target !== null && target.end + next - at <= endMax) {
          // Update the index before the bytes move, because it compares the key at the old location.
          this.#index.move(hash, key, locationOf(target.number, target.end))
          words[at >>> 2] = head & LENGTH_MASK
          buffer.copy(target.buffer, target.end, at, next)
          target.end += next - at
        } else this.#index.remove(hash, key)
      }
      at = next
    }
  }

  /** Frees a record that was removed from the index. In a shared segment, its bytes stay dead until recycling. */
  #drop(location: number): void {
    const segment = this.#segmentAt(location)
    if (segment.kind === 'shared') {
      segment.deadBytes += recordBytesAt(segment, placeIn(location))
      if (segment.deadBytes >= DEAD_SHARE_MIN * this.#segmentBytes) this.#mostlyDead.add(segment)
      return
    }
    this.#order.delete(segment)
    this.#release(segment)
  }

  #takeOldest(): Segment | LongValue | null {
    const [oldest] = this.#order
    if (oldest === undefined) return null
    this.#order.delete(oldest)
    return oldest
  }

  get #hasNumber(): boolean {
    return this.#freeNumbers.length > 0 || this.#segments.length <= SEGMENTS_MAX
  }

  #takeNumber(): number {
    assert(this.#hasNumber)
    return this.#freeNumbers.pop() ?? this.#segments.push(null) - 1
  }

  #admit(segment: Segment | LongValue): void {
    this.#segments[segment.number] = segment
    this.#order.add(segment)
    this.#segmentsBytes += this.#costOf(segment)
  }

  #release(segment: Segment | LongValue): void {
    this.#segments[segment.number] = null
    this.#freeNumbers.push(segment.number)
    this.#segmentsBytes -= this.#costOf(segment)
    assert(this.#segmentsBytes >= 0)
  }

  #costOf(segment: Segment | LongValue): number {
    return SEGMENT_OVERHEAD_BYTES + (segment.kind === 'shared' ? this.#segmentBytes : segment.bytes)
  }

  #segmentAt(location: number): Segment | LongValue {
    const segment = this.#segments[location >>> UNIT_BITS]
    if (segment === null || segment === undefined)
      assert.fail('the value cache index refers to a missing entry')
    return segment
  }
}

function locationOf(segment: number, at: number): number {
  return ((segment << UNIT_BITS) | (at / UNIT_BYTES)) >>> 0
}

function placeIn(location: number): number {
  return (location & ((1 << UNIT_BITS) - 1)) * UNIT_BYTES
}

function lengthWord(value: ByteString | null): number {
  return value === null ? ABSENT : value.length
}

function recordBytes(keyLength: number, value: ByteString | null): number {
  return alignedBytes(keyLength + (value === null ? 0 : value.length))
}

function recordBytesAt({ words }: Segment, at: number): number {
  const length = words[(at >>> 2) + 1] as number
  return alignedBytes(((words[at >>> 2] as number) & LENGTH_MASK) + (length === ABSENT ? 0 : length))
}

function alignedBytes(contentBytes: number): number {
  return (HEADER_BYTES + contentBytes + UNIT_BYTES - 1) & -UNIT_BYTES
}
