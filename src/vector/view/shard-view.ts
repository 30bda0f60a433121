/**
 * The state of a shard in memory, for whoever asks: its pieces applied in their order (docs/internals/formats/collections.md). Derived: it
 * is made anew from the records at each start.
 *
 * Pure and synchronous. A query sees every piece that was applied before it, and nothing of the next.
 */
import assert from 'node:assert/strict'
import { bytesToBuffer } from '../../base/bytes.ts'
import { sha256Hex } from '../../base/checksum.ts'
import { setBits } from '../bitmap.ts'
import type { Column, Rows } from '../column.ts'
import type { VectorArena } from '../distance/vector-arena.ts'
import { type HybridTime, secondsOf } from '../hybrid-time.ts'
import { type PlainPiece, plainPieces, type StoredPiece } from '../piece.ts'
import { encodeRows } from '../rows-codec.ts'
import { DataType, type Field, primaryKeyOf, type Schema } from '../schema.ts'
import { bytesPerRow, checkRoom } from './answer-room.ts'
import { type Choice, choose, countChosen } from './choice.ts'
import { createKeyIndex, type KeyIndex, NO_ROW } from './key-index.ts'
import { lowestKeys } from './key-order.ts'
import { firstRows, type OrderKey, rowComparator, withKeyOrder } from './row-order.ts'
import { RowOrigins } from './row-origins.ts'
import { gatherPlaces, placeOf, rowOf, SEGMENTS_MAX, segmentOf } from './row-places.ts'
import { type SearchResult, searchSegments } from './search.ts'
import type { Proposer, SearchRequest } from './search-segment.ts'
import { Segment } from './segment.ts'

export type QueryRequest = Choice & {
  /** What is wanted of each row. */
  readonly fields: readonly Field[]
  readonly limit: number
}

/** A segment is copied without its dead rows once they are so many, and as many as those that live. */
const DEAD_ROWS_MIN = 1_024

export class ShardView {
  #schema: Schema
  readonly #arena: VectorArena
  readonly #segments: Segment[] = []
  readonly #keys: KeyIndex
  readonly keyField: Field
  readonly #origins = new RowOrigins()
  #time: HybridTime = 0n
  /** Of the last piece. */
  #sequence = 0
  #wasteCount = 0
  readonly #deadRowsMin: number
  readonly #mostlyDead = new Set<number>()

  constructor(schema: Schema, arena: VectorArena, deadRowsMin: number = DEAD_ROWS_MIN) {
    this.#schema = schema
    this.#deadRowsMin = deadRowsMin
    this.#arena = arena
    this.keyField = primaryKeyOf(schema)
    this.#keys = createKeyIndex(kindOfKeys(this.keyField))
  }

  /** Of the last piece. */
  get time(): HybridTime {
    return this.#time
  }

  get rowCount(): number {
    return this.#keys.size
  }

  /** Rows that have died and deletions that came: what merging the records could leave out, as far as it has not yet. */
  get wasteCount(): number {
    return this.#wasteCount
  }

