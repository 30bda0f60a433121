/**
 * An update, and the option `update` of an upsert, carry new values for stored rows. Neither may change a row's key, but an
 * application often passes the key along with the other fields, so this module separates the two.
 */

import type { Table } from '../../state/tables/catalog/tables.ts'
import type { Field } from '../../state/tables/columns/schema.ts'
import { isKeyField, withoutKeyFields } from '../../state/tables/columns/sharding.ts'
import { type Amount, resolveIncrement } from '../../state/tables/executor/increments.ts'
import type { Assignment, FieldIncrement } from '../../state/tables/executor/program.ts'
import { tableLayoutOf } from '../../state/tables/executor/table.ts'
import { timeZoneOf } from '../../state/tables/request/property-values.ts'
import { type Cell, cellAt } from '../../state/tables/values/cells.ts'
import { toBlock } from '../../state/tables/values/row-block.ts'
import type { Row } from '../api.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { commonChanges, rowSource } from './row-encoding.ts'

export type RowUpdate = {
  readonly changes: Row
  readonly increments: readonly (readonly [name: string, by: Amount])[]
}

/** Validates the new values and increments of an update. `keepsKey` must hold for each key field that it names. */
export function resolveAssignment(
  what: string,
  table: Table,
  { changes, increments = [] }: Partial<RowUpdate>,
  required: readonly string[] | undefined,
  keepsKey: (key: Field, value: unknown) => boolean,
): Assignment {
  const { schema } = table
  if (!isPlainObject(changes)) throw invalidArgument(`${what} takes an object with the new values`)
  if (!Array.isArray(increments as unknown) || !increments.every(isNamedPair))
    throw invalidArgument('increments must be pairs of a field and an amount')
  // The array has a slot for every field. Each row keeps a copy, which would overallocate if it had to grow.
  const cells =
    commonChanges(schema, changes, tableLayoutOf(table).bySlot.length) ??
    checkedChanges(what, table, changes, required, keepsKey)
  const amounts: FieldIncrement[] = []
  for (const { 0: name, 1: by } of increments) amounts.push(resolveIncrement(schema, name, by))
  return { changes: cells, increments: amounts }
}

function isNamedPair(value: unknown): boolean {
  return Array.isArray(value) && typeof value[0] === 'string'
}

function checkedChanges(
  what: string,
  table: Table,
  changes: Row,
  required: readonly string[] | undefined,
  keepsKey: (key: Field, value: unknown) => boolean,
): Assignment['changes'] {
  const { schema, properties } = table
  const keys = schema.fields.filter((field) => isKeyField(field) && changes[field.name] !== undefined)
  for (const key of keys)
    if (!keepsKey(key, changes[key.name]))
      throw invalidArgument(
        `${what} cannot change the ${key.isShardKey ? 'shard' : 'primary'} key '${key.name}'; insert a new row instead`,
      )
  const others =
    keys.length === 0
      ? changes
      : Object.fromEntries(Object.entries(changes).filter(([name]) => !keys.some((key) => key.name === name)))
  const rules = { autoId: 'refused', isPartial: true, timeZone: timeZoneOf(properties) } as const
  const { values } = toBlock(rowSource([others], required)(withoutKeyFields(schema), rules))
  const { bySlot } = tableLayoutOf(table)
  const cells = new Array<Cell | undefined>(bySlot.length)
  for (let slot = 0; slot < values.length; slot++) {
    const given = values[slot]
    if (given !== undefined) cells[slot] = cellAt(bySlot[slot] as Field, given, 0)
  }
  return cells
}

/** Validates the updates of an upsert, whether or not their rows exist. An update may repeat the key of its own row. */
export function resolveUpdates(
  what: string,
  table: Table,
  rows: readonly Row[],
  updates: readonly RowUpdate[],
  required: readonly string[] | undefined,
): Assignment[] {
  if (
    !Array.isArray(updates as unknown) ||
    ![1, rows.length].includes(updates.length) ||
    !updates.every(isPlainObject)
  )
    throw invalidArgument('update must have the new values for each row, or one set of them for all')
  return updates.map((update, at) =>
    resolveAssignment(what, table, update, required, ({ name }, value) =>
      (updates.length === 1 ? rows : rows.slice(at, at + 1)).every((row) => row[name] === value),
    ),
  )
}
