/**
 * Compares the fields that `create()` declares with those of an existing collection, and adds what is missing. A difference that a
 * migration has caused is a warning, so that the previous deployment of an application still starts, and undoes nothing.
 */

import { StorageError } from '../../../base/errors/errors.ts'
import type { Collection } from '../../../collections/catalog/collections.ts'
import { EXPIRY_FIELD_PROPERTY, expiryFieldOf } from '../../../collections/catalog/row-life.ts'
import {
  dynamicFieldOf,
  type Field,
  fieldNamed,
  isDropped,
  isVector,
  namesOf,
  type Schema,
} from '../../../collections/schema.ts'
import { declaredSchema } from '../../../collections/sharding.ts'
import { isOptional } from '../../../collections/values/spread-column.ts'
import { countNulls } from '../../../server/collections/service/alter-fields.ts'
import { callerRights, describedCollection } from '../../../server/collections/service/call.ts'
import { declaredType } from '../../field-types.ts'
import { HoldfastError } from '../../holdfast-error.ts'
import type { ServiceClient } from '../service-client.ts'
import { addColumn, alterOperations, hasSameType } from './alter-operations.ts'
import { columnField, type Definition } from './collection-schema.ts'

/** Resolves with the warnings. Changes nothing if it finds a mismatch. */
export async function reconcileFields(
  caller: ServiceClient,
  name: string,
  found: Collection,
  definition: Definition,
): Promise<string[]> {
  const { columns, defaults = {} } = definition
  const schema = declaredSchema(found.schema)
  const wanted = (columns ?? []).map((column) => ({
    declared: column.declared,
    field: columnField(column, defaults),
  }))
  refuseSharedFields(
    name,
    schema,
    wanted.map(({ field }) => field.name),
  )
  const warnings = wanted.flatMap(({ field, declared }) => compare(name, schema, field, declared) ?? [])
  for (const { field, declared } of wanted) {
    const existing = fieldNamed(schema, field.name)
    if (existing === null && !isDropped(schema, field.name))
      await addColumn(caller, name, field).catch(async (error: unknown) => {
        // A concurrent call may have added it first.
        const current = (await caller.describe(name)).schema
        if (fieldNamed(current, field.name) === null) throw error
        compare(name, current, field, declared)
      })
    else if (existing !== null && lacksDefault(existing, field))
      warnings.push(...(await addDefault(caller, name, existing, defaults[field.name])))
  }
  return [
    ...warnings,
    ...undeclaredFields(name, schema, definition),
    ...(await reconcileExpiry(caller, name, found, definition)),
  ]
}

/** Resolves with a warning if the default replaces nulls. It has no count if the caller cannot query the rows now. */
async function addDefault(
  caller: ServiceClient,
  name: string,
  field: Field,
  value: unknown,
): Promise<string[]> {
  const count = await caller.run('DescribeCollection', name, async (call, target) => {
    if (!field.isNullable) return 0
    const found = await describedCollection(call, target)
    if (found.loaded === null || !callerRights(call).allows('Query', found.database, found.name)) return null
    return countNulls(call, found, field).catch((error: unknown) => {
      if (error instanceof StorageError) return null
      throw error
    })
  })
  await alterOperations(caller).alterField(name, field.name, { default: value })
  if (count === 0) return []
  return [
    `the new default of field '${field.name}' of table '${name}' replaced null in ${count === null ? 'any existing row' : `${count} of the rows`}; to keep nulls, call db.tables.alterField('${name}', '${field.name}', { default: value, keepNulls: true }) before create()`,
  ]
}

/** A write to what the application takes for a new field would overwrite the renamed one. */
function refuseSharedFields(name: string, schema: Schema, declared: readonly string[]): void {
  for (const field of schema.fields) {
    const [first, second] = namesOf(field).filter((one) => declared.includes(one))
    if (second !== undefined)
      throw mismatchError(
        `schema declares '${first}' and '${second}', which name one field of table '${name}' since it was renamed`,
        `Declare only '${first}', or separate them with db.tables.rebuild('${name}', options).`,
      )
  }
}

/** Whether `wanted` has a default, and the field never had one. */
function lacksDefault({ defaultValue, backfill }: Field, wanted: Field): boolean {
  return wanted.defaultValue !== null && defaultValue === null && backfill === undefined
}

