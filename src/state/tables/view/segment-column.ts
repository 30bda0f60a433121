/**
 * A scalar column of a segment. Short values are in memory. A long string, JSON value or byte string is in a file
 * (long-values.ts), and has an empty placeholder in memory.
 */

import { type Column, rangeBytes } from '../columns/column.ts'
import { ColumnBuffer } from '../columns/column-buffer.ts'
import { consecutiveRows, firstRows, gatherColumn } from '../columns/gather-rows.ts'
import { DataType, type Field } from '../columns/schema.ts'
import type { Task } from '../common/task.ts'
import type { TextColumn } from '../text/inverted-index.ts'
import { backfilled } from '../values/missing-values.ts'
import { isJsonNull } from '../values/read-json.ts'
import type { ViewStorage } from './column-cache.ts'
import { CACHED_ROW_BYTES_MAX } from './column-cache.ts'
import { DerivedColumns } from './derived-columns.ts'
import { LongValues } from './long-values.ts'

/** A shorter value would save too little memory to justify a read. */
const LONG_VALUE_BYTES_MIN = 512
const BATCH_ROWS_MAX = 2_048
const BATCH_BYTES = 1024 * 1024
const LONG_TYPES: readonly DataType[] = [DataType.varChar, DataType.text, DataType.json, DataType.bytes]

export function mayHaveLongValues({ type, isPrimaryKey }: Field): boolean {
  return !isPrimaryKey && LONG_TYPES.includes(type)
}

/** The size of the values that would go to a file. */
export function longBytesIn(column: TextColumn): number {
  let bytes = 0
  for (let row = 0; row < column.length; row++)
    if (lengthAt(column, row) >= LONG_VALUE_BYTES_MIN) bytes += lengthAt(column, row)
  return bytes
}

export class SegmentColumn {
  /** Null unless the field is JSON and the storage has a column cache. */
  readonly derived: DerivedColumns | null
  #short: ColumnBuffer
  readonly #field: Field
  /** Null if all values stay in memory. */
  readonly #storage: ViewStorage | null
  #long: LongValues | null = null

