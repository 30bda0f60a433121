/**
 * A counted B+ tree of byte strings: the storage of lists, sorted sets, streams and queues.
 *
 * The root is stored inline by its owner, so a small aggregate is one record. Every reference carries the element count
 * of its subtree, which gives O(log N) access by rank. An ordered tree is also searchable by key. All reads are point
 * reads, which the replica caches and prefetches.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { memberValue } from '../../record.ts'
import type { Reply } from '../../reply.ts'
import { answerInParts, isLongRead, walkKeys } from '../../whole-range.ts'
import { requireReads } from './control-flow.ts'
import { checkElementCount, checkSearchLength } from './limits.ts'
import { makeReference, nodeOf, SEPARATOR_AT, TreeNode } from './packed-node.ts'
import type { PageOwner, Pages } from './pages.ts'
import {
  childForKey,
  childForRank,
  extentOf,
  fitsPage,
  fitsRoot,
  isSparse,
  lowerBound,
  packNodes,
  separatorBetween,
  splitNode,
} from './tree-nodes.ts'

/** Ranks from `from` up to, but not including, `to`. */
export type RankRange = { readonly from: number; readonly to: number }

const EMPTY_LEAF = '\x00'
const FIRST_SEARCH_ELEMENTS = 16
/** The size of an element in a reply, in addition to its bytes. */
const ELEMENT_OVERHEAD_BYTES = 32

export class Tree {
  readonly #pages: Pages<PageOwner>
  readonly #isOrdered: boolean
  #root: TreeNode

  /** `root`: the result of `encode`; null for an empty tree. */
  constructor(pages: Pages<PageOwner>, root: ByteString | null, order: 'ordered' | 'positional') {
    this.#pages = pages
    this.#isOrdered = order === 'ordered'
    this.#root = new TreeNode(root ?? EMPTY_LEAF)
  }

  get count(): number {
    return this.#root.count
  }

  get isInline(): boolean {
    return this.#root.height === 0
  }

  encode(): ByteString {
    return this.#root.bytes
  }

  /** The element at a rank, which must exist. */
  at(rank: number): ByteString {
    let node = this.#root
    let rest = rank
    while (node.height > 0) {
      const [index, within] = childForRank(node, rest)
      node = this.#pages.load(node.pageOf(index))
      rest = within
    }
    return node.item(rest)
  }

