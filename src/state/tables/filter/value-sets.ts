/**
 * Hash sets for the constants of an `in` expression, probed once per row. They use open addressing over typed
 * arrays, so a million rows take milliseconds. A lookup returns the member's ordinal, from 0 to `size` - 1,
 * or -1 for a non-member.
 *
 * The client chooses the members and could make them all collide. The table is then rebuilt with another
 * salt, up to `SALTS` times. A list crafted against every salt is slow but still correct.
 */
import { Buffer } from 'node:buffer'

/** A longer probe sequence makes the table rebuild with another salt. */
const PROBES_MAX = 64
const SALTS = 8
/** Up to this many members, one pass over a block for each costs less than a hash lookup for each row. */
export const FEW_MEMBERS = 6

/** 64-bit values as pairs of words, low word first: int64 or the bits of a double. */
export type WideSet = {
  /** The number of distinct members. */
  readonly size: number
  /** Three words per slot: low, high, ordinal + 1. */
  readonly slots: Int32Array
  readonly salt: number
}

export function wideHash(low: number, high: number, salt: number): number {
  let hash = Math.imul(low ^ salt, 0x85ebca6b) ^ Math.imul(high, 0xc2b2ae35)
  hash = Math.imul(hash ^ (hash >>> 15), 0x27d4eb2f)
  return hash ^ (hash >>> 13)
}

export function makeWideSet(values: Float64Array | BigInt64Array): WideSet {
  const words = new Int32Array(values.buffer, values.byteOffset, values.length * 2)
  for (let attempt = 0; ; attempt++) {
    const set = tryWideSet(words, Math.imul(attempt, 0x9e3779b9), attempt === SALTS)
    if (set !== null) return set
  }
}

function tryWideSet(words: Int32Array, salt: number, isLast: boolean): WideSet | null {
  const slots = new Int32Array(capacityFor(words.length / 2) * 3)
  const mask = slots.length / 3 - 1
  let size = 0
  for (let at = 0; at < words.length; at += 2) {
    const low = words[at] as number
    const high = words[at + 1] as number
    let slot = wideHash(low, high, salt) & mask
    let probes = 0
    while (slots[slot * 3 + 2] !== 0 && (slots[slot * 3] !== low || slots[slot * 3 + 1] !== high)) {
      slot = (slot + 1) & mask
      if (++probes > PROBES_MAX && !isLast) return null
    }
    if (slots[slot * 3 + 2] !== 0) continue
    slots[slot * 3] = low
    slots[slot * 3 + 1] = high
    slots[slot * 3 + 2] = ++size
  }
  return { size, slots, salt }
}

export function findWide({ slots, salt }: WideSet, low: number, high: number): number {
  const mask = slots.length / 3 - 1
  let slot = wideHash(low, high, salt) & mask
  for (;;) {
    const ordinal = slots[slot * 3 + 2] as number
    if (ordinal === 0 || (slots[slot * 3] === low && slots[slot * 3 + 1] === high)) return ordinal - 1
    slot = (slot + 1) & mask
  }
}

/** A copy of the members, in no particular order. */
export function wideValuesOf({ slots }: WideSet, form: 'doubles' | 'longs'): Float64Array | BigInt64Array {
  const words: number[] = []
  for (let at = 0; at < slots.length; at += 3)
    if (slots[at + 2] !== 0) words.push(slots[at] as number, slots[at + 1] as number)
  const { buffer } = new Int32Array(words)
  return form === 'longs' ? new BigInt64Array(buffer) : new Float64Array(buffer)
}

/** UTF-8 strings, compared bytewise. */
export type TextSet = {
  readonly size: number
  /** Two words per slot: hash, ordinal + 1. */
  readonly slots: Int32Array
  /** Member i is `bytes` from `offsets[i]` to `offsets[i + 1]`. */
  readonly bytes: Uint8Array
  readonly offsets: Int32Array
  readonly salt: number
}

export function makeTextSet(texts: readonly string[]): TextSet {
  const members = [...new Set(texts)]
  const bytes = Buffer.from(members.join(''), 'utf8')
  const offsets = new Int32Array(members.length + 1)
  for (const [index, member] of members.entries()) {
    offsets[index + 1] = (offsets[index] as number) + Buffer.byteLength(member, 'utf8')
  }
  for (let attempt = 0; ; attempt++) {
    const salt = Math.imul(attempt + 1, 0x9e3779b9)
    const slots = tryTextSlots(bytes, offsets, salt, attempt === SALTS)
    if (slots !== null) return { size: members.length, slots, bytes, offsets, salt }
  }
}

function tryTextSlots(
  bytes: Uint8Array,
  offsets: Int32Array,
  salt: number,
  isLast: boolean,
): Int32Array | null {
  const size = offsets.length - 1
  const slots = new Int32Array(capacityFor(size) * 2)
  const mask = slots.length / 2 - 1
  for (let ordinal = 0; ordinal < size; ordinal++) {
    const hash = textHash(bytes, offsets[ordinal] as number, offsets[ordinal + 1] as number, salt)
    let slot = hash & mask
    let probes = 0
    while (slots[slot * 2 + 1] !== 0) {
      slot = (slot + 1) & mask
      if (++probes > PROBES_MAX && !isLast) return null
    }
    slots[slot * 2] = hash
    slots[slot * 2 + 1] = ordinal + 1
  }
  return slots
}

export function findText(set: TextSet, bytes: Uint8Array, start: number, end: number): number {
  const { slots, offsets, salt } = set
  const mask = slots.length / 2 - 1
  const hash = textHash(bytes, start, end, salt)
  let slot = hash & mask
  for (;;) {
    const ordinal = (slots[slot * 2 + 1] as number) - 1
    if (ordinal < 0) return -1
    if (slots[slot * 2] === hash) {
      const from = offsets[ordinal] as number
      const isSameLength = (offsets[ordinal + 1] as number) - from === end - start
      if (isSameLength && hasBytesAt(bytes, start, set.bytes, from, end - start)) return ordinal
    }
    slot = (slot + 1) & mask
  }
}

/** Views of the members, in the order of their ordinals. */
export function textsOf({ size, bytes, offsets }: TextSet): Uint8Array[] {
  return Array.from({ length: size }, (_, at) => bytes.subarray(offsets[at], offsets[at + 1]))
}

function textHash(bytes: Uint8Array, start: number, end: number, salt: number): number {
  let hash = salt
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 15), 0x27d4eb2f)
  return hash ^ (hash >>> 13)
}

/** Whether `length` bytes of `bytes` from `at` equal those of `wanted` from `from`. */
export function hasBytesAt(
  bytes: Uint8Array,
  at: number,
  wanted: Uint8Array,
  from: number,
  length: number,
): boolean {
  for (let index = 0; index < length; index++) {
    if (bytes[at + index] !== wanted[from + index]) return false
  }
  return true
}

/** The table is at most half full, so every lookup ends at an empty slot. */
function capacityFor(size: number): number {
  let capacity = 8
  while (capacity < size * 2) capacity *= 2
  return capacity
}
