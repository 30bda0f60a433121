/**
 * An update, and the option `update` of an upsert, carry new values for stored rows. Neither may change a row's key, but an
 * application often passes the key along with the other fields, so this module separates the two.
 */

import { resolveAssignment, type UpdateOptions } from '../../server/tables/statements/update-rows.ts'
import type { UpsertByOptions } from '../../server/tables/statements/upsert-by.ts'
import type { Table } from '../../state/tables/catalog/tables.ts'
import type { Field, Schema } from '../../state/tables/columns/schema.ts'
import { isKeyField } from '../../state/tables/columns/sharding.ts'
import type { Row } from '../api.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { rowSource } from './row-encoding.ts'

export type RowUpdate = Required<Pick<UpdateOptions, 'increments'>> & { readonly changes: Row }

/** Checks the form of an update. Returns the key fields that it names, and its other values. */
export function splitKeys(
  what: string,
  schema: Schema,
  { changes, increments = [] }: Partial<RowUpdate>,
): { readonly keys: readonly Field[]; readonly values: Row } {
  if (!isPlainObject(changes)) throw invalidArgument(`${what} takes an object with the new values`)
  if (
    !Array.isArray(increments) ||
    !increments.every((one) => Array.isArray(one) && typeof one[0] === 'string')
  )
    throw invalidArgument('increments must be pairs of a field and an amount')
  const keys = schema.fields.filter((field) => isKeyField(field) && changes[field.name] !== undefined)
  const values =
    keys.length === 0
      ? changes
      : Object.fromEntries(Object.entries(changes).filter(([name]) => !keys.some((key) => key.name === name)))
  return { keys, values }
}

export function refuseKeyChange(what: string, { isShardKey, name }: Field): never {
  throw invalidArgument(
    `${what} cannot change the ${isShardKey ? 'shard' : 'primary'} key '${name}'; insert a new row instead`,
  )
}

/** Validates the updates of an upsert, whether or not their rows exist. An update may repeat the key of its own row. */
export function resolveUpdates(
  what: string,
  table: Table,
  rows: readonly Row[],
  updates: readonly RowUpdate[],
  required: readonly string[] | undefined,
): UpsertByOptions['update'] {
  if (
    !Array.isArray(updates as unknown) ||
    ![1, rows.length].includes(updates.length) ||
    !updates.every(isPlainObject)
  )
    throw invalidArgument('update must have the new values for each row, or one set of them for all')
  return updates.map((update, at) => {
    const { keys, values } = splitKeys(what, table.schema, update)
    for (const key of keys)
      if (
        (updates.length === 1 ? rows : rows.slice(at, at + 1)).some(
          (row) => row[key.name] !== update.changes[key.name],
        )
      )
        refuseKeyChange(what, key)
    return resolveAssignment(table, rowSource([values], required), update.increments)
  })
}
