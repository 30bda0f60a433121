/**
 * The primary keys that an import has read. A `Set` would end at 2²⁴ entries, and could exhaust the heap before that, so the keys
 * are in a hash table outside the heap. A leading run of consecutive integers takes no memory.
 *
 * Failure model: an integer is stored exactly, and a string as 95 bits of its SHA-256 hash. Among a billion strings, two distinct
 * ones count as equal with a probability of about 10⁻¹¹.
 */
import { hash } from 'node:crypto'

const WORDS_PER_KEY = 3
const INITIAL_SLOTS = 1_024
const LOAD_MAX = 0.75

export class SeenKeys {
  /** Open addressing with linear probing. The last word of a slot is 0 only if the slot is empty. */
  #words = new Uint32Array(WORDS_PER_KEY * INITIAL_SLOTS)
  #count = 0
  #run: { readonly first: bigint; last: bigint } | null = null

  /** Returns false if the key was added before. */
  add(key: bigint | string): boolean {
    if (typeof key === 'string') {
      const digest = hash('sha256', key, 'buffer')
      return this.#insert(digest.readUInt32LE(0), digest.readUInt32LE(4), (digest.readUInt32LE(8) | 1) >>> 0)
    }
    this.#run ??= { first: key, last: key - 1n }
    if (key >= this.#run.first && key <= this.#run.last) return false
    if (this.#count > 0 || key !== this.#run.last + 1n)
      return this.#insert(Number(BigInt.asUintN(32, key)), Number(BigInt.asUintN(32, key >> 32n)), 1)
    this.#run.last = key
    return true
  }

  #insert(low: number, middle: number, high: number): boolean {
    if (this.#count >= (LOAD_MAX * this.#words.length) / WORDS_PER_KEY) this.#grow()
    const words = this.#words
    const slots = words.length / WORDS_PER_KEY
    // Fibonacci hashing: the top bits of the product spread keys that differ in any bit.
    const mixed = Math.imul(low ^ Math.imul(middle, 0x85ebca6b), 0x9e3779b1) >>> 0
    for (let slot = Math.floor((mixed / 2 ** 32) * slots); ; slot = (slot + 1) % slots) {
      const at = slot * WORDS_PER_KEY
      if (words[at] === low && words[at + 1] === middle && words[at + 2] === high) return false
      if (words[at + 2] !== 0) continue
      words[at] = low
      words[at + 1] = middle
      words[at + 2] = high
      this.#count++
      return true
    }
  }

  #grow(): void {
    const old = this.#words
    this.#words = new Uint32Array(2 * old.length)
    this.#count = 0
    for (let at = 0; at < old.length; at += WORDS_PER_KEY)
      if (old[at + 2] !== 0) this.#insert(old[at] as number, old[at + 1] as number, old[at + 2] as number)
  }
}
