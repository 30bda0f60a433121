/**
 * Size limits, searching and splitting of single tree nodes. The limits affect the stored bytes, so they are part of the
 * format.
 */
import type { ByteString } from '../../../../base/bytes.ts'
import { nodeOf, SEPARATOR_AT, type TreeNode } from './packed-node.ts'
import { packedLength } from './packing.ts'

const LEAF_ITEMS_MAX = 64
const LEAF_BYTES_MAX = 2_048
const BRANCH_ITEMS_MAX = 32
const BRANCH_BYTES_MAX = 8_192
/** A branch with long separators still keeps this many children, which bounds the height. */
const BRANCH_ITEMS_MIN = 4
const ROOT_ITEMS_MAX = 128
const ROOT_BYTES_MAX = 4_096

type Extent = Pick<TreeNode, 'height' | 'length' | 'size'>

export function fitsPage({ height, length, size }: Extent): boolean {
  if (height === 0) return length <= 1 || (length <= LEAF_ITEMS_MAX && size <= LEAF_BYTES_MAX)
  return length <= BRANCH_ITEMS_MIN || (length <= BRANCH_ITEMS_MAX && size <= BRANCH_BYTES_MAX)
}

export function fitsRoot(node: Extent): boolean {
  return node.height > 0 ? fitsPage(node) : node.length <= ROOT_ITEMS_MAX && node.size <= ROOT_BYTES_MAX
}

/** The height, item count and size that a node with these items would have. */
export function extentOf(height: number, items: readonly ByteString[]): Extent {
  return { height, length: items.length, size: packedLength(items) }
}

/** Less than a quarter full. */
export function isSparse({ height, length, size }: Extent): boolean {
  if (height > 0) return length < BRANCH_ITEMS_MAX / 4
  return length < LEAF_ITEMS_MAX / 4 && size < LEAF_BYTES_MAX / 4
}

/** The index of the first element that is not less than `key`. */
export function lowerBound(leaf: TreeNode, key: ByteString): number {
  return search(leaf, 0, 0, key, 0)
}

/** The child in which `key` belongs. The first child's separator is ignored. */
export function childForKey(branch: TreeNode, key: ByteString): number {
  return search(branch, 1, SEPARATOR_AT, key, 1) - 1
}

/**
 * The first index from `from` whose comparison with `key` is at least `least`. The keys of a batch are mostly adjacent, so a
 * repeated search of a node probes the previous result and its neighbour before it bisects.
 */
function search(node: TreeNode, from: number, skip: number, key: ByteString, least: 0 | 1): number {
  let low = from
  let nearProbes = node.lastFound < 0 ? 0 : 2
  for (let high = node.length; low < high;) {
    const probe = nearProbes-- > 0 ? Math.max(low, Math.min(high - 1, node.lastFound)) : (low + high) >>> 1
    if (node.compare(probe, skip, key) < least) low = probe + 1
    else high = probe
  }
  node.lastFound = low
  return low
}

/** The child that holds a rank, and the rank within it. The rank after the last element belongs to the last child. */
export function childForRank(branch: TreeNode, rank: number): readonly [number, number] {
  let index = 0
  let rest = rank
  for (; index < branch.length - 1; index++) {
    const count = branch.countOf(index)
    if (rest < count) break
    rest -= count
  }
  return [index, rest]
}

/**
 * Splits a node into parts that each fit a page. If the first or last item changed, only that item is split off, so that the
 * remaining page stays full.
 */
export function splitNode(node: TreeNode, changedAt: number): readonly TreeNode[] {
  if (fitsPage(node)) return [node]
  const last = node.length - 1
  const split = changedAt === last ? last : changedAt === 0 ? 1 : node.length >>> 1
  return [...splitNode(node.part(0, split), -1), ...splitNode(node.part(split, node.length), -1)]
}

/** Packs items into full pages. */
export function packNodes(height: number, items: readonly ByteString[]): readonly TreeNode[] {
  const [itemsMin, itemsMax, bytesMax] =
    height === 0
      ? [1, LEAF_ITEMS_MAX, LEAF_BYTES_MAX]
      : [BRANCH_ITEMS_MIN, BRANCH_ITEMS_MAX, BRANCH_BYTES_MAX]
  const nodes: TreeNode[] = []
  for (let from = 0, to = 0; from < items.length; from = to) {
    for (let bytes = 0; to < items.length && to - from < itemsMax; to++) {
      bytes += (items[to] as ByteString).length + 1
      if (bytes > bytesMax && to - from >= itemsMin) break
    }
    nodes.push(nodeOf(height, items.slice(from, to)))
  }
  return nodes
}

/** The shortest key that is greater than every element of `left` and not greater than any element of `right`. */
export function separatorBetween(left: TreeNode, right: TreeNode): ByteString {
  if (right.height > 0) return right.item(0, SEPARATOR_AT)
  const [last, first] = [left.item(left.length - 1), right.item(0)]
  let length = 0
  while (length < last.length && last.charCodeAt(length) === first.charCodeAt(length)) length++
  return first.slice(0, length + 1)
}
