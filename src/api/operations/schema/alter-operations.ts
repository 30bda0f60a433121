/**
 * Changes the fields of a table for the library. Calls may be repeated, so a change of a field that a later call has
 * renamed or dropped succeeds too.
 */

import { authorized } from '../../../server/tables/call/authorize.ts'
import {
  type Action,
  type Call,
  describedTable,
  newestVersion,
  type OfTable,
} from '../../../server/tables/call/call.ts'
import { alterSchema, requestErasure, requireField } from '../../../server/tables/definitions/alter-fields.ts'
import { addField, checkSchemaProperties } from '../../../server/tables/definitions/define-tables.ts'
import { changeExpiry } from '../../../server/tables/definitions/end-expiry.ts'
import { constraintsOf } from '../../../state/tables/catalog/constraints.ts'
import { EXPIRY_FIELD_PROPERTY, expiryFieldOf } from '../../../state/tables/catalog/row-life.ts'
import { checkFieldName } from '../../../state/tables/catalog/schema-rules.ts'
import { fieldWithId, type Table } from '../../../state/tables/catalog/tables.ts'
import {
  DataType,
  dynamicFieldOf,
  type Field,
  fieldNamed,
  isDropped,
  MICROSECONDS_HINT,
  namesOf,
} from '../../../state/tables/columns/schema.ts'
import { declaredSchema, idFieldOf, shardKeyOf } from '../../../state/tables/columns/sharding.ts'
import { nearFields } from '../../../state/tables/filter/filter-error.ts'
import { showValue } from '../../../state/tables/values/bad-value.ts'
import { isOptional } from '../../../state/tables/values/spread-column.ts'
import type { SchemaChanges } from '../../alter-types.ts'
import { checkOptions, invalidArgument } from '../../arguments.ts'
import { declaredType, parseSchema, type SchemaField } from '../../field-types.ts'
import { HoldfastError } from '../../holdfast-error.ts'
import { encodeDefault } from '../row-encoding.ts'
import type { ServiceClient } from '../service-client.ts'
import { type DeclaredConstraints, requireConstraints } from './declared-constraints.ts'
import { retiredDefault, retiredExpiry, setProperties, wasDefault } from './former-settings.ts'
import { columnField, withStringLimit } from './table-schema.ts'
import { selectsNull } from './unique-constraints.ts'

/** What a handle with an earlier schema needs to read rows: all names of each renamed field, and those of the fields made optional. */
export type FieldHistory = {
  readonly renamed: readonly (readonly string[])[]
  readonly relaxed: readonly string[]
  /** This and the next members serve migrations. A rebuild keeps the table's creation time. */
  readonly createdMs: number
  readonly hasNamedPartitions: boolean
  readonly shardBy?: string | undefined
  /** The name of the ID field. */
  readonly key: string
  /** The current names. */
  readonly fields?: readonly string[]
}

export type AlterOperations = Omit<
  SchemaChanges,
  'describe' | 'addField' | 'dropField' | 'addReference' | 'dropReference'
> & {
  /** Resolves with a warning if the field exists, and a later migration has changed it. */
  addField(...args: Parameters<SchemaChanges['addField']>): Promise<string | undefined>
  /** Resolves with false if the table never had the field. */
  dropField(name: string, field: string): Promise<boolean>
  /** Rejects if the table lacks one of the `declared` constraints. */
  fieldHistory(name: string, declared?: DeclaredConstraints): Promise<FieldHistory>
}

export function alterOperations(caller: ServiceClient): AlterOperations {
  return {
    addField(name, field, type, options = {}) {
      checkOptions('addField()', options, ['default'])
      const [column] = parseSchema({ [checked(field)]: type })
      return addColumn(caller, name, columnField(column as SchemaField, { [field]: options.default }))
    },
    dropField: (name, field) =>
      caller.run(
        'AlterCollectionField',
        name,
        altering('Delete', (call, found) => dropField(call, found, checked(field))),
      ),
    renameField: (name, from, to) =>
      caller.run(
        'AlterCollectionField',
        name,
        altering('ChangeField', (call, found) => renameField(call, found, checked(from), checked(to))),
      ),
    alterField(name, field, changes) {
      checkOptions('alterField()', changes, ['optional', 'default', 'keepNulls', 'microseconds'])
      for (const flag of ['optional', 'keepNulls', 'microseconds'] as const)
        if (changes[flag] !== undefined && typeof changes[flag] !== 'boolean')
          throw invalidArgument(`${flag} must be a boolean`)
      if (changes.keepNulls === true && changes.default === undefined)
        throw invalidArgument('keepNulls requires a default')
      return caller.run(
        'AlterCollectionField',
        name,
        altering('ChangeField', (call, found) => alterField(call, found, checked(field), changes)),
      )
    },
    setExpiry: (name, field) =>
      caller.run(
        'AlterCollection',
        name,
        authorized('Delete', async (call, target) =>
          setExpiry(call, await describedTable(call, target), field === null ? null : checked(field)),
        ),
      ),
    fieldHistory: async (name, declared) =>
      caller.run('DescribeCollection', name, async (call, target) => {
        const table = await describedTable(call, target)
        if (declared !== undefined) requireConstraints(call.catalog.known, table, declared)
        return historyOf(table)
      }),
  }
}

