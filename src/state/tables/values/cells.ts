/** A cell is one stored value outside a column. A few rows cost less as cells, because each column allocates typed arrays. */

import { Buffer } from 'node:buffer'
import { pooledArray } from '../../../base/pooled-array.ts'
import { type Column, hasValue, kindOf, makeNumbers } from '../columns/column.ts'
import type { ColumnType } from '../columns/column-buffer.ts'
import { columnBytes } from '../columns/rows-codec.ts'
import { DataType, type Field, vectorBytes } from '../columns/schema.ts'
import { hashOfText, hashOfWords } from '../columns/spread.ts'
import { setBits } from '../common/bitmap.ts'
import { narrow } from './exact-json.ts'
import { makeFiller } from './spread-column.ts'

/**
 * A boolean is 0 or 1, a timestamp is in microseconds, JSON is its text, and a vector is its bytes. An integer is a bigint only beyond
 * the safe range, and a string is well-formed, so that equal keys are equal in a Map.
 */
export type Cell = null | number | bigint | string | Uint8Array | readonly Cell[]
export type Key = number | bigint | string
/** One field of consecutive rows. */
export type Values = Column | Cell[]

/** Its methods accept any Uint8Array, which saves creating a Buffer for each value. */
const bufferMethods = Buffer.prototype as Buffer
const words = new Int32Array(2)
const long = new BigInt64Array(words.buffer)
const double = new Float64Array(words.buffer)

export function cellAt(field: Pick<Field, 'type'>, values: Values, row: number): Cell {
  if (Array.isArray(values)) return values[row] as Cell
  if (!hasValue(values.validity, row)) return null
  switch (values.kind) {
    case 'longs': {
      // Reading the halves allocates no bigint.
      long[0] = values.values[row] as bigint
      const low = words[0] as number
      return words[1] === low >> 31 ? low : narrow(long[0])
    }
    case 'texts':
      return field.type === DataType.bytes || field.type === DataType.sparseFloatVector
        ? values.values.subarray(values.offsets[row], values.offsets[row + 1])
        : bufferMethods.utf8Slice.call(values.values, values.offsets[row], values.offsets[row + 1])
    case 'lists':
      return cellsIn(field, values.items, values.offsets[row] as number, values.offsets[row + 1] as number)
    case 'vectors':
      return values.values.subarray(row * values.width, (row + 1) * values.width)
    default:
      return values.values[row] as number
  }
}

export function cellsIn(
  field: Pick<Field, 'type'>,
  values: Values,
  from = 0,
  to: number = values.length,
): Cell[] {
  if (to - from === 1) return [cellAt(field, values, from)]
  const cells: Cell[] = []
  for (let row = from; row < to; row++) cells.push(cellAt(field, values, row))
  return cells
}

/** The column is byte for byte the one that a Milvus request with the same values yields, because request tags hash it. */
export function toColumn(field: ColumnType, cells: Values): Column {
  if (!Array.isArray(cells)) return cells
  const { length } = cells
  const kind = kindOf(field.type)
  const validity = cells.includes(null) ? validityOf(cells) : null
  switch (kind) {
    case 'longs': {
      const values = pooledArray(BigInt64Array, length)
      for (let row = 0; row < length; row++) values[row] = BigInt((cells[row] ?? 0) as number)
      return { kind, length, validity, values }
    }
    case 'texts': {
      const offsets = offsetsOf(cells)
      const values = pooledArray(Uint8Array, offsets[length] as number)
      for (let row = 0; row < length; row++) {
        const cell = cells[row] as string | Uint8Array | null
        if (typeof cell === 'string') bufferMethods.utf8Write.call(values, cell, offsets[row])
        else if (cell !== null) values.set(cell, offsets[row])
      }
      return { kind, length, validity, offsets, values }
    }
    case 'lists': {
      const itemType = { type: field.elementType as DataType, elementType: null, dimension: 0 }
      const items = toColumn(
        itemType,
        cells.flatMap((cell) => cell ?? []),
      )
      return { kind, length, validity, offsets: offsetsOf(cells), items }
    }
    case 'vectors': {
      const width = vectorBytes(field)
      const values = pooledArray(Uint8Array, length * width)
      for (const [row, cell] of cells.entries())
        if (cell !== null) values.set(cell as Uint8Array, row * width)
      return { kind, length, validity, width, values }
    }
    default: {
      const values = kind === 'booleans' ? new Uint8Array(length) : makeNumbers(field.type, length)
      values.set(cells as number[])
      return { kind, length, validity, values } as Column
    }
  }
}

function validityOf(cells: readonly Cell[]): Uint8Array {
  const bits = new Uint8Array(Math.ceil(cells.length / 8))
  for (let row = 0; row < cells.length; row++) if (cells[row] !== null) setBits(bits, row, row + 1)
  return bits
}

function offsetsOf(cells: readonly Cell[]): Int32Array {
  const offsets = pooledArray(Int32Array, cells.length + 1)
  for (let row = 0, end = 0; row < cells.length; row++) {
    const cell = cells[row] as string | ArrayLike<unknown> | null
    end += typeof cell === 'string' ? Buffer.byteLength(cell) : (cell?.length ?? 0)
    offsets[row + 1] = end
  }
  return offsets
}

/** About the size of the values in a column. */
export function valuesBytes(values: Values): number {
  if (!Array.isArray(values)) return columnBytes(values)
  let total = 0
  let last: Cell | undefined
  // The arrays have several element kinds, and with `values[row]` V8 deoptimizes this loop again after each compilation.
  for (let row = 0, bytes = 0; row < values.length; row++) {
    const cell = values.at(row) as Cell
    // An update gives many rows the same value, which is measured once.
    if (cell === last) total += bytes
    else if (typeof cell === 'string') total += bytes = 4 + Buffer.byteLength(cell)
    else if (typeof cell !== 'object' || cell === null) total += bytes = 8
    else total += bytes = cell instanceof Uint8Array ? cell.length : 4 + valuesBytes(cell as Cell[])
    last = cell
  }
  return total
}

/** Equals the hash that a watch computes from the column (shard/watches.ts). */
export function hashOfCell({ type }: Field, cell: Key): number {
  if (typeof cell === 'string') return hashOfText(cell)
  // Adding 0 turns -0 into 0.
  if (kindOf(type) === 'numbers') double[0] = Number(cell) + 0
  else if (typeof cell === 'bigint') long[0] = cell
  else return hashOfWords(cell | 0, Math.floor(cell / 2 ** 32))
  return hashOfWords(words[0] as number, words[1] as number)
}

/** The distinct keys in the order of a view: integers by value, and strings by their UTF-8 bytes. */
export function ascendingKeys(keys: readonly Key[]): readonly Key[] {
  let at = 1
  while (at < keys.length && compareKeyCells(keys[at - 1] as Key, keys[at] as Key) < 0) at += 1
  return at >= keys.length ? keys : [...new Set(keys)].sort(compareKeyCells)
}

function compareKeyCells(left: Key, right: Key): number {
  if (typeof left !== 'string' || typeof right !== 'string') return left < right ? -1 : 1
  let at = 0
  while (at < left.length && left.charCodeAt(at) === right.charCodeAt(at)) at += 1
  return (left.codePointAt(at) ?? -1) - (right.codePointAt(at) ?? -1)
}

const defaults = new WeakMap<Field, Cell>()

/** The value of a new row that omits the field. */
export function defaultCell(field: Field): Cell {
  if (field.defaultValue === null) return field.isDynamic ? '{}' : null
  if (!defaults.has(field)) defaults.set(field, cellAt(field, makeFiller(field, 1), 0))
  return defaults.get(field) as Cell
}
