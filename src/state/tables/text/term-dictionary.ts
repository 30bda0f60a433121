/**
 * Assigns consecutive ids to terms. A hash table in typed arrays: unlike a `Map`, it has no entry limit, costs the garbage
 * collector nothing, and does not retain the texts that terms were sliced from.
 */
import { Buffer } from 'node:buffer'
import { withCapacity } from './with-capacity.ts'

export const NO_TERM = -1
const FIRST_SLOTS = 16

export class TermDictionary {
  /** Open addressing, at most half full. A slot holds id + 1, or 0. */
  #slots = new Uint32Array(FIRST_SLOTS)
  #hashes = new Uint32Array(FIRST_SLOTS)
  /** Term i is `#chars` from `#offsets[i]` to `#offsets[i + 1]`. */
  #offsets = new Uint32Array(FIRST_SLOTS)
  #chars = new Uint16Array(FIRST_SLOTS)
  #size = 0

  get memoryBytes(): number {
    return (
      this.#slots.byteLength + this.#hashes.byteLength + this.#offsets.byteLength + this.#chars.byteLength
    )
  }

  get size(): number {
    return this.#size
  }

  termOf(id: number): string {
    const [start, end] = [this.#offsets[id] as number, this.#offsets[id + 1] as number]
    return Buffer.from(this.#chars.buffer, 2 * start, 2 * (end - start)).toString('utf16le')
  }

  find(term: string): number {
    return (this.#slots[this.#slotOf(term, hashOf(term))] as number) - 1
  }

  /** The id of the term, which is added if it is new. */
  intern(term: string): number {
    const hash = hashOf(term)
    const slot = this.#slotOf(term, hash)
    const known = this.#slots[slot] as number
    if (known !== 0) return known - 1
    const id = this.#size++
    const start = this.#offsets[id] as number
    this.#chars = withCapacity(this.#chars, start + term.length)
    for (let at = 0; at < term.length; at++) this.#chars[start + at] = term.charCodeAt(at)
    this.#offsets = withCapacity(this.#offsets, id + 2)
    this.#offsets[id + 1] = start + term.length
    this.#hashes = withCapacity(this.#hashes, id + 1)
    this.#hashes[id] = hash
    this.#slots[slot] = id + 1
    if (2 * this.#size > this.#slots.length) this.#rehash()
    return id
  }

  #slotOf(term: string, hash: number): number {
    const mask = this.#slots.length - 1
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const id = (this.#slots[slot] as number) - 1
      if (id === NO_TERM || (this.#hashes[id] === hash && this.#equals(id, term))) return slot
    }
  }

  #equals(id: number, term: string): boolean {
    const start = this.#offsets[id] as number
    if ((this.#offsets[id + 1] as number) - start !== term.length) return false
    for (let at = 0; at < term.length; at++) if (this.#chars[start + at] !== term.charCodeAt(at)) return false
    return true
  }

  #rehash(): void {
    const slots = new Uint32Array(2 * this.#slots.length)
    const mask = slots.length - 1
    for (let id = 0; id < this.#size; id++) {
      let slot = (this.#hashes[id] as number) & mask
      while (slots[slot] !== 0) slot = (slot + 1) & mask
      slots[slot] = id + 1
    }
    this.#slots = slots
  }
}

/** FNV-1a, with the high bits folded into the low ones that select the slot. */
function hashOf(term: string): number {
  let hash = 0x811c_9dc5
  for (let at = 0; at < term.length; at++) hash = Math.imul(hash ^ term.charCodeAt(at), 0x0100_0193)
  return (hash ^ (hash >>> 15)) >>> 0
}
