/**
 * The value cache's index: an open-addressing hash table from a key to its record's location, in typed arrays that the
 * garbage collector does not scan.
 *
 * It consists of many small tables, selected by the upper bits of the hash. Each doubles independently, so no insert
 * rehashes everything. Removal shifts entries back, without tombstones.
 *
 * Failure model: an insert is rejected after `PROBES_MAX` collisions, which an attacker can arrange. That is safe for a
 * cache, and bounds every lookup to that many probes.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'

/** Checks which key is stored at a location. */
type KeyedLocations = { isKeyAt(location: number, key: ByteString): boolean }

export const NO_LOCATION = 0
const PROBES_MAX = 64
const TABLE_SLOTS_FIRST = 8
/** A slot holds two 32-bit words: the hash and the location. */
const SLOT_WORDS = 2
const SLOT_BYTES = 8
/** The load factor above which a table is doubled. */
const FULL_NUMERATOR = 3
const FULL_DENOMINATOR = 4
/**
 * A table counts as sparse up to a load factor of 1 / `CHANCE_DIVISOR`. In a sparse table, `PROBES_MAX` consecutive
 * collisions do not occur by chance.
 */
const CHANCE_DIVISOR = 3

const MULTIPLIER = 0x2c1b3c6d
const MULTIPLIER_END = 0x297a2d39
const START = 0x3c6ef372
const NO_TABLE = new Uint32Array(0)

/** Hashes four characters at a time. The result is a signed 32-bit integer, because V8 boxes larger numbers. */
export function hashOf(key: ByteString): number {
  const { length } = key
  const whole = length & ~3
  let hash = START ^ length
  let at = 0
  for (; at < whole; at += 4) {
    const word =
      key.charCodeAt(at) |
      (key.charCodeAt(at + 1) << 8) |
      (key.charCodeAt(at + 2) << 16) |
      (key.charCodeAt(at + 3) << 24)
    hash = Math.imul(hash ^ word, MULTIPLIER)
    hash ^= hash >>> 15
  }
  for (; at < length; at++) {
    hash = Math.imul(hash ^ key.charCodeAt(at), MULTIPLIER)
    hash ^= hash >>> 15
  }
  hash = Math.imul(hash ^ (hash >>> 16), MULTIPLIER_END)
  return hash ^ (hash >>> 15)
}

export class LocationIndex {
  readonly #keyed: KeyedLocations
  readonly #shift: number
  #tables: Uint32Array[]
  #counts: Uint32Array
  #bytes = 0

  /** Creates 2^tableBits tables. */
  constructor(keyed: KeyedLocations, tableBits: number) {
    assert(tableBits >= 0 && tableBits <= 16)
    this.#keyed = keyed
    this.#shift = 32 - tableBits
    this.#tables = new Array(2 ** tableBits).fill(NO_TABLE)
    this.#counts = new Uint32Array(2 ** tableBits)
  }

  get bytes(): number {
    return this.#bytes
  }

  find(hash: number, key: ByteString): number {
    const table = this.#tables[this.#tableOf(hash)] as Uint32Array
    const slot = this.#slotOf(table, hash, key)
    return slot < 0 ? NO_LOCATION : (table[slot * SLOT_WORDS + 1] as number)
  }

