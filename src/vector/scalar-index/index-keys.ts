/**
 * The entries of a scalar index in row order, each with a key and a row. A row has one entry for a scalar, one per item for an
 * array, and both for a JSON path. Entries are only appended. Strings are read from the column; other keys are encoded here.
 */
import assert from 'node:assert/strict'
import { type Column, hasValue, type Validity } from '../column.ts'
import { copyText } from '../filter/load-json.ts'
import {
  findJson,
  firstItem,
  isJsonList,
  isJsonString,
  isNumberStart,
  type JsonPath,
  nextItem,
  readBoolean,
  readNumber,
  skipJson,
} from '../filter/read-json.ts'
import { compareBytes } from '../filter/text-tests.ts'
import { consecutiveRows } from '../gather-rows.ts'
import { withCapacity } from '../text/with-capacity.ts'
import { JsonTag, type KeyType, NUMBER_BYTES, writeDouble, writeLong } from './key-encoding.ts'

/** Small, so that spare capacity keeps an index within 16 bytes per row. */
const GROWTH = 1.125

export class IndexKeys {
  readonly #type: KeyType
  readonly #path: JsonPath
  bytes: Uint8Array = new Uint8Array(0)
  /** Null for numbers, whose keys have a fixed length. */
  #offsets: Int32Array | null
  #validity: Validity = null
  /** Null while each entry has the number of its row. */
  #rows: Uint32Array | null = null
  #count = 0
  #rowCount = 0

  constructor(type: KeyType, path: JsonPath) {
    this.#type = type
    this.#path = path
    this.#offsets = type === 'json' ? new Int32Array(1) : null
  }

  get count(): number {
    return this.#count
  }

  get rowCount(): number {
    return this.#rowCount
  }

  get memoryBytes(): number {
    const own = this.#type === 'texts' ? 0 : this.bytes.length + (this.#offsets?.byteLength ?? 0)
    return own + (this.#rows?.byteLength ?? 0)
  }

  rowOf(entry: number): number {
    return this.#rows === null ? entry : (this.#rows[entry] as number)
  }

  startOf(entry: number): number {
    return this.#offsets === null ? entry * NUMBER_BYTES : (this.#offsets[entry] as number)
  }

  /** A null has the length -1, so that it sorts before the empty key. */
  endOf(entry: number): number {
    return hasValue(this.#validity, entry) ? this.startOf(entry + 1) : this.startOf(entry) - 1
  }

  /** Negative if `entry` sorts before the entry `other` of `keys`. */
  compare(entry: number, keys: IndexKeys, other: number): number {
    return compareBytes(
      this.bytes,
      this.startOf(entry),
      this.endOf(entry),
      keys.bytes,
      keys.startOf(other),
      keys.endOf(other),
    )
  }

  /** Switches to the column's current buffers, so that the index does not retain those that it has outgrown. */
  bind(column: Column): void {
    if (this.#type === 'json') return
    const values = column.kind === 'lists' ? column.items : column
    this.#validity = values.validity
    if (values.kind !== 'texts') return
    this.bytes = values.values
    this.#offsets = values.offsets
  }

  /** Adds the entries of the rows up to `endRow`. `column` must be current. */
  extend(column: Column, endRow: number): void {
    this.bind(column)
    if (this.#type === 'json') this.#extendJson(column, endRow)
    else if (column.kind === 'lists') {
      const { offsets, items } = column
      this.#rows = withCapacity(this.#rows ?? new Uint32Array(0), items.length, GROWTH)
      for (let row = this.#rowCount; row < endRow; row++) this.#rows.fill(row, offsets[row], offsets[row + 1])
      this.#extendScalars(items, offsets[endRow] as number)
    } else this.#extendScalars(column, endRow)
    this.#rowCount = endRow
  }

  #extendScalars(column: Column, end: number): void {
    assert(column.kind !== 'lists' && column.kind !== 'vectors', 'only scalars have index keys')
    if (column.kind !== 'texts') {
      this.bytes = withCapacity(this.bytes, column.length * NUMBER_BYTES, GROWTH)
      for (let entry = this.#count; entry < end; entry++)
        if (column.kind === 'longs')
          writeLong(column.values[entry] as bigint, this.bytes, entry * NUMBER_BYTES)
        else writeDouble(column.values[entry] as number, this.bytes, entry * NUMBER_BYTES)
    }
    this.#count = end
  }

  #extendJson(column: Column, endRow: number): void {
    assert(column.kind === 'texts')
    const { values, offsets, validity } = column
    // Discard the entries of an earlier call that failed to allocate.
    while (this.#count > 0 && this.rowOf(this.#count - 1) >= this.#rowCount) this.#count -= 1
    for (let row = this.#rowCount; row < endRow; row++) {
      const end = offsets[row + 1] as number
      const at = hasValue(validity, row) ? findJson(values, offsets[row] as number, end, this.#path) : -1
      this.#addEntry(row, at < 0 ? 0 : this.#writeJson(values, at, end, 0))
      if (!isJsonList(values, at)) continue
      for (let item = firstItem(values, at + 1, end); item >= 0; item = nextItem(values, item, end)) {
        const length = this.#writeJson(values, item, end, JsonTag.item)
        if (length > 0) this.#addEntry(row, length)
      }
    }
  }

  /** Writes the key of the next entry, and returns its length. */
  #writeJson(json: Uint8Array, at: number, end: number, baseTag: number): number {
    const to = this.startOf(this.#count)
    if (isJsonString(json, at)) {
      const textEnd = skipJson(json, at, end)
      this.bytes = withCapacity(this.bytes, to + textEnd - at, GROWTH)
      this.bytes[to] = baseTag + JsonTag.text
      return 1 + copyText(json, at, textEnd, this.bytes, to + 1)
    }
    const isNumber = isNumberStart(json[at])
    const value = isNumber ? readNumber(json, at, end) : readBoolean(json, at)
    if (Number.isNaN(value)) return 0
    this.bytes = withCapacity(this.bytes, to + 1 + NUMBER_BYTES, GROWTH)
    this.bytes[to] = baseTag + (isNumber ? JsonTag.number : JsonTag.boolean)
    writeDouble(value, this.bytes, to + 1)
    return 1 + NUMBER_BYTES
  }

  #addEntry(row: number, keyLength: number): void {
    const entry = this.#count
    this.#offsets = withCapacity(this.#offsets as Int32Array, entry + 2, GROWTH)
    this.#offsets[entry + 1] = this.startOf(entry) + keyLength
    if (entry !== row) {
      this.#rows = withCapacity(this.#rows ?? consecutiveRows(0, entry), entry + 1, GROWTH)
      this.#rows[entry] = row
    }
    this.#count += 1
  }
}