export function historyOf({ schema, createdMs, partitions, hasPartitionKey }: Table): FieldHistory {
  // The caller may have read its rows just before a field was dropped.
  const dropped = (schema.dropped ?? []).filter((field) =>
    namesOf(field).every((one) => isDropped(schema, one)),
  )
  const fields = [...schema.fields, ...dropped]
  return {
    createdMs,
    fields: schema.fields.map((field) => field.name),
    key: idFieldOf(schema).name,
    shardBy: shardKeyOf(schema)?.name,
    hasNamedPartitions: partitions.length > 1 && !hasPartitionKey,
    renamed: fields.map(namesOf).filter(({ length }) => length > 1),
    relaxed: fields.filter(({ hasChangedNullability }) => hasChangedNullability).flatMap(namesOf),
  }
}

function checked(field: unknown): string {
  if (typeof field !== 'string') throw invalidArgument('a field name must be a string')
  return field
}

/** `AlterCollectionField` checks only a privilege on the database. A change of a field reaches the rows, so it needs that of `method` too. */
function altering<Result>(method: string, action: Action<Table, Result>): Action<OfTable, Result> {
  return authorized(method, async (call, target) => {
    return action(call, await describedTable(call, target))
  })
}

/** Null if the field was dropped. */
function resolve({ name: table, schema }: Table, name: string): Field | null {
  const field = fieldNamed(schema, name)
  if (field !== null || isDropped(schema, name)) return field
  const near = nearFields(name, declaredSchema(schema).fields)
  throw invalidArgument(`table '${table}' has no field '${name}'; it has ${near}`)
}

/** Has no effect if the table has the field with the same type. */
export function addColumn(caller: ServiceClient, name: string, field: Field): Promise<string | undefined> {
  return caller.run('AddCollectionField', name, async (call, target) => {
    const refusal = (reason: string): Error =>
      invalidArgument(`cannot add field '${field.name}' to '${name}': ${reason}`)
    const table = await describedTable(call, target)
    const { schema } = table
    const found = fieldNamed(schema, field.name)
    if (found !== null && found.name !== field.name)
      throw refusal(
        `it is a former name of field '${found.name}'; choose another, or declare both in db.tables.rebuild()`,
      )
    if (found !== null && hasSameType(found, field)) return compareAdded(table, found, field)
    if (found !== null)
      throw refusal(`it exists as '${declaredType(found)}'; db.tables.rebuild() changes a type`)
    if (dynamicFieldOf(schema) !== null)
      throw refusal('the table has no schema; db.tables.rebuild() gives it one')
    if (!isOptional(field))
      throw refusal('existing rows have no value, so it must be optional or have a default')
    await addField(call, target, withStringLimit(field))
    return undefined
  })
}

/** Refuses to add a field that exists with another default or `?`, unless a migration has changed that since. */
function compareAdded(table: Table, found: Field, wanted: Field): string | undefined {
  const [{ name }, { defaultValue, isNullable }] = [table, wanted]
  const hasOtherDefault = defaultValue !== null && defaultValue !== found.defaultValue
  if (!hasOtherDefault && isNullable === found.isNullable) return undefined
  const message = `addField() does not change the existing field '${found.name}' of table '${name}'`
  const refusal = (hint: string): Error => new HoldfastError({ code: 'parameterInvalid', message, hint })
  if (hasOtherDefault && !wasDefault(table, found, defaultValue))
    throw refusal(defaultChange(name, found, wanted))
  if (isNullable !== found.isNullable && found.hasChangedNullability !== true)
    throw refusal(`Call db.tables.alterField('${name}', '${found.name}', { optional: ${isNullable} }).`)
  return `${message}, which a migration has altered`
}

