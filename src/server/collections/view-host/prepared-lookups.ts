/**
 * Compiling and planning a filter costs more than looking up one row by a unique field, which is how `getBy()` is mostly used.
 * So once the planner has chosen a unique index for the filter `field == {value}`, later reads with that text use the index
 * directly. A plan belongs to one version of a table, which has at most one for each unique constraint.
 */
import assert from 'node:assert/strict'
import { utf8ToBytes } from '../../../base/bytes.ts'
import type { RowFilter } from '../../../collections/executor/program.ts'
import type { Table } from '../../../collections/executor/table.ts'
import { rangesOfValue } from '../../../collections/scalar-index/key-ranges.ts'
import type { ScalarIndex } from '../../../collections/scalar-index/scalar-index.ts'
import { DataType } from '../../../collections/schema.ts'
import type { UniqueLookup } from '../../../collections/view/unique-lookup.ts'

/** The name that a `where` gives to its first value. */
const TEMPLATE = '$0'

/** The ID of the index for each filter text. A reference to the index would keep it in memory after its eviction. */
const indexIds = new WeakMap<Table, Map<string, string>>()

/** Call when the planner has chosen `index` for a filter. */
export function prepareLookup(table: Table, { expression }: RowFilter, index: ScalarIndex): void {
  assert(table.expiryField === null, 'a filter with an expiry condition is no plain lookup')
  const { name, defaultValue, backfill } = index.leading.field
  // An equality with a default also matches the rows that store no value, so its plan depends on the value.
  if (expression !== `${name} == {${TEMPLATE}}` || defaultValue !== null || backfill !== undefined) return
  indexIds.set(table, (indexIds.get(table) ?? new Map<string, string>()).set(expression, index.id))
}

/** Null unless the filter was prepared, and its value is a string or an integer that the index holds exactly. */
export function preparedLookup(
  table: Table,
  { expression, values, partitions }: RowFilter,
  indexes: readonly ScalarIndex[],
): UniqueLookup | null {
  const id = indexIds.get(table)?.get(expression)
  if (id === undefined || partitions !== null || values[0]?.[0] !== TEMPLATE) return null
  const index = indexes.find((one) => one.id === id)
  const type = index?.leading.field.type
  const value = values[0][1]
  let key: string | bigint | undefined
  if (type === DataType.varChar && typeof value === 'string') key = utf8ToBytes(value)
  if (type === DataType.int64 && Number.isSafeInteger(value)) key = BigInt(value as number)
  if (index === undefined || key === undefined) return null
  const { ranges, isExact } = rangesOfValue(key, index.leading.keyType)
  return isExact ? { index, ranges } : null
}
