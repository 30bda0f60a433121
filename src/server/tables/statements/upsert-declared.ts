/**
 * The library's upsert keeps the stored values of the fields that its rows omit. If all rows have the same fields, the handle
 * lists them, and this plan replaces only those. It reads the stored rows only if the table has other fields.
 */

import type { Table } from '../../../state/tables/catalog/tables.ts'
import { gatherRows } from '../../../state/tables/columns/gather-rows.ts'
import { joinRows } from '../../../state/tables/columns/join-rows.ts'
import { type Field, fieldNamed, storedSchema } from '../../../state/tables/columns/schema.ts'
import { declaredSchema, isKeyField } from '../../../state/tables/columns/sharding.ts'
import type { Effect } from '../../../state/tables/executor/program.ts'
import { type RowBlock, toBlock, toRows, withFields } from '../../../state/tables/values/row-block.ts'
import { routeRows } from '../shards/shard-routing.ts'
import type { RowPlan } from './row-plan.ts'
import { planUpsert, type RowSource } from './write-rows.ts'

/** Plans an upsert of the fields in `names`. `returned` may also list fields whose stored values are kept. */
export function planDeclaredUpsert(
  table: Table,
  source: RowSource,
  names: readonly string[],
  returned: readonly number[] | undefined,
): RowPlan {
  const schema = declaredSchema(table.schema)
  const declared = new Set(names.map((name) => fieldNamed(schema, name)?.id))
  const isReplaced = (field: Field): boolean => isKeyField(field) || declared.has(field.id)
  const stored = storedSchema(schema).fields
  const fields = stored.filter((field) => isReplaced(field) || field.isDynamic)
  // Fill in the declared fields that the rows omit. The partial upsert would otherwise keep their stored values
  // instead of clearing them.
  const replaced: RowSource = (_, rules) =>
    withFields(toBlock(source({ ...schema, fields }, { ...rules, isPartial: false })), fields)
  const isPartial = !stored.every(isReplaced)
  const plan = planUpsert(table, isPartial ? replaced : source, { isPartial, returned })
  const given = plan.summarize([]).rows as RowBlock
  return {
    ...plan,
    // While the write is under way, another handle may add a field and set it. The write is then planned again, and keeps that field too.
    keepsNewFields: true,
    summarize: (effects) => ({
      count: given.count,
      rows: returned === undefined ? given : inRequestOrder(table, given, effects),
    }),
  }
}

/**
 * Merges the rows that the shards have returned into the order of the request. Each shard's rows must already be in
 * that order.
 */
export function inRequestOrder(table: Table, given: RowBlock, effects: readonly Effect[]): RowBlock {
  const parts = effects.map(({ rows }) => rows as RowBlock)
  if (parts.length === 1) return parts[0] as RowBlock
  const positions = routeRows(table, given).byShard.flatMap((own) => [...own])
  const places = new Uint32Array(given.count)
  for (const [place, position] of positions.entries()) places[position] = place
  return toBlock(gatherRows(joinRows(parts.map((rows) => toRows(table.schema, rows))), places))
}
