/** What the executor knows of a table. Plain data, because the views' thread has a copy. */

import assert from 'node:assert/strict'
import type { ByteString } from '../../../base/bytes.ts'
import { constraintsOf } from '../catalog/constraints.ts'
import { referencesFrom, referrersOf } from '../catalog/references.ts'
import { expiryFieldOf } from '../catalog/row-life.ts'
import type { Reference, Referrer, Table, UniqueRule } from '../catalog/tables.ts'
import {
  dynamicFieldOf,
  type Field,
  isDenseVector,
  primaryKeyOf,
  type Schema,
  storedSchema,
} from '../columns/schema.ts'
import { shardId } from '../shard/shard-records.ts'
import { slotOfField } from '../values/row-block.ts'

export type TableLayout = {
  readonly id: number
  readonly name: string
  readonly schema: Schema
  readonly nextFieldId: number
  readonly shards: readonly ByteString[]
  readonly key: Field
  /** Indexed by `slotOfField`. */
  readonly bySlot: readonly Field[]
  /** The IDs of the fields that rows store, and of the dense vectors among them. */
  readonly storedFields: readonly number[]
  readonly vectorFields: readonly number[]
  readonly dynamicField: Field | null
  readonly expiryField: Field | null
  readonly partitionKey: Field | null
  readonly unique: readonly UniqueRule[]
  readonly references: readonly Reference[]
  readonly referrers: readonly Referrer[]
  readonly partitions: readonly number[]
  readonly hasDroppedPartitions: boolean
  readonly isLoaded: boolean
}

const tables = new WeakMap<Table, TableLayout>()

/**
 * Returns the executor's description of a table. It is cached, so one version of a table always gives the
 * same object.
 */
export function tableLayoutOf(definition: Table): TableLayout {
  const known = tables.get(definition)
  if (known !== undefined) return known
  const { id, name, schema, nextFieldId } = definition
  const bySlot: Field[] = []
  for (const field of schema.fields) bySlot[slotOfField(field.id)] = field
  const table = {
    id,
    name,
    schema,
    nextFieldId,
    bySlot,
    shards: Array.from({ length: definition.shardCount }, (_, number) => shardId({ collection: id, number })),
    key: primaryKeyOf(schema),
    storedFields: idsOfFields(storedSchema(schema).fields),
    vectorFields: idsOfFields(schema.fields.filter(({ type }) => isDenseVector(type))),
    dynamicField: dynamicFieldOf(schema),
    expiryField: expiryFieldOf(definition),
    partitionKey: schema.fields.find(({ isPartitionKey }) => isPartitionKey) ?? null,
    unique: constraintsOf(definition).unique,
    references: referencesFrom(definition),
    referrers: referrersOf(definition),
    partitions: definition.partitions.map((partition) => partition.id),
    hasDroppedPartitions: definition.hasDroppedPartitions === true,
    isLoaded: definition.loaded !== null,
  }
  tables.set(definition, table)
  return table
}

export function fieldIn({ bySlot }: TableLayout, id: number): Field {
  return bySlot[slotOfField(id)] ?? assert.fail(`the table has no field ${id}`)
}

export function idsOfFields(fields: readonly Field[]): number[] {
  return fields.map(({ id }) => id)
}

/** The IDs of the fields and of the primary key. */
export function withKeyField({ key }: TableLayout, fields: readonly Field[]): number[] {
  const ids = idsOfFields(fields)
  if (!ids.includes(key.id)) ids.push(key.id)
  return ids
}
