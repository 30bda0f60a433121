/**
 * Bloom filters for keys that are looked up before their first write, such as receipts. No cache can hold such a key, so each
 * command would otherwise wait for the engine and then run again.
 *
 * Invariant: a prefix has a filter only if it was observed to be empty, and the filter has every key written since.
 */
import type { ByteString } from '../../base/bytes.ts'
import type { KeyRange } from '../../base/machine.ts'

/** See `Machine.filterPrefixOf`. */
export type PrefixOf = (key: ByteString) => ByteString | null

/** A key sets four bits of one word. At this density, a level has about 1% false positives. */
const KEYS_PER_WORD = 2
const LEVEL_WORDS = { first: 64, growth: 8, max: 256 * 1024 }
const PREFIX_BYTES = 512

/** Keys go to the last level, until it has no `room`. */
type Filter = { readonly levels: Int32Array[]; room: number }

export class PrefixFilters {
  readonly #prefixOf: PrefixOf
  /** Oldest first. Null: the prefix was not empty. */
  readonly #filters = new Map<ByteString, Filter | null>()
  #bytesMax: number
  #bytes = 0

  constructor(prefixOf: PrefixOf, bytesMax: number) {
    this.#prefixOf = prefixOf
    this.#bytesMax = bytesMax
  }

  get bytes(): number {
    return this.#bytes
  }

  limit(bytesMax: number): void {
    this.#bytesMax = bytesMax
    this.#grow(0)
  }

  /** False if the key may exist. */
  isAbsent(key: ByteString, hash: number): boolean {
    const prefix = this.#prefixOf(key)
    const filter = prefix === null ? null : this.#filters.get(prefix)
    if (!filter) return false
    const mask = maskOf(hash)
    return filter.levels.every((words) => ((words[hash & (words.length - 1)] as number) & mask) !== mask)
  }

  /** The ranges to fetch together with these keys, and to report to `learn`. */
  unknownRanges(keys: readonly ByteString[]): KeyRange[] {
    const prefixes = new Set<ByteString>()
    for (const key of keys) {
      const prefix = this.#prefixOf(key)
      if (prefix !== null && !this.#filters.has(prefix)) prefixes.add(prefix)
    }
    return [...prefixes].map((from) => ({ from, to: `${from}\xff`, limit: 1 }))
  }

  /** `isEmpty` must hold for the current state. */
  learn({ from }: KeyRange, isEmpty: boolean): void {
    if (this.#filters.has(from)) return
    this.#filters.set(from, isEmpty ? { levels: [], room: 0 } : null)
    this.#grow(PREFIX_BYTES)
  }

  /** A deletion means that the prefix has expired, so it frees the filter. */
  written(key: ByteString, hash: number, isDeleted: boolean): void {
    const prefix = this.#prefixOf(key)
    if (prefix === null) return
    if (isDeleted) return this.#forget(prefix)
    const filter = this.#filters.get(prefix)
    if (!filter) return
    const { levels } = filter
    if (filter.room === 0) {
      const { first, growth, max } = LEVEL_WORDS
      const level = new Int32Array(Math.min(max, first * growth ** levels.length))
      levels.push(level)
      filter.room = KEYS_PER_WORD * level.length
      this.#grow(level.byteLength)
    }
    const words = levels.at(-1) as Int32Array
    const at = hash & (words.length - 1)
    words[at] = (words[at] as number) | maskOf(hash)
    filter.room -= 1
  }

  clear(): void {
    this.#filters.clear()
    this.#bytes = 0
  }

  #grow(bytes: number): void {
    this.#bytes += bytes
    for (const oldest of this.#filters.keys()) {
      if (this.#bytes <= this.#bytesMax) return
      this.#forget(oldest)
    }
  }

  #forget(prefix: ByteString): void {
    for (const words of this.#filters.get(prefix)?.levels ?? []) this.#bytes -= words.byteLength
    if (this.#filters.delete(prefix)) this.#bytes -= PREFIX_BYTES
  }
}

/** The low bits of the hash choose the word, so the mask comes from the high bits of a product. A shift uses five bits of its count. */
function maskOf(hash: number): number {
  const bits = Math.imul(hash, 0x9e37_79b1)
  return (1 << (bits >>> 27)) | (1 << (bits >>> 22)) | (1 << (bits >>> 17)) | (1 << (bits >>> 12))
}
