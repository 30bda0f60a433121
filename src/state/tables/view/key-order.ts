/**
 * Orders primary keys: integers by value, strings bytewise. Milvus clients paginate queries in this order.
 */
import assert from 'node:assert/strict'
import type { Column } from '../columns/column.ts'
import { consecutiveRows } from '../columns/gather-rows.ts'
import { firstRows } from '../filter/row-order.ts'
import { compareBytes } from '../filter/text-tests.ts'

/** Negative if the left key comes first. */
export function compareKeys(keys: Column, left: number, right: number): number {
  return compareKeysOf(keys, left, keys, right)
}

/** The columns must be of the same kind. */
export function compareKeysOf(left: Column, leftRow: number, right: Column, rightRow: number): number {
  if (left.kind === 'longs') {
    assert(right.kind === 'longs')
    const one = left.values[leftRow] as bigint
    const other = right.values[rightRow] as bigint
    return one < other ? -1 : one > other ? 1 : 0
  }
  assert(left.kind === 'texts' && right.kind === 'texts', 'a primary key is an Int64 or a VarChar')
  return compareBytes(
    left.values,
    left.offsets[leftRow] as number,
    left.offsets[leftRow + 1] as number,
    right.values,
    right.offsets[rightRow] as number,
    right.offsets[rightRow + 1] as number,
  )
}

/** The rows with the `limit` lowest keys, ascending. Avoids a full sort if the limit is small. */
export function lowestKeys(keys: Column, limit: number): Uint32Array {
  if (keys.length <= 4 * limit) return orderOfKeys(keys).subarray(0, limit)
  return firstRows(keys.length, limit, (left, right) => compareKeys(keys, left, right))
}

function orderOfKeys(keys: Column): Uint32Array {
  const order = consecutiveRows(0, keys.length)
  // Most clients insert ascending keys, so check for that before sorting.
  for (let row = 1; row < keys.length; row++)
    if (compareKeys(keys, row - 1, row) > 0)
      return order.sort((left, right) => compareKeys(keys, left, right))
  return order
}
