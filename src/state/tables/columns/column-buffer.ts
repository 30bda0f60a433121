/**
 * An appendable column. Capacity doubles when it runs out, so each row is copied about once more on average.
 * Views that `column` returned earlier stay unchanged.
 */

import assert from 'node:assert/strict'
import { allocateLike } from '../common/allocate-like.ts'
import { setBits } from '../common/bitmap.ts'
import {
  type Column,
  type ColumnKind,
  hasValue,
  kindOf,
  makeNumbers,
  type NumberValues,
  type Validity,
} from './column.ts'
import { type DataType, type Field, vectorBytes } from './schema.ts'

type Growable = NumberValues | Uint8Array | BigInt64Array

const FIRST_ROWS = 16
/** `reserveLike` allows for slightly longer values. Its limit stays far below the column size at which a segment is full. */
const RESERVE_FACTOR = 1.125
const RESERVED_BYTES_MAX = 256 * 1024 * 1024

/** The properties that determine a column's memory layout. */
export type ColumnType = Pick<Field, 'type' | 'elementType' | 'dimension'>

export class ColumnBuffer {
  readonly #kind: ColumnKind
  /** The elements of `#values` for each row of a column without offsets. */
  readonly #width: number
  #length = 0
  #validity: Uint8Array | null = null
  #offsets: Int32Array | null
  #values: Growable
  /** The number of text bytes or list items. */
  #bytes = 0
  readonly #items: ColumnBuffer | null
  /** Cached until the next append. */
  #column: Column | null = null

  constructor(type: ColumnType) {
    const kind = kindOf(type.type)
    this.#kind = kind
    this.#width = kind === 'vectors' ? vectorBytes(type) : 1
    this.#offsets = kind === 'texts' || kind === 'lists' ? new Int32Array(FIRST_ROWS + 1) : null
    this.#items =
      type.elementType === null
        ? null
        : new ColumnBuffer({ type: type.elementType, elementType: null, dimension: 0 })
    this.#values = makeValues(type.type, 0)
  }

  get length(): number {
    return this.#length
  }

  get memoryBytes(): number {
    const own = this.#values.byteLength + (this.#offsets?.byteLength ?? 0) + (this.#validity?.byteLength ?? 0)
    return own + (this.#items?.memoryBytes ?? 0)
  }

  /** The part of `memoryBytes` that holds no values yet, so the operating system has not allocated it. */
  get spareBytes(): number {
    const spareOffsets = this.#offsets === null ? 0 : this.#offsets.length - this.#length - 1
    const valueBytes =
      this.#items?.spareBytes ?? (this.#values.length - this.#valueCount) * this.#values.BYTES_PER_ELEMENT
    return spareOffsets * Int32Array.BYTES_PER_ELEMENT + valueBytes
  }

  /** The used elements of `#values`, or the items of a list. */
  get #valueCount(): number {
    return this.#offsets === null ? this.#length * this.#width : this.#bytes
  }

  /** Views of the current rows. */
  get column(): Column {
    this.#column ??= this.#createColumn()
    return this.#column
  }