  /** The additional bytes that the next insert of this hash would allocate. */
  growthBytes(hash: number): number {
    const at = this.#tableOf(hash)
    const table = this.#tables[at] as Uint32Array
    return isFull(table, (this.#counts[at] as number) + 1)
      ? nextSlots(table) * SLOT_BYTES - table.byteLength
      : 0
  }

  /** Call before an insert. Grows the table if it is full. */
  prepare(hash: number): void {
    const at = this.#tableOf(hash)
    if (isFull(this.#tables[at] as Uint32Array, (this.#counts[at] as number) + 1)) this.#grow(at)
  }

  /**
   * Inserts a key, which must be absent. Returns false if no slot is found within the probe limit. In a sparse table, that
   * indicates adversarial keys. In a fuller table it can happen by chance, so the table grows and the insert is retried,
   * because every lookup of an uncached key costs an engine read.
   */
  insert(hash: number, location: number): boolean {
    assert(location > NO_LOCATION && location >>> 0 === location)
    const at = this.#tableOf(hash)
    if (!place(this.#tables[at] as Uint32Array, hash, location)) {
      const isCrowded =
        (this.#counts[at] as number) * SLOT_WORDS * CHANCE_DIVISOR > (this.#tables[at] as Uint32Array).length
      if (!isCrowded) return false
      this.#grow(at)
      if (!place(this.#tables[at] as Uint32Array, hash, location)) return false
    }
    this.#counts[at] = (this.#counts[at] as number) + 1
    return true
  }

  /** The key must be present. */
  move(hash: number, key: ByteString, location: number): void {
    const table = this.#tables[this.#tableOf(hash)] as Uint32Array
    const slot = this.#slotOf(table, hash, key)
    assert(slot >= 0)
    table[slot * SLOT_WORDS + 1] = location
  }

  /** Returns false if the key was absent. */
  remove(hash: number, key: ByteString): boolean {
    const at = this.#tableOf(hash)
    const table = this.#tables[at] as Uint32Array
    const slot = this.#slotOf(table, hash, key)
    if (slot < 0) return false
    closeGap(table, slot)
    this.#counts[at] = (this.#counts[at] as number) - 1
    return true
  }

  clear(): void {
    this.#tables.fill(NO_TABLE)
    this.#counts.fill(0)
    this.#bytes = 0
  }

  #tableOf(hash: number): number {
    // JavaScript treats a shift by 32 as a shift by 0.
    return this.#shift === 32 ? 0 : hash >>> this.#shift
  }

  #slotOf(table: Uint32Array, hash: number, key: ByteString): number {
    const mask = table.length / SLOT_WORDS - 1
    if (mask < 0) return -1
    for (let probe = 0, slot = hash & mask; probe < PROBES_MAX; probe++, slot = (slot + 1) & mask) {
      const location = table[slot * SLOT_WORDS + 1] as number
      if (location === NO_LOCATION) return -1
      if (((table[slot * SLOT_WORDS] as number) ^ hash) === 0 && this.#keyed.isKeyAt(location, key))
        return slot
    }
    return -1
  }

  /** Doubles a table. Entries that find no slot in the new table are dropped. */
  #grow(at: number): void {
    const before = this.#tables[at] as Uint32Array
    const table = new Uint32Array(nextSlots(before) * SLOT_WORDS)
    let count = 0
    for (let word = 0; word < before.length; word += SLOT_WORDS) {
      const location = before[word + 1] as number
      if (location !== NO_LOCATION && place(table, before[word] as number, location)) count += 1
    }
    this.#tables[at] = table
    this.#counts[at] = count
    this.#bytes += table.byteLength - before.byteLength
  }
}

function isFull(table: Uint32Array, count: number): boolean {
  return count * SLOT_WORDS * FULL_DENOMINATOR > table.length * FULL_NUMERATOR
}

function nextSlots(table: Uint32Array): number {
  return table.length === 0 ? TABLE_SLOTS_FIRST : (table.length / SLOT_WORDS) * 2
}

function place(table: Uint32Array, hash: number, location: number): boolean {
  const mask = table.length / SLOT_WORDS - 1
  for (let probe = 0, slot = hash & mask; probe < PROBES_MAX; probe++, slot = (slot + 1) & mask) {
    if (table[slot * SLOT_WORDS + 1] !== NO_LOCATION) continue
    table[slot * SLOT_WORDS] = hash
    table[slot * SLOT_WORDS + 1] = location
    return true
  }
  return false
}

/** Backward-shift deletion: moves later entries of the probe sequence into the gap that a removal left. */
function closeGap(table: Uint32Array, removed: number): void {
  const mask = table.length / SLOT_WORDS - 1
  let gap = removed
  for (let slot = (gap + 1) & mask; table[slot * SLOT_WORDS + 1] !== NO_LOCATION; slot = (slot + 1) & mask) {
    const hash = table[slot * SLOT_WORDS] as number
    // Skip an entry whose home slot lies cyclically in (gap, slot]: it must stay after the gap.
    if (((slot - hash) & mask) < ((slot - gap) & mask)) continue
    table[gap * SLOT_WORDS] = hash
    table[gap * SLOT_WORDS + 1] = table[slot * SLOT_WORDS + 1] as number
    gap = slot
  }
  table[gap * SLOT_WORDS + 1] = NO_LOCATION
}
