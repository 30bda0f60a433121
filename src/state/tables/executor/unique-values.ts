/** What a unique constraint compares: the values of a row, and the filter that finds the stored rows with those values. */

import type { UniqueRule } from '../catalog/tables.ts'
import { operandOfTest } from '../catalog/unique-declarations.ts'
import { DataType, type Field, type ScalarValue } from '../columns/schema.ts'
import { caseless, isNull, isOneOf, nameOf, negation } from '../filter/syntax/build-syntax.ts'
import type { Syntax } from '../filter/syntax/syntax.ts'
import type { Cell, Key } from '../values/cells.ts'
import type { RowVersion } from './row-version.ts'
import { fieldIn, type TableLayout } from './table.ts'

/** A row's values in a constraint, combined into one value that can be a Map key. Null if the row conflicts with no other. */
export type Tuple = Cell

/** The `fields` of the constraint's watches. */
export function watchedFields({ fields, folded }: UniqueRule): readonly number[] {
  return folded === undefined ? fields : fields.map((id) => (folded.includes(id) ? -id : id))
}

/** Whether the row passes the constraint's `where`. */
export function isCovered(table: TableLayout, row: RowVersion, { where }: UniqueRule): boolean {
  return (
    where?.every(({ field, value, isNegated = false }) => {
      const cell = row.cell(fieldIn(table, field)) as Key | null
      return ((cell === null ? null : String(cell)) === value) !== isNegated
    }) ?? true
  )
}

export function tupleOf(table: TableLayout, row: RowVersion, rule: UniqueRule): Tuple {
  if (!isCovered(table, row, rule)) return null
  const fields = watchedFields(rule)
  if (fields.length === 1) return row.watchedCell(table, fields[0] as number)
  const cells = fields.map((watched) => row.watchedCell(table, watched))
  return cells.includes(null) ? null : JSON.stringify(cells.map(String))
}

/** A row's value as a filter takes it. */
export function operandOf(row: RowVersion, field: Field): ScalarValue {
  return field.type === DataType.bool ? row.cell(field) === 1 : (row.cell(field) as Key)
}

/** The condition that a field of the constraint equals that of one of `rows`. */
export function equalTo({ folded }: UniqueRule, field: Field, rows: readonly RowVersion[]): Syntax {
  const [name, operands] = [nameOf(field.name), rows.map((row) => operandOf(row, field))]
  return folded?.includes(field.id) ? caseless(name, operands, 'probe') : isOneOf(name, operands)
}

/** The conditions of the constraint's `where`. */
export function coverageOf(table: TableLayout, { where = [] }: UniqueRule): Syntax[] {
  return where.map(({ field: id, value, isNegated }) => {
    const field = fieldIn(table, id)
    const name = nameOf(field.name)
    if (value !== null) return isOneOf(name, [operandOfTest(field, value)])
    return isNegated ? negation(isNull(name)) : isNull(name)
  })
}
