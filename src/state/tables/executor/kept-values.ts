/**
 * A write of some fields stores the whole row again. These functions carry over what it must not lose: the row's
 * other fields, its partition, and the keys of its dynamic field that the write does not name.
 */

import { Buffer } from 'node:buffer'
import type { Field } from '../columns/schema.ts'
import type { Cell } from '../values/cells.ts'
import { joinObject, splitObject } from '../values/json-object.ts'
import { checkJson } from '../values/json-values.ts'
import { slotOfField } from '../values/row-block.ts'
import type { Placement } from './program.ts'
import { Rejection } from './rejection.ts'
import type { RowVersion } from './row-version.ts'
import type { TableLayout } from './table.ts'

/**
 * The fields that a write must copy from the stored row, because `given` omits them. They always include the dynamic
 * field, which is merged key by key.
 */
export function keptFields({ storedFields, dynamicField }: TableLayout, given: readonly unknown[]): number[] {
  const kept: number[] = []
  for (const id of storedFields)
    if (given[slotOfField(id)] === undefined || id === dynamicField?.id) kept.push(id)
  return kept
}

/**
 * The rows of a dropped partition remain if their deletion was interrupted, and a lookup by key finds them. Either the planner's catalog
 * (`livePartitions`) or the executor's may be too old to list a new partition, so a partition counts as dropped only if both lack it.
 */
export function isInDroppedPartition(
  { partitions }: TableLayout,
  { partition }: RowVersion,
  livePartitions: readonly number[] | undefined,
): boolean {
  return (
    livePartitions !== undefined && !livePartitions.includes(partition) && !partitions.includes(partition)
  )
}

export function partitionFor(
  { partitions }: TableLayout,
  stored: RowVersion,
  { partition, keepsPartitions }: Placement,
): number {
  return keepsPartitions && partitions.includes(stored.partition) ? stored.partition : partition
}

export function mergeObjects(field: Field, stored: Cell, given: Cell, position: number): Cell {
  if (given === '{}') return stored
  const object = joinObject(
    new Map([stored, given].flatMap((text) => [...splitObject(Buffer.from((text ?? '') as string))])),
  )
  checkJson(field, object, (what) => {
    throw new Rejection('parameterInvalid', `row ${position}, merged with its stored values: ${what}`)
  })
  return Buffer.from(object).toString()
}
