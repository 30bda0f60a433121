/**
 * The entries of a scalar index in row order, each with a key and a row. A row has one entry for a scalar, one per item for an
 * array, and both for a JSON path. Entries are only appended. Strings are read from the column as long as all of them
 * are in memory; folded strings and other keys are copied here.
 */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type Column, hasValue, type Validity } from '../columns/column.ts'
import { consecutiveRows } from '../columns/gather-rows.ts'
import { copyText } from '../filter/load-json.ts'
import { compareBytes } from '../filter/text-tests.ts'
import { withCapacity } from '../text/with-capacity.ts'
import { foldCaseAt } from '../values/case-folding.ts'
import {
  findJson,
  firstItem,
  isJsonList,
  isJsonPresent,
  isJsonString,
  isNumberStart,
  type JsonPath,
  nextItem,
  readBoolean,
  readNumber,
  skipJson,
} from '../values/read-json.ts'
import { JsonTag, KEY_BYTES_MAX, type KeyType, NUMBER_BYTES, writeDouble, writeLong } from './key-encoding.ts'

/** Small, so that spare capacity keeps an index within 16 bytes per row. */
const GROWTH = 1.125

type Texts = Extract<Column, { readonly kind: 'texts' }>

export class IndexKeys {
  readonly type: KeyType
  readonly #hasItems: boolean
  readonly #isFolded: boolean
  /** `bytes` and the offsets belong to the column. */
  #isBorrowed: boolean
  readonly #path: JsonPath
  bytes: Uint8Array = new Uint8Array(0)
  /** Null for numbers, whose keys have a fixed length. */
  #offsets: Int32Array | null
  #validity: Validity = null
  /** Null while each entry has the number of its row. */
  #rows: Uint32Array | null = null
  #count = 0
  #rowCount = 0

  /** Without `hasItems`, a JSON list has only its own entry. */
  constructor(type: KeyType, path: JsonPath, hasItems = true, isFolded = false) {
    this.#isFolded = isFolded
    this.#hasItems = hasItems
    this.#isBorrowed = type === 'texts' && !isFolded
    this.type = type
    this.#path = path
    this.#offsets = type === 'json' || isFolded ? new Int32Array(1) : null
  }

  get count(): number {
    return this.#count
  }

  get rowCount(): number {
    return this.#rowCount
  }

