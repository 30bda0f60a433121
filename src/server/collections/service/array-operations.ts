/**
 * The `field_ops` of an upsert: append items to a stored array, or remove every occurrence of them. The gateway computes the new
 * arrays and writes them under the conflict check of a partial upsert, so concurrent operations on one row are all applied.
 */
import assert from 'node:assert/strict'
import { setBits } from '../../../collections/bitmap.ts'
import { type Column, hasValue } from '../../../collections/column.ts'
import { gatherColumn } from '../../../collections/gather-rows.ts'
import { joinRows } from '../../../collections/join-rows.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import type { Field } from '../../../collections/schema.ts'
import { groupName } from '../../../collections/view/group-hits.ts'

export type ArrayOperation = 'append' | 'remove'
/** By field id. */
export type ArrayOperations = ReadonlyMap<number, ArrayOperation>

/** A null operand leaves the array unchanged. `positions` are the rows' indexes in the request. */
export function applyOperation(
  field: Field,
  operation: ArrayOperation,
  { stored, given }: { readonly stored: Column; readonly given: Column },
  positions: Uint32Array,
): Column {
  assert(stored.kind === 'lists' && given.kind === 'lists')
  const { length } = given
  const parts = [stored, given].map(({ items }) => ({ count: items.length, columns: new Map([[0, items]]) }))
  const items = joinRows(parts).columns.get(0) as Column
  const offsets = new Int32Array(length + 1)
  const validity = new Uint8Array(Math.ceil(length / 8))
  const kept: number[] = []
  for (let row = 0; row < length; row++) {
    const before = itemsOf(stored, row, 0)
    const operand = itemsOf(given, row, stored.items.length)
    const after = operation === 'append' ? [...before, ...operand] : without(items, before, operand)
    if (after.length > field.maxCapacity)
      throw new RequestError(
        'parameterInvalid',
        `field '${field.name}', row ${positions[row]}: the array would have ${after.length} items, more than max_capacity ${field.maxCapacity}`,
      )
    offsets[row + 1] = kept.push(...after)
    const isAppended = operation === 'append' && hasValue(given.validity, row)
    if (isAppended || hasValue(stored.validity, row)) setBits(validity, row, row + 1)
  }
  const result = { length, offsets, items: gatherColumn(items, Uint32Array.from(kept)) }
  return { kind: 'lists', validity: field.isNullable ? validity : null, ...result }
}

function itemsOf(
  { offsets, validity }: Column & { readonly kind: 'lists' },
  row: number,
  shift: number,
): number[] {
  const start = offsets[row] as number
  const length = hasValue(validity, row) ? (offsets[row + 1] as number) - start : 0
  return Array.from({ length }, (_, at) => shift + start + at)
}

function without(items: Column, before: readonly number[], removed: readonly number[]): readonly number[] {
  const values = new Set(removed.map((item) => groupName(items, item)))
  return before.filter((item) => !values.has(groupName(items, item)))
}
