/** Fills in the default value, or null, for rows written without the field, such as rows older than it. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type Column, hasValue, kindOf, makeNumbers, type Rows } from '../columns/column.ts'
import { ColumnBuffer, type ColumnType } from '../columns/column-buffer.ts'
import { gatherColumn } from '../columns/gather-rows.ts'
import { joinColumns } from '../columns/join-rows.ts'
import { REVISION_FIELD } from '../columns/record-batch.ts'
import type { DataType, Field, ScalarValue, Schema } from '../columns/schema.ts'
import { countBits } from '../common/bitmap.ts'
import { BadValue } from './bad-value.ts'
import { parseStoredJson } from './exact-json.ts'
import { toScalar } from './scalar-values.ts'

/** Every row that predates a default holds a copy of it in memory. */
export const DEFAULT_BYTES_MAX = 256

export function appendMissing(
  buffer: Pick<ColumnBuffer, 'append' | 'appendNulls'>,
  field: Field,
  count: number,
): void {
  if (count === 0) return
  const value = field.backfill === undefined ? field.defaultValue : field.backfill.value
  if (value === null) buffer.appendNulls(count)
  else buffer.append(gatherColumn(columnOf(field, value), new Uint32Array(count)))
}

/** Replaces the nulls of the rows that `isFilled` selects. Returns `column` itself if there are none. */
export function fillNulls(
  field: Field,
  column: Column,
  value: ScalarValue | null,
  isFilled: (row: number) => boolean,
): Column {
  const { length, validity } = column
  if (validity === null || value === null) return column
  const rows = new Uint32Array(length)
  for (let row = 0; row < length; row++) rows[row] = !hasValue(validity, row) && isFilled(row) ? length : row
  if (!rows.includes(length)) return column
  const filled = gatherColumn(joinColumns([column, columnOf(field, value)]), rows)
  return countBits(filled.validity as Uint8Array, length) === length ? { ...filled, validity: null } : filled
}

/** Gives the nulls that predate the field's first default that default. `revisions` holds the rows' `REVISION_FIELD`. */
export function backfilled(field: Field, column: Column, revisions: ArrayLike<number> = []): Column {
  const { backfill } = field
  if (backfill === undefined || backfill.revision === 0) return column
  return fillNulls(field, column, backfill.value, (row) => (revisions[row] ?? 0) < backfill.revision)
}

/**
 * The rows as a record batch stores them. An all-null column is omitted, unless readers would give it a default: null vectors would
 * take as much space as real ones. The schema revision protects a null from `backfilled`, and shows a view that its schema is behind.
 */
export function storedRows({ fields, revision = 0 }: Schema, rows: Rows): Rows {
  const { count } = rows
  let columns: Map<number, Column> | undefined
  for (let at = 0; at < fields.length; at++) {
    const { id, backfill } = fields[at] as Field
    const validity = rows.columns.get(id)?.validity ?? null
    if (backfill !== undefined || validity === null || count === 0 || countBits(validity, count) > 0) continue
    columns ??= new Map(rows.columns)
    columns.delete(id)
  }
  if (revision > 0) {
    const values = new Int32Array(count).fill(revision)
    columns ??= new Map(rows.columns)
    columns.set(REVISION_FIELD, { kind: 'numbers', length: count, validity: null, values })
  }
  return columns === undefined ? rows : { count, columns }
}

/** Whether `text` can be the default of an array or a JSON field. */
export function isJsonDefault(field: Field, text: string): boolean {
  if (Buffer.byteLength(text) > DEFAULT_BYTES_MAX) return false
  try {
    const value = parseStoredJson(text)
    toScalar(field, value)
    return value !== null
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof BadValue) return false
    throw error
  }
}

/** Returns a column with a single row. */
function columnOf({ type, elementType }: ColumnType, value: ScalarValue): Column {
  const base = { length: 1, validity: null }
  const kind = kindOf(type)
  switch (kind) {
    case 'booleans':
      return { ...base, kind, values: Uint8Array.of(Number(value)) }
    case 'numbers': {
      const values = makeNumbers(type, 1)
      values[0] = Number(value)
      return { ...base, kind, values }
    }
    case 'longs':
      return { ...base, kind, values: BigInt64Array.of(BigInt(value)) }
    case 'texts': {
      const values = new Uint8Array(Buffer.from(String(value)))
      return { ...base, kind, offsets: Int32Array.of(0, values.length), values }
    }
    case 'lists': {
      const itemType = { type: elementType as DataType, elementType: null, dimension: 0 }
      const items = new ColumnBuffer(itemType)
      for (const item of parseStoredJson(String(value)) as ScalarValue[])
        items.append(columnOf(itemType, item))
      return { ...base, kind, offsets: Int32Array.of(0, items.length), items: items.column }
    }
    default:
      return assert.fail(`${kind} columns cannot have a default value`)
  }
}
