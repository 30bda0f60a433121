/**
 * Consecutive rows of a shard, held by column. Rows are only appended, and deleted rows are marked
 * in place. A row's number is therefore stable for the life of the segment.
 * When most rows are dead, a compacted copy replaces the segment.
 */

import assert from 'node:assert/strict'
import { pooledArray } from '../../../base/pooled-array.ts'
import { type Column, hasValue, type Rows } from '../columns/column.ts'
import { appendValidity } from '../columns/column-buffer.ts'
import { gatherColumn, gatherValidity } from '../columns/gather-rows.ts'
import { SECONDS_FIELD } from '../columns/record-batch.ts'
import { type Field, isDenseVector, type Schema, vectorBytes } from '../columns/schema.ts'
import { clearBit, intersect, rowsOfBits, setBits } from '../common/bitmap.ts'
import type { Task } from '../common/task.ts'
import type { VectorArena } from '../distance/vector-arena.ts'
import { VectorTable } from '../distance/vector-table.ts'
import type { DerivedPlan } from '../filter/derived-plan.ts'
import { evaluateInSteps, fieldsOf } from '../filter/evaluate-filter.ts'
import type { Filter } from '../filter/plan.ts'
import { type IndexedRows, InvertedIndex, needsInvertedIndex } from '../text/inverted-index.ts'
import { appendMissing } from '../values/missing-values.ts'
import type { Choice } from './choice.ts'
import type { ViewStorage } from './column-cache.ts'
import { DerivedFilter } from './derived-filter.ts'
import { EarlyColumns } from './early-columns.ts'
import { FilterResults } from './filter-results.ts'
import { isLookup, scanFilter } from './filter-scan.ts'
import { HashIndexes } from './hash-indexes.ts'
import { LongValueFilter } from './long-value-filter.ts'
import { batchesOf, SegmentColumn } from './segment-column.ts'

/** A new segment starts at this many rows, or when one column reaches `COLUMN_BYTES_MAX`. */
export const SEGMENT_ROWS_MAX: number = 2 ** 20
const COLUMN_BYTES_MAX = 1024 * 1024 * 1024
/**
 * The column size limit during a reload. It is slightly higher, because the same rows can take more space when they arrive
 * in different batches.
 */
const RELOADED_BYTES_MAX = COLUMN_BYTES_MAX * (1 + 1 / 16)
const INITIAL_ROWS = 64
/** Dead long values of this size justify a compaction, however few rows hold them. */
const DEAD_BYTES_MIN = 16 * 1024 * 1024

/** The searchable table of a dense vector field, and a bitmap of the rows that have a value. */
type Vectors = { readonly table: VectorTable; present: Uint8Array | null }

/** A segment's rows at one moment. Their values never change, so it needs only their number and liveness. */
export type SegmentSnapshot = {
  readonly segment: Segment
  readonly count: number
  readonly aliveCount: number
  /** The bits from `count` on are undefined. */
  readonly alive: Uint8Array
  readonly oldestSeconds: number
}

export class Segment {
  readonly #arena: VectorArena
  readonly #storage: ViewStorage | null
  readonly #scalars = new Map<number, SegmentColumn>()
  readonly #vectors = new Map<number, Vectors>()
  readonly #indexes = new Map<number, InvertedIndex>()
  #alive = new Uint8Array(INITIAL_ROWS / 8)
  #partitions = new Uint32Array(INITIAL_ROWS)
  /** The write time of each row. */
  #seconds = new Uint32Array(INITIAL_ROWS)
  /** A lower bound on the write time of live rows. */
  #oldestSeconds = Number.POSITIVE_INFINITY
  #count = 0
  #aliveCount = 0
  /** The size of the long values of dead rows. */
  #deadBytes = 0
  readonly #early = new EarlyColumns()
  readonly filterResults: FilterResults = new FilterResults()
  /** A schema change replaces them, so that a running read cannot index the values from before a backfill. */
  #hashIndexes = new HashIndexes(undefined)
  /** The open snapshots, oldest first. */
  readonly #snapshots: SegmentSnapshot[] = []
  #isFreed = false

  constructor(arena: VectorArena, schema: Schema, storage: ViewStorage | null = null) {
    this.#arena = arena
    this.#storage = storage
    this.changeSchema(schema, [])
  }

