/** Converts the rows of a typed table to the types that its schema declares. */

import type { Row } from '../../api/api.ts'
import type { SchemaField } from '../../api/field-types.ts'
import type { HitLists } from '../../api/flat-hits.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { AggregateResult } from '../../api/operations/reads/aggregate.ts'
import type { SearchMethod } from '../../api/operations/relations/related-operations.ts'
import type { QueryOptions } from '../../api/value-types.ts'
import type { GroupCount } from '../../api/where-types.ts'
import type { Declaration } from './declaration.ts'

/** Converts a row in place. `selected` is the `fields` option of the read. */
export type RowDecoder = (row: Row, selected: readonly string[] | undefined) => Row

/** Sends a search in place of its handle. */
export type SearchSender = (operation: SearchMethod, query: unknown, options: object) => Promise<HitLists>

const wholeKeys = new WeakMap<readonly string[], { readonly table: string; readonly send: SearchSender }>()

/**
 * Returns a value for the option `fields` that selects the ID, and keeps the shard key even if the handle does not declare
 * it. A search of `table` with that value is sent by `send`. The array itself carries both requests, so they pass through an
 * application's wrapper around the handle.
 */
export function wholeKey(table: string, send: SearchSender): string[] {
  const fields = ['id']
  wholeKeys.set(fields, { table, send })
  return fields
}

/** Undefined unless the options have the result of `wholeKey` for this table. */
export function senderOf(table: string, options: QueryOptions | null): SearchSender | undefined {
  const carried = options?.fields && wholeKeys.get(options.fields)
  return carried?.table === table ? carried.send : undefined
}

/**
 * Returns a decoder that checks every row against the declared types, because other clients can write any value that
 * the column accepts. Returns null if the handle declares no schema.
 */
export function createRowDecoder(
  table: string,
  { fields, strictFields, follower }: Declaration,
): RowDecoder | null {
  if (fields.length === 0 && strictFields === null) return null
  const declared = new Set(strictFields)
  return (row, selected) => {
    if (strictFields !== null && (selected === undefined || !wholeKeys.has(selected)))
      for (const name in row) if (!declared.has(name)) Reflect.deleteProperty(row, name)
    const isWhole = selected === undefined || selected.includes('*')
    for (const field of fields) {
      const { name } = field
      if (!isWhole && !selected.includes(name)) continue
      const found = row[name]
      // No object inherits a primitive value.
      const stored =
        typeof found === 'number' || typeof found === 'string' || Object.hasOwn(row, name) ? found : null
      const value =
        stored === null
          ? field.isOptional || (found === null && follower?.acceptsNull(name))
            ? null
            : undefined
          : field.decode(stored)
      if (value === undefined) throw mismatch(table, field, `row ${String(row['id'])}`, stored)
      if (value !== found) row[name] = value
    }
    return row
  }
}

/**
 * Converts the values of a `countBy` to the field's declared type. `field` is undefined if the handle's schema does not
 * declare it.
 */
export function decodeGroups(
  table: string,
  field: SchemaField | undefined,
  groups: GroupCount[],
): GroupCount[] {
  if (field === undefined || field.elementType !== null) return groups
  return groups.map(({ value: stored, count }) => {
    const value = stored === null ? null : field.decode(stored)
    if (value === undefined) throw mismatch(table, field, 'a row', stored)
    return { value, count }
  })
}

/** Converts the result in place. */
export function decodeAggregates(
  table: string,
  fields: readonly SchemaField[],
  result: AggregateResult,
): AggregateResult {
  for (const one of [result].flat())
    for (const part of [one.min, one.max, 'group' in one ? one.group : {}, one.sum] as Row[])
      for (const field of fields) {
        const stored = Object.hasOwn(part, field.name) ? part[field.name] : null
        if (stored === null) continue
        part[field.name] = field.decode(stored)
        if (part[field.name] !== undefined) continue
        if (part !== one.sum || typeof stored !== 'bigint') throw mismatch(table, field, 'a row', stored)
        throw new HoldfastError({
          code: 'schemaMismatch',
          message: `the sum of '${field.name}' in '${table}' is ${stored}, which a number cannot hold exactly`,
          hint: "Declare the field as 'bigint', which needs no migration, or use a handle without a schema.",
        })
      }
  return result
}

function mismatch(table: string, field: SchemaField, row: string, stored: unknown): HoldfastError {
  const found =
    stored === null ? 'no value' : `a value of type ${Array.isArray(stored) ? 'array' : typeof stored}`
  return new HoldfastError({
    code: 'schemaMismatch',
    message: `${row} of '${table}' has ${found} in field '${field.name}', which is declared as '${field.declared}'`,
    hint: 'Correct the schema, or correct the row through a handle without a schema.',
  })
}
