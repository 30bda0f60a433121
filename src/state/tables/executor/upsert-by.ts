/**
 * Executes an upsert with `by`: each given row updates the row that has the same values in those fields, or else is
 * inserted.
 */

import { fieldsReadBy } from '../catalog/constraints.ts'
import type { UniqueRule } from '../catalog/tables.ts'
import type { Task } from '../common/task.ts'
import { expressionOf } from '../filter/expression.ts'
import { comparison, constantOf, nameOf } from '../filter/syntax/build-syntax.ts'
import type { Cell, Key } from '../values/cells.ts'
import { narrow } from '../values/exact-json.ts'
import { slotOfField } from '../values/row-block.ts'
import { admitUpdate, assigns, changesTo } from './assignments.ts'
import type { Draft } from './draft.ts'
import { mergeObjects, partitionFor } from './kept-values.ts'
import type { Effect, OperationOf } from './program.ts'
import { KeyTaken, Rejection } from './rejection.ts'
import { blockOfVersions, type RowVersion, STEP_ROWS, versionsOf } from './row-version.ts'
import { fieldIn, type TableLayout, withKeyField } from './table.ts'
import { everyRow, keyRuleOf, ownRivals, rivalsOf, violation } from './unique-rows.ts'
import { coverageOf, equalTo, isCovered, operandOf, type Tuple, tupleOf } from './unique-values.ts'

type UpsertBy = OperationOf<'upsertBy'>

export function* upsertBy(draft: Draft, operation: UpsertBy): Task<Effect> {
  const { table } = draft
  const { firstKey, returned, updates, by } = operation
  const valuesOf = (row: RowVersion): Tuple => tupleOf(table, row, by)
  const given = versionsOf(operation.rows, operation.partition)
  for (const [at, truncated] of operation.truncated?.entries() ?? [])
    if (truncated.length > 0)
      given[at] = yield* withStoredTimes(draft, given[at] as RowVersion, by, truncated)
  const keysOf = (rows: readonly RowVersion[]): Set<Key> => new Set(rows.map((row) => row.keyIn(table)))
  // The upserts of a busy counter share a draft, so only the first of them has to search the index.
  const own = updates !== undefined && given.length === 1 ? ownRivals(draft, given[0] as RowVersion, by) : []
  const rivals = own.length > 0 ? own : yield* rivalsOf(draft, given, by)
  // A transaction may hold duplicates until it commits. Sorting makes its preview and its commit match the same one.
  const keys = [...keysOf(rivals)].sort((left, right) => (left < right ? -1 : 1))
  const stored = yield* draft.get(keys, table.storedFields, operation.keepsPartitions)
  const byValues = new Map(stored.map((row) => [valuesOf(row), { row }]))
  // A row that fails the constraint's `where` matches no other.
  byValues.delete(null)
  const unmatched = given.filter((row) => !byValues.has(valuesOf(row)))
  // An update can make a row fail that `where`, after which the next row with its values is inserted.
  const taken = keysOf(yield* rivalsOf(draft, by.where === undefined ? unmatched : given, keyRuleOf(table)))
  const shared = updates?.length === 1 ? updates[0] : undefined
  if (shared !== undefined && given.length > 1)
    yield* admitUpdate(draft, stored.concat(repeatedRows(unmatched, valuesOf)), shared.changes)
  // Given rows with equal values share a target, which holds the latest version of their row.
  const targets: { row: RowVersion }[] = []
  let hasInserted = false
  for (const row of given) {
    const values = valuesOf(row)
    let target = byValues.get(values)
    if (target === undefined) {
      if (taken.has(row.keyIn(table)))
        throw firstKey === undefined ? violation(table, row, keyRuleOf(table)) : new KeyTaken()
      taken.add(row.keyIn(table))
      hasInserted = true
      target = { row }
    } else target.row = updated(table, target.row, row, operation)
    if (isCovered(table, target.row, by)) byValues.set(values, target)
    else byValues.delete(values)
    targets.push(target)
    if ((row.at + 1) % STEP_ROWS === 0) yield
  }
  const rows = targets.map(({ row }) => row)
  draft.write([...new Set(rows)], (id) => hasInserted || (updates?.some((one) => assigns(one, id)) ?? true))
  return { result: firstKey ?? rows.length, rows: returned && blockOfVersions(table, rows, returned) }
}

/** The new rows that a later row of the same call will update. */
function repeatedRows(rows: readonly RowVersion[], valuesOf: (row: RowVersion) => Tuple): RowVersion[] {
  return [...Map.groupBy(rows, valuesOf)].flatMap(([values, same]) =>
    values !== null && same.length > 1 ? same.slice(0, 1) : [],
  )
}

/**
 * A `Date` that was read from a row lacks the row's microseconds, but must still match that row. Returns `row` with the exact
 * times of the stored row that it matches to the millisecond, if there is one. An exact match takes precedence.
 */
function* withStoredTimes(
  draft: Draft,
  row: RowVersion,
  rule: UniqueRule,
  truncated: readonly number[],
): Task<RowVersion> {
  const { table } = draft
  if (!isCovered(table, row, rule)) return row
  const conditions = rule.fields.flatMap((id) => {
    const field = fieldIn(table, id)
    if (!truncated.includes(id)) return equalTo(rule, field, [row])
    const [name, first] = [nameOf(field.name), operandOf(row, field)]
    const last = narrow(BigInt(first) + 999n)
    return [comparison(name, '>=', constantOf(first)), comparison(name, '<=', constantOf(last))]
  })
  const filter = everyRow(table, expressionOf(...conditions, ...coverageOf(table, rule)))
  const fields = fieldsReadBy(rule).map((id) => fieldIn(table, id))
  const found = (yield* draft.matches(filter, withKeyField(table, fields))).flatMap((block) =>
    versionsOf(block),
  )
  const [match] = found
  if (match === undefined || found.some((one) => tupleOf(table, one, rule) === tupleOf(table, row, rule)))
    return row
  if (found.length > 1)
    throw new Rejection(
      'parameterInvalid',
      `a Date in by matches ${found.length} rows of '${table.name}' that differ only in their microseconds; update them by ID`,
    )
  const changes: Cell[] = []
  for (const id of truncated) changes[slotOfField(id)] = match.cell(fieldIn(table, id))
  return row.changed(changes, row.partition)
}

function updated(table: TableLayout, match: RowVersion, given: RowVersion, operation: UpsertBy): RowVersion {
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
