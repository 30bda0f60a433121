/** Orders rows by scalar fields and JSON paths, for `order_by_fields`. Strings compare by their UTF-8 bytes. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type Column, hasValue, type Rows } from '../column.ts'
import { compilePath } from '../filter/compile-operands.ts'
import {
  findJson,
  isJsonString,
  isNumberStart,
  readBoolean,
  readString,
  readToken,
  skipJson,
} from '../filter/read-json.ts'
import { compareKeys } from './key-order.ts'

export type OrderKey = {
  readonly field: number
  /** Within a JSON field; empty for other fields. */
  readonly path: readonly (string | number)[]
  readonly isDescending: boolean
  readonly isNullFirst: boolean
}

/** Negative if the left row comes first. */
export type RowComparator = (left: number, right: number) => number

type Values = { readonly isNull: (row: number) => boolean; readonly compare: RowComparator }
/** JSON values of different types sort by `rank`: booleans, numbers, strings. */
type JsonValue = { readonly rank: number; readonly value: number | bigint | string }

export function rowComparator(rows: Rows, keys: readonly OrderKey[]): RowComparator {
  const steps = keys.map(({ field, path, isDescending, isNullFirst }): RowComparator => {
    const column = rows.columns.get(field) ?? assert.fail('the rows lack an ordering field')
    const { isNull, compare } = path.length === 0 ? columnValues(column) : jsonValues(column, path)
    return (left, right) => {
      const [isLeftNull, isRightNull] = [isNull(left), isNull(right)]
      if (isLeftNull || isRightNull)
        return (Number(isLeftNull) - Number(isRightNull)) * (isNullFirst ? -1 : 1)
      return isDescending ? compare(right, left) : compare(left, right)
    }
  })
  return (left, right) => {
    for (const step of steps) {
      const order = step(left, right)
      if (order !== 0) return order
    }
    return 0
  }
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
  return Uint32Array.from(first.sort(compare).slice(0, limit))
}

/** Breaks ties by ascending primary key. */
export function withKeyOrder(keys: readonly OrderKey[], keyField: number): readonly OrderKey[] {
  return [...keys, { field: keyField, path: [], isDescending: false, isNullFirst: false }]
}

function columnValues(column: Column): Values {
  const isNull = (row: number): boolean => !hasValue(column.validity, row)
  if (column.kind === 'texts' || column.kind === 'longs')
    return { isNull, compare: (left, right) => compareKeys(column, left, right) }
  assert(column.kind === 'numbers' || column.kind === 'booleans', 'rows are ordered by scalars')
  return {
    isNull,
    compare: (left, right) => (column.values[left] as number) - (column.values[right] as number),
  }
}

function jsonValues(column: Column, path: OrderKey['path']): Values {
  assert(column.kind === 'texts')
  const steps = compilePath(path)
  const values = Array.from({ length: column.length }, (_, row) => {
    if (!hasValue(column.validity, row)) return null
    const end = column.offsets[row + 1] as number
    const at = findJson(column.values, column.offsets[row] as number, end, steps)
    return at < 0 ? null : readJsonValue(column.values, at, skipJson(column.values, at, end))
  })
  return {
    isNull: (row) => values[row] === null,
    compare: (left, right) => {
      const [one, other] = [values[left] as JsonValue, values[right] as JsonValue]
      return one.rank - other.rank || (one.value < other.value ? -1 : Number(one.value > other.value))
    },
  }
}

/** Null for JSON's null, arrays and objects. */
function readJsonValue(bytes: Uint8Array, start: number, end: number): JsonValue | null {
  if (isJsonString(bytes, start))
    return { rank: 2, value: Buffer.from(readString(bytes, start, end)).toString('latin1') }
  if (isNumberStart(bytes[start])) {
    const token = readToken(bytes, start, end)
    return { rank: 1, value: /^-?\d{16,19}$/.test(token) ? BigInt(token) : Number(token) }
  }
  const value = readBoolean(bytes, start)
  return Number.isNaN(value) ? null : { rank: 0, value }
}
