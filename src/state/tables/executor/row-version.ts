/** One row during an execution. It refers to its values in a view or in a request, so reading or updating it copies none. */

import { pooledArray } from '../../../base/pooled-array.ts'
import type { Column } from '../columns/column.ts'
import { gatherColumn } from '../columns/gather-rows.ts'
import type { Field } from '../columns/schema.ts'
import { combineHashes } from '../shard/watches.ts'
import { foldCase } from '../values/case-folding.ts'
import { type Cell, cellAt, defaultCell, hashOfCell, type Key, type Values } from '../values/cells.ts'
import { CELL_ROWS_MAX, type RowBlock, slotOfField } from '../values/row-block.ts'
import { fieldIn, type TableLayout } from './table.ts'

/** New values, indexed by `slotOfField`. */
export type CellChanges = readonly (Cell | undefined)[]

/** The partition number that marks a row version as a deletion. */
export const TOMBSTONE = -1
/** A write yields after this many rows, because a large one runs on the gateway's event loop. */
export const STEP_ROWS = 8_192

export class RowVersion {
  readonly block: RowBlock
  readonly at: number
  /** The row's partition, or `TOMBSTONE`. It is 0 for a stored row whose partition was not read. */
  readonly partition: number
  readonly changes: CellChanges | null
  /** The primary key. It is decoded on demand, because a bulk insert never needs it. */
  #key: Key | undefined

  constructor(block: RowBlock, at: number, partition: number, key?: Key, changes: CellChanges | null = null) {
    this.block = block
    this.at = at
    this.partition = partition
    this.changes = changes
    this.#key = key
  }

  keyIn(table: TableLayout): Key {
    this.#key ??= this.cell(table.key) as Key
    return this.#key
  }

  has(field: number): boolean {
    const slot = slotOfField(field)
    return this.block.values[slot] !== undefined || this.changes?.[slot] !== undefined
  }

  /** Returns the value of a field, or the field's default if the row omits it. */
  cell(field: Field): Cell {
    const slot = slotOfField(field.id)
    const changed = this.changes?.[slot]
    if (changed !== undefined) return changed
    const values = this.block.values[slot]
    return values === undefined ? defaultCell(field) : cellAt(field, values, this.at)
  }

  /**
   * Returns a new version with `changes` applied. It may keep a reference to that array, so the caller must not modify
   * it.
   */
  changed(changes: CellChanges, partition: number): RowVersion {
    if (this.changes === null) return new RowVersion(this.block, this.at, partition, this.#key, changes)
    const all = this.changes.slice()
    for (let slot = 0; slot < changes.length; slot++)
      if (changes[slot] !== undefined) all[slot] = changes[slot]
    return new RowVersion(this.block, this.at, partition, this.#key, all)
  }

  /** The value that a watch compares. `watched` is a field's ID, negated for its folded string. */
  watchedCell(table: TableLayout, watched: number): Cell {
    const cell = this.cell(fieldIn(table, Math.abs(watched)))
    return watched < 0 && typeof cell === 'string' ? foldCase(cell) : cell
  }

  /** Hashes the values in the `fields` of a watch. Returns null if one of them is null. */
  hash(table: TableLayout, fields: readonly number[]): number | null {
    let hash = 0
    for (const watched of fields) {
      const cell = this.watchedCell(table, watched)
      if (cell === null) return null
      hash = combineHashes(hash, hashOfCell(fieldIn(table, Math.abs(watched)), cell as Key))
    }
    return hash
  }
}

export function versionsOf(block: RowBlock, partition = 0): RowVersion[] {
  const rows = new Array<RowVersion>(block.count)
  for (let at = 0; at < block.count; at++) rows[at] = new RowVersion(block, at, partition)
  return rows
}

export function isExpired(row: RowVersion, { expiryField }: TableLayout, nowMs: number): boolean {
  const time = expiryField && (row.cell(expiryField) as number | bigint | null)
  return time !== null && time <= Math.floor(nowMs) * 1_000
}

/**
 * Builds a block with the given fields of the rows. If they all have a field's unchanged value in one column, the block takes that
 * column or a part of it, without decoding its cells. It copies a part only for more than `cellRowsMax` rows.
 */
export function blockOfVersions(
  table: TableLayout,
  rows: readonly RowVersion[],
  fields: readonly number[],
  cellRowsMax: number = CELL_ROWS_MAX,
): RowBlock {
  const isWhole = rows.length === rows[0]?.block.count && rows.every(isInItsPlace)
  if (!isWhole && rows.length <= cellRowsMax) return blockOfCells(table, rows, fields)
  const positions = isWhole ? null : pooledArray(Uint32Array, rows.length)
  for (let at = 0; positions !== null && at < rows.length; at++) positions[at] = (rows[at] as RowVersion).at
  // Consecutive rows of a bulk write share their block and their changes, so one of them can stand for all.
  const distinct = rows.filter(differsFromPrevious)
  const values: Values[] = []
  for (let at = 0; at < fields.length; at++) {
    const id = fields[at] as number
    const slot = slotOfField(id)
    const column = sharedColumnOf(distinct, slot)
    if (column === null) values[slot] = cellsOfVersions(rows, fieldIn(table, id))
    else values[slot] = positions === null ? column : gatherColumn(column, positions)
  }
  return { count: rows.length, values }
}

function isInItsPlace(row: RowVersion, at: number): boolean {
  return row.at === at
}

function differsFromPrevious(
  { block, changes }: RowVersion,
  at: number,
  rows: readonly RowVersion[],
): boolean {
  return at === 0 || block !== rows[at - 1]?.block || changes !== rows[at - 1]?.changes
}

function sharedColumnOf(rows: readonly RowVersion[], slot: number): Column | null {
  const column = rows[0]?.block.values[slot]
  if (column === undefined || Array.isArray(column)) return null
  for (let at = 0; at < rows.length; at++) {
    const { block, changes } = rows[at] as RowVersion
    if (block.values[slot] !== column || changes?.[slot] !== undefined) return null
  }
  return column
}

/** As `blockOfVersions`, but the encoding of the block depends only on its values. */
export function blockOfCells(
  table: TableLayout,
  rows: readonly RowVersion[],
  fields: readonly number[],
): RowBlock {
  const values: Values[] = []
  for (let at = 0; at < fields.length; at++) {
    const id = fields[at] as number
    values[slotOfField(id)] = cellsOfVersions(rows, fieldIn(table, id))
  }
  return { count: rows.length, values }
}

function cellsOfVersions(rows: readonly RowVersion[], field: Field): Cell[] {
  if (rows.length === 1) return [(rows[0] as RowVersion).cell(field)]
  const cells: Cell[] = []
  for (const row of rows) cells.push(row.cell(field))
  return cells
}
