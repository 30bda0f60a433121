/** A join key is the list of a row's values in the columns of a join. As in SQL, a key with a null matches no row. */

import { isPlainObject } from '../../../../base/json/json-shape.ts'
import { DataType, type Field, type ScalarValue } from '../../columns/schema.ts'
import { allOf, anyOf, constantOf, isOneOf, nameOf } from '../../filter/syntax/build-syntax.ts'
import type { Syntax } from '../../filter/syntax/syntax.ts'
import { cellsIn } from '../../values/cells.ts'
import { parseStoredJson } from '../../values/exact-json.ts'
import { type RowBlock, valuesIn } from '../../values/row-block.ts'
import { canEqual } from '../../view/key-probe.ts'
import { type RowFilter, restricted } from '../row-selection.ts'
import { fieldIn, type TableLayout } from '../table.ts'
import type { JoinColumn } from './related-plan.ts'

/** The values have the form in which a filter takes them. */
export type JoinKey = readonly ScalarValue[]

/** `keys` are distinct. `positions` has the position in `keys` of each row's key, or `NO_KEY`. */
export type JoinKeys = { readonly keys: readonly JoinKey[]; readonly positions: number[] }

export const NO_KEY = -1
/** A view tests each candidate row against every branch of an `or`, so more branches would take quadratic time. */
const BRANCHES_MAX = 128

export function joinKeysOf(table: TableLayout, rows: RowBlock, columns: readonly JoinColumn[]): JoinKeys {
  const keys: JoinKey[] = []
  const known = new Map<unknown, number>()
  const positions = keysOfRows(table, rows, columns).map((key) => {
    if (key === null) return NO_KEY
    const identity = identityOf(key)
    let position = known.get(identity)
    if (position === undefined) known.set(identity, (position = keys.push(key) - 1))
    return position
  })
  return { keys, positions }
}

/** The position in `keys` of each row's key, or `NO_KEY`. */
export function ownersOf(
  table: TableLayout,
  rows: RowBlock,
  columns: readonly JoinColumn[],
  keys: readonly JoinKey[],
): number[] {
  const known = new Map<unknown, number>(keys.map((key, at) => [identityOf(key), at]))
  return keysOfRows(table, rows, columns).map((key) => (key && known.get(identityOf(key))) ?? NO_KEY)
}

function keysOfRows(table: TableLayout, rows: RowBlock, columns: readonly JoinColumn[]): (JoinKey | null)[] {
  const values = columns.map((column) => valuesOf(fieldIn(table, column.field), rows, column.key))
  const first = values[0] as (ScalarValue | null)[]
  if (values.length === 1) return first.map((value) => (value === null ? null : [value]))
  return first.map((_, row) => {
    const key = values.map((own) => own[row] as ScalarValue | null)
    return key.includes(null) ? null : (key as JoinKey)
  })
}

function valuesOf(field: Field, rows: RowBlock, key: string | undefined): (ScalarValue | null)[] {
  const cells = cellsIn(field, valuesIn(rows, field))
  if (key !== undefined) return cells.map((cell) => memberOf(parseStoredJson((cell ?? '{}') as string), key))
  if (field.type === DataType.bool) return cells.map((cell) => (cell === null ? null : cell === 1))
  if (field.type === DataType.double || field.type === DataType.float) return cells.map(scalarOf)
  return cells as (ScalarValue | null)[]
}

function memberOf(object: unknown, key: string): ScalarValue | null {
  return isPlainObject(object) && Object.hasOwn(object, key) ? scalarOf(object[key]) : null
}

/** As in an Int64 cell, an integer beyond the safe range becomes a bigint, so that equal values have one identity. */
function scalarOf(value: unknown): ScalarValue | null {
  if (typeof value === 'object') return null
  const isLarge = Number.isInteger(value) && !Number.isSafeInteger(value)
  return isLarge && Math.abs(value as number) < 2 ** 63 ? BigInt(value as number) : (value as ScalarValue)
}

function identityOf(key: JoinKey): unknown {
  return key.length === 1
    ? key[0]
    : key.map((value) => (typeof value === 'string' ? JSON.stringify(value) : String(value))).join()
}

/** Splits `keys` into lists that suit one filter each. */
export function splitByBranches(keys: readonly JoinKey[]): (readonly JoinKey[])[] {
  const branches = branchesOf(keys)
  return branches.length <= BRANCHES_MAX
    ? [keys]
    : inChunks(branches, BRANCHES_MAX).map((some) => some.flat())
}

export function inChunks<Item>(items: readonly Item[], size: number): Item[][] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, at) =>
    items.slice(at * size, (at + 1) * size),
  )
}

/** Groups the keys that differ only in the column with the most values. One `in` on that column matches such a group. */
function branchesOf(keys: readonly JoinKey[]): (readonly JoinKey[])[] {
  if (keys[0] === undefined || keys[0].length === 1) return [keys]
  const counts = keys[0].map((_, at) => valuesAt(keys, at).length)
  const widest = counts.indexOf(Math.max(...counts))
  return [...Map.groupBy(keys, (key) => identityOf(key.toSpliced(widest, 1))).values()]
}

function valuesAt(keys: readonly JoinKey[], at: number): ScalarValue[] {
  return [...new Set(keys.map((key) => key[at] as ScalarValue))]
}

/**
 * Matches exactly the rows with one of `given`. Each column gets a condition of its own, from which the view chooses an index. If
 * several columns vary, a further condition lists their valid combinations.
 */
export function hasKeyIn(
  table: TableLayout,
  columns: readonly JoinColumn[],
  given: readonly JoinKey[],
): Syntax {
  const fields = columns.map(({ field }) => fieldIn(table, field))
  const keys = given.filter((key) => fields.every((field, at) => canEqual(field, key[at] as ScalarValue)))
  if (keys.length === 0) return constantOf(false)
  const eachColumnIn = (some: readonly JoinKey[]): Syntax =>
    allOf(columns.map(({ key }, at) => hasValueIn(fields[at] as Field, key, valuesAt(some, at))))
  const branches = branchesOf(keys)
  return branches.length === 1
    ? eachColumnIn(keys)
    : allOf([eachColumnIn(keys), anyOf(branches.map(eachColumnIn))])
}

function hasValueIn({ name }: Field, key: string | undefined, values: readonly ScalarValue[]): Syntax {
  if (key === undefined) return isOneOf(nameOf(name), values)
  // A list of a filter has one type, while a JSON value can have any.
  const lists = Map.groupBy(values, (value) => (typeof value === 'bigint' ? 'number' : typeof value))
  return anyOf(Array.from(lists.values(), (list) => isOneOf(nameOf(name, [key]), list)))
}

/** Restricts a filter to the rows with one of `keys`. */
export function withKeys(
  table: TableLayout,
  filter: RowFilter,
  columns: readonly JoinColumn[],
  keys: readonly JoinKey[],
): RowFilter {
  return restricted(filter, hasKeyIn(table, columns, keys))
}
