/**
 * Compacts a run of consecutive records: docs/internals/formats/tables.md, "Compaction". Every replica
 * computes the result from the same records and the same bitmap of live rows.
 *
 * Pure. Each output record replaces whole adjacent records and takes the sequence of the last one. A row
 * therefore never moves to a lower sequence, which the leader relies on to identify live rows
 * (view/shard-view.ts, `livingRows`).
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import type { Column, Rows } from '../columns/column.ts'
import { gatherRows } from '../columns/gather-rows.ts'
import { joinRows } from '../columns/join-rows.ts'
import {
  BATCH_BYTES,
  decodeRecord,
  encodeRecordBatch,
  type PlainBatch,
  plainBatches,
  SECONDS_FIELD,
  TIME_BYTES,
} from '../columns/record-batch.ts'
import { rowsBytes } from '../columns/rows-codec.ts'
import { hasBit } from '../common/bitmap.ts'
import { type HybridTime, secondsOf } from '../common/hybrid-time.ts'
import { indexOfKeys } from './key-index.ts'

export type SequencedRecord = { readonly sequence: number; readonly record: ByteString }

export type MergeOrder = {
  /** The field id of the primary key. */
  readonly keyField: number
  /** One bit per row of the run, in record order. Set if the row is live. */
  readonly living: Uint8Array
  /** Set if earlier records may contain rows that this run deletes. */
  readonly keepsDeletions: boolean
  /** The IDs of the fields whose values are erased. */
  readonly droppedFields?: readonly number[]
}

/** A null `record` deletes the record. */
export type Replacement = { readonly sequence: number; readonly record: ByteString | null }

/** Returns only the records that change. */
export function mergeRun(run: readonly SequencedRecord[], order: MergeOrder): readonly Replacement[] {
  const replacements: Replacement[] = []
  let group = new Group(order)
  let row = 0
  for (const one of run) {
    const content = contentOf(one, order, row)
    row += content.rowCount
    if (!group.hasCapacityFor(content)) {
      replacements.push(...group.replacements())
      group = new Group(order)
    }
    group.add(content)
  }
  assert(Math.ceil(row / 8) === order.living.length, 'the bitmap must have one bit per row')
  return [...replacements, ...group.replacements()]
}

type Content = {
  readonly source: SequencedRecord
  /** Includes dead rows. */
  readonly rowCount: number
  readonly rows: readonly { readonly partition: number; readonly rows: Rows }[]
  readonly deleted: readonly Rows[]
  readonly dropped: readonly number[]
  /** 0 if the record has no expiry. */
  readonly expiredSeconds: number
  /** The size of the live rows, without column headers. */
  readonly bytes: number
  /** The record contains something that compaction removes. */
  readonly hasGarbage: boolean
}

function contentOf(source: SequencedRecord, order: MergeOrder, first: number): Content {
  const { batch, time } = decodeRecord(source.record)
  const rows: { readonly partition: number; readonly rows: Rows }[] = []
  const deleted: Rows[] = []
  const dropped: number[] = []
  let expiredSeconds = 0
  let rowCount = 0
  let hasGarbage = false
  for (const part of plainBatches(batch)) {
    if (part.kind === 'droppedPartition') dropped.push(part.partition)
    else if (part.kind === 'deletion') deleted.push(part.rows)
    else if (part.kind === 'expiry') expiredSeconds = Math.max(expiredSeconds, part.beforeSeconds)
    else {
      const { columns, count } = part.rows
      const { living, dead } = divide(count, order.living, first + rowCount)
      rowCount += count
      if (dead.length > 0) deleted.push(rowsAt(keysOf(part.rows, order.keyField), dead))
      hasGarbage ||= dead.length > 0 || order.droppedFields?.some((id) => columns.has(id)) === true
      if (living.length > 0)
        rows.push({ partition: part.partition, rows: keptRows(part.rows, living, order, time) })
    }
  }
  hasGarbage ||= !order.keepsDeletions && deleted.length + dropped.length + expiredSeconds > 0
  const bytes = rows.reduce((sum, part) => sum + contentBytes(part.rows), 0)
  return { source, rowCount, rows, deleted, dropped, expiredSeconds, bytes, hasGarbage }
}

/**
 * The live rows, without the dropped fields and with each row's write time. Otherwise all rows of a merged record would take its
 * newest timestamp. Changes the columns of `rows`, which were decoded for this merge alone.
 */
