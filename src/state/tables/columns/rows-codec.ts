/**
 * Encodes and decodes rows: docs/internals/formats/tables.md, "Rows". If the input is aligned, decoding
 * copies nothing and the columns are views of it.
 *
 * Input that does not match the format throws `MalformedBytes`. It passed a checksum, so a newer build wrote
 * it.
 */
import assert from 'node:assert/strict'
import { MalformedBytes } from '../../../base/byte-reader.ts'
import type { Column, NumberValues, Rows } from './column.ts'

const ROWS_HEADER_BYTES = 8
const FIELD_HEADER_BYTES = 8
const COLUMN_HEADER_BYTES = 16
const ALIGNMENT = 8

const Tag = {
  booleans: 1,
  int8: 2,
  int16: 3,
  int32: 4,
  float32: 5,
  float64: 6,
  longs: 7,
  texts: 8,
  lists: 9,
  vectors: 10,
} as const

type View = { readonly buffer: ArrayBufferLike; readonly byteOffset: number; readonly byteLength: number }

export function rowsBytes({ columns }: Rows): number {
  let bytes = ROWS_HEADER_BYTES
  for (const column of columns.values()) bytes += FIELD_HEADER_BYTES + columnBytes(column)
  return bytes
}

/** `target` must have exactly `rowsBytes` zeroed bytes. */
export function encodeRows(rows: Rows, target: Uint8Array = new Uint8Array(rowsBytes(rows))): Uint8Array {
  writeRows(rows, target, 0, target.length)
  return target
}

/** Fills the zeroed bytes of `target` from `start`, a multiple of 8, to `end`. Their number must be `rowsBytes`. */
export function writeRows(rows: Rows, target: Uint8Array, start: number, end: number): void {
  assert(start % ALIGNMENT === 0)
  setU32(target, start, rows.count)
  setU32(target, start + 4, rows.columns.size)
  let at = start + ROWS_HEADER_BYTES
  rows.columns.forEach((column, field) => {
    if (column.length !== rows.count) assert.fail('all columns must have the same length')
    setU32(target, at, field)
    at = writeColumn(column, target, at + FIELD_HEADER_BYTES)
  })
  assert(at === end && at <= target.length)
}

/** The columns are views of `bytes`, which must not be modified afterwards. */
export function decodeRows(bytes: Uint8Array, start = 0, end: number = bytes.length): Rows {
  if ((bytes.byteOffset + start) % ALIGNMENT !== 0)
    return decodeRows(new Uint8Array(bytes.subarray(start, end)))
  return new RowsReader(bytes, start, end).rows()
}

/** Decoded rows that keep their encoding, so that they can be forwarded without a copy. */
export class EncodedRows implements Rows {
  readonly count: number
  readonly columns: Rows['columns']
  readonly #bytes: Uint8Array

  constructor(bytes: Uint8Array) {
    const { count, columns } = decodeRows(bytes)
    this.count = count
    this.columns = columns
    this.#bytes = bytes
  }

  get bytes(): Uint8Array {
    return this.#bytes
  }
}

export function columnBytes(column: Column): number {
  const validity = column.validity === null ? 0 : alignedTo8(Math.ceil(column.length / 8))
  const header = COLUMN_HEADER_BYTES + validity
  if (column.kind === 'texts') {
    return header + alignedTo8((column.length + 1) * 4) + alignedTo8(textBytes(column.offsets, column.length))
  }
  if (column.kind === 'lists') return header + alignedTo8((column.length + 1) * 4) + columnBytes(column.items)
  return header + alignedTo8(column.values.byteLength)
}

function textBytes(offsets: Int32Array, length: number): number {
  if (offsets[0] !== 0) assert.fail('the first offset must be 0')
  return offsets[length] as number
}

/** Returns the offset after the column. */
function writeColumn(column: Column, target: Uint8Array, at: number): number {
  const { kind, length, validity } = column
  target[at] = tagOf(column)
  target[at + 1] = validity === null ? 0 : 1
  if (kind === 'vectors') setU32(target, at + 4, column.width)
  setU32(target, at + 8, length)
  let next = at + COLUMN_HEADER_BYTES
  if (validity !== null) next = writeBuffer(validity, Math.ceil(length / 8), target, next)
  if (kind === 'texts' || kind === 'lists') next = writeBuffer(column.offsets, (length + 1) * 4, target, next)
  if (kind === 'lists') return writeColumn(column.items, target, next)
  const bytes = kind === 'texts' ? textBytes(column.offsets, length) : column.values.byteLength
  setU32(target, at + 12, bytes)
  return writeBuffer(column.values, bytes, target, next)
}

function writeBuffer(values: View, bytes: number, target: Uint8Array, at: number): number {
  if (values.byteLength < bytes) assert.fail('a column is shorter than its length')
  const start = target.byteOffset + at
  // Reading `buffer` moves a small typed array off the V8 heap, which took 6 % of the view worker's time in small reads.
  if (values.byteLength === bytes && values instanceof Uint8Array) target.set(values, at)
  else if (values.byteLength === bytes && values instanceof Int32Array && start % ALIGNMENT === 0)
    new Int32Array(target.buffer, start, values.length).set(values)
  else target.set(new Uint8Array(values.buffer, values.byteOffset, bytes), at)
  return at + alignedTo8(bytes)
}