  /** The elements at several ranks, with one fetch per level. */
  atAll(ranks: readonly number[]): ByteString[] {
    for (const rank of ranks) {
      let node: TreeNode | undefined = this.#root
      for (let rest = rank; node !== undefined && node.height > 0;) {
        const [index, within] = childForRank(node, rest)
        node = this.#pages.peek(node.pageOf(index))
        rest = within
      }
    }
    requireReads(this.#pages.key.transaction)
    return ranks.map((rank) => this.at(rank))
  }

  /** The number of elements less than `key`. */
  rankOf(key: ByteString): number {
    let node = this.#root
    let rank = 0
    while (node.height > 0) {
      const index = childForKey(node, key)
      rank += node.countBefore(index)
      node = this.#pages.load(node.pageOf(index))
    }
    return rank + lowerBound(node, key)
  }

  /** The element that starts with `key`. No key of the tree may be a prefix of another. */
  find(key: ByteString): ByteString | null {
    let node = this.#root
    while (node.height > 0) node = this.#pages.load(node.pageOf(childForKey(node, key)))
    const index = lowerBound(node, key)
    const item = index < node.length ? node.item(index) : null
    return item?.startsWith(key) === true ? item : null
  }

  /** Finds the element of an inline tree that equals `suffix` after its first `skip` bytes. */
  findInline(skip: number, suffix: ByteString): ByteString | null {
    const root = this.#root
    for (let index = 0; index < root.length; index++)
      if (root.compare(index, skip, suffix) === 0) return root.item(index)
    return null
  }

  /** Loads the leaves of many keys, with one fetch per level. */
  prefetch(keys: readonly ByteString[]): void {
    if (this.isInline) return
    this.request(keys)
    requireReads(this.#pages.key.transaction)
  }

  /** As `prefetch`, but the command continues after a miss, to request pages of other trees too. */
  request(keys: readonly ByteString[]): void {
    for (const key of keys) {
      let node: TreeNode | undefined = this.#root
      while (node !== undefined && node.height > 0)
        node = this.#pages.peek(node.pageOf(childForKey(node, key)))
    }
  }

  slice(from: number, to: number): ByteString[] {
    checkElementCount(to - from)
    return this.#slice(from, to)
  }

  /** Visits the elements of a range in either direction until `visit` returns false. Reads in growing batches. */
  search(
    { from, to }: RankRange,
    isReverse: boolean,
    visit: (item: ByteString, rank: number) => boolean,
  ): void {
    for (let done = 0; done < to - from;) {
      checkSearchLength(done)
      const size = Math.min(Math.max(FIRST_SEARCH_ELEMENTS, done), to - from - done)
      const first = isReverse ? to - done - size : from + done
      const items = this.#slice(first, first + size)
      for (let step = 0; step < size; step++) {
        const index = isReverse ? size - 1 - step : step
        if (!visit(items[index] as ByteString, first + index)) return
      }
      done += size
    }
  }

  /**
   * Replies with a range, converted in ascending order. A long range of a standalone query is read over several event loop
   * turns.
   */
  answer<Item>(
    { from, to }: RankRange,
    convert: (item: ByteString) => Item,
    finish: (items: Item[]) => Reply | undefined,
  ): Reply | undefined {
    const { transaction } = this.#pages.key
    if (this.isInline || from >= to || !isLongRead(transaction, to - from)) {
      const items = this.slice(from, to).map(convert)
      return answerInParts(transaction, false, () => finish(items))
    }
    const { leaves, skipped } = this.#leaves(from, to)
    const items: Item[] = []
    let skip = skipped
    const take = (stored: ByteString | null): number => {
      const leaf = new TreeNode(memberValue(stored as ByteString))
      const wanted = leaf.items(skip, skip + to - from - items.length)
      skip = 0
      for (const item of wanted) items.push(convert(item))
      return (stored as ByteString).length + wanted.length * ELEMENT_OVERHEAD_BYTES
    }
    const keys = leaves.map((id) => this.#pages.recordKey(id))
    return walkKeys(transaction, keys.values(), take, () => finish(items))
  }

  /** Fills an empty tree bottom-up from items in their final order. */
  fill(items: readonly ByteString[]): void {
    let [height, level] = [0, items]
    for (; !fitsRoot(extentOf(height, level)); height++) level = this.#store(packNodes(height, level))
    this.#root = nodeOf(height, level)
  }

  /** Appends items after all existing elements, packed into new full leaves. */
  append(items: readonly ByteString[]): void {
    if (this.isInline) return this.fill([...this.#root.items(), ...items])
    let left = nodeOf(0, [this.at(this.count - 1)])
    for (const leaf of packNodes(0, items)) {
      const separator = this.#isOrdered ? separatorBetween(left, leaf) : ''
      const reference = makeReference(this.#pages.create(leaf), leaf.count, separator)
      this.#grow(this.#putLast(this.#root, reference, leaf.count))
      left = leaf
    }
  }

  /** Inserts into a positional tree. */
  insert(rank: number, item: ByteString): void {
    this.#grow(this.#put(this.#root, rank, item, 0))
  }

  /** Inserts into an ordered tree. */
  add(item: ByteString): void {
    this.#grow(this.#put(this.#root, null, item, 0))
  }

  /** In an ordered tree the new element must have the key of the old one. */
  replace(rank: number, item: ByteString): void {
    this.#grow(this.#put(this.#root, rank, item, 1))
  }

  /** Reads only the pages at both ends of the range. */
  remove(from: number, to: number): void {
    if (from >= to) return
    this.#remove(this.#root, from, to)
    if (this.#root.length === 0) this.#root = new TreeNode(EMPTY_LEAF)
    while (this.#root.height > 0 && this.#root.length === 1) {
      const id = this.#root.pageOf(0)
      const child = this.#pages.load(id)
      if (!fitsRoot(child)) return
      this.#pages.free(id)
      this.#root = child
    }
  }

  /** Removes the element that starts with `key`, which must exist. */
  removeKey(key: ByteString): void {
    const rank = this.rankOf(key)
    this.remove(rank, rank + 1)
  }

  #slice(from: number, to: number): ByteString[] {
    if (from >= to) return []
    if (this.isInline) return this.#root.items(from, to)
    const { leaves, skipped } = this.#leaves(from, to)
    const items: ByteString[] = []
    let skip = skipped
    for (const leaf of this.#pages.loadAll(leaves)) {
      for (const item of leaf.items(skip, skip + to - from - items.length)) items.push(item)
      skip = 0
    }
    return items
  }

  /** The leaf pages of a range, and the number of elements before the range in the first one. Loads only branches. */
  #leaves(from: number, to: number): { readonly leaves: readonly number[]; readonly skipped: number } {
    let level: readonly TreeNode[] = [this.#root]
    let start = 0
    for (let height = this.#root.height; ; height--) {
      const ids: number[] = []
      let rank = start
      for (const branch of level) {
        for (let index = 0; index < branch.length && rank < to; index++) {
          rank += branch.countOf(index)
          if (rank <= from) start = rank
          else ids.push(branch.pageOf(index))
        }
      }
      if (height === 1) return { leaves: ids, skipped: from - start }
      level = this.#pages.loadAll(ids)
    }
  }

  /** Places an item by rank, or by key if `rank` is null. Returns the index of the change in `node`. */
  #put(node: TreeNode, rank: number | null, item: ByteString, replaced: 0 | 1): number {
    if (node.height === 0) {
      const at = rank ?? lowerBound(node, item)
      node.splice(at, at + replaced, item)
      return at
    }
    const [index, within] = rank === null ? [childForKey(node, item), null] : childForRank(node, rank)
    const child = this.#pages.change(node.pageOf(index))
    return this.#refit(node, index, child, this.#put(child, within, item, replaced), 1 - replaced)
  }

  /** Adds the reference to a leaf of `count` elements at the end of a branch. Returns the index of the change in `node`. */
  #putLast(node: TreeNode, reference: ByteString, count: number): number {
    const last = node.length - 1
    if (node.height === 1) {
      node.splice(last + 1, last + 1, reference)
      return last + 1
    }
    const child = this.#pages.change(node.pageOf(last))
    return this.#refit(node, last, child, this.#putLast(child, reference, count), count)
  }

  /** Updates the reference to a child that gained `added` elements, and splits the child if it no longer fits a page. */
  #refit(node: TreeNode, index: number, child: TreeNode, changedAt: number, added: number): number {
    if (fitsPage(child)) {
      if (added > 0) node.addCount(index, added)
      return index
    }
    const id = node.pageOf(index)
    const parts = splitNode(child, changedAt)
    // The part with the old elements keeps the existing page, so that a large element next to the new one is not rewritten.
    const kept = parts.at(changedAt === 0 ? -1 : 0) as TreeNode
    this.#pages.replace(id, kept)
    const ids = parts.map((part) => (part === kept ? id : this.#pages.create(part)))
    for (const [at, reference] of this.#references(parts, ids, node.item(index, SEPARATOR_AT)).entries())
      node.splice(index + at, at === 0 ? index + 1 : index + at, reference)
    return index === 0 ? 0 : index + parts.length - 1
  }

  #grow(changedAt: number): void {
    while (!fitsRoot(this.#root))
      this.#root = nodeOf(this.#root.height + 1, this.#store(splitNode(this.#root, changedAt)))
  }

  /** Creates the pages of a whole level, and returns the references to them. */
  #store(parts: readonly TreeNode[]): ByteString[] {
    const ids = parts.map((part) => this.#pages.create(part))
    return this.#references(parts, ids, '')
  }

  #references(parts: readonly TreeNode[], ids: readonly number[], lowest: ByteString): ByteString[] {
    return parts.map((part, index) => {
      const left = parts[index - 1]
      const separator = left === undefined || !this.#isOrdered ? lowest : separatorBetween(left, part)
      return makeReference(ids[index] as number, part.count, separator)
    })
  }

  #remove(node: TreeNode, from: number, to: number): void {
    if (node.height === 0) {
      node.splice(from, Math.min(to, node.length), null)
      return
    }
    // The children that are removed whole are consecutive.
    let [dropFrom, dropped] = [0, 0]
    let shrunk = -1
    for (let index = 0, start = 0; index < node.length && start < to; index++) {
      const count = node.countOf(index)
      const low = Math.max(from - start, 0)
      const high = Math.min(to - start, count)
      start += count
      if (low >= high) continue
      if (high - low === count) {
        this.#pages.discard(node.pageOf(index))
        if (dropped++ === 0) dropFrom = index
      } else {
        this.#remove(this.#pages.change(node.pageOf(index)), low, high)
        node.addCount(index, low - high)
        shrunk = index - dropped
      }
    }
    if (dropped > 0) node.splice(dropFrom, dropFrom + dropped, null)
    // Do not merge the first or last child: a list that is used as a queue empties those pages anyway.
    if (shrunk > 0 && shrunk < node.length - 1) this.#mergeIntoLeft(node, shrunk)
  }

  #mergeIntoLeft(parent: TreeNode, index: number): void {
    const [leftId, id] = [parent.pageOf(index - 1), parent.pageOf(index)]
    const node = this.#pages.load(id)
    if (!isSparse(node)) return
    // After a cache miss, skip the merge and continue, so that one fetch loads the pages for all merges. The command then runs
    // again.
    const left = this.#pages.peek(leftId)
    if (left === undefined) return
    const items = [...left.items(), ...node.items()]
    if (node.height > 0)
      items[left.length] = makeReference(node.pageOf(0), node.countOf(0), parent.item(index, SEPARATOR_AT))
    if (!fitsPage(extentOf(node.height, items))) return
    this.#pages.replace(leftId, nodeOf(node.height, items))
    this.#pages.free(id)
    parent.addCount(index - 1, parent.countOf(index))
    parent.splice(index, index + 1, null)
  }
}
