/**
 * The queryable in-memory state of a shard, built by applying its record batches in order
 * (docs/internals/formats/tables.md). It is derived state, rebuilt from the records at every start.
 *
 * Pure and synchronous. A read sees every batch applied before its first step, and no part of a later one.
 */

import assert from 'node:assert/strict'
import { isCorruption } from '../../../base/errors/errors.ts'
import type { Column, Rows } from '../columns/column.ts'
import { type PlainBatch, plainBatches, REVISION_FIELD, type StoredBatch } from '../columns/record-batch.ts'
import { DataType, type Field, primaryKeyOf, type Schema } from '../columns/schema.ts'
import { rowsOfBits, setBits } from '../common/bitmap.ts'
import { type HybridTime, secondsOf } from '../common/hybrid-time.ts'
import { finish, type Task } from '../common/task.ts'
import type { VectorArena } from '../distance/vector-arena.ts'
import { matchedFields } from '../filter/plan.ts'
import type { ScalarIndexDefinition } from '../scalar-index/key-column.ts'
import { columnOfKey, isSameKey } from '../shard/key-hash.ts'
import { KeyIndex, NO_ROW } from '../shard/key-index.ts'
import type { Key } from '../values/cells.ts'
import type { Choice } from './choice.ts'
import type { ViewStorage } from './column-cache.ts'
import { revisionsIn, withBackfills } from './early-columns.ts'
import { type QueryRequest, queryRows } from './query.ts'
import { gatherResult } from './result-size.ts'
import { RowOrigins } from './row-origins.ts'
import { gatherPlaces, placeOf, rowOf, SEGMENTS_MAX, segmentOf } from './row-places.ts'
import { LARGE_BUILD_ROWS, type MemoryCheck, ScalarIndex } from './scalar-index.ts'
import { CodeBuilder } from './search/code-builder.ts'
import { type SearchResult, searchSegments } from './search/search.ts'
import type { Proposer, SearchRequest } from './search/search-segment.ts'
import { SEGMENT_ROWS_MAX, Segment } from './segment.ts'
import { type CompactionListener, SegmentCompactor } from './segment-compactor.ts'
import { ShardRead } from './shard-read.ts'
import { TextIndexer } from './text-indexer.ts'

/** A segment is compacted once it has this many dead rows, and at least as many dead rows as live ones. */
const DEAD_ROWS_MIN = 1_024
/** The first vector of an optional field starts a new segment if the rows before it would need more space than this. */
const PADDING_BYTES_MAX = 16 * 1024 * 1024

export class ShardView {
  /** The `view` of a `ViewVersion`, which the owner assigns. */
  id: number | null = null
  #schema: Schema
  readonly #arena: VectorArena
  readonly #segments: Segment[] = []
  /** The primary keys of each segment. They outlive `free`, so that a suspended read can still look keys up. */
  readonly #keyColumns: Column[] = []
  readonly #keys = new KeyIndex((place, keys, at) =>
    isSameKey(this.#keyColumns[segmentOf(place)] as Column, rowOf(place), keys, at),
  )
  readonly keyField: Field
  readonly #origins = new RowOrigins()
  #time: HybridTime = 0n
  /** The sequence of the last applied batch. */
  #sequence = 0
  #wasteCount = 0
  #lastFieldId = 0
  #lastRevision = 0
  /** The number of applied rows that had each column. */
  readonly #valueCounts = new Map<number, number>()
  #wasteBytes = 0
  readonly codeBuilder: CodeBuilder
  readonly compactor: SegmentCompactor
  readonly texts: TextIndexer
  /** Runs tasks one at a time, in order. Any call on the view may come between two steps. */
  readonly runInBackground: (task: Task<void>) => void
  #onCompacted: CompactionListener = () => {}
  readonly #segmentStarts: number[] = []
  /** The sequences at which new segments must start during a reload, ascending. See `startSegmentsAt`. */
  #plannedStarts: readonly number[] = []
  readonly #storage: ViewStorage | null
  readonly #hasMemoryFor: MemoryCheck
  /** The first one orders the primary key. */
  #scalarIndexes: readonly ScalarIndex[]