  /** Creates the columns of new fields and frees the dropped ones. `backfills`: the fields whose existing nulls get a default. */
  changeSchema(schema: Schema, backfills: readonly Field[]): void {
    for (const field of schema.fields)
      if (!isDenseVector(field.type)) this.#scalarsOf(field)
      else if (this.#early.has(field.id)) this.#tableOf(field)
    for (const field of backfills) this.#scalarsOf(field).backfill(field, this.#early.revisions(this.#count))
    for (const { id } of schema.dropped ?? []) this.#dropColumn(id)
    this.#hashIndexes.close()
    this.#hashIndexes = new HashIndexes(this.#storage?.columnCache)
    this.#early.prune(schema)
    this.#updateIndexes(schema)
  }

  #dropColumn(id: number): void {
    const column = this.#scalars.get(id)
    if (column === undefined) return
    if (this.#deadBytes > 0)
      for (let row = 0; row < this.#count; row++)
        if (!this.isAlive(row)) this.#deadBytes -= column.longBytesAt(row)
    column.free()
    this.#scalars.delete(id)
  }

  /** Inverted indexes, by the id of the indexed field. */
  get indexes(): ReadonlyMap<number, InvertedIndex> {
    return this.#indexes
  }

  /** True if no column is waiting for a schema change. Only then can the segment be copied. */
  get isKnown(): boolean {
    return this.#early.isEmpty
  }

  /** Includes dead rows. */
  get count(): number {
    return this.#count
  }

  get aliveCount(): number {
    return this.#aliveCount
  }

  /** `isReloading`: the segment held these rows before a restart. */
  hasCapacityFor(rows: number, isReloading = false): boolean {
    if (this.#count + rows > SEGMENT_ROWS_MAX) return false
    const bytesMax = isReloading ? RELOADED_BYTES_MAX : COLUMN_BYTES_MAX
    for (const column of this.#scalars.values()) if (column.sizeBytes >= bytesMax) return false
    for (const { table } of this.#vectors.values()) if (table.sizeBytes >= bytesMax) return false
    for (const index of this.#indexes.values()) if (index.memoryBytes >= bytesMax) return false
    return true
  }

  /** The space that the existing rows would take in the vector tables that `rows` are the first to need. */
  paddingBytesFor({ columns }: Rows): number {
    let width = 0
    for (const id of columns.keys()) {
      const column = columns.get(id)
      if (column?.kind === 'vectors' && !this.#vectors.has(id) && !this.#early.has(id)) width += column.width
    }
    return width * this.#count
  }

  get memoryBytes(): number {
    let bytes = this.#alive.byteLength + this.#partitions.byteLength + this.#seconds.byteLength
    for (const column of this.#scalars.values()) bytes += column.memoryBytes
    for (const { table } of this.#vectors.values()) bytes += table.memoryBytes
    for (const index of this.#indexes.values()) bytes += index.memoryBytes
    return bytes
  }

  longBytesOf(field: number): number {
    return this.#scalars.get(field)?.longBytes ?? 0
  }

  /** The size of the long values that are in memory, mainly because writes have failed. */
  get unwrittenBytes(): number {
    return this.#sum('unwrittenBytes')
  }

  get deadBytes(): number {
    return this.#deadBytes
  }

  /** The size of the columns in memory and in files, without the long values of dead rows. */
  get liveBytes(): number {
    return (
      this.tables.reduce((sum, { sizeBytes }) => sum + sizeBytes, this.#sum('sizeBytes')) - this.#deadBytes
    )
  }

  get isMostlyDeadBytes(): boolean {
    return this.#deadBytes >= DEAD_BYTES_MIN && this.#deadBytes >= this.liveBytes
  }

  /** The size of what `gather` returns for these fields and rows. Reads no file. */
  bytesOf(fields: readonly Field[], rows: Uint32Array): number {
    let bytes = 0
    for (const field of fields) {
      bytes += isDenseVector(field.type)
        ? rows.length * vectorBytes(field)
        : this.#scalarsOf(field).bytesOf(rows)
    }
    return bytes
  }

  /** Splits `rows` into runs whose values in these fields are quick to gather. */
  batchesOf(fields: readonly number[], rows: Uint32Array): Generator<Uint32Array> {
    return batchesOf(
      fields.flatMap((id) => this.#scalars.get(id) ?? []),
      rows,
    )
  }

  #sum(size: keyof SegmentColumn & `${string}Bytes`): number {
    return [...this.#scalars.values()].reduce((sum, column) => sum + column[size], 0)
  }

  get tables(): readonly VectorTable[] {
    return [...this.#vectors.values()].map(({ table }) => table)
  }

  /** See `ColumnBuffer.spareBytes`. */
  get spareBytes(): number {
    const spareRows = this.#seconds.length - this.#count
    return this.#sum('spareBytes') + 2 * spareRows * Uint32Array.BYTES_PER_ELEMENT
  }

  /** The used memory other than vector blocks. It is allocated again when the columns grow or are compacted. */
  get scalarBytes(): number {
    return this.tables.reduce(
      (rest, { memoryBytes }) => rest - memoryBytes,
      this.memoryBytes - this.spareBytes,
    )
  }

  /** The additional memory that `copySegment` needs for the live rows. */
  compactionBytes(freesVectors: boolean): number {
    const copiedBytes =
      freesVectors && this.#canFreeEarly ? this.scalarBytes : this.memoryBytes - this.spareBytes
    return (copiedBytes * this.#aliveCount) / Math.max(1, this.#count)
  }

  /** No snapshot reads the vectors, and no corrupt spill file can interrupt a compaction. */
  get #canFreeEarly(): boolean {
    return this.#snapshots.length === 0 && !this.#storage?.fields.length
  }

  /** `seconds` is the write time of the record. It applies unless the rows have a column of write times. */
  append(schema: Schema, rows: Rows, partition: number, seconds: number): void {
    const first = this.#count
    const end = first + rows.count
    assert(end <= SEGMENT_ROWS_MAX, 'the segment exceeds its row limit')
    let unknownCount = rows.columns.size
    for (const field of schema.fields) {
      const column = rows.columns.get(field.id)
      if (column !== undefined) unknownCount -= 1
      if (isDenseVector(field.type)) {
        // The table is created with the first vector.
        if (column !== undefined || this.#vectors.has(field.id))
          this.#appendVectors(field, column, rows.count)
      } else {
        const buffer = this.#scalarsOf(field)
        if (column === undefined) appendMissing(buffer, field, Math.max(0, end - buffer.length))
        else buffer.append(column)
      }
    }
    if (unknownCount > 0) this.#early.add(schema, rows, first)
    if (end > this.#partitions.length) this.#growRows(Math.max(end, 2 * this.#partitions.length))
    this.#partitions.fill(partition, first, end)
    this.#setSeconds(rows.columns.get(SECONDS_FIELD), seconds, first, end)
    setBits(this.#alive, first, end)
    this.#count = end
    this.#aliveCount += rows.count
    this.#updateIndexes(schema)
  }

  /**
   * Sizes an empty segment like its full predecessor. Growth by doubling would touch twice the memory, and leave half of it as garbage.
   * The operating system allocates a page only when a row reaches it.
   */
  reserveLike(full: Segment): void {
    this.#growRows(SEGMENT_ROWS_MAX)
    for (const [id, column] of full.#scalars) this.#scalars.get(id)?.reserveLike(column)
  }

  #growRows(capacity: number): void {
    this.#partitions = grown(this.#partitions, new Uint32Array(capacity))
    this.#seconds = grown(this.#seconds, new Uint32Array(capacity))
    this.#alive = grown(this.#alive, new Uint8Array(Math.ceil(capacity / 8)))
  }

  /** Keeps the current rows readable until `closeSnapshot`, even if they are deleted or the segment is freed. */
  openSnapshot(): SegmentSnapshot {
    const snapshot = this.#current
    this.#snapshots.push(snapshot)
    return snapshot
  }

  closeSnapshot(snapshot: SegmentSnapshot): void {
    const at = this.#snapshots.indexOf(snapshot)
    assert(at >= 0, 'the snapshot is not open')
    this.#snapshots.splice(at, 1)
    if (this.#isFreed) this.free()
  }

  get oldestSnapshot(): SegmentSnapshot {
    return this.#snapshots[0] ?? this.#current
  }

  get #current(): SegmentSnapshot {
    const { count, aliveCount, oldestSeconds } = this
    return { segment: this, count, aliveCount, alive: this.#alive, oldestSeconds }
  }

  /** The segment was compacted or its view closed. Only open snapshots may still read it. */
  get isFreed(): boolean {
    return this.#isFreed
  }

  /** Marks a live row as dead. */
  kill(row: number): void {
    assert(hasValue(this.#alive, row), 'the row is already dead')
    if (this.#snapshots.at(-1)?.alive === this.#alive) this.#alive = this.#alive.slice()
    clearBit(this.#alive, row)
    this.#aliveCount -= 1
    for (const column of this.#scalars.values()) this.#deadBytes += column.longBytesAt(row)
    for (const index of this.#indexes.values()) index.delete(row)
  }

  isAlive(row: number): boolean {
    return hasValue(this.#alive, row)
  }

  get livingRows(): Uint32Array {
    return rowsOfBits(this.#alive, this.#count)
  }

  /** A lower bound on the write time of live rows. Infinity if there are none. */
  get oldestSeconds(): number {
    return this.#aliveCount === 0 ? Number.POSITIVE_INFINITY : this.#oldestSeconds
  }

  /** The live rows written before `seconds`. */
  rowsBefore(seconds: number): Uint32Array {
    if (this.oldestSeconds >= seconds) return new Uint32Array()
    const living = this.livingRows
    this.#oldestSeconds = living.reduce((oldest, row) => {
      const own = this.#seconds[row] as number
      return own < seconds ? oldest : Math.min(oldest, own)
    }, Number.POSITIVE_INFINITY)
    return living.filter((row) => (this.#seconds[row] as number) < seconds)
  }

  /** Fills only the columns that have long values, so that `appendFrom` reads no file for these rows. */
  *copyLongColumns(other: Segment, { fields }: Schema, rows: Uint32Array): Task<void> {
    for (const field of fields.filter(({ id }) => other.longBytesOf(id) > 0))
      for (const part of other.batchesOf([field.id], rows)) {
        this.#scalarsOf(field).append(other.gather(field, part))
        yield
      }
  }

  /** Appends rows of another segment, with their partitions and write times. */
  appendFrom(other: Segment, schema: Schema, rows: Uint32Array): void {
    const first = this.#count
    const fields = schema.fields.filter(
      ({ id }) => this.#scalars.get(id)?.length === first || other.#vectors.has(id),
    )
    const columns = new Map<number, Column>(fields.map((field) => [field.id, other.gather(field, rows)]))
    const seconds = new Int32Array(rows.map((row) => other.secondsOf(row)))
    columns.set(SECONDS_FIELD, { kind: 'numbers', length: rows.length, validity: null, values: seconds })
    this.append(schema, { count: rows.length, columns }, 0, 0)
    for (let at = 0; at < rows.length; at++)
      this.#partitions[first + at] = other.partitionOf(rows[at] as number)
  }

  partitionOf(row: number): number {
    return this.#partitions[row] as number
  }

  secondsOf(row: number): number {
    return this.#seconds[row] as number
  }

  /**
   * A bitmap of the live rows that are in `partitions` (null: any) and were written at or after
   * `sinceSeconds`. Null if that is every row.
   */
  visible(
    partitions: ReadonlySet<number> | null,
    sinceSeconds = 0,
    snapshot: SegmentSnapshot = this.#current,
  ): Uint8Array | null {
    const { count } = snapshot
    const alive = snapshot.aliveCount === count ? null : snapshot.alive
    const isNoneExpired = snapshot.oldestSeconds >= sinceSeconds
    if (partitions === null && isNoneExpired) return alive
    const inside = new Uint8Array(Math.ceil(count / 8))
    let found = 0
    // Rows of one partition come in runs, so one lookup serves many.
    let partition = -1
    let isInside = true
    for (let row = 0; row < count; row++) {
      if (this.#partitions[row] !== partition) {
        partition = this.#partitions[row] as number
        isInside = partitions?.has(partition) ?? true
      }
      if (!isInside) continue
      if (!isNoneExpired && (this.#seconds[row] as number) < sinceSeconds) continue
      inside[row >>> 3] = (inside[row >>> 3] as number) | (1 << (row & 7))
      found += 1
    }
    if (found === count) return alive
    return alive === null ? inside : intersect(inside, alive, count)
  }

  /**
   * The rows that pass `filter`, among at least the first `count`; the bits of dead rows are undefined.
   * Rows never change, so the result is cached and a repeated filter is evaluated only on new rows.
   * The caller must not modify the bitmap.
   */
  *passing(filter: Filter, count: number): Task<Uint8Array> {
    return yield* scanFilter(this, this.#scalars, this.#hashIndexes, filter, count)
  }

  /** Whether a search should test `filter` through `select`. With an inverted or hash index, or a null bitmap, the whole result is cheap. */
  prefersSelecting(filter: Filter): boolean {
    return (
      !this.filterResults.isRepeated(filter) &&
      fieldsOf(filter).every((id) => this.#scalars.has(id) && !this.#indexes.has(id)) &&
      !isLookup(this, this.#scalars, this.#hashIndexes, filter)
    )
  }

  /** The filter as a read would evaluate it now, for estimates of its cost. */
  currentPlanOf(filter: Filter): DerivedPlan {
    const plain = { filter, derivations: [], rows: this.rowsWith([]) }
    return DerivedFilter.of(plain, this.#scalars, this.#count)?.readyPlan ?? plain
  }

  /** Those of `rows` that are visible and pass the filter, in the same order. The cost is proportional to their number. */
  *select(rows: Uint32Array, choice: Choice, snapshot: SegmentSnapshot): Task<Uint32Array> {
    const { partitions, sinceSeconds = 0 } = choice
    const { alive } = snapshot
    let { filter } = choice
    let short = this.rowsWith(filter?.fields ?? [])
    const derived =
      filter && DerivedFilter.of({ filter, derivations: [], rows: short }, this.#scalars, rows.length)
    if (derived !== null) ({ filter, rows: short } = yield* derived.forSelection(rows.length))
    const long = filter && LongValueFilter.of(filter, short, this.#scalars)
    if (long !== null)
      return yield* long.select(yield* this.select(rows, { ...choice, filter: null }, snapshot))
    const columns = new Map<number, Column>()
    for (const [id, column] of short.columns) columns.set(id, gatherColumn(column, rows))
    const gathered = { count: rows.length, columns, indexes: this.#indexes, numbers: rows }
    const passing = filter === null ? null : yield* evaluateInSteps(filter, gathered)
    const selected = pooledArray(Uint32Array, rows.length)
    const hasExpired = snapshot.oldestSeconds < sinceSeconds
    let count = 0
    for (let at = 0; at < rows.length; at++) {
      const row = rows[at] as number
      if (!hasValue(passing, at) || !hasValue(alive, row)) continue
      if (hasExpired && this.secondsOf(row) < sinceSeconds) continue
      if (partitions === null || partitions.has(this.partitionOf(row))) selected[count++] = row
    }
    return selected.subarray(0, count)
  }

  /** The columns that a filter evaluates, with empty placeholders for long values. */
  rowsWith(fields: readonly number[]): IndexedRows {
    const columns = new Map<number, Column>()
    for (const field of fields) columns.set(field, this.shortValuesOf(field))
    return { count: this.#count, columns, indexes: this.#indexes }
  }

  /** A column without long values, such as the primary key. Read others with `batchesOf` and `gather`. */
  columnOf(field: number): Column {
    return this.columnInMemory(field) ?? assert.fail('the column has long values')
  }

  /** As `columnOf`, but null if the column has long values. */
  columnInMemory(field: number): Column | null {
    const column = this.#scalars.get(field)
    if (column === undefined) return this.#presenceOf(field)
    return column.longBytes === 0 ? column.shortValues : null
  }

  /** The column with empty placeholders for its long values. */
  shortValuesOf(field: number): Column {
    return this.#scalars.get(field)?.shortValues ?? this.#presenceOf(field)
  }

  /** A filter can only test a dense vector for null, so this column has no values. */
  #presenceOf(field: number): Column {
    const vectors = this.#vectors.get(field)
    const validity = vectors === undefined ? new Uint8Array(Math.ceil(this.#count / 8)) : vectors.present
    return { kind: 'vectors', length: this.#count, validity, width: 0, values: new Uint8Array() }
  }

  /** Null if no row of the segment has a value for the field. */
  vectorsOf(field: number): { readonly table: VectorTable; readonly present: Uint8Array | null } | null {
    return this.#vectors.get(field) ?? null
  }

  gather(field: Field, rows: Uint32Array): Column {
    if (!isDenseVector(field.type)) return this.#scalarsOf(field).gather(rows)
    const vectors = this.#vectors.get(field.id)
    const width = vectorBytes(field)
    if (vectors === undefined) {
      const validity = new Uint8Array(Math.ceil(rows.length / 8))
      return {
        kind: 'vectors',
        length: rows.length,
        width,
        validity,
        values: new Uint8Array(rows.length * width),
      }
    }
    const values = vectors.table.gather(rows)
    const validity = gatherValidity(vectors.present, rows)
    return { kind: 'vectors', length: rows.length, width, validity, values }
  }

  /** Retries the writes to spill files that have failed. */
  spill(): void {
    for (const { table } of this.#vectors.values()) table.spill()
    for (const column of this.#scalars.values()) column.spill()
  }

  /** Moves some long values from their file to memory. False if none is left. */
  readBack(): boolean {
    return [...this.#scalars.values()].some((column) => column.readBack())
  }

  /** Takes effect when the last snapshot closes. */
  free(): void {
    this.#isFreed = true
    if (this.#snapshots.length > 0) return
    for (const { table } of this.#vectors.values()) table.free()
    for (const column of this.#scalars.values()) column.free()
    this.#hashIndexes.close()
    this.#vectors.clear()
    this.#scalars.clear()
    this.#indexes.clear()
  }

  #updateIndexes(schema: Schema): void {
    for (const field of schema.fields) {
      if (!needsInvertedIndex(schema, field)) continue
      const index = this.#indexes.get(field.id) ?? new InvertedIndex(field, this.#scalarsOf(field))
      this.#indexes.set(field.id, index)
      index.extend(this.#current)
    }
  }

  #setSeconds(own: Column | undefined, seconds: number, first: number, end: number): void {
    if (own === undefined) this.#seconds.fill(seconds, first, end)
    else {
      assert(own.kind === 'numbers', 'write times must be numbers')
      this.#seconds.set(own.values, first)
    }
    // Without their own times, the rows all have that of the first.
    const last = own === undefined ? Math.min(end, first + 1) : end
    for (let row = first; row < last; row++)
      this.#oldestSeconds = Math.min(this.#oldestSeconds, this.#seconds[row] as number)
  }

  #scalarsOf(field: Field): SegmentColumn {
    let buffer = this.#scalars.get(field.id)
    if (buffer === undefined) {
      buffer = this.#valuesBefore(field)
      this.#scalars.set(field.id, buffer)
    }
    return buffer
  }

  /** Builds the column of a new field for the existing rows. */
  #valuesBefore(field: Field): SegmentColumn {
    return this.#early.moveTo(new SegmentColumn(field, this.#storage), field, this.#count)
  }

  #tableOf(field: Field): Vectors {
    let vectors = this.#vectors.get(field.id)
    if (vectors === undefined) {
      const column = this.#valuesBefore(field).shortValues
      assert(column.kind === 'vectors')
      const storage = this.#storage?.fields.includes(field.id) === true ? this.#storage : null
      vectors = {
        table: new VectorTable(this.#arena, field.type, field.dimension, storage),
        present: column.validity,
      }
      vectors.table.append(column.values, column.length)
      this.#vectors.set(field.id, vectors)
    }
    return vectors
  }

  #appendVectors(field: Field, given: Column | undefined, count: number): void {
    const column = given?.kind === 'vectors' ? given : undefined
    assert(column === given, `field ${field.name} must hold vectors`)
    const vectors = this.#tableOf(field)
    const validity = column === undefined ? new Uint8Array(Math.ceil(count / 8)) : column.validity
    vectors.present = appendValidity(vectors.present, this.#count, validity, count)
    vectors.table.append(column?.values ?? new Uint8Array(count * vectorBytes(field)), count)
  }
}

function grown<Values extends Uint8Array | Uint32Array>(before: Values, after: Values): Values {
  after.set(before)
  return after
}
