/**
 * The schema can change between two attempts of a statement. Each attempt must then encode its rows for the new schema,
 * while the request tag must stay the same, so that shards still recognise a retry
 * (docs/internals/design/tables/schema-changes.md).
 */

import assert from 'node:assert/strict'
import type { Table } from '../../../state/tables/catalog/tables.ts'
import { type Field, fieldNamed, namesOf } from '../../../state/tables/columns/schema.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import { toSent } from '../../../state/tables/refusals/sent-refusal.ts'
import type { RequestTag } from '../../../state/tables/shard/request-receipts.ts'
import type { Call } from '../call/call.ts'
import { explicitTag, inferredTag, type RequestContent } from '../call/request-tags.ts'
import type { PlanContext, Planner, RowPlan } from './row-plan.ts'

/** Whether a plan for the version `planned` of a table encodes its rows as the version `current` needs them. */
export function fitsVersion({ keepsNewFields }: RowPlan, planned: Table, current: Table): boolean {
  return (
    current.schema.revision === planned.schema.revision &&
    (keepsNewFields !== true || current.nextFieldId === planned.nextFieldId)
  )
}

/**
 * Returns the tag by which the shards recognise a retry of a Milvus write. Its client chooses its own IDs, or sends none, so the tag
 * covers the content. The library never reuses a request ID, so that ID suffices, and its writes get null.
 */
export async function tagOf(
  call: Call,
  table: Table,
  planner: Planner,
  plan: RowPlan,
): Promise<RequestTag | null> {
  const { writeId, sender } = call
  if (writeId !== undefined) return explicitTag(call, writeId, ...taggedContent(call, table, planner, plan))
  if (!plan.infersTag || sender === undefined) return null
  return inferredTag(call, sender, ...taggedContent(call, table, planner, plan))
}

/**
 * Returns the ID under which `table` would have stored the receipt of a Milvus write. The ID depends on how that table encodes
 * the rows, so it is undefined if they are invalid there.
 */
export async function receiptIn(call: Call, table: Table, planner: Planner): Promise<string | undefined> {
  const plan = planIfValid(call, table, planner)
  return plan === null ? undefined : (await tagOf(call, table, planner, plan))?.id
}

/**
 * Returns the table and the content from which the request's tag is computed. It encodes the rows as if no field had
 * been dropped or altered, so that a retry after a schema change gets the same tag.
 */
function taggedContent(call: Call, table: Table, planner: Planner, plan: RowPlan): [Table, RequestContent] {
  const { revision, dropped, fields } = table.schema
  const isSame = revision === undefined || (dropped === undefined && !fields.some(({ original }) => original))
  const tagged = isSame ? table : originalOf(table)
  const { content } = isSame ? plan : (planIfValid(call, tagged, planner) ?? plan)
  return [tagged, content?.() ?? assert.fail('a Milvus write has content')]
}

/** Plans the statement, or returns null if it is invalid for this table. */
function planIfValid<Plan>(
  call: PlanContext,
  table: Table,
  planner: (...args: Parameters<Planner>) => Plan,
  related?: readonly Table[],
): Plan | null {
  try {
    return planner(call, table, related)
  } catch (error) {
    if (isInvalid(error)) return null
    throw error
  }
}

/**
 * Plans the statement. If only a schema change has made it invalid, the plan sends a rejection to the shard instead of
 * throwing. An earlier attempt may have been applied before the change, and the shard then returns that result.
 */
export function planOrReject<Plan extends Pick<RowPlan, 'operationIn' | 'sharedKeys'>>(
  call: PlanContext,
  table: Table,
  planner: (...args: Parameters<Planner>) => Plan,
  related?: readonly Table[],
): Plan {
  try {
    return planner(call, table, related)
  } catch (error) {
    if (table.schema.revision === undefined || !isInvalid(error)) throw error
    const earlier = planIfValid(call, originalOf(table), planner, related)
    if (earlier === null) throw error

    // An insert into several shards has no single receipt that could confirm it.
    if (earlier.sharedKeys !== undefined) throw error
    return { ...earlier, operationIn: ({ draft }) => ({ kind: 'reject', draft, ...toSent(error) }) }
  }
}

function isInvalid(error: unknown): error is Error {
  return error instanceof RequestError
    ? error.isInputError
    : (error as { code?: unknown }).code === 'parameterInvalid'
}

const originals = new WeakMap<Table, Table>()

/** The table with a schema that accepts the rows of all its revisions. */
function originalOf(table: Table): Table {
  const known = originals.get(table)
  if (known !== undefined) return known
  const { fields, dropped = [] } = table.schema
  const all = [...fields, ...dropped].toSorted((left, right) => left.id - right.id)
  const restored = all.map((field, at): Field => {
    const { requiredSince: _, backfill: _backfill, ...rest } = field
    const { defaultValue, isNullable, backfill } = field.original ?? field
    const mayBeAbsent =
      dropped.includes(field) || (field.original ?? field.hasChangedNullability) !== undefined
    const isReplaced = namesOf(field).some((name) => fieldNamed({ fields: all.slice(at + 1) }, name) !== null)
    return {
      ...rest,
      defaultValue,
      isNullable: isNullable || (mayBeAbsent && defaultValue === null),
      ...(backfill && { backfill }),
      ...(isReplaced && { name: `$${field.id}`, formerNames: [] }),
    }
  })
  const original = { ...table, schema: { fields: restored } }
  originals.set(table, original)
  return original
}