  #createColumn(): Column {
    const length = this.#length
    const validity = this.#validity === null ? null : this.#validity.subarray(0, Math.ceil(length / 8))
    const kind = this.#kind
    const offsets = this.#offsets?.subarray(0, length + 1)
    switch (kind) {
      case 'texts':
        return { kind, length, validity, offsets: offsets as Int32Array, values: this.#values as Uint8Array }
      case 'lists':
        return {
          kind,
          length,
          validity,
          offsets: offsets as Int32Array,
          items: (this.#items as ColumnBuffer).column,
        }
      case 'vectors': {
        const width = this.#width
        return {
          kind,
          length,
          validity,
          width,
          values: this.#values.subarray(0, length * width) as Uint8Array,
        }
      }
      case 'longs':
        return { kind, length, validity, values: this.#values.subarray(0, length) as BigInt64Array }
      case 'booleans':
        return { kind, length, validity, values: this.#values.subarray(0, length) as Uint8Array }
      case 'numbers':
        return { kind, length, validity, values: this.#values.subarray(0, length) as NumberValues }
    }
  }

  /** Allocates the space for this much text in all, so that the appends up to that size leave no garbage. */
  reserveTextBytes(bytes: number): void {
    this.#values = withCapacity(this.#values, bytes)
    this.#column = null
  }

  /** Allocates the space that a column of the same type uses, so that growing to its size copies nothing. */
  reserveLike(other: ColumnBuffer): void {
    if (other.memoryBytes - other.spareBytes > RESERVED_BYTES_MAX) return
    const padded = (length: number): number => Math.ceil(RESERVE_FACTOR * length)
    if (this.#offsets !== null)
      this.#offsets = withCapacity(this.#offsets, padded(other.#length)) as Int32Array
    if (other.#items === null) this.#values = withCapacity(this.#values, padded(other.#valueCount))
    else this.#items?.reserveLike(other.#items)
    this.#column = null
  }

  /** Appends all rows of a column of the same type. */
  append(column: Column): void {
    if (column.kind !== this.#kind) assert.fail(`a column of ${column.kind}`)
    const before = this.#length
    this.#validity = appendValidity(this.#validity, before, column.validity, column.length)
    switch (column.kind) {
      case 'texts': {
        const bytes = column.offsets[column.length] as number
        this.#appendOffsets(column.offsets, column.length)
        this.#write(
          column.values.length === bytes ? column.values : column.values.subarray(0, bytes),
          this.#bytes,
        )
        this.#bytes += bytes
        break
      }
      case 'lists': {
        this.#appendOffsets(column.offsets, column.length)
        this.#bytes += column.offsets[column.length] as number
        const items = this.#items as ColumnBuffer
        items.append(column.items)
        assert(items.length === this.#bytes, 'the offsets must cover all items')
        break
      }
      case 'vectors':
        assert(column.width === this.#width, 'appended vectors must have the same dimension')
        this.#write(column.values, before * column.width)
        break
      default:
        this.#write(column.values, before)
    }
    this.#length = before + column.length
    this.#column = null
  }

  /** Appends null rows, for a field that did not exist when they were written. */
  appendNulls(count: number): void {
    const first = this.#length
    this.#validity = appendValidity(this.#validity, first, new Uint8Array(Math.ceil(count / 8)), count)
    if (this.#offsets !== null) this.#appendOffsets(new Int32Array(count + 1), count)
    else this.#values = withCapacity(this.#values, (first + count) * this.#width)
    this.#length = first + count
    this.#column = null
  }

  #write(values: Growable, at: number): void {
    this.#values = withCapacity(this.#values, at + values.length)
    // The column's kind guarantees that both arrays have the same type.
    this.#values.set(values as never, at)
  }

  #appendOffsets(offsets: Int32Array, count: number): void {
    const grown = withCapacity(this.#offsets as Int32Array, this.#length + count + 1) as Int32Array
    const from = this.#length
    const base = grown[from] as number
    for (let row = 1; row <= count; row++) grown[from + row] = base + (offsets[row] as number)
    this.#offsets = grown
  }
}

/** Adds the validity of `count` rows to that of `length` rows. It changes `own` in place if that has the capacity. */
export function appendValidity(own: Validity, length: number, added: Validity, count: number): Validity {
  if (own === null && added === null) return null
  const bits = withCapacity(own ?? new Uint8Array(), Math.ceil((length + count) / 8)) as Uint8Array
  if (own === null) setBits(bits, 0, length)
  if (added === null) setBits(bits, length, length + count)
  else
    for (let row = 0; row < count; row++)
      if (hasValue(added, row)) setBits(bits, length + row, length + row + 1)
  return bits
}

function makeValues(type: DataType, length: number): Growable {
  const kind = kindOf(type)
  if (kind === 'numbers') return makeNumbers(type, length)
  return kind === 'longs' ? new BigInt64Array(length) : new Uint8Array(length)
}

/** Grows into a new array, because earlier views may still refer to the old one. */
function withCapacity(values: Growable | Int32Array, length: number): Growable | Int32Array {
  if (length <= values.length) return values
  const grown = allocateLike(values, Math.max(FIRST_ROWS, length, values.length * 2))
  grown.set(values as never)
  return grown
}