  /** As `Segment.oldestSeconds`. */
  get oldestSeconds(): number {
    return this.#segments.reduce(
      (oldest, segment) => Math.min(oldest, segment.oldestSeconds),
      Number.POSITIVE_INFINITY,
    )
  }

  get segments(): readonly Segment[] {
    return this.#segments
  }

  get memoryBytes(): number {
    const own = this.#keys.memoryBytes + this.#origins.memoryBytes
    return this.#segments.reduce((sum, { memoryBytes }) => sum + memoryBytes, own)
  }

  /** Fields may have come; those that are there stay as they are. */
  changeSchema(schema: Schema): void {
    this.#schema = schema
    for (const segment of this.#segments) segment.addFields(schema)
  }

  apply({ sequence, time, piece }: StoredPiece): void {
    assert(time >= this.#time, 'pieces come in their order')
    this.#time = time
    this.#sequence = sequence
    const pieces = plainPieces(piece)
    const rowCount = pieces.reduce((sum, one) => sum + (one.kind === 'rows' ? one.rows.count : 0), 0)
    // Rows of one record stay together, since their numbers are told by it.
    const segment = rowCount === 0 ? null : this.#segmentFor(rowCount)
    const first = segment?.count ?? 0
    for (const one of pieces) this.#applyPlain(one)
    if (segment !== null)
      this.#origins.add(sequence, time, this.#segments.length - 1, first, first + rowCount)
    for (const number of this.#mostlyDead) if (this.#segments[number]?.isKnown === true) this.#shrink(number)
    this.#mostlyDead.clear()
  }

  /** The rows with the lowest keys, ascending. */
  query(request: QueryRequest): Rows {
    const places = this.#placesOf(request)
    checkRoom(Math.min(request.limit, places.length), bytesPerRow(this.#segments, request.fields))
    const { columns } = gatherPlaces(this.#segments, [this.keyField], places)
    const lowest = lowestKeys(columns.get(this.keyField.id) as Column, request.limit)
    const wanted = Uint32Array.from(lowest, (at) => places[at] as number)
    return gatherPlaces(this.#segments, request.fields, wanted)
  }

  /** The first rows in the order of `keys`, and then of their primary keys. */
  queryInOrder(request: QueryRequest, keys: readonly OrderKey[]): Rows {
    const places = this.#placesOf(request)
    checkRoom(Math.min(request.limit, places.length), bytesPerRow(this.#segments, request.fields))
    const order = withKeyOrder(keys, this.keyField.id)
    const fields = this.#schema.fields.filter(({ id }) => order.some(({ field }) => field === id))
    const compare = rowComparator(gatherPlaces(this.#segments, fields, places), order)
    const first = firstRows(places.length, request.limit, compare).map((at) => places[at] as number)
    return gatherPlaces(this.#segments, request.fields, first)
  }

  /** The partition of each key's row. Every key must have a row. */
  partitionsOf(keys: Column): Column {
    const values = Float64Array.from({ length: keys.length }, (_, row) => {
      const place = this.#keys.get(keys, row)
      return this.#segments[segmentOf(place)]?.partitionOf(rowOf(place)) ?? assert.fail('a key has its row')
    })
    return { kind: 'numbers', length: keys.length, validity: null, values }
  }

  /** In the order of `keys`; those that nobody has, or that have expired, are left out. */
  rowsWithKeys(keys: Column, fields: readonly Field[], sinceSeconds = 0): Rows {
    const places = Uint32Array.from({ length: keys.length }, (_, row) => this.#keys.get(keys, row)).filter(
      (place) => place !== NO_ROW && this.#secondsOf(place) >= sinceSeconds,
    )
    checkRoom(places.length, bytesPerRow(this.#segments, fields))
    return gatherPlaces(this.#segments, fields, places)
  }

  /**
   * Which rows of consecutive records live, the last of which is `last`: a bit for each of their keys. All pieces up to the last must
   * have been applied; whether before or after they were merged does not matter.
   */
  livingRows(keys: Column, last: number): Uint8Array {
    // What is not here yet would count as dead, and be merged away on every replica.
    assert(
      last <= this.#sequence,
      `asked which rows live up to piece ${last}, with only ${this.#sequence} in memory`,
    )
    const living = new Uint8Array(Math.ceil(keys.length / 8))
    const end = this.#origins.endOf(last)
    const latest = createKeyIndex(keys.kind)
    for (let row = 0; row < keys.length; row++) latest.set(keys, row, row)
    for (let row = 0; row < keys.length; row++) {
      const place = this.#keys.get(keys, row)
      if (place !== NO_ROW && place < end && latest.get(keys, row) === row) setBits(living, row, row + 1)
    }
    return living
  }

  /** Rounds a number of leading rows of a segment up to the end of a record, or down to the end of the segment. */
  recordEndFrom(segment: number, rows: number): number {
    const count = this.#segments[segment]?.count ?? 0
    return rows >= count ? count : this.#origins.endFrom(placeOf(segment, rows)) - placeOf(segment, 0)
  }

  /** As `RowOrigins.fingerprintOf`, and of the order of their keys: a merge sorts the rows of a record by partition. */
  fingerprintOf(segment: number, rows: number): string | null {
    const ofRecords = this.#origins.fingerprintOf(segment, rows)
    if (ofRecords === null) return null
    const places = Uint32Array.from({ length: rows }, (_, row) => placeOf(segment, row))
    const keys = encodeRows(gatherPlaces(this.#segments, [this.keyField], places))
    return sha256Hex(bytesToBuffer(ofRecords + sha256Hex(keys))).slice(0, ofRecords.length)
  }

  count(request: Choice): number {
    return this.#segments.reduce((sum, segment) => sum + countChosen(segment, request), 0)
  }

  /** `proposer`: of the indexes that there are. The primary key comes with each hit, whether it is asked for or not. */
  search(request: SearchRequest, proposer: Proposer | null = null): SearchResult {
    return searchSegments(this.#segments, this.keyField, request, proposer)
  }

  free(): void {
    for (const segment of this.#segments) segment.free()
  }

  #secondsOf(place: number): number {
    return this.#segments[segmentOf(place)]?.secondsOf(rowOf(place)) ?? assert.fail('a key has its row')
  }

  #placesOf(request: Choice): Uint32Array {
    const chosen = this.#segments.map((segment) => choose(segment, request))
    const places = new Uint32Array(chosen.reduce((sum, { length }) => sum + length, 0))
    let next = 0
    for (const [number, rows] of chosen.entries())
      for (let at = 0; at < rows.length; at++) places[next++] = placeOf(number, rows[at] as number)
    return places
  }

  #applyPlain(piece: PlainPiece): void {
    if (piece.kind === 'rows') this.#insert(piece.rows, piece.partition)
    else if (piece.kind === 'deletion') {
      this.#wasteCount += piece.rows.count
      this.#delete(piece.rows)
    } else if (piece.kind === 'droppedPartition') this.#dropPartition(piece.partition)
    else this.#expire(piece.beforeSeconds)
  }

  #segmentFor(rows: number): Segment {
    const last = this.#segments.at(-1)
    if (last?.hasRoomFor(rows) === true) return last
    const next = new Segment(this.#arena, this.#schema)
    this.#segments.push(next)
    assert(this.#segments.length <= SEGMENTS_MAX, 'a shard has no more than 2^32 rows')
    return next
  }

  #insert(rows: Rows, partition: number): void {
    if (rows.count === 0) return
    const keys = this.#keysOf(rows)
    const last = this.#segments.at(-1)
    assert(last !== undefined, 'there is a segment with room')
    const first = placeOf(this.#segments.length - 1, last.count)
    last.append(this.#schema, rows, partition, secondsOf(this.#time))
    for (let row = 0; row < rows.count; row++) {
      const before = this.#keys.get(keys, row)
      if (before !== NO_ROW) this.#kill(before)
      this.#keys.set(keys, row, first + row)
    }
  }

  #delete(rows: Rows): void {
    const keys = this.#keysOf(rows)
    for (let row = 0; row < rows.count; row++) {
      const place = this.#keys.get(keys, row)
      if (place === NO_ROW) continue
      this.#kill(place)
      this.#keys.delete(keys, row)
    }
  }

  #dropPartition(partition: number): void {
    this.#deletePlaces(this.#placesOf({ filter: null, partitions: new Set([partition]) }))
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
    segment.kill(rowOf(place))
    this.#wasteCount += 1
    const deadCount = segment.count - segment.aliveCount
    if (deadCount >= this.#deadRowsMin && deadCount >= segment.aliveCount)
      this.#mostlyDead.add(segmentOf(place))
  }

  #shrink(number: number): void {
    const before = this.#segments[number] as Segment
    const rows = before.livingRows
    const keys = before.gather(this.keyField, rows)
    this.#segments[number] = before.copy(this.#schema, rows)
    before.free()
    this.#origins.keep(number, rows)
    for (let row = 0; row < rows.length; row++) this.#keys.set(keys, row, placeOf(number, row))
  }

  #keysOf(rows: Rows): Column {
    return rows.columns.get(this.keyField.id) ?? assert.fail('rows without their primary key')
  }
}

function kindOfKeys({ type }: Field): Column['kind'] {
  return type === DataType.int64 ? 'longs' : 'texts'
}
