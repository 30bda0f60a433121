/**
 * A node returns the rows of a `get` in key order. The application expects the order of its list, as in
 * `const [payer, payee] = await get([from, to])`, so the handle sorts them.
 *
 * A result does not say which of its fields form the key. Usually the handle's schema or the values show it. Otherwise one
 * more read asks for the key alone.
 */

import { isDate } from 'node:util/types'
import type { Row } from '../../api/api.ts'
import { isPlainObject } from '../../api/arguments.ts'
import { andThen, type MaybePromise } from '../when-settled.ts'
import { type Declaration, UNTYPED } from './declaration.ts'

/** Sorts `rows` by the first position of their keys in `ids`. `readKeys` repeats the read with `fields: []`. */
export function inListOrder(
  ids: readonly unknown[],
  rows: Row[],
  declaration: Declaration,
  readKeys: () => MaybePromise<Row[]>,
): MaybePromise<Row[]> {
  if (rows.length < 2) return rows
  const names = keyNamesOf(ids, rows, declaration)
  if (names !== null) return sortByKeys(ids, rows, names)
  return andThen(readKeys(), (keys) => sortByKeys(ids, rows, Object.keys(keys[0] ?? {})))
}

function sortByKeys(ids: readonly unknown[], rows: Row[], names: readonly string[]): Row[] {
  const name = names[0] as string
  let inOrder = 0
  while (inOrder < rows.length && rows[inOrder]?.[name] === ids[inOrder]) inOrder += 1
  if (inOrder === rows.length) return rows
  const isComposite = isPlainObject(ids[0])
  const unsorted = new Map<string | number, Row>()
  for (const row of rows) unsorted.set(comparableKey(isComposite ? row : row[name], names), row)
  const sorted = new Set<Row>()
  for (const id of ids) {
    const row = unsorted.get(comparableKey(id, names))
    if (row !== undefined) sorted.add(row)
  }
  // No row may be lost, even if its key is written otherwise than in the list.
  return sorted.size === rows.length ? [...sorted] : [...sorted.union(new Set(rows))]
}

function comparableKey(key: unknown, names: readonly string[]): string | number {
  return isPlainObject(key) ? JSON.stringify(names.map((name) => comparableOf(key[name]))) : comparableOf(key)
}

/** The fields of the key, or null if the arguments do not show them. */
function keyNamesOf(
  ids: readonly unknown[],
  rows: readonly Row[],
  declaration: Declaration,
): string[] | null {
  const [first] = ids
  if (isPlainObject(first)) {
    if (declaration.shardBy !== undefined) return [declaration.shardBy, 'id']
    // A key of a sharded table has two fields, but the application may pass a whole row as one.
    return Object.keys(first).length === 2 ? Object.keys(first) : null
  }
  if (declaration !== UNTYPED && Object.hasOwn(rows[0] as Row, 'id')) return ['id']
  // A Milvus client may have given the primary key any name, but each row has a listed value in it.
  const listed = new Set(ids.map(comparableOf))
  const [name, ...others] = Object.keys(rows[0] as Row).filter((field) =>
    rows.every((row) => listed.has(comparableOf(row[field]))),
  )
  const agrees = (other: string): boolean =>
    rows.every((row) => comparableOf(row[other]) === comparableOf(row[name as string]))
  return name !== undefined && others.every(agrees) ? [name] : null
}

/** Equal for a number and the bigint of the same value, and for a Date and the string that it is stored as. */
function comparableOf(value: unknown): string | number {
  if (typeof value === 'string') return `"${value}`
  if (Number.isSafeInteger(value)) return value as number
  if (isDate(value)) return `"${value.toJSON()}`
  if (typeof value !== 'bigint' && !Number.isInteger(value)) return ''
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(BigInt(value as number))
}
