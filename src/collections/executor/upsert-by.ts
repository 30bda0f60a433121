/** Executes an upsert by a unique constraint or by the key. The draft watches the values and the matched rows. */

import type { Task } from '../task.ts'
import type { Cell, Key } from '../values/cells.ts'
import { slotOfField } from '../values/row-block.ts'
import type { Draft } from './draft.ts'
import { mergeObjects, partitionFor } from './kept-values.ts'
import type { Effect, OperationOf } from './program.ts'
import { KeyTaken } from './rejection.ts'
import { blockOfVersions, type RowVersion, STEP_ROWS, versionsOf } from './row-version.ts'
import { fieldIn, type Table } from './table.ts'
import { rivalsOf, tupleOf, violation } from './unique-rows.ts'

type UpsertBy = OperationOf<'upsertBy'>

export function* upsertBy(draft: Draft, operation: UpsertBy): Task<Effect> {
  const { table } = draft
  const { firstKey, returned } = operation
  const fields = operation.by.map((id) => fieldIn(table, id))
  const given = versionsOf(operation.rows, operation.partition)
  const keysOf = (rows: readonly RowVersion[]): Set<Key> => new Set(rows.map((row) => row.keyIn(table)))
  // A transaction may hold duplicates until it commits. Sorting makes its preview and its commit match the same one.
  const keys = [...keysOf(yield* rivalsOf(draft, given, fields))].sort((left, right) =>
    left < right ? -1 : 1,
  )
  const stored = yield* draft.get(keys, table.storedFields, operation.keepsPartitions)
  const byValues = new Map(stored.map((row) => [tupleOf(row, fields), row]))
  const unmatched = given.filter((row) => !byValues.has(tupleOf(row, fields)))
  const taken = keysOf(yield* rivalsOf(draft, unmatched, [table.key]))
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
  draft.write([...new Set(rows)], () => true)
  return { result: firstKey ?? rows.length, rows: returned && blockOfVersions(table, rows, returned) }
}

function updated(table: Table, match: RowVersion, given: RowVersion, operation: UpsertBy): RowVersion {
  const position = operation.positions?.[given.at] ?? given.at
  const changes: Cell[] = []
  for (const id of operation.assigned[given.at] as readonly number[]) {
    const field = fieldIn(table, id)
    changes[slotOfField(id)] = field.isDynamic
      ? mergeObjects(field, match.cell(field), given.cell(field), position)
      : given.cell(field)
  }
  return match.changed(changes, partitionFor(table, match, operation))
}