function keptRows(
  rows: Rows,
  living: readonly number[],
  { droppedFields = [] }: MergeOrder,
  time: HybridTime,
): Rows {
  const { count } = rows
  const columns = rows.columns as Map<number, Column>
  for (const id of droppedFields) columns.delete(id)
  if (!columns.has(SECONDS_FIELD)) {
    const values = new Int32Array(count).fill(secondsOf(time))
    columns.set(SECONDS_FIELD, { kind: 'numbers', length: count, validity: null, values })
  }
  return rowsAt(rows, living)
}

/** Divides the positions of `count` rows, whose bits start at `first`, into those of live and of dead rows. */
function divide(
  count: number,
  bits: Uint8Array,
  first: number,
): Record<'living' | 'dead', readonly number[]> {
  const living: number[] = []
  const dead: number[] = []
  for (let row = 0; row < count; row++) (hasBit(bits, first + row) ? living : dead).push(row)
  return { living, dead }
}

/** `positions` must ascend. */
function rowsAt(rows: Rows, positions: readonly number[]): Rows {
  return positions.length === rows.count ? rows : gatherRows(rows, new Uint32Array(positions))
}

function keysOf({ count, columns }: Rows, keyField: number): Rows {
  const keys = columns.get(keyField) ?? assert.fail('the rows lack the primary key')
  return { count, columns: new Map<number, Column>().set(keyField, keys) }
}

/** Estimates the size of the rows without headers, which make up most of a single-row record. */
function contentBytes(rows: Rows): number {
  const HEADER_BYTES = 24
  return rowsBytes(rows) - HEADER_BYTES * rows.columns.size
}

class Group {
  readonly #order: MergeOrder
  readonly #contents: Content[] = []
  #bytes = 0

  constructor(order: MergeOrder) {
    this.#order = order
  }

  hasCapacityFor({ bytes }: Content): boolean {
    return this.#contents.length === 0 || this.#bytes + bytes <= BATCH_BYTES
  }

  add(content: Content): void {
    this.#contents.push(content)
    this.#bytes += content.bytes
  }

  replacements(): readonly Replacement[] {
    const last = this.#contents.at(-1)
    if (last === undefined || (this.#contents.length === 1 && !last.hasGarbage)) return []
    const batches = this.#batches()
    const time = last.source.record.slice(0, TIME_BYTES)
    const [only] = batches
    const batch = batches.length === 1 && only !== undefined ? only : ({ kind: 'several', batches } as const)
    return this.#contents.map(({ source: { sequence } }) => ({
      sequence,
      record:
        sequence === last.source.sequence && batches.length > 0 ? time + encodeRecordBatch(batch) : null,
    }))
  }

  #batches(): readonly PlainBatch[] {
    const rows = joinedRows(this.#contents.flatMap((content) => content.rows))
    if (!this.#order.keepsDeletions) return rows
    const deleted = this.#contents.flatMap((content) => content.deleted)
    const beforeSeconds = Math.max(...this.#contents.map(({ expiredSeconds }) => expiredSeconds))
    const dropped = new Set(this.#contents.flatMap((content) => content.dropped))
    return [
      ...(deleted.length === 0
        ? []
        : [{ kind: 'deletion', rows: deduplicate(joinRows(deleted), this.#order) } as const]),
      ...[...dropped].map((partition) => ({ kind: 'droppedPartition', partition }) as const),
      ...(beforeSeconds === 0 ? [] : [{ kind: 'expiry', beforeSeconds } as const]),
      ...rows,
    ]
  }
}

/** Joins rows with the same partition and fields. Older rows may lack a field that was added later. */
function joinedRows(parts: Content['rows']): readonly PlainBatch[] {
  const byPartition = new Map<string, { readonly partition: number; readonly rows: Rows[] }>()
  for (const { partition, rows } of parts) {
    const name = `${partition}/${[...rows.columns.keys()].join()}`
    const known = byPartition.get(name)
    if (known === undefined) byPartition.set(name, { partition, rows: [rows] })
    else known.rows.push(rows)
  }
  return [...byPartition.values()].map(({ partition, rows }) => ({
    kind: 'rows',
    partition,
    rows: joinRows(rows),
  }))
}

function deduplicate(keys: Rows, { keyField }: MergeOrder): Rows {
  const column: Column = keys.columns.get(keyField) ?? assert.fail('a deletion lacks the primary key')
  const places = indexOfKeys(column)
  if (places.size === keys.count) return keys
  const last = Uint32Array.from({ length: keys.count }, (_, row) => row)
  return gatherRows(
    keys,
    last.filter((row) => places.get(column, row) === row),
  )
}
