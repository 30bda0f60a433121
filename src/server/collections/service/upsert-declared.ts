/**
 * The upsert of a strict handle: replaces the fields that the handle declares, and keeps the stored values of all others. It reads
 * the rows only if the collection has other fields.
 */

import type { Rows } from '../../../collections/column.ts'
import { gatherRows } from '../../../collections/gather-rows.ts'
import { joinRows } from '../../../collections/join-rows.ts'
import { type Field, fieldNamed, storedSchema } from '../../../collections/schema.ts'
import { declaredSchema, isKeyField } from '../../../collections/sharding.ts'
import type { Mutation, Planner } from './mutation.ts'
import { routeRows, withCompositeKeys } from './shard-routing.ts'
import { withFields } from './staged-rows.ts'
import { footprintOf, type RowSource, upsertRows } from './write-rows.ts'

/** With `returnsKept`, the rows of the result also have the kept fields. */
export function upsertDeclared(source: RowSource, names: readonly string[], returnsKept: boolean): Planner {
  const planner = forKnownFields(source, names, returnsKept)
  return (call, collection) => {
    const first = planner(call, collection)
    let latest = first
    // While the write is under way, another handle may add a field and set it. The write then conflicts, and keeps that field too.
    const plan: Mutation['plan'] = async (draft) => {
      await draft.begin()
      latest =
        draft.collection.nextFieldId === collection.nextFieldId ? first : planner(call, draft.collection)
      return latest.plan(draft)
    }
    const summarize: Mutation['summarize'] = (effects) =>
      (effects.every(({ rows }) => rows !== undefined) ? latest : first).summarize(effects)
    return {
      ...first,
      plan,
      summarize,
      footprint: footprintOf(collection, withCompositeKeys(collection.schema, first.content.rows as Rows)),
    }
  }
}

function forKnownFields(source: RowSource, names: readonly string[], returnsKept: boolean): Planner {
  return (call, collection) => {
    const schema = declaredSchema(collection.schema)
    const declared = new Set(names.map((name) => fieldNamed(schema, name)?.id))
    const isReplaced = (field: Field): boolean => isKeyField(field) || declared.has(field.id)
    const stored = storedSchema(schema).fields
    const fields = stored.filter((field) => isReplaced(field) || field.isDynamic)
    // A declared field that the rows omit is cleared, so it needs a column.
    const replaced: RowSource = (_, rules) =>
      withFields(source({ ...schema, fields }, { ...rules, isPartial: false }), fields)
    const isPartial = !stored.every(isReplaced)
    const planned = upsertRows(isPartial ? replaced : source, { isPartial })(call, collection)
    // A retry must have the same request tag after another handle has added a field.
    const given = planned.content.rows as Rows
    const mutation = {
      ...planned,
      content: { parameters: ['UpsertDeclared'], rows: withFields(given, fields) },
    }
    if (!isPartial || !returnsKept) return mutation
    const plan: Mutation['plan'] = async (draft) => {
      const { change, effect } = await mutation.plan(draft)
      return { change, effect: { ...effect, rows: change.rows } }
    }
    const summarize: Mutation['summarize'] = (effects) => {
      // Each shard has its rows in the order of the request.
      const positions = routeRows(collection, given).byShard.flatMap((own) => [...own])
      const places = new Uint32Array(given.count)
      for (const [place, position] of positions.entries()) places[position] = place
      const whole = joinRows(effects.flatMap(({ rows }) => rows ?? []))
      return { count: given.count, rows: gatherRows(whole, places) }
    }
    return { ...mutation, plan, summarize }
  }
}
