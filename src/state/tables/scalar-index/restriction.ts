/**
 * What a filter or a cursor says about indexed columns, and its projection on the columns of one index. A restriction admits
 * every match, and possibly other rows.
 */
import type { KeyColumn } from './key-column.ts'
import { intersectRanges, isPoint, type KeyRange, type KeyRanges } from './key-ranges.ts'

/** The rows with listed primary keys. */
export type ListedRows = { readonly kind: 'keys'; readonly places: Uint32Array; readonly isExact: boolean }

/** The rows whose analyzed text has at least `minimum` of the distinct `terms`. */
export type RowsWithTerms = {
  readonly kind: 'terms'
  readonly field: KeyColumn['field']
  readonly terms: readonly string[]
  readonly minimum: number
  readonly isExact: boolean
}

export type Restriction =
  | ListedRows
  | RowsWithTerms
  /** `items` tests the items of lists, so a row can occur several times and under different keys. */
  | (KeyRanges & { readonly kind: 'values' | 'items'; readonly column: KeyColumn })
  | { readonly kind: 'and' | 'or'; readonly operands: readonly Restriction[] }
  /** A condition that no index serves. */
  | { readonly kind: 'unknown' }

/** For each column, the ranges that contain its key, or null for any key. */
export type Box = readonly (readonly KeyRange[] | null)[]
/** A union of boxes, which may overlap. With `isExact`, every row in them matches. */
export type Boxes = { readonly boxes: readonly Box[]; readonly isExact: boolean }

/** Distributing `and` over `or` may multiply the ranges by this factor, or yield `FEW_RANGES`. */
const GROWTH_MAX = 8
const FEW_RANGES = 4_096

export function allOf(operands: readonly Restriction[]): Restriction {
  const conjuncts: Restriction[] = []
  for (const operand of operands) for (const conjunct of conjunctsOf(operand)) conjuncts.push(conjunct)
  return conjuncts.length === 1 ? (conjuncts[0] as Restriction) : { kind: 'and', operands: conjuncts }
}

export function conjunctsOf(restriction: Restriction): readonly Restriction[] {
  return restriction.kind === 'and' ? restriction.operands : [restriction]
}

export function boxesOf(restriction: Restriction, columns: readonly KeyColumn[]): Boxes {
  if (restriction.kind === 'and') return intersection(restriction.operands, columns)
  if (restriction.kind === 'or') return union(restriction.operands, columns)
  if (restriction.kind !== 'values') return unrestricted(columns, false)
  const box = columns.map(({ id }) => (id === restriction.column.id ? restriction.ranges : null))
  return { boxes: [box], isExact: restriction.isExact && !isUnrestricted(box) }
}

/** The number of leading columns that the box restricts to single keys. An index can also search the column after them. */
export function pinnedColumns(box: Box): number {
  const open = box.findIndex((ranges) => ranges?.every(isPoint) !== true)
  return open < 0 ? box.length : open
}

/** Whether a search of an index for these boxes finds only matches. */
export function isSearchExact({ boxes, isExact }: Boxes): boolean {
  return isExact && boxes.every((box) => isUnrestricted(box.slice(pinnedColumns(box) + 1)))
}

/** Whether the boxes restrict the first column, without which a search finds every entry. */
export function isSearchable({ boxes }: Boxes): boolean {
  return boxes.every(([first]) => first !== null)
}

function union(operands: readonly Restriction[], columns: readonly KeyColumn[]): Boxes {
  const all: Boxes[] = []
  for (const operand of operands) {
    const own = boxesOf(operand, columns)
    if (own.boxes.some(isUnrestricted)) return unrestricted(columns, false)
    all.push(own)
  }
  return { boxes: all.flatMap(({ boxes }) => boxes), isExact: all.every(({ isExact }) => isExact) }
}

function intersection(operands: readonly Restriction[], columns: readonly KeyColumn[]): Boxes {
  const all = operands.map((operand) => boxesOf(operand, columns))
  const sizeMax = FEW_RANGES + GROWTH_MAX * all.reduce((sum, { boxes }) => sum + sizeOf(boxes), 0)
  let { boxes, isExact } = unrestricted(columns, true)
  let size = 0
  for (const other of all.sort((left, right) => left.boxes.length - right.boxes.length)) {
    size += sizeOf(boxes) * other.boxes.length + sizeOf(other.boxes) * boxes.length
    if (size > sizeMax) return { boxes, isExact: false }
    isExact &&= other.isExact
    boxes = boxes
      .flatMap((left) => other.boxes.map((right) => intersectBoxes(left, right)))
      .filter((box) => box.every((ranges) => ranges?.length !== 0))
  }
  return { boxes, isExact }
}

function intersectBoxes(left: Box, right: Box): Box {
  return left.map((one, at) => {
    const other = right[at] ?? null
    return one === null || other === null ? (one ?? other) : intersectRanges(one, other)
  })
}

function sizeOf(boxes: readonly Box[]): number {
  let size = 0
  for (const box of boxes) for (const ranges of box) size += ranges?.length ?? 0
  return size
}

function isUnrestricted(box: Box): boolean {
  return box.every((ranges) => ranges === null)
}

function unrestricted(columns: readonly KeyColumn[], isExact: boolean): Boxes {
  return { boxes: [columns.map(() => null)], isExact }
}