/** Returns a warning, or throws if a handle could not use the collection. */
function compare(name: string, schema: Schema, wanted: Field, declared: string): string | null {
  const found = fieldNamed(schema, wanted.name)
  if (found === null) return compareMissing(name, schema, wanted, declared)
  const subject = `field '${wanted.name}' of table '${name}'`
  const difference = `${subject} is '${declaredType(found)}', but schema declares '${declared}'`
  const alter = (change: string): string => `db.tables.alterField('${name}', '${found.name}', { ${change} })`
  if (!hasSameType(found, wanted))
    throw mismatchError(difference, `Convert it with db.tables.rebuild('${name}', options, transform).`)
  if (found.isNullable !== wanted.isNullable) {
    const call = alter(`optional: ${wanted.isNullable}`)
    if (found.hasChangedNullability !== true) throw mismatchError(difference, `Call ${call} first.`)
    return `${difference}; update schema, or call ${call}`
  }
  if (found.name !== wanted.name) return `${subject} was renamed to '${found.name}'; update schema`
  if (
    wanted.defaultValue === null ||
    wanted.defaultValue === found.defaultValue ||
    lacksDefault(found, wanted)
  )
    return null
  return `${subject} does not have the declared default; update defaults, or call ${alter('default: value')}`
}

function compareMissing(name: string, schema: Schema, wanted: Field, declared: string): string | null {
  const add = `db.tables.addField('${name}', '${wanted.name}', '${declared}'${wanted.isNullable ? '' : ', { default: value }'})`
  const missing = `table '${name}' has no field '${wanted.name}', which schema declares as '${declared}'`
  if (isDropped(schema, wanted.name)) {
    if (wanted.isNullable) return `${missing}: it was dropped; remove it from schema, or call ${add}`
    throw mismatchError(`${missing}: it was dropped`, `Remove it from schema, or call ${add}.`)
  }
  // A new column would hide the dynamic values that rows hold under the same name.
  if (dynamicFieldOf(schema) !== null)
    throw mismatchError(
      missing,
      `The table has no schema. Give it one with db.tables.rebuild('${name}', options), or use db.tables.get().`,
    )
  if (isOptional(wanted)) return null
  throw mismatchError(
    missing,
    `Declare it as '${declared}?', give it a constant in defaults, or call db.tables.renameField('${name}', oldName, '${wanted.name}') first.`,
  )
}

/** Such a handle can read, update and delete, but not insert. */
function undeclaredFields(name: string, schema: Schema, { columns, analyzer }: Definition): string[] {
  if (columns === null)
    return dynamicFieldOf(schema) === null
      ? [
          `table '${name}' has a schema, so rows can have no other fields; declare it, or remove it with db.tables.rebuild('${name}', options)`,
        ]
      : []
  const declared = new Set(columns.map((column) => fieldNamed(schema, column.name)))
  if (analyzer !== undefined) declared.add(fieldNamed(schema, 'text'))
  return schema.fields
    .filter(
      (field) => !declared.has(field) && !isOptional(field) && !field.isPrimaryKey && !isVector(field.type),
    )
    .map((field) => {
      const remedy =
        field.analyzerParams === undefined
          ? `declare it, or call db.tables.alterField('${name}', '${field.name}', { optional: true })`
          : `set analyzer, or call db.tables.rebuild('${name}', options)`
      return `table '${name}' requires the field '${field.name}' ('${declaredType(field)}'), so inserts without it fail; ${remedy}`
    })
}

async function reconcileExpiry(
  caller: ServiceClient,
  name: string,
  found: Collection,
  { expiryField }: Definition,
): Promise<string[]> {
  if (expiryField === undefined) return []
  const current = expiryFieldOf(found)
  if (!(EXPIRY_FIELD_PROPERTY in found.properties)) await alterOperations(caller).setExpiry(name, expiryField)
  else if (current === null || current !== fieldNamed(found.schema, expiryField))
    return [
      `the rows of table '${name}' do not expire by '${expiryField}'; update expiryField, or call db.tables.setExpiry('${name}', '${expiryField}')`,
    ]
  return []
}

export function mismatchError(message: string, hint: string): HoldfastError {
  return new HoldfastError({ code: 'collectionExists', message, hint })
}
