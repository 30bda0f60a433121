/**
 * The upsert of a strict handle: replaces the fields that the handle declares, and keeps the stored values of all others. It reads
 * the rows only if the collection has other fields.
 */

import type { Collection } from '../../../collections/catalog/collections.ts'
import type { Effect } from '../../../collections/executor/program.ts'
import { gatherRows } from '../../../collections/gather-rows.ts'
import { joinRows } from '../../../collections/join-rows.ts'
import { type Field, fieldNamed, storedSchema } from '../../../collections/schema.ts'
import { declaredSchema, isKeyField } from '../../../collections/sharding.ts'
import { type RowBlock, toBlock, toRows, withFields } from '../../../collections/values/row-block.ts'
import type { Planner } from './row-plan.ts'
import { routeRows } from './shard-routing.ts'
import { footprintOf, type RowSource, upsertRows } from './write-rows.ts'

/** The rows of the result have the `returned` fields, also those that were kept. */
export function upsertDeclared(
  source: RowSource,
  names: readonly string[],
  returned: readonly number[] | undefined,
): Planner {
  return (call, collection) => {
    const schema = declaredSchema(collection.schema)
    const declared = new Set(names.map((name) => fieldNamed(schema, name)?.id))
    const isReplaced = (field: Field): boolean => isKeyField(field) || declared.has(field.id)
    const stored = storedSchema(schema).fields
    const fields = stored.filter((field) => isReplaced(field) || field.isDynamic)
    // A declared field that the rows omit is cleared, so it needs values.
    const replaced: RowSource = (_, rules) =>
      withFields(toBlock(source({ ...schema, fields }, { ...rules, isPartial: false })), fields)
    const isPartial = !stored.every(isReplaced)
    const plan = upsertRows(isPartial ? replaced : source, { isPartial, returned })(call, collection)
    const given = plan.summarize([]).rows as RowBlock
    return {
      ...plan,
      // A retry must have the same request tag after another handle has added a field.
      content: () => ({
        parameters: ['UpsertDeclared'],
        rows: toRows({ fields }, withFields(given, fields)),
      }),
      footprint: footprintOf(collection, given),
      keepsNewFields: true,
      // While the write is under way, another handle may add a field and set it. The write then conflicts, and keeps that field too.
      operationIn: (attempt) => attempt.begin().then(() => plan.operationIn(attempt)),
      summarize: (effects) => ({
        count: given.count,
        rows: returned === undefined ? given : inRequestOrder(collection, given, effects),
      }),
    }
  }
}

/** Each shard has its rows in the order of the request. */
export function inRequestOrder(
  collection: Collection,
  given: RowBlock,
  effects: readonly Effect[],
): RowBlock {
  const parts = effects.map(({ rows }) => rows as RowBlock)
  if (parts.length === 1) return parts[0] as RowBlock
  const positions = routeRows(collection, given).byShard.flatMap((own) => [...own])
  const places = new Uint32Array(given.count)
  for (const [place, position] of positions.entries()) places[position] = place
  return toBlock(gatherRows(joinRows(parts.map((rows) => toRows(collection.schema, rows))), places))
}
