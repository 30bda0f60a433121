/**
 * Partial upserts: fields that the request omits are taken from the stored row, and dynamic fields are merged key by key. A new row
 * takes defaults. A stored row stays in its partition unless the request names one.
 */
import assert from 'node:assert/strict'
import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Column, Rows } from '../../../collections/column.ts'
import { ColumnBuffer } from '../../../collections/column-buffer.ts'
import { gatherColumn, gatherRows } from '../../../collections/gather-rows.ts'
import { joinObject, splitObject } from '../../../collections/json-object.ts'
import { RequestError } from '../../../collections/request/request-error.ts'
import { type Field, primaryKeyOf } from '../../../collections/schema.ts'
import { joinBytes, splitBytes } from '../../../collections/values/joined-bytes.ts'
import { checkJson } from '../../../collections/values/json-values.ts'
import { isOptional, makeFiller } from '../../../collections/values/spread-column.ts'
import { NO_ROW } from '../../../collections/view/key-index.ts'
import { PARTITION_FIELD } from '../view-messages.ts'
import { type ArrayOperations, applyOperation } from './array-operations.ts'
import { placesOfKeys } from './read-rows.ts'
import type { ShardDraft } from './shard-draft.ts'

/** The fields for which a partial upsert needs the stored rows. */
export function storedFields({ schema }: Collection, rows: Rows): readonly Field[] {
  return schema.fields.filter(
    ({ id, isDynamic, bm25 }) => isDynamic || (!rows.columns.has(id) && bm25 === undefined),
  )
}

export type PartialUpdate = {
  readonly rows: Rows
  readonly operations: ArrayOperations
  /** The partition for new rows, and for existing rows too unless `keepsPartitions` is set. */
  readonly partition: number
  readonly keepsPartitions: boolean
}

/** Completes the rows of one shard. `positions` are their indexes in the request. */
export async function completeRows(
  draft: ShardDraft,
  { rows: all, operations, partition, keepsPartitions }: PartialUpdate,
  positions: Uint32Array,
): Promise<{
  readonly rows: Rows
  readonly partition: number | readonly number[]
}> {
  const { collection } = draft
  const { schema } = collection
  const open = storedFields(collection, all)
  const rows = positions.length === all.count ? all : gatherRows(all, positions)
  const keys = rows.columns.get(primaryKeyOf(schema).id) ?? assert.fail('the rows lack their primary keys')
  const fields = [
    ...open.map(({ id }) => id),
    ...operations.keys(),
    ...(keepsPartitions ? [PARTITION_FIELD] : []),
  ]
  const present = await draft.read({ kind: 'keys', keys, fields })
  const places = placesOfKeys(collection, present, keys)
  refuseIncomplete(open, places, positions)
  const columns = new Map(rows.columns)
  for (const field of open) {
    const before = valuesAt(field, present.columns.get(field.id) as Column, places)
    const given = rows.columns.get(field.id)
    columns.set(field.id, given === undefined ? before : mergeObjects(field, before, given, positions))
  }
  for (const field of schema.fields) {
    const operation = operations.get(field.id)
    if (operation === undefined) continue
    const stored = valuesAt(field, present.columns.get(field.id) as Column, places)
    columns.set(
      field.id,
      applyOperation(field, operation, { stored, given: columns.get(field.id) as Column }, positions),
    )
  }
  const partitions = storedPartitions(collection, present, places, partition)
  return { rows: { count: rows.count, columns }, partition: partitions }
}

/** Returns the stored partition of each row. New rows, and rows whose partition was dropped, get `fallback`. */
export function storedPartitions(
  { partitions }: Collection,
  present: Rows,
  places: Uint32Array,
  fallback: number,
): number | readonly number[] {
  const column = present.columns.get(PARTITION_FIELD)
  if (column?.kind !== 'numbers') return fallback
  const existing = new Set<number | undefined>(partitions.map(({ id }) => id))
  return Array.from(places, (place) =>
    existing.has(column.values[place]) ? (column.values[place] as number) : fallback,
  )
}

function refuseIncomplete(open: readonly Field[], places: Uint32Array, positions: Uint32Array): void {
  const required = open.filter((field) => !isOptional(field))
  const absent = places.indexOf(NO_ROW)
  if (absent < 0 || required.length === 0) return
  throw new RequestError(
    'parameterInvalid',
    `row ${positions[absent]} is not in the collection yet, and lacks ${required.map(({ name }) => name).join(', ')}: send all fields`,
  )
}

/** Gathers the stored values at `places`. A row that does not exist yet gets the field's default value or null. */
function valuesAt(field: Field, column: Column, places: Uint32Array): Column {
  if (!places.includes(NO_ROW)) return gatherColumn(column, places)
  const values = new ColumnBuffer(field)
  values.append(column)
  values.append(makeFiller(field, 1))
  return gatherColumn(
    values.column,
    places.map((place) => (place === NO_ROW ? column.length : place)),
  )
}

export function mergeObjects(field: Field, before: Column, given: Column, positions: Uint32Array): Column {
  assert(before.kind === 'texts' && given.kind === 'texts')
  const old = splitBytes(before)
  const merged = splitBytes(given).map((bytes, row) => {
    const members = splitObject(bytes)
    if (members.size === 0) return old[row] as Uint8Array
    const object = joinObject(new Map([...splitObject(old[row] as Uint8Array), ...members]))
    checkJson(field, object, (what) => {
      throw new RequestError(
        'parameterInvalid',
        `row ${positions[row]}, merged with its stored values: ${what}`,
      )
    })
    return object
  })
  return { ...given, ...joinBytes(merged) }
}
