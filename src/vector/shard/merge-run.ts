/**
 * What takes the place of consecutive records when their living rows are put together: docs/internals/formats/collections.md, "Compaction",
 * in code. Every replica computes it from the same records and the same word about which rows live.
 *
 * Pure. Each record of the result stands for whole records side by side and takes the last one's place: a row's record never gets a
 * lower sequence, which is how the leader recognises living rows (view/shard-view.ts, `livingRows`).
 */
import assert from 'node:assert/strict'
import type { ByteString } from '../../base/bytes.ts'
import { hasBit } from '../bitmap.ts'
import type { Column, Rows } from '../column.ts'
import { gatherRows } from '../gather-rows.ts'
import { type HybridTime, secondsOf } from '../hybrid-time.ts'
import { joinRows } from '../join-rows.ts'
import {
  decodeStoredPiece,
  encodePiece,
  PIECE_BYTES,
  type PlainPiece,
  plainPieces,
  SECONDS_FIELD,
  takeOutPiece,
} from '../piece.ts'
import { rowsBytes } from '../rows-codec.ts'
import { createKeyIndex } from '../view/key-index.ts'

export type SequencedRecord = { readonly sequence: number; readonly record: ByteString }

export type MergeOrder = {
  /** Of the primary key. */
  readonly keyField: number
  /** A bit for each row of the run, in the order of the records. */
  readonly living: Uint8Array
  /** Earlier records may have rows that were deleted here. */
  readonly keepsDeletions: boolean
}

/** Null: the record goes. */
export type Replacement = { readonly sequence: number; readonly record: ByteString | null }

const TIME_BYTES = 8

/** Only what changes. */
export function mergeRun(run: readonly SequencedRecord[], order: MergeOrder): readonly Replacement[] {
  const replacements: Replacement[] = []
  let group = new Group(order)
  let row = 0
  for (const one of run) {
    const content = contentOf(one, order, row)
    row += content.rowCount
    if (!group.hasRoomFor(content)) {
      replacements.push(...group.replacements())
      group = new Group(order)
    }
    group.add(content)
  }
  assert(Math.ceil(row / 8) === order.living.length, 'a bit for each row')
  return [...replacements, ...group.replacements()]
}

type Content = {
  readonly source: SequencedRecord
  /** All that it had. */
  readonly rowCount: number
  readonly rows: readonly { readonly partition: number; readonly rows: Rows }[]
  readonly deleted: readonly Rows[]
  readonly dropped: readonly number[]
  /** 0: nothing. */
  readonly expiredSeconds: number
  /** Of the living rows, without what each column of a record costs. */
  readonly bytes: number
  /** There is something in it that goes. */
  readonly hasWaste: boolean
}

function contentOf(source: SequencedRecord, order: MergeOrder, first: number): Content {
  const { piece, time } = decodeStoredPiece(takeOutPiece(source.sequence, source.record))
  const rows: { readonly partition: number; readonly rows: Rows }[] = []
  const deleted: Rows[] = []
  const dropped: number[] = []
  let expiredSeconds = 0
  let rowCount = 0
  let hasWaste = false
  for (const part of plainPieces(piece)) {
    if (part.kind === 'droppedPartition') dropped.push(part.partition)
    else if (part.kind === 'deletion') deleted.push(part.rows)
    else if (part.kind === 'expiry') expiredSeconds = Math.max(expiredSeconds, part.beforeSeconds)
    else {
      const { living, dead } = divide(part.rows, order.living, first + rowCount)
      rowCount += part.rows.count
      if (living.count > 0) rows.push({ partition: part.partition, rows: withSeconds(living, time) })
      if (dead !== null) deleted.push(keysOf(dead, order.keyField))
      hasWaste ||= dead !== null
    }
  }
  hasWaste ||= !order.keepsDeletions && deleted.length + dropped.length + expiredSeconds > 0
  const bytes = rows.reduce((sum, part) => sum + contentBytes(part.rows), 0)
  return { source, rowCount, rows, deleted, dropped, expiredSeconds, bytes, hasWaste }
}

