/**
 * An insertion-ordered map for keys whose hash is already known.
 *
 * V8 hashes every new string, which costs more than the rest of a `Map` lookup. Callers have already hashed the key for
 * the value cache.
 *
 * It uses open addressing without removal. The hash is not seeded, so an attacker can choose colliding keys. A key that
 * finds no slot within `PROBES_MAX` probes overflows into a `Map`, whose hash is seeded.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { KeyOrder } from '../../base/containers/key-order.ts'

const PROBES_MAX = 64
const SLOTS_FIRST = 16
/** A slot holds a hash and a 1-based record position; position 0 marks a free slot. */
const SLOT_WORDS = 2
const NO_SLOTS = new Uint32Array(0)

const NOT_REWRITTEN = -1

/** A write adds a key, rewrites it for the first time since `takeRewritten`, or rewrites it again. */
export type SetResult = 'added' | 'rewritten' | 'rewrittenAgain'
export type RewrittenVisitor = (
  partition: number,
  key: ByteString,
  value: ByteString | null,
  hash: number,
) => void

export class RecordTable {
  readonly #keys: ByteString[] = []
  readonly #hashes: number[] = []
  readonly #values: (ByteString | null)[] = []
  /**
   * Indexed by record position: the record's partition if it was rewritten since the last `takeRewritten`, and otherwise
   * `NOT_REWRITTEN`.
   */
  readonly #partitions: number[] = []
  #rewritten: number[] = []
  #slots = NO_SLOTS
  /** The positions of the keys that found no slot. */
  #crowded: Map<ByteString, number> | null = null
  readonly #order = new KeyOrder(this.#keys)

  get size(): number {
    return this.#keys.length
  }

  /** Returns undefined if the key is absent. */
  get(key: ByteString, hash: number): ByteString | null | undefined {
    const place = this.#find(key, hash)
    return place === 0 ? undefined : this.#values[place - 1]
  }

  set(key: ByteString, hash: number, value: ByteString | null, partition: number = 0): SetResult {
    const known = this.#find(key, hash)
    if (known !== 0) {
      this.#values[known - 1] = value
      if (this.#partitions[known - 1] !== NOT_REWRITTEN) return 'rewrittenAgain'
      this.#partitions[known - 1] = partition
      this.#rewritten.push(known - 1)
      return 'rewritten'
    }
    this.#keys.push(key)
    this.#hashes.push(hash)
    this.#values.push(value)
    this.#partitions.push(NOT_REWRITTEN)
    // Keep the table at most half full, so that probe sequences stay short and most misses take one probe.
    if (this.#keys.length * SLOT_WORDS * 2 > this.#slots.length) this.#grow()
    else this.#place(this.#keys.length)
    return 'added'
  }

  /** Visits the current value of each record that was rewritten since the last call. */
  takeRewritten(visit: RewrittenVisitor): void {
    for (const at of this.#rewritten) {
      const partition = this.#partitions[at] as number
      this.#partitions[at] = NOT_REWRITTEN
      visit(
        partition,
        this.#keys[at] as ByteString,
        this.#values[at] as ByteString | null,
        this.#hashes[at] as number,
      )
    }
    this.#rewritten = []
  }

  /** Takes a callback, because an iterator is three times slower. */
  forEach(visit: (key: ByteString, value: ByteString | null, hash: number) => void): void {
    for (let at = 0; at < this.#keys.length; at++)
      visit(this.#keys[at] as ByteString, this.#values[at] as ByteString | null, this.#hashes[at] as number)
  }

  /** How many keys are smaller than `key`. */
  rankOf(key: ByteString): number {
    return this.#order.rankOf(key)
  }

  /** The key at `rank` in sorted order. Ranks are valid until the next key is added. */
  keyAt(rank: number): ByteString {
    return this.#keys[this.#order.placeOf(rank)] as ByteString
  }

  valueAt(rank: number): ByteString | null {
    return this.#values[this.#order.placeOf(rank)] as ByteString | null
  }

  /** Returns the key's 1-based position, or 0 if it is absent. */
  #find(key: ByteString, hash: number): number {
    const slots = this.#slots
    if (slots.length === 0) return 0
    const mask = slots.length / SLOT_WORDS - 1
    for (let probe = 0, slot = hash & mask; probe < PROBES_MAX; probe++, slot = (slot + 1) & mask) {
      const place = slots[slot * SLOT_WORDS + 1] as number
      if (place === 0) return 0
      if (((slots[slot * SLOT_WORDS] as number) ^ hash) === 0 && this.#keys[place - 1] === key) return place
    }
    return this.#crowded?.get(key) ?? 0
  }

  #place(place: number): void {
    const slots = this.#slots
    const mask = slots.length / SLOT_WORDS - 1
    const hash = this.#hashes[place - 1] as number
    for (let probe = 0, slot = hash & mask; probe < PROBES_MAX; probe++, slot = (slot + 1) & mask) {
      if (slots[slot * SLOT_WORDS + 1] !== 0) continue
      slots[slot * SLOT_WORDS] = hash
      slots[slot * SLOT_WORDS + 1] = place
      return
    }
    this.#crowded ??= new Map()
    this.#crowded.set(this.#keys[place - 1] as ByteString, place)
  }

  #grow(): void {
    this.#slots = new Uint32Array(Math.max(SLOTS_FIRST * SLOT_WORDS, this.#slots.length * 2))
    this.#crowded = null
    for (let place = 1; place <= this.#keys.length; place++) this.#place(place)
    assert(this.#keys.length * SLOT_WORDS <= this.#slots.length)
  }
}