  constructor(field: Field, storage: ViewStorage | null) {
    this.#field = field
    this.#short = new ColumnBuffer(field)
    this.#storage = mayHaveLongValues(field) ? storage : null
    const cache = field.type === DataType.json ? storage?.columnCache : undefined
    this.derived = cache ? new DerivedColumns(cache, (from, to) => this.#readBatch(from, to)) : null
  }

  get length(): number {
    return this.#short.length
  }

  get memoryBytes(): number {
    return this.#short.memoryBytes + (this.#long?.memoryBytes ?? 0)
  }

  /** See `ColumnBuffer.spareBytes`. */
  get spareBytes(): number {
    return this.#short.spareBytes
  }

  /** The size in memory and in the file. */
  get sizeBytes(): number {
    return this.#short.memoryBytes + this.longBytes
  }

  get longBytes(): number {
    return this.#long?.sizeBytes ?? 0
  }

  /** The part of `longBytes` that is in memory. */
  get unwrittenBytes(): number {
    return this.#long?.unwrittenBytes ?? 0
  }

  /** The column with empty placeholders for its long values. */
  get shortValues(): Column {
    return this.#short.column
  }

  get isCached(): boolean {
    return this.#storage?.columnCache?.get(this) !== undefined
  }

  /** The size of a row's value and offset. Reads no file. */
  bytesAt(row: number): number {
    return rangeBytes(this.#short.column, row, row + 1) + this.longBytesAt(row)
  }

  /** The sum of `bytesAt`. */
  bytesOf(rows: Uint32Array): number {
    const { column } = this.#short
    if (!('offsets' in column)) return rangeBytes(column, 0, rows.length)
    return rows.reduce((sum, row) => sum + this.bytesAt(row), 0)
  }

  longBytesAt(row: number): number {
    return this.#long?.bytesAt(row) ?? 0
  }

  /** See `ColumnBuffer.reserveLike`. */
  reserveLike(other: SegmentColumn): void {
    if (other.#long === null) this.#short.reserveLike(other.#short)
  }

  append(column: Column): void {
    if (this.#storage === null || column.kind !== 'texts') return this.#short.append(column)
    const { longValueBytesMin = LONG_VALUE_BYTES_MIN } = this.#storage
    if (rangeBytes(column, 0, column.length) < longValueBytesMin) return this.#short.append(column)
    // `is null` reads no file, so a JSON null stays in memory however much white space surrounds it.
    const isLong = (row: number): boolean =>
      lengthAt(column, row) >= longValueBytesMin &&
      !(
        this.#field.type === DataType.json &&
        isJsonNull(column.values, column.offsets[row] as number, column.offsets[row + 1] as number)
      )
    const found: number[] = []
    for (let row = 0; row < column.length; row++) if (isLong(row)) found.push(row)
    if (found.length === 0) return this.#short.append(column)
    const rows = new Uint32Array(found)
    const first = this.length
    this.#long ??= new LongValues(this.#storage)
    this.#long.append(
      rows.map((row) => first + row),
      rows.length === column.length ? column : (gatherColumn(column, rows) as TextColumn),
    )
    this.#short.append(resized(column, (row) => (isLong(row) ? 0 : lengthAt(column, row))))
  }

  /** See `backfilled`. */
  backfill(field: Field, revisions: ArrayLike<number>): void {
    const filled = backfilled(field, this.#short.column, revisions)
    if (filled === this.#short.column) return
    this.#storage?.columnCache?.evict(this)
    this.derived?.clear()
    this.#short = new ColumnBuffer(field)
    this.#short.append(filled)
  }

  appendNulls(count: number): void {
    this.#short.appendNulls(count)
  }

  /** Copies the first `count` rows to the column cache, and returns them. Null if they do not fit. */
  *cached(count: number): Task<Column | null> {
    if (this.longBytes > this.length * CACHED_ROW_BYTES_MAX) return null
    // Between steps, the column may be dropped, and its copy evicted or extended by another read.
    while (this.#long !== null) {
      const copy = this.#storage?.columnCache?.reserve(this, this.#field, this.sizeBytes) ?? null
      if (copy === null) return null
      if (copy.length >= count) return firstRows(copy.column, count)
      copy.append(this.#readBatch(copy.length, count))
      yield
    }
    return null
  }

  /** The values of the first batch of the rows [from, to). */
  #readBatch(from: number, to: number): Column {
    const [batch] = batchesOf([this], consecutiveRows(from, Math.min(BATCH_ROWS_MAX, to - from)))
    return this.gather(batch as Uint32Array)
  }

  /** Throws a corruption error if the file is corrupt. */
  gather(rows: Uint32Array): Column {
    const cached = this.#long === null ? undefined : this.#storage?.columnCache?.get(this)
    if (cached !== undefined && rows.every((row) => row < cached.length)) return gatherColumn(cached, rows)
    const short = gatherColumn(this.#short.column, rows)
    const long = this.#long
    if (long === null || short.kind !== 'texts' || rows.every((row) => long.bytesAt(row) === 0)) return short
    const all = resized(short, (at) => lengthAt(short, at) + long.bytesAt(rows[at] as number))
    long.read(rows, all)
    return all
  }

  /** Retries failed writes. */
  spill(): void {
    this.#long?.spill()
  }

  /** See `LongValues.readBack`. */
  readBack(): boolean {
    return this.#long?.readBack() ?? false
  }

  free(): void {
    this.#storage?.columnCache?.evict(this)
    this.derived?.clear()
    this.#long?.free()
    this.#long = null
  }
}

/** Splits `rows` into runs that are quick to gather from `columns`. Only the last row of a run exceeds its size limit. */
export function* batchesOf(columns: readonly SegmentColumn[], rows: Uint32Array): Generator<Uint32Array> {
  // Without columns, only the number of rows limits a run.
  if (columns.length === 0 && rows.length > 0 && rows.length <= BATCH_ROWS_MAX) return yield rows
  const variable = columns.filter(({ shortValues }) => 'offsets' in shortValues)
  for (let from = 0, to = 0; from < rows.length; from = to) {
    const end = Math.min(rows.length, from + BATCH_ROWS_MAX)
    for (let bytes = 0; to < end && bytes < BATCH_BYTES; to++)
      for (const column of variable) bytes += column.bytesAt(rows[to] as number)
    yield rows.subarray(from, to)
  }
}

function lengthAt({ offsets }: TextColumn, row: number): number {
  return (offsets[row + 1] as number) - (offsets[row] as number)
}

/** A column with the given lengths, which has the values of those rows whose length is unchanged. */
function resized(column: TextColumn, lengthOf: (row: number) => number): TextColumn {
  const { length, validity } = column
  const offsets = new Int32Array(length + 1)
  for (let row = 0; row < length; row++) offsets[row + 1] = (offsets[row] as number) + lengthOf(row)
  const values = new Uint8Array(offsets[length] as number)
  const copy: TextColumn = { kind: 'texts', length, validity, offsets, values }
  for (let row = 0; row < length; row++)
    if (lengthAt(copy, row) === lengthAt(column, row))
      values.set(column.values.subarray(column.offsets[row], column.offsets[row + 1]), offsets[row])
  return copy
}