  get memoryBytes(): number {
    const own = this.#isBorrowed ? 0 : this.bytes.length + (this.#offsets?.byteLength ?? 0)
    return own + (this.#rows?.byteLength ?? 0)
  }

  rowOf(entry: number): number {
    return this.#rows === null ? entry : (this.#rows[entry] as number)
  }

  startOf(entry: number): number {
    return this.#offsets === null ? entry * NUMBER_BYTES : (this.#offsets[entry] as number)
  }

  /** The length of every key, or null if the keys differ in length or can be null. */
  get fixedLength(): number | null {
    return this.#offsets === null && this.#validity === null ? NUMBER_BYTES : null
  }

  isNull(entry: number): boolean {
    return !hasValue(this.#validity, entry)
  }

  /** The length of the entry's key. A null has the length -1, so that it sorts before the empty key. */
  lengthOf(entry: number): number {
    const offsets = this.#offsets
    if (this.#validity !== null && this.isNull(entry)) return -1
    if (offsets === null) return NUMBER_BYTES
    return Math.min((offsets[entry + 1] as number) - (offsets[entry] as number), KEY_BYTES_MAX)
  }

  /** Negative if `entry` sorts before the entry `other` of `keys`. */
  compare(entry: number, keys: IndexKeys, other: number): number {
    const start = this.startOf(entry)
    const otherStart = keys.startOf(other)
    const otherEnd = otherStart + keys.lengthOf(other)
    return compareBytes(this.bytes, start, start + this.lengthOf(entry), keys.bytes, otherStart, otherEnd)
  }

  /**
   * Searches the sorted entries of `run` from `from` to `to`. Returns the position of the first whose key is at least the first
   * `length` bytes of `key`, or with `skipsEqual` above them. It compares in place, because a join runs it for each of its keys.
   */
  search(
    run: Uint32Array,
    from: number,
    to: number,
    key: Uint8Array,
    length: number,
    skipsEqual: boolean,
  ): number {
    const { bytes } = this
    const offsets = this.#offsets
    const validity = this.#validity
    let low = from
    let high = to
    // Few entries are equal, so the search for their end starts near their beginning.
    for (let stride = skipsEqual ? 1 : to; low < high; stride = Math.min(to, 4 * stride)) {
      const middle = Math.min(low + stride, (low + high) >>> 1)
      const entry = run[middle] as number
      let sign = -1
      if (validity === null || hasValue(validity, entry)) {
        const start = offsets === null ? entry * NUMBER_BYTES : (offsets[entry] as number)
        const own = offsets === null ? NUMBER_BYTES : (offsets[entry + 1] as number) - start
        const shared = Math.min(own, length)
        let at = 0
        while (at < shared && bytes[start + at] === key[at]) at += 1
        sign = at < shared ? (bytes[start + at] as number) - (key[at] as number) : own - length
      }
      if (sign < 0 || (sign === 0 && skipsEqual)) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Switches to the column's current buffers, so that the index does not retain those that it has outgrown. */
  bind(column: Column): void {
    if (this.type === 'json') return
    const values = column.kind === 'lists' ? column.items : column
    this.#validity = values.validity
    if (values.kind !== 'texts' || !this.#isBorrowed) return
    this.bytes = values.values
    this.#offsets = values.offsets
  }

  /** Whether rows must be added with `append` instead of `extend`. */
  get isCopying(): boolean {
    return this.#offsets !== null && !this.#isBorrowed
  }

  /** Adds the entries of the next rows, whose strings or JSON values are `batch`. Call `bind` first. */
  append(batch: Column): void {
    assert(batch.kind === 'texts')
    if (this.#isBorrowed) this.#copyBorrowed()
    // Discard the entries of an earlier call that failed to allocate.
    while (this.#count > 0 && this.rowOf(this.#count - 1) >= this.#rowCount) this.#count -= 1
    if (this.type === 'json') this.#appendJson(batch)
    else
      for (let at = 0; at < batch.length; at++) {
        const start = batch.offsets[at] as number
        const end = batch.offsets[at + 1] as number
        const text = this.#isFolded
          ? Buffer.from(foldCaseAt(batch.values, start, end))
          : batch.values.subarray(start, end)
        this.#addEntry(this.#rowCount + at, this.#writeText(text, this.startOf(this.#count)))
      }
    this.#rowCount += batch.length
  }

  #copyBorrowed(): void {
    const offsets = (this.#offsets as Int32Array).slice(0, this.#count + 1)
    this.bytes = new Uint8Array(this.bytes.subarray(0, offsets[this.#count]))
    this.#offsets = offsets
    this.#isBorrowed = false
  }

  /** Returns the length of the copy. */
  #writeText(text: Uint8Array, to: number): number {
    const key = text.subarray(0, KEY_BYTES_MAX)
    this.bytes = withCapacity(this.bytes, to + key.length, GROWTH)
    this.bytes.set(key, to)
    return key.length
  }

  /** Adds the entries of the rows up to `endRow`. `column` must be current, and have all its values in memory. */
  extend(column: Column, endRow: number): void {
    this.bind(column)
    if (column.kind === 'lists') {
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

  #appendJson({ values, offsets, validity, length: rowCount }: Texts): void {
    for (let own = 0; own < rowCount; own++) {
      const [row, end] = [this.#rowCount + own, offsets[own + 1] as number]
      const at = hasValue(validity, own) ? findJson(values, offsets[own] as number, end, this.#path) : -1
      this.#addEntry(row, isJsonPresent(values, at) ? this.#writeJson(values, at, end, 0) : 0)
      if (!this.#hasItems || !isJsonList(values, at)) continue
      for (let item = firstItem(values, at + 1, end); item >= 0; item = nextItem(values, item, end)) {
        const length = this.#writeJson(values, item, end, JsonTag.item)
        if (length > 0) this.#addEntry(row, length)
      }
    }
  }

  /** Writes the key of the next entry, and returns its length. */
  #writeJson(json: Uint8Array, at: number, end: number, baseTag: number): number {
    const to = this.startOf(this.#count)
    const textEnd = isJsonString(json, at) ? skipJson(json, at, end) : at
    this.bytes = withCapacity(this.bytes, to + 1 + Math.min(textEnd - at, KEY_BYTES_MAX), GROWTH)
    if (textEnd > at) {
      this.bytes[to] = baseTag + JsonTag.text
      if (textEnd - at <= KEY_BYTES_MAX) return 1 + copyText(json, at, textEnd, this.bytes, to + 1)
      const text = new Uint8Array(textEnd - at)
      return 1 + this.#writeText(text.subarray(0, copyText(json, at, textEnd, text, 0)), to + 1)
    }
    const isNumber = isNumberStart(json[at])
    const value = isNumber ? readNumber(json, at, end) : readBoolean(json, at)
    if (Number.isNaN(value)) {
      this.bytes[to] = JsonTag.container
      return baseTag === JsonTag.item ? 0 : 1
    }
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