function tagOf(column: Column): number {
  return column.kind === 'numbers' ? tagOfNumbers(column.values) : Tag[column.kind]
}

function tagOfNumbers(values: NumberValues): number {
  if (values instanceof Float32Array) return Tag.float32
  if (values instanceof Float64Array) return Tag.float64
  if (values instanceof Int32Array) return Tag.int32
  return values instanceof Int16Array ? Tag.int16 : Tag.int8
}

function alignedTo8(bytes: number): number {
  return Math.ceil(bytes / ALIGNMENT) * ALIGNMENT
}

/** Creating a `DataView` costs more than the few numbers of a header. */
function u32At(bytes: Uint8Array, at: number): number {
  let value = 0
  for (let byte = 3; byte >= 0; byte--) value = (value << 8) | (bytes[at + byte] as number)
  return value >>> 0
}

function setU32(bytes: Uint8Array, at: number, value: number): void {
  for (let byte = 0; byte < 4; byte++) bytes[at + byte] = value >>> (8 * byte)
}

class RowsReader {
  readonly #bytes: Uint8Array
  readonly #buffer: ArrayBufferLike
  readonly #byteOffset: number
  readonly #end: number
  #at: number

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.#bytes = bytes
    this.#buffer = bytes.buffer
    this.#byteOffset = bytes.byteOffset
    this.#at = start
    this.#end = Math.min(end, bytes.length)
  }

  rows(): Rows {
    const header = this.#take(ROWS_HEADER_BYTES)
    const count = u32At(this.#bytes, header)
    const columns = new Map<number, Column>()
    for (let left = u32At(this.#bytes, header + 4); left > 0; left--) {
      const at = this.#take(FIELD_HEADER_BYTES + COLUMN_HEADER_BYTES)
      const field = u32At(this.#bytes, at)
      const column = this.#column(at + FIELD_HEADER_BYTES, false)
      if (column.length !== count)
        throw new MalformedBytes(`field ${field} has ${column.length} of ${count} rows`)
      columns.set(field, column)
    }
    return { count, columns }
  }

  /** `at` is the offset of the column's header, which has been consumed. */
  #column(at: number, isItems: boolean): Column {
    const tag = this.#bytes[at] as number
    const length = u32At(this.#bytes, at + 8)
    const validity = this.#bytes[at + 1] === 0 ? null : this.#typed(Uint8Array, Math.ceil(length / 8))
    switch (tag) {
      case Tag.booleans:
        return { kind: 'booleans', length, validity, values: this.#valueBytes(at) }
      case Tag.longs:
        return { kind: 'longs', length, validity, values: this.#typed(BigInt64Array, length) }
      case Tag.vectors:
        return {
          kind: 'vectors',
          length,
          validity,
          width: u32At(this.#bytes, at + 4),
          values: this.#valueBytes(at),
        }
      case Tag.texts: {
        const offsets = this.#typed(Int32Array, length + 1)
        return { kind: 'texts', length, validity, offsets, values: this.#valueBytes(at) }
      }
      case Tag.lists: {
        if (isItems) throw new MalformedBytes('a list column whose items are lists')
        const offsets = this.#typed(Int32Array, length + 1)
        return {
          kind: 'lists',
          length,
          validity,
          offsets,
          items: this.#column(this.#take(COLUMN_HEADER_BYTES), true),
        }
      }
      default:
        return { kind: 'numbers', length, validity, values: this.#numbers(tag, length) }
    }
  }

  #numbers(tag: number, length: number): NumberValues {
    switch (tag) {
      case Tag.int8:
        return this.#typed(Int8Array, length)
      case Tag.int16:
        return this.#typed(Int16Array, length)
      case Tag.int32:
        return this.#typed(Int32Array, length)
      case Tag.float32:
        return this.#typed(Float32Array, length)
      case Tag.float64:
        return this.#typed(Float64Array, length)
      default:
        throw new MalformedBytes(`column of an unknown kind ${tag}`)
    }
  }

  #typed<Values>(
    type: { new (buffer: ArrayBufferLike, at: number, length: number): Values; BYTES_PER_ELEMENT: number },
    length: number,
  ): Values {
    const at = this.#take(length * type.BYTES_PER_ELEMENT)
    return new type(this.#buffer, this.#byteOffset + at, length)
  }

  /** The values of the column whose header is at `at`, as bytes. */
  #valueBytes(at: number): Uint8Array {
    return this.#typed(Uint8Array, u32At(this.#bytes, at + 12))
  }

  /** Consumes `length` bytes and their padding, and returns their offset. */
  #take(length: number): number {
    const at = this.#at
    this.#at += Math.ceil(length / ALIGNMENT) * ALIGNMENT
    if (this.#at > this.#end) throw new MalformedBytes(`rows end within ${length} bytes at ${at}`)
    return at
  }
}
