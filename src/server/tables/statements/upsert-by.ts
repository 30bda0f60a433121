/** Plans an upsert by a unique constraint or by the key. It validates and routes the rows, and generates their IDs, as an insert does. */

import assert from 'node:assert/strict'
import type { Text } from '../../../base/errors/reasons.ts'
import { constraintsOf, identifyingRule } from '../../../state/tables/catalog/constraints.ts'
import type { Table, UniqueRule } from '../../../state/tables/catalog/tables.ts'
import {
  dynamicFieldOf,
  type Field,
  fieldNamed,
  hasMicroseconds,
  primaryKeyOf,
  type Schema,
} from '../../../state/tables/columns/schema.ts'
import { declaredSchema, idFieldOf, isKeyField } from '../../../state/tables/columns/sharding.ts'
import type { Assignment } from '../../../state/tables/executor/program.ts'
import { type RowVersion, versionsOf } from '../../../state/tables/executor/row-version.ts'
import { idsOfFields } from '../../../state/tables/executor/table.ts'
import { TABLE, worded } from '../../../state/tables/refusals/explain.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { toSent } from '../../../state/tables/refusals/sent-refusal.ts'
import type { RowBlock } from '../../../state/tables/values/row-block.ts'
import { routeRows } from '../shards/shard-routing.ts'
import type { RowPlan } from './row-plan.ts'
import { inRequestOrder } from './upsert-declared.ts'
import { type InsertOptions, planInsert, planUpsert, type RowSource } from './write-rows.ts'

type Names = readonly string[]

export type UpsertByOptions = Pick<InsertOptions, 'firstKey' | 'returned'> & {
  readonly by: Names
  /** Rows match by the table's key, whatever `by` names. */
  readonly isByKey: boolean
  /** What a matched row takes instead of the given fields: one assignment for each row, or one for all. */
  readonly update?: readonly Assignment[] | undefined
  /** The fields that each row has. */
  readonly given: readonly Names[]
  /** The fields of each row that only an insert sets. */
  readonly generated: readonly Names[]
  /** Whether a row gives a field as a `Date`, which has no microseconds. */
  readonly hasDate: (row: number, name: string) => boolean
}

export function planUpsertBy(table: Table, source: RowSource, options: UpsertByOptions): RowPlan {
  const { given, generated, returned, update } = options
  const { schema, hasPartitionKey, partitions } = table
  const names = options.isByKey ? keyFieldsOf(schema).map(({ name }) => name) : options.by
  const fields = names.map(
    (name) => fieldNamed(schema, name) ?? refuse(`by has '${name}', which is not a field of schema`),
  )
  const by = constraintOn(table, fields)
  const id = idFieldOf(schema)
  const hasIds = [names, ...given].some((list) => list.includes(id.name))
  const plan = hasIds ? planUpsert(table, source) : planInsert(table, source, options)
  const problem = worded`${TABLE} '${table.name}' has no unique constraint on (${names.join(', ')}), which by requires`
  // Here generated IDs choose the shards, so every unique constraint includes the ID. `by` omits the ID, so it cannot
  // name one.
  if (plan.sharedKeys !== undefined) refuse(problem)
  const block = plan.summarize([]).rows as RowBlock
  if (by !== undefined) for (const row of versionsOf(block)) requireValues(row, fields)
  const assigned = update ? [] : given.map((own, at) => assignedFields(schema, own, generated[at] ?? []))
  const { byShard } = routeRows(table, block)
  return {
    ...plan,
    operationIn(shard, keys) {
      const { draft, number } = shard
      // The shard confirms the refusal, because an earlier attempt may have been applied before the constraint was dropped.
      if (by === undefined) return { kind: 'reject', draft, ...toSent(problem) }
      const put = plan.operationIn(shard, keys)
      assert(put.kind === 'put', 'a write of whole rows is a put')
      const { rows, partition, firstKey } = put
      const positions = byShard[number]
      return {
        kind: 'upsertBy',
        draft,
        rows,
        positions,
        partition,
        firstKey,
        returned,
        by,
        truncated: truncatedFields(fields, options, positions),
        keepsPartitions: !hasPartitionKey && partitions.length > 1,
        assigned: itemsInShard(assigned, positions),
        updates: update && itemsInShard(update, positions),
      }
    },
    summarize: (effects) => ({
      count: block.count,
      rows: effects.every(({ rows }) => rows !== undefined) ? inRequestOrder(table, block, effects) : null,
    }),
  }
}

/** Picks the items of one shard's rows. A single item applies to every shard. */
function itemsInShard<Item>(items: readonly Item[], positions: Uint32Array | undefined): readonly Item[] {
  return positions === undefined || items.length < 2
    ? items
    : Array.from(positions, (at) => items[at] as Item)
}

function keyFieldsOf(schema: Schema): Field[] {
  return declaredSchema(schema).fields.filter(isKeyField)
}

/** The stored key, or the constraint, that has exactly these fields in any order. */
function constraintOn(table: Table, fields: readonly Field[]): UniqueRule | undefined {
  const { schema } = table
  const wanted = new Set(idsOfFields(fields))
  const matches = (ids: readonly number[]): boolean =>
    ids.length === wanted.size && ids.every((id) => wanted.has(id))
  if (matches(idsOfFields(keyFieldsOf(schema)))) return { fields: [primaryKeyOf(schema).id] }
  const rules = constraintsOf(table).unique.filter((one) => one.isValid && matches(one.fields))
  const rule = identifyingRule(rules)
  if (rule === undefined && rules.length > 0)
    refuse(
      `by is ambiguous, because ${rules.length} unique constraints of '${table.name}' have these fields, each with a where`,
    )
  return rule
}

/** For each row of a shard, the fields of `by` that store microseconds and that the row gives as a `Date`. */
function truncatedFields(
  fields: readonly Field[],
  { by, given, hasDate }: UpsertByOptions,
  positions: Iterable<number> | undefined,
): number[][] | undefined {
  if (!fields.some(hasMicroseconds)) return undefined
  return Array.from(positions ?? given.keys(), (row) =>
    idsOfFields(fields.filter((field, at) => hasMicroseconds(field) && hasDate(row, by[at] as string))),
  )
}

function assignedFields(schema: Schema, given: Names, generated: Names): number[] {
  const assigned = new Set<number>()
  for (const name of given) {
    const field = fieldNamed(schema, name) ?? dynamicFieldOf(schema)
    if (field === null || isKeyField(field)) continue
    if (!generated.includes(name)) assigned.add(field.id)
    else if (field.isDynamic)
      refuse(
        worded`an upsert cannot keep the generated field '${name}', because the ${TABLE} has no column for it; give the field a value, or insert with onConflict: 'replace'`,
      )
  }
  return [...assigned]
}

function requireValues(row: RowVersion, fields: readonly Field[]): void {
  const absent = fields.find((field) => row.cell(field) === null)
  if (absent !== undefined) refuse(`row ${row.at} has no value in '${absent.name}', which by requires`)
}

function refuse(problem: Text): never {
  throw new RequestError('parameterInvalid', problem)
}
