/** The columns of a segment that its schema cannot interpret yet, because rows can arrive before the schema change. */

import type { Column, NumberValues, Rows } from '../columns/column.ts'
import { consecutiveRows, gatherColumn } from '../columns/gather-rows.ts'
import { REVISION_FIELD, SECONDS_FIELD } from '../columns/record-batch.ts'
import type { Field, Schema } from '../columns/schema.ts'
import { appendMissing, backfilled } from '../values/missing-values.ts'
import type { SegmentColumn } from './segment-column.ts'

/** `first` is the number of the column's first row in the segment. */
type EarlyColumn = { readonly first: number; readonly column: Column }

const NO_REVISIONS = new Int32Array()

export class EarlyColumns {
  readonly #byField = new Map<number, EarlyColumn[]>()

  get isEmpty(): boolean {
    return this.#byField.size === 0
  }

  has(field: number): boolean {
    return this.#byField.has(field)
  }

  add(schema: Schema, { columns }: Rows, first: number): void {
    for (const [id, given] of columns) {
      if (!isEarly(schema, id, given)) continue
      // Copy the column, because a load reuses the batch's buffer.
      const column = gatherColumn(given, consecutiveRows(0, given.length))
      this.#byField.set(id, [...(this.#byField.get(id) ?? []), { first, column }])
    }
  }

  /** Fills the empty column of a new field for the segment's `count` rows. */
  moveTo(buffer: SegmentColumn, field: Field, count: number): SegmentColumn {
    for (const { first, column } of this.#byField.get(field.id) ?? []) {
      appendMissing(buffer, field, first - buffer.length)
      buffer.append(column)
    }
    appendMissing(buffer, field, count - buffer.length)
    this.#byField.delete(field.id)
    return buffer
  }

  /** The schema revision of each of the segment's `count` rows that is ahead of the schema. */
  revisions(count: number): Int32Array {
    const revisions = new Int32Array(count)
    for (const { first, column } of this.#byField.get(REVISION_FIELD) ?? [])
      revisions.set(revisionsIn(column), first)
    return revisions
  }

  /** Discards the columns of dropped fields, and the revisions that the schema has reached. */
  prune(schema: Schema): void {
    for (const [id, parts] of this.#byField)
      if (!parts.some(({ column }) => isEarly(schema, id, column))) this.#byField.delete(id)
  }
}

function isEarly({ fields, dropped, revision = 0 }: Schema, id: number, column: Column): boolean {
  if (id === REVISION_FIELD) return revisionsIn(column).some((own) => own > revision)
  const hasId = (field: Field): boolean => field.id === id
  return id !== SECONDS_FIELD && !fields.some(hasId) && dropped?.some(hasId) !== true
}

/** Applies `backfilled` to the columns of a record batch. */
export function withBackfills({ fields, revision }: Schema, rows: Rows): Rows {
  if (revision === undefined) return rows
  const columns = new Map(rows.columns)
  const revisions = revisionsIn(columns.get(REVISION_FIELD))
  for (const field of fields) {
    const column = columns.get(field.id)
    if (column !== undefined) columns.set(field.id, backfilled(field, column, revisions))
  }
  return { count: rows.count, columns }
}

export function revisionsIn(column: Column | undefined): NumberValues {
  return column?.kind === 'numbers' ? column.values : NO_REVISIONS
}