/** In a record with others they would be as old as the youngest. */
function withSeconds({ count, columns }: Rows, time: HybridTime): Rows {
  if (columns.has(SECONDS_FIELD)) return { count, columns }
  const values = new Int32Array(count).fill(secondsOf(time))
  return {
    count,
    columns: new Map([
      ...columns,
      [SECONDS_FIELD, { kind: 'numbers', length: count, validity: null, values }],
    ]),
  }
}

/** `dead`: null: none is. */
function divide(
  rows: Rows,
  bits: Uint8Array,
  first: number,
): { readonly living: Rows; readonly dead: Rows | null } {
  const living: number[] = []
  const dead: number[] = []
  for (let row = 0; row < rows.count; row++) (hasBit(bits, first + row) ? living : dead).push(row)
  if (dead.length === 0) return { living: rows, dead: null }
  return {
    living: gatherRows(rows, Uint32Array.from(living)),
    dead: gatherRows(rows, Uint32Array.from(dead)),
  }
}

function keysOf({ count, columns }: Rows, keyField: number): Rows {
  const keys = columns.get(keyField) ?? assert.fail('rows without their primary key')
  return { count, columns: new Map([[keyField, keys]]) }
}

/** Roughly: where rows came one by one, most of a record is heads. */
function contentBytes(rows: Rows): number {
  const HEAD_BYTES = 24
  return rowsBytes(rows) - HEAD_BYTES * rows.columns.size
}

class Group {
  readonly #order: MergeOrder
  readonly #contents: Content[] = []
  #bytes = 0

  constructor(order: MergeOrder) {
    this.#order = order
  }

  hasRoomFor({ bytes }: Content): boolean {
    return this.#contents.length === 0 || this.#bytes + bytes <= PIECE_BYTES
  }

  add(content: Content): void {
    this.#contents.push(content)
    this.#bytes += content.bytes
  }

  replacements(): readonly Replacement[] {
    const last = this.#contents.at(-1)
    if (last === undefined || (this.#contents.length === 1 && !last.hasWaste)) return []
    const pieces = this.#pieces()
    const time = last.source.record.slice(0, TIME_BYTES)
    const [only] = pieces
    const piece = pieces.length === 1 && only !== undefined ? only : ({ kind: 'several', pieces } as const)
    return this.#contents.map(({ source: { sequence } }) => ({
      sequence,
      record: sequence === last.source.sequence && pieces.length > 0 ? time + encodePiece(piece) : null,
    }))
  }

  #pieces(): readonly PlainPiece[] {
    const rows = joinedRows(this.#contents.flatMap((content) => content.rows))
    if (!this.#order.keepsDeletions) return rows
    const deleted = this.#contents.flatMap((content) => content.deleted)
    const beforeSeconds = Math.max(...this.#contents.map(({ expiredSeconds }) => expiredSeconds))
    const dropped = new Set(this.#contents.flatMap((content) => content.dropped))
    return [
      ...(deleted.length === 0
        ? []
        : [{ kind: 'deletion', rows: eachOnce(joinRows(deleted), this.#order) } as const]),
      ...[...dropped].map((partition) => ({ kind: 'droppedPartition', partition }) as const),
      ...(beforeSeconds === 0 ? [] : [{ kind: 'expiry', beforeSeconds } as const]),
      ...rows,
    ]
  }
}

/** Side by side where partition and fields are the same: a field may be younger than some rows. */
function joinedRows(parts: Content['rows']): readonly PlainPiece[] {
  const alike = new Map<string, { readonly partition: number; readonly rows: Rows[] }>()
  for (const { partition, rows } of parts) {
    const name = `${partition}/${[...rows.columns.keys()].join()}`
    const known = alike.get(name)
    if (known === undefined) alike.set(name, { partition, rows: [rows] })
    else known.rows.push(rows)
  }
  return [...alike.values()].map(({ partition, rows }) => ({ kind: 'rows', partition, rows: joinRows(rows) }))
}

function eachOnce(keys: Rows, { keyField }: MergeOrder): Rows {
  const column: Column = keys.columns.get(keyField) ?? assert.fail('deletions name primary keys')
  const places = createKeyIndex(column.kind)
  for (let row = 0; row < keys.count; row++) places.set(column, row, row)
  if (places.size === keys.count) return keys
  const last = Uint32Array.from({ length: keys.count }, (_, row) => row)
  return gatherRows(
    keys,
    last.filter((row) => places.get(column, row) === row),
  )
}
