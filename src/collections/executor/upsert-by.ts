/**
 * Executes an upsert with `by`: each given row updates the row that has the same values in those fields, or else is
 * inserted. Two concurrent upserts of one value must not both insert, so the draft watches the values as well as the
 * matched rows.
 */

import { compileFilter } from '../filter/parse-filter.ts'
import type { Field, ScalarValue } from '../schema.ts'
import type { Task } from '../task.ts'
import type { Cell, Key } from '../values/cells.ts'
import { narrow } from '../values/exact-json.ts'
import { slotOfField } from '../values/row-block.ts'
import { admitUpdate, assigns, changesTo } from './assignments.ts'
import type { Draft } from './draft.ts'
import { mergeObjects, partitionFor } from './kept-values.ts'
import type { Effect, OperationOf } from './program.ts'
import { KeyTaken, Rejection } from './rejection.ts'
import { blockOfVersions, type RowVersion, STEP_ROWS, versionsOf } from './row-version.ts'
import { fieldIn, type Table, withKeyField } from './table.ts'
import { everyRow, operandOf, ownRivals, rivalsOf, tupleOf, violation } from './unique-rows.ts'

type UpsertBy = OperationOf<'upsertBy'>

export function* upsertBy(draft: Draft, operation: UpsertBy): Task<Effect> {
  const { table } = draft
  const { firstKey, returned, updates } = operation
  const fields = operation.by.map((id) => fieldIn(table, id))
  const given = versionsOf(operation.rows, operation.partition)
  for (const [at, truncated] of operation.truncated?.entries() ?? [])
    if (truncated.length > 0)
      given[at] = yield* withStoredTimes(draft, given[at] as RowVersion, fields, truncated)
  const keysOf = (rows: readonly RowVersion[]): Set<Key> => new Set(rows.map((row) => row.keyIn(table)))
  // The upserts of a busy counter share a draft, so only the first of them has to search the index.
  const own =
    updates !== undefined && given.length === 1 ? ownRivals(draft, given[0] as RowVersion, fields) : []
  const rivals = own.length > 0 ? own : yield* rivalsOf(draft, given, fields)
  // A transaction may hold duplicates until it commits. Sorting makes its preview and its commit match the same one.
  const keys = [...keysOf(rivals)].sort((left, right) => (left < right ? -1 : 1))
  const stored = yield* draft.get(keys, table.storedFields, operation.keepsPartitions)
  const byValues = new Map(stored.map((row) => [tupleOf(row, fields), row]))
  const unmatched = given.filter((row) => !byValues.has(tupleOf(row, fields)))
  const taken = keysOf(yield* rivalsOf(draft, unmatched, [table.key]))
  const shared = updates?.length === 1 ? updates[0] : undefined
  if (shared !== undefined && given.length > 1)
    yield* admitUpdate(draft, stored.concat(repeatedRows(unmatched, fields)), shared.changes)
  for (const row of given) {
    const values = tupleOf(row, fields)
    const match = byValues.get(values)
    if (match === undefined) {
      if (taken.has(row.keyIn(table)))
        throw firstKey === undefined ? violation(table, row, [table.key]) : new KeyTaken()
      taken.add(row.keyIn(table))
    }
    byValues.set(values, match === undefined ? row : updated(table, match, row, operation))
    if ((row.at + 1) % STEP_ROWS === 0) yield
  }
  const rows = given.map((row) => byValues.get(tupleOf(row, fields)) as RowVersion)
  draft.write(
    [...new Set(rows)],
    (id) => unmatched.length > 0 || (updates?.some((one) => assigns(one, id)) ?? true),
  )
  return { result: firstKey ?? rows.length, rows: returned && blockOfVersions(table, rows, returned) }
}

/** The new rows that a later row of the same call will update. */
function repeatedRows(rows: readonly RowVersion[], fields: readonly Field[]): RowVersion[] {
  return [...Map.groupBy(rows, (row) => tupleOf(row, fields)).values()].flatMap((same) =>
    same.length > 1 ? same.slice(0, 1) : [],
  )
}

/**
 * A `Date` that was read from a row lacks the row's microseconds, but must still match that row. Returns `row` with the exact
 * times of the stored row that it matches to the millisecond, if there is one. An exact match takes precedence.
 */
function* withStoredTimes(
  draft: Draft,
  row: RowVersion,
  fields: readonly Field[],
  truncated: readonly number[],
): Task<RowVersion> {
  const { table } = draft
  const values: [string, ScalarValue][] = []
  const bind = (value: ScalarValue): string => `{v${values.push([`v${values.length}`, value]) - 1}}`
  const terms = fields.map((field) => {
    const value = operandOf(row, field)
    return truncated.includes(field.id)
      ? `${field.name} >= ${bind(value)} and ${field.name} <= ${bind(narrow(BigInt(value) + 999n))}`
      : `${field.name} == ${bind(value)}`
  })
  const filter = everyRow(table, terms.join(' and '), values)
  // The write must conflict with a concurrent insert anywhere in that millisecond.
  draft.reads.addFilter(
    compileFilter(filter.expression, table.schema, new Map(values)).condition,
    table.schema,
  )
  const found = (yield* draft.matches(filter, withKeyField(table, fields))).flatMap((block) =>
    versionsOf(block),
  )
  const [match] = found
  if (match === undefined || found.some((one) => tupleOf(one, fields) === tupleOf(row, fields))) return row
  if (found.length > 1)
    throw new Rejection(
      'parameterInvalid',
      `a Date in by matches ${found.length} rows of '${table.name}' that differ only in their microseconds; update them by ID`,
    )
  const changes: Cell[] = []
  for (const id of truncated) changes[slotOfField(id)] = match.cell(fieldIn(table, id))
  return row.changed(changes, row.partition)
}

function updated(table: Table, match: RowVersion, given: RowVersion, operation: UpsertBy): RowVersion {
  const position = operation.positions?.[given.at] ?? given.at
  const partition = partitionFor(table, match, operation)
  const update = operation.updates?.[given.at] ?? operation.updates?.[0]
  if (update !== undefined)
    return match.changed(changesTo(table, match, update.changes, update.increments, position), partition)
  const changes: Cell[] = []
  for (const id of operation.assigned[given.at] as readonly number[]) {
    const field = fieldIn(table, id)
    changes[slotOfField(id)] = field.isDynamic
      ? mergeObjects(field, match.cell(field), given.cell(field), position)
      : given.cell(field)
  }
  return match.changed(changes, partition)
}