/** Returns the hint that shows how to give `found` the default of `wanted`. */
export function defaultChange(table: string, found: Field, { type, defaultValue }: Field): string {
  const isEncoded = type === DataType.timestamptz || type === DataType.json || type === DataType.array
  const call = `db.tables.alterField('${table}', '${found.name}', { default: ${isEncoded ? 'value' : showValue(defaultValue)} })`
  return `Call ${call} first, in a migration step.`
}

export function hasSameType(left: Field, right: Field): boolean {
  return left.type === right.type && left.elementType === right.elementType
}

async function dropField(call: Call, table: Table, name: string): Promise<boolean> {
  const { schema } = table
  const field = fieldNamed(schema, name)
  if (field === null && !isDropped(schema, name)) {
    if (dynamicFieldOf(schema) === null) return false
    throw invalidArgument(`table '${table.name}' has no schema; remove '${name}' with db.tables.rebuild()`)
  }
  if (field !== null && field.name !== name)
    throw invalidArgument(
      `'${name}' is a former name of field '${field.name}', whose values dropField() would erase`,
    )
  if (field !== null && field === expiryFieldOf(table)) await setExpiry(call, table, null)
  if (field !== null) await alterSchema(call, table, { kind: 'drop', field: field.id })
  await requestErasure(call, table)
  return true
}

async function renameField(call: Call, table: Table, from: string, to: string): Promise<void> {
  checkFieldName(to)
  const [source, target] = [fieldNamed(table.schema, from), fieldNamed(table.schema, to)]
  if (target !== null && (source === null || (source === target && source.name !== from))) return
  const field = resolve(table, from)
  if (field !== null) await alterSchema(call, table, { kind: 'rename', field: field.id, to })
}

async function alterField(
  call: Call,
  found: Table,
  name: string,
  changes: Parameters<SchemaChanges['alterField']>[2],
): Promise<void> {
  const field = resolve(found, name)
  if (field === null) return
  if (changes.microseconds !== undefined && field.type !== DataType.timestamptz)
    throw invalidArgument(`microseconds applies to a date field, but '${name}' is '${declaredType(field)}'`)
  if (
    changes.optional === false &&
    constraintsOf(found).unique.some((rule) => selectsNull(rule).includes(field.id))
  )
    throw invalidArgument(
      `a unique constraint covers the rows in which '${name}' is null, and would cover none if the field were required; drop that constraint first`,
    )
  let table = found
  if (changes.default !== undefined) {
    const value = encodeDefault(field, changes.default)
    await setProperties(call, found, retiredDefault(found, field, value))
    // A stored null may have a meaning, so it stays unless the call asks for a field without nulls.
    const { keepNulls = changes.optional !== false } = changes
    const keepsNulls = keepNulls && { keepsNulls: true as const }
    table = await alterSchema(call, found, { kind: 'default', field: field.id, value, ...keepsNulls })
  }
  if (changes.optional === true) await alterSchema(call, table, { kind: 'optional', field: field.id })
  if (changes.optional === false) await requireField(call, table, fieldWithId(table, field.id) ?? field)
  if (changes.microseconds === undefined) return
  const { database, name: current } = newestVersion(call, table)
  const hints = { set: { [MICROSECONDS_HINT]: String(changes.microseconds) }, remove: [] }
  const change = { field: field.name, maxLength: null, maxCapacity: null, hints }
  await call.catalog.change({ kind: 'alterField', database, collection: current, ...change })
}

/** An empty property records that expiry was turned off, so that `create()` does not restore it. */
async function setExpiry(call: Call, table: Table, name: string | null): Promise<void> {
  const field = name === null ? null : resolve(table, name)
  if (name !== null && field === null) return
  if (field !== null && field.type !== DataType.timestamptz)
    throw invalidArgument(`rows expire by a date field, but '${name}' is '${declaredType(field)}'`)
  const set = { ...retiredExpiry(table, field?.name), [EXPIRY_FIELD_PROPERTY]: field?.name ?? '' }
  checkSchemaProperties(table.schema, set)
  await changeExpiry(call, table, { ...table.properties, ...set }, () => setProperties(call, table, set))
}
