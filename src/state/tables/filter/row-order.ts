/** Orders rows by scalar fields and JSON paths, for `order_by_fields`. Strings compare by their UTF-8 bytes. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { utf8ToBytes } from '../../../base/bytes.ts'
import { type Column, hasValue, type Rows } from '../columns/column.ts'
import { foldCase, foldCaseAt } from '../values/case-folding.ts'
import {
  findJson,
  isJsonString,
  isNumberStart,
  readBoolean,
  readString,
  readToken,
  skipJson,
} from '../values/read-json.ts'
import { compilePath } from './compile-operands.ts'

export type OrderKey = {
  readonly field: number
  /** Within a JSON field; empty for other fields. */
  readonly path: readonly (string | number)[]
  readonly isDescending: boolean
  readonly isNullFirst: boolean
  /** Strings compare after case folding. */
  readonly isFolded?: true | undefined
}

/** Negative if the left row comes first. */
export type RowComparator = (left: number, right: number) => number

/** A string has one character per UTF-8 byte. Only JSON has booleans; those of a column are numbers. */
export type OrderValue = null | boolean | number | bigint | string

export function rowComparator(rows: Rows, keys: readonly OrderKey[]): RowComparator {
  const values = keys.map((key) => allOrderValues(rows, key))
  return (left, right) => compareRows(values, keys, left, right)
}

function allOrderValues({ columns }: Rows, key: OrderKey): OrderValue[] {
  const column = columns.get(key.field) ?? assert.fail('the rows lack an ordering field')
  const valueAt = orderValuesOf(column, key)
  const values: OrderValue[] = []
  for (let row = 0; row < column.length; row++) values.push(valueAt(row))
  return values
}

function compareRows(
  values: readonly OrderValue[][],
  keys: readonly OrderKey[],
  left: number,
  right: number,
): number {
  let order = 0
  for (let at = 0; at < keys.length && order === 0; at++) {
    const own = values[at] as OrderValue[]
    order = compareOrderValues(own[left] ?? null, own[right] ?? null, keys[at] as OrderKey)
  }
  return order
}

/** The first `limit` of `count` rows, in order. Sorts at most twice the limit at a time. */
export function firstRows(count: number, limit: number, compare: RowComparator): Uint32Array {
  let first: number[] = []
  let last = -1
  for (let row = 0; row < count; row++) {
    if (last >= 0 && compare(row, last) >= 0) continue
    first.push(row)
    if (first.length < 2 * limit) continue
    first = first.sort(compare).slice(0, limit)
    last = first[limit - 1] as number
  }
  return new Uint32Array(first.sort(compare).slice(0, limit))
}

/** Breaks ties by ascending primary key. Keys after the primary key have no effect, and are omitted. */
export function withKeyOrder(keys: readonly OrderKey[], keyField: number): readonly OrderKey[] {
  const last = keys.findIndex(({ field, isFolded }) => field === keyField && !isFolded)
  if (last >= 0) return keys.slice(0, last + 1)
  return [...keys, { field: keyField, path: [], isDescending: false, isNullFirst: false }]
}

/** Negative if `left` comes first. JSON values of different types ascend from booleans over numbers to strings. */
export function compareOrderValues(left: OrderValue, right: OrderValue, key: OrderKey): number {
  if (
    (typeof left === 'number' && typeof right === 'number') ||
    (typeof left === 'bigint' && typeof right === 'bigint')
  )
    return left === right ? 0 : left < right === key.isDescending ? 1 : -1
  if (left === null || right === null)
    return (Number(left === null) - Number(right === null)) * (key.isNullFirst ? -1 : 1)
  const order = rankOf(left) - rankOf(right) || (left < right ? -1 : Number(left > right))
  return key.isDescending ? -order : order
}

function rankOf(value: OrderValue): number {
  return typeof value === 'string' ? 2 : Number(typeof value !== 'boolean')
}

export function orderValuesOf(column: Column, { path, isFolded }: OrderKey): (row: number) => OrderValue {
  assert(column.kind !== 'lists' && column.kind !== 'vectors', 'rows are ordered by scalars')
  const { validity } = column
  if (column.kind !== 'texts') return (row) => (hasValue(validity, row) ? (column.values[row] ?? null) : null)
  const { offsets, values } = column
  const bytes = Buffer.from(values.buffer, values.byteOffset, values.length)
  const steps = compilePath(path)
  return (row) => {
    if (!hasValue(validity, row)) return null
    const start = offsets[row] as number
    const end = offsets[row + 1] as number
    if (steps.length === 0)
      return isFolded ? utf8ToBytes(foldCaseAt(values, start, end)) : bytes.latin1Slice(start, end)
    const at = findJson(values, start, end, steps)
    return at < 0 ? null : readJsonValue(values, at, skipJson(values, at, end), isFolded)
  }
}

/** Null for JSON's null, arrays and objects. */
function readJsonValue(bytes: Uint8Array, start: number, end: number, isFolded = false): OrderValue {
  if (isJsonString(bytes, start)) {
    const text = readString(bytes, start, end)
    return Buffer.from(isFolded ? foldCase(text) : text).toString('latin1')
  }
  if (isNumberStart(bytes[start])) {
    const token = readToken(bytes, start, end)
    return /^-?\d{16,19}$/.test(token) ? BigInt(token) : Number(token)
  }
  const value = readBoolean(bytes, start)
  return Number.isNaN(value) ? null : value === 1
}
