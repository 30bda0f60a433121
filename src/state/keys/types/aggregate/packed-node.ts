/**
 * A tree node, read and edited in its stored form: a height byte, then packed items (packing.ts). A command touches few
 * items of a page, so decoding and encoding all of them would be most of its cost.
 *
 * A leaf (height 0) holds elements. A branch holds one reference per child: page:u64 count:u32 separator. `count` is the
 * number of elements in the subtree. In an ordered tree, `separator` is a lower bound on those elements.
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../../base/bytes.ts'
import { readU32, readU64, u32Bytes, u64Bytes } from '../../record-keys.ts'
import { LONG, LONG_PREFIX_BYTES, pack, packOne } from './packing.ts'

const COUNT_AT = 8
export const SEPARATOR_AT = 12
/** Beyond this many equal bytes, a native comparison is faster than a loop. */
const COMPARED_BYTES_MAX = 32

export function makeReference(page: number, count: number, separator: ByteString): ByteString {
  return u64Bytes(page) + u32Bytes(count) + separator
}

export function nodeOf(height: number, items: readonly ByteString[]): TreeNode {
  return new TreeNode(String.fromCharCode(height) + pack(items))
}

export class TreeNode {
  readonly height: number
  /** The result of the previous search by key, or -1. Only a hint for the next search. */
  lastFound: number = -1
  #bytes: ByteString
  /** The offset of each item's length prefix, and the end of the last item. */
  readonly #offsets: number[] = []
  /** The element count of each child of a branch. */
  readonly #counts: number[] = []
  #longItems = 0

  constructor(bytes: ByteString) {
    this.height = bytes.charCodeAt(0)
    this.#bytes = bytes
    this.#index()
  }

  get bytes(): ByteString {
    return this.#bytes
  }

  get length(): number {
    return this.#offsets.length - 1
  }

  /** The size that the page limits apply to: the items, and one byte for each. */
  get size(): number {
    return this.#bytes.length - 1 - this.#longItems * (LONG_PREFIX_BYTES - 1)
  }

  /** The number of elements in the subtree. */
  get count(): number {
    return this.height === 0 ? this.length : this.countBefore(this.length)
  }

  /** Returns an item without its first `skip` bytes. */
  item(index: number, skip: number = 0): ByteString {
    return this.#bytes.slice(this.#start(index) + skip, this.#offsets[index + 1])
  }

  items(from: number = 0, to: number = this.length): ByteString[] {
    const items: ByteString[] = []
    for (let index = from; index < Math.min(to, this.length); index++) items.push(this.item(index))
    return items
  }

  pageOf(index: number): number {
    return readU64(this.#bytes, this.#start(index))
  }

  countOf(index: number): number {
    return this.#counts[index] as number
  }

  /** The number of elements under the first `end` children. */
  countBefore(end: number): number {
    let count = 0
    for (let index = 0; index < end; index++) count += this.#counts[index] as number
    return count
  }

  /** Compares an item, without its first `skip` bytes, with `key`. The result is negative if the item is less. */
  compare(index: number, skip: number, key: ByteString): number {
    const bytes = this.#bytes
    const start = this.#start(index) + skip
    const length = (this.#offsets[index + 1] as number) - start
    const common = Math.min(length, key.length)
    for (let at = 0; at < common; at++) {
      if (at === COMPARED_BYTES_MAX) {
        const item = bytes.slice(start, start + length)
        return item < key ? -1 : Number(item !== key)
      }
      const difference = bytes.charCodeAt(start + at) - key.charCodeAt(at)
      if (difference !== 0) return difference
    }
    return length - key.length
  }

  /** Replaces the items in [from, to) with one item, or with none. */
  splice(from: number, to: number, item: ByteString | null): void {
    const offsets = this.#offsets
    const [start, end] = [offsets[from] as number, offsets[to] as number]
    if (this.#longItems > 0)
      for (let index = from; index < to; index++)
        if (this.#bytes.charCodeAt(offsets[index] as number) === LONG) this.#longItems -= 1
    const packed = item === null ? '' : packOne(item)
    this.#bytes = this.#bytes.slice(0, start) + packed + this.#bytes.slice(end)
    const shift = packed.length - (end - start)
    for (let index = to; index < offsets.length; index++) offsets[index] = (offsets[index] as number) + shift
    if (item === null) {
      offsets.splice(from, to - from)
      this.#counts.splice(from, to - from)
      return
    }
    offsets.splice(from, to - from, start)
    if (item.length >= LONG) this.#longItems += 1
    if (this.height > 0) this.#counts.splice(from, to - from, readU32(item, COUNT_AT))
  }

  /** Adds to the element count of a child. */
  addCount(index: number, change: number): void {
    const count = this.countOf(index) + change
    const at = this.#start(index) + COUNT_AT
    this.#counts[index] = count
    this.#bytes = this.#bytes.slice(0, at) + u32Bytes(count) + this.#bytes.slice(at + 4)
  }

  /** A new node with the items in [from, to). */
  part(from: number, to: number): TreeNode {
    return new TreeNode(this.#bytes.charAt(0) + this.#bytes.slice(this.#offsets[from], this.#offsets[to]))
  }

  /** The offset of an item's first byte. The item's stored size determines whether its length prefix is short or long. */
  #start(index: number): number {
    const offset = this.#offsets[index] as number
    return offset + ((this.#offsets[index + 1] as number) - offset > LONG ? LONG_PREFIX_BYTES : 1)
  }

  #index(): void {
    const bytes = this.#bytes
    let at = 1
    while (at < bytes.length) {
      this.#offsets.push(at)
      let length = bytes.charCodeAt(at++)
      if (length === LONG) {
        length = readU32(bytes, at)
        at += LONG_PREFIX_BYTES - 1
        this.#longItems += 1
      }
      if (this.height > 0) this.#counts.push(readU32(bytes, at + COUNT_AT))
      at += length
    }
    assert(at === bytes.length, 'a tree node is truncated')
    this.#offsets.push(at)
  }
}
