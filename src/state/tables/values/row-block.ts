/** The rows of a statement or of its result. Each field is a list of cells or a column, so bulk data stays columnar. */

import type { Column, Rows } from '../columns/column.ts'
import { gatherColumn } from '../columns/gather-rows.ts'
import { FIRST_FIELD_ID, type Field, type Schema } from '../columns/schema.ts'
import { type Cell, cellsIn, defaultCell, type Key, toColumn, type Values, valuesBytes } from './cells.ts'

/** Plain data. `values` is indexed by `slotOfField`, and lacks the fields that the rows omit. */
export type RowBlock = { readonly count: number; readonly values: readonly (Values | undefined)[] }

export const EMPTY_BLOCK: RowBlock = { count: 0, values: [] }
/** Up to this many rows, cells cost less than columns. */
export const CELL_ROWS_MAX = 32

export function slotOfField(id: number): number {
  return id - FIRST_FIELD_ID
}

/** Remembers its rows, so that `toRows` returns them with their encoding. */
class ColumnBlock implements RowBlock {
  readonly count: number
  readonly values: Column[] = []
  readonly #rows: Rows

  constructor(rows: Rows) {
    this.count = rows.count
    this.#rows = rows
    for (const [id, column] of rows.columns) if (id >= FIRST_FIELD_ID) this.values[slotOfField(id)] = column
  }

  get rows(): Rows {
    return this.#rows
  }
}

export function toBlock(rows: Rows | RowBlock): RowBlock {
  return 'values' in rows ? rows : new ColumnBlock(rows)
}

/** `fields` must include those of the block. */
export function toRows({ fields }: Schema, block: RowBlock): Rows {
  if (block instanceof ColumnBlock) return block.rows
  const columns = new Map<number, Column>()
  for (let at = 0; at < fields.length; at++) {
    const field = fields[at] as Field
    const values = block.values[slotOfField(field.id)]
    if (values !== undefined) columns.set(field.id, toColumn(field, values))
  }
  return { count: block.count, columns }
}

export function hasField({ values }: RowBlock, { id }: Field): boolean {
  return values[slotOfField(id)] !== undefined
}

/** A field that the block omits has its default. */
export function valuesIn({ count, values }: RowBlock, field: Field): Values {
  return values[slotOfField(field.id)] ?? new Array<Cell>(count).fill(defaultCell(field))
}

export function keysInBlock(block: RowBlock, field: Field): readonly Key[] {
  const values = valuesIn(block, field)
  return (Array.isArray(values) ? values : cellsIn(field, values)) as Key[]
}

/** A copy with these values in `field`. */
export function withValues(block: RowBlock, { id }: Field, own: Values | readonly Cell[]): RowBlock {
  const values = block.values.slice()
  values[slotOfField(id)] = own as Values
  return { count: own.length, values }
}

/** Exactly these fields. */
export function withFields(block: RowBlock, fields: readonly Field[]): RowBlock {
  const values: Values[] = []
  for (const field of fields) values[slotOfField(field.id)] = valuesIn(block, field)
  return { count: block.count, values }
}

export function gatherBlock({ values }: RowBlock, rows: Uint32Array): RowBlock {
  return {
    count: rows.length,
    values: values.map((own) =>
      Array.isArray(own) ? Array.from(rows, (row) => own[row] as Cell) : own && gatherColumn(own, rows),
    ),
  }
}

export function blockBytes({ values }: Pick<RowBlock, 'values'>): number {
  let bytes = 0
  for (let slot = 0; slot < values.length; slot++) {
    const own = values[slot]
    if (own !== undefined) bytes += valuesBytes(own)
  }
  return bytes
}