  /** With a null `storage`, all vectors stay in memory. */
  constructor(
    schema: Schema,
    arena: VectorArena,
    deadRowsMin: number = DEAD_ROWS_MIN,
    storage: ViewStorage | null = null,
    hasMemoryFor: MemoryCheck = () => true,
    runInBackground: (task: Task<void>) => void = finish,
  ) {
    this.#storage = storage
    this.#schema = schema
    this.runInBackground = runInBackground
    this.texts = new TextIndexer(this.#segments, hasMemoryFor)
    this.compactor = new SegmentCompactor({
      segments: this.#segments,
      deadRowsMin,
      storage,
      hasMemoryFor,
      runInBackground,
      schema: () => this.#schema,
      createSegment: () => new Segment(arena, this.#schema, storage),
      replace: (number, copy, kept) => this.#replace(number, copy, kept),
    })
    this.codeBuilder = new CodeBuilder(hasMemoryFor, runInBackground)
    this.#arena = arena
    this.keyField = primaryKeyOf(schema)
    this.#hasMemoryFor = hasMemoryFor
    this.#scalarIndexes = [new ScalarIndex(schema, { field: this.keyField.id, path: [] }, hasMemoryFor)]
  }

  get schema(): Schema {
    return this.#schema
  }

  get scalarIndexes(): readonly ScalarIndex[] {
    return this.#scalarIndexes
  }

  /** The timestamp of the last applied batch. */
  get time(): HybridTime {
    return this.#time
  }

  /** The sequence of the last applied batch. */
  get sequence(): number {
    return this.#sequence
  }

  /** A spill file is corrupt. Reads that need its corrupt rows throw, and the owner must reload the view. */
  get isCorrupt(): boolean {
    return this.#storage?.isCorrupt === true
  }

  get rowCount(): number {
    return this.#keys.size
  }

  /** Dead rows and tombstones seen so far. Compaction can remove them, unless it already has. */
  get wasteCount(): number {
    return this.#wasteCount
  }

  /** The size of the long values in the rows of `wasteCount`. */
  get wasteBytes(): number {
    return this.#wasteBytes
  }

  /** See `Segment.oldestSeconds`. */
  get oldestSeconds(): number {
    return this.#segments.reduce(
      (oldest, segment) => Math.min(oldest, segment.oldestSeconds),
      Number.POSITIVE_INFINITY,
    )
  }

  get segments(): readonly Segment[] {
    return this.#segments
  }

  /**
   * The start sequence of each segment: above every sequence in earlier segments, and at most the lowest sequence in the
   * segment itself.
   */
  get segmentStarts(): readonly number[] {
    return this.#segmentStarts
  }

  /** The highest field ID in the applied rows, which may be ahead of the schema. */
  get lastFieldId(): number {
    return this.#lastFieldId
  }

  /** The highest schema revision of the applied rows, which may also be ahead. */
  get lastRevision(): number {
    return this.#lastRevision
  }

  get memoryBytes(): number {
    let own = this.#keys.memoryBytes + this.#origins.memoryBytes
    for (const index of this.#scalarIndexes)
      for (const segment of this.#segments) own += index.memoryBytesOf(segment)
    return this.#segments.reduce((sum, { memoryBytes }) => sum + memoryBytes, own)
  }

  /**
   * Reproduces the `segmentStarts` of an earlier view, so that the rows of each vector index built for that view stay in one
   * segment.
   */
  startSegmentsAt(sequences: readonly number[]): void {
    this.#plannedStarts = sequences.toSorted((left, right) => left - right)
  }

  /** Sets the listener that is called after a compacted copy has replaced a segment. */
  onCompacted(listener: CompactionListener): void {
    this.#onCompacted = listener
  }

  /** Counts dead rows that the load has omitted, because their records still need compaction. */
  addWaste(count: number): void {
    this.#wasteCount += count
  }

  /** Returns null if `read` meets a corrupt spill file, which `isCorrupt` then reports. */
  unlessCorrupt<Result>(read: () => Result): Result | null {
    try {
      return read()
    } catch (error) {
      if (this.isCorrupt && isCorruption(error)) return null
      throw error
    }
  }

  /** A new `revision` changes columns in place, so no read that has started may continue. Call `declareIndexes` afterwards. */
  changeSchema(schema: Schema): void {
    const { revision = 0 } = this.#schema
    const backfills = schema.fields.filter(({ backfill }) => (backfill?.revision ?? 0) > revision)
    this.#schema = schema
    for (const segment of this.#segments) segment.changeSchema(schema, backfills)
    this.#scalarIndexes = this.#scalarIndexes.filter(
      ({ columns }) => !columns.some(({ field }) => backfills.some(({ id }) => id === field.id)),
    )
  }

  /** The number of applied values whose fields are now dropped. Compaction can erase them, unless it already has. */
  get droppedValueCount(): number {
    return (this.#schema.dropped ?? []).reduce((sum, { id }) => sum + (this.#valueCounts.get(id) ?? 0), 0)
  }

  /** Replaces the declared scalar indexes. Those that remain keep their contents. */
  declareIndexes(definitions: readonly ScalarIndexDefinition[]): void {
    const declared = new Map<string, ScalarIndex>()
    for (const definition of [{ field: this.keyField.id, path: [] }, ...definitions]) {
      const index = new ScalarIndex(this.#schema, definition, this.#hasMemoryFor)
      declared.set(index.id, this.#scalarIndexes.find(({ id }) => id === index.id)?.renamedTo(index) ?? index)
    }
    this.#scalarIndexes = [...declared.values()]
  }

  /** The declared indexes that lack so many rows that the next read would wait noticeably. */
  get laggingIndexes(): readonly ScalarIndex[] {
    return this.#scalarIndexes
      .slice(1)
      .filter((index) => this.#segments.some((segment) => index.pendingRowsOf(segment) >= LARGE_BUILD_ROWS))
  }

  /** Retains none of the batch's memory, so the caller may reuse it. */
  apply({ sequence, time, batch }: StoredBatch): void {
    assert(time >= this.#time, 'record batches must be applied in order')
    this.#time = time
    this.#sequence = sequence
    const batches = plainBatches(batch)
    const rowCount = batches.reduce((sum, one) => sum + (one.kind === 'rows' ? one.rows.count : 0), 0)
    // The rows of a record stay in one segment, because row numbers are tracked per record.
    const segment = rowCount === 0 ? null : this.#segmentFor(rowCount, batches)
    const first = segment?.count ?? 0
    for (const one of batches) this.#applyPlain(one)
    if (segment !== null) this.#origins.add(sequence, this.#segments.length - 1, first + rowCount)
    this.compactor.poll()
  }

  /** Runs `body` on a snapshot that the first step takes. */
  *read<Result>(choice: Choice, body: (read: ShardRead) => Task<Result>): Task<Result> {
    const read = new ShardRead(this, choice)
    try {
      const matched = matchedFields(choice.filter)
      if (matched.length > 0) yield* this.texts.catchUp(read.snapshots, matched)
      return yield* body(read)
    } finally {
      read.close()
    }
  }

  query(request: QueryRequest): Task<Rows> {
    return this.read(request, (read) => queryRows(read, request))
  }

  /** The positions of the rows with these keys, in their order. Omits absent keys. */
  placesOf(keys: Column): Uint32Array {
    const places: number[] = []
    for (let row = 0; row < keys.length; row++) {
      const place = this.#keys.get(keys, row)
      if (place !== NO_ROW) places.push(place)
    }
    return new Uint32Array(places)
  }

  /** `NO_ROW` if the key is absent, or its row was written before `sinceSeconds`. */
  placeOfKey(key: Key, sinceSeconds: number): number {
    const place = this.#keys.get(columnOfKey(key, this.keyField.type === DataType.int64), 0)
    return place === NO_ROW || sinceSeconds <= 0 || this.#secondsOf(place) >= sinceSeconds ? place : NO_ROW
  }

  /** As `placesOf`, without the rows written before `sinceSeconds`. */
  placesSince(keys: Column, sinceSeconds: number): Uint32Array {
    const places = this.placesOf(keys)
    return sinceSeconds <= 0 ? places : places.filter((place) => this.#secondsOf(place) >= sinceSeconds)
  }

  /** The partition of each key's row. Every key must have a row. */
  partitionsOf(keys: Column): Column {
    const values = Float64Array.from({ length: keys.length }, (_, row) => {
      const place = this.#keys.get(keys, row)
      return this.#segments[segmentOf(place)]?.partitionOf(rowOf(place)) ?? assert.fail('the key has no row')
    })
    return { kind: 'numbers', length: keys.length, validity: null, values }
  }

  /** Returns rows in the order of `keys`, omitting keys that are absent or expired. */
  rowsWithKeys(keys: Column, fields: readonly Field[], sinceSeconds = 0, bytesMax?: number): Rows {
    const places = this.placesSince(keys, sinceSeconds)
    return gatherResult(this.#segments, fields, places, bytesMax)
  }

  /**
   * A bitmap of the live rows in a run of records that ends at sequence `last`, with one bit per entry of
   * `keys`. All batches up to `last` must have been applied, in either their original or their merged form.
   */
  livingRows(keys: Column, last: number): Uint8Array {
    // A row that is not applied yet would count as dead, and every replica would compact it away.
    assert(
      last <= this.#sequence,
      `live rows were requested up to sequence ${last}, but only ${this.#sequence} is applied`,
    )
    const living = new Uint8Array(Math.ceil(keys.length / 8))
    const end = this.#origins.endOf(last)
    // Equal keys have the same place, and only the last of them is live.
    const seen = new Set<number>()
    for (let row = keys.length - 1; row >= 0; row--) {
      const place = this.#keys.get(keys, row)
      if (place === NO_ROW || place >= end || seen.has(place)) continue
      seen.add(place)
      setBits(living, row, row + 1)
    }
    return living
  }

  /** The rows of the records up to `sequence` are before this position, and all later rows at or after it. */
  endOfRecord(sequence: number): number {
    return this.#origins.endOf(sequence)
  }

  /** Rounds a number of leading rows of a segment up to the end of a record, or down to the end of the segment. */
  recordEndFrom(segment: number, rows: number): number {
    const count = this.#segments[segment]?.count ?? 0
    return rows >= count ? count : this.#origins.endFrom(placeOf(segment, rows)) - placeOf(segment, 0)
  }

  count(request: Choice): Task<number> {
    return this.read(request, (read) => read.count())
  }

  /**
   * `proposer` gives access to the vector indexes. Every hit includes the primary key, even if not requested.
   */
  search(request: SearchRequest, proposer: Proposer | null = null): Task<SearchResult> {
    return this.read(request, (read) => searchSegments(read, request, proposer))
  }

  free(): void {
    for (const segment of this.#segments) segment.free()
  }

  #secondsOf(place: number): number {
    return this.#segments[segmentOf(place)]?.secondsOf(rowOf(place)) ?? assert.fail('the key has no row')
  }

  #applyPlain(batch: PlainBatch): void {
    if (batch.kind === 'rows') this.#insert(batch.rows, batch.partition)
    else if (batch.kind === 'deletion') {
      this.#wasteCount += batch.rows.count
      this.#delete(batch.rows)
    } else if (batch.kind === 'droppedPartition') this.#dropPartition(batch.partition)
    else this.#expire(batch.beforeSeconds)
  }

  #segmentFor(rows: number, batches: readonly PlainBatch[]): Segment {
    const last = this.#segments.at(-1)
    const wastesSpace = batches.some(
      (one) => one.kind === 'rows' && (last?.paddingBytesFor(one.rows) ?? 0) > PADDING_BYTES_MAX,
    )
    const planned = this.#plannedStarts.findLast((start) => start <= this.#sequence)
    if (planned !== undefined) this.#plannedStarts = this.#plannedStarts.filter((start) => start > planned)
    else if (!wastesSpace && last?.hasCapacityFor(rows, this.#plannedStarts.length > 0) === true) return last
    const next = new Segment(this.#arena, this.#schema, this.#storage)
    if (last !== undefined && last.count + rows > SEGMENT_ROWS_MAX) next.reserveLike(last)
    this.#segmentStarts.push(planned ?? (last === undefined ? 0 : this.#sequence))
    this.#segments.push(next)
    assert(this.#segments.length <= SEGMENTS_MAX, 'a shard cannot exceed 2^32 rows')
    return next
  }

  #insert(rows: Rows, partition: number): void {
    for (const revision of revisionsIn(rows.columns.get(REVISION_FIELD)))
      this.#lastRevision = Math.max(this.#lastRevision, revision)
    for (const id of rows.columns.keys()) {
      this.#lastFieldId = Math.max(this.#lastFieldId, id)
      this.#valueCounts.set(id, (this.#valueCounts.get(id) ?? 0) + rows.count)
    }
    if (rows.count === 0) return
    const keys = this.#keysOf(rows)
    const last = this.#segments.at(-1)
    assert(last !== undefined, 'the shard has no segment to append to')
    const first = placeOf(this.#segments.length - 1, last.count)
    last.append(this.#schema, withBackfills(this.#schema, rows), partition, secondsOf(this.#time))
    for (const index of this.#scalarIndexes) index.appended(last)
    this.#keyColumns[segmentOf(first)] = last.columnOf(this.keyField.id)
    this.#keys.setAll(keys, first, (before, place) => {
      if (segmentOf(before) === segmentOf(place))
        for (const index of last.indexes.values())
          this.unlessCorrupt(() => index.inherit(rowOf(before), rowOf(place)))
      this.#kill(before)
    })
  }

  #delete(rows: Rows): void {
    const keys = this.#keysOf(rows)
    for (let row = 0; row < rows.count; row++) {
      const place = this.#keys.delete(keys, row)
      if (place !== NO_ROW) this.#kill(place)
    }
  }

  #dropPartition(partition: number): void {
    for (const [number, segment] of this.#segments.entries()) {
      const bits = segment.visible(new Set([partition]))
      const rows = bits === null ? segment.livingRows : rowsOfBits(bits, segment.count)
      this.#deletePlaces(rows.map((row) => placeOf(number, row)))
    }
  }

  #expire(beforeSeconds: number): void {
    for (const [number, segment] of this.#segments.entries())
      this.#deletePlaces(segment.rowsBefore(beforeSeconds).map((row) => placeOf(number, row)))
  }

  #deletePlaces(places: Uint32Array): void {
    if (places.length > 0) this.#delete(gatherPlaces(this.#segments, [this.keyField], places))
  }

  #kill(place: number): void {
    const segment = this.#segments[segmentOf(place)]
    assert(segment !== undefined)
    const { deadBytes } = segment
    segment.kill(rowOf(place))
    this.#wasteBytes += segment.deadBytes - deadBytes
    this.#wasteCount += 1
    this.compactor.check(segmentOf(place))
  }

  #replace(number: number, copy: Segment, kept: Uint32Array): void {
    const places = new Uint32Array((this.#segments[number] as Segment).count)
    for (let row = 0; row < kept.length; row++) places[kept[row] as number] = placeOf(number, row)
    this.#segments[number] = copy
    this.#keyColumns[number] = copy.columnOf(this.keyField.id)
    this.#origins.keep(number, kept)
    this.#keys.renumber(placeOf(number, 0), places)
    this.#onCompacted(number, copy, kept)
  }

  #keysOf(rows: Rows): Column {
    return rows.columns.get(this.keyField.id) ?? assert.fail('the rows lack the primary key')
  }
}
