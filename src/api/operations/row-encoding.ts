/**
 * Converts JavaScript rows to columns. The conversion code is shared with the REST API and `holdfast
 * import`, which also accept lossless coercions, such as "7" for an integer. In application code those indicate bugs, so
 * this module rejects them.
 */

import { Buffer } from 'node:buffer'
import { isDeepStrictEqual } from 'node:util'
import { isDate, isTypedArray, isUint8Array } from 'node:util/types'
import type { Column, Rows } from '../../collections/column.ts'
import { DEFAULT_BYTES_MAX, fillNulls } from '../../collections/missing-values.ts'
import {
  DataType,
  dynamicFieldOf,
  type Field,
  fieldNamed,
  isDropped,
  isVector,
  namesOf,
  type ScalarValue,
  type Schema,
  VALUE_BYTES_MAX,
  vectorBytes,
} from '../../collections/schema.ts'
import { isKeyField } from '../../collections/sharding.ts'
import { typeName } from '../../collections/type-names.ts'
import { BadValue, showValue } from '../../collections/values/bad-value.ts'
import { type Scalar, toScalar } from '../../collections/values/scalar-values.ts'
import { parseTimestamp } from '../../collections/values/timestamps.ts'
import { rowsFromValues } from '../../collections/values/value-columns.ts'
import { vectorToBytes } from '../../collections/values/vector-values.ts'
import type { RowSource } from '../../server/collections/service/write-rows.ts'
import type { Row } from '../api.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { toJsonText } from '../json-text.ts'

/**
 * Omits the columns that have no value, unless a partial write sets them to null. `required` names the fields that the caller's
 * typed handle cannot read without a value.
 */
export function rowSource(rows: readonly Row[], required: readonly string[] = []): RowSource {
  if (!Array.isArray(required) || !required.every((name) => typeof name === 'string'))
    throw invalidArgument('the required fields must be an array of names')
  return (schema, rules) => {
    for (const name of new Set(required))
      if (mayBeEmpty(schema, name)) requireValues(rows, name, rules.isPartial === true)
    const extras = extraFields(schema, rows)
    const omissions = new Map<Field, (row: number) => boolean>()
    const given = new Map<number, (Scalar | null)[]>()
    for (const field of schema.fields) {
      const values: unknown[] = field.isDynamic ? extras : rows.map((row) => valueIn(row, field))
      const keepsNulls = field.backfill !== undefined
      const isAbsent = (value: unknown): boolean =>
        value === undefined || (value === null && !rules.isPartial && !keepsNulls)
      if (values.every(isAbsent)) {
        if (!rules.isPartial && !isListed(field, required)) refuseUndeclared(field)
        continue
      }
      if (isKeyField(field)) refuseIllFormedIds(values)
      const what = field.isDynamic ? 'every extra field' : `field '${field.name}'`
      const encode = isVector(field.type) ? encodeVector : encodeScalar
      const encoded = values.map((value, row) =>
        value === undefined || value === null ? null : encode(field, value, `${what} of row ${row}`),
      )
      given.set(field.id, encoded)
      // A handle that declares the field as required could not read a null.
      if (keepsNulls)
        omissions.set(field, isListed(field, required) ? () => true : (row) => values[row] === undefined)
    }
    return withDefaults(rowsFromValues(schema, given, rows.length, rules), omissions)
  }
}

function withDefaults(rows: Rows, omissions: ReadonlyMap<Field, (row: number) => boolean>): Rows {
  if (omissions.size === 0) return rows
  const columns = new Map(rows.columns)
  for (const [field, isOmitted] of omissions)
    columns.set(field.id, fillNulls(field, columns.get(field.id) as Column, field.defaultValue, isOmitted))
  return { count: rows.count, columns }
}

function isListed(field: Field, names: readonly string[]): boolean {
  return namesOf(field).some((name) => names.includes(name))
}

/** The row's value under the name of the field, or under a former name. */
function valueIn(row: Row, field: Field): unknown {
  if (field.formerNames === undefined) return Object.hasOwn(row, field.name) ? row[field.name] : undefined
  const [first, ...others] = namesOf(field).filter(
    (name) => Object.hasOwn(row, name) && row[name] !== undefined,
  )
  if (first === undefined) return undefined
  const other = others.find((name) => !isDeepStrictEqual(row[name], row[first]))
  if (other === undefined) return row[first]
  throw invalidArgument(
    `'${other}' and '${first}' name the same field since it was renamed, but a row gives them different values`,
  )
}

/** `create()` accepts a schema that omits a required column, because such a handle can still read, update and delete. */
function refuseUndeclared({
  name,
  type,
  isNullable,
  defaultValue,
  isPrimaryKey,
  analyzerParams,
}: Field): void {
  if (isNullable || defaultValue !== null || isPrimaryKey || isVector(type) || analyzerParams !== undefined)
    return
  throw invalidArgument(
    `field '${name}' has no values: the collection requires it, but the schema of this handle omits it; add it to schema and to every row`,
  )
}

/** Whether the collection itself would store a row without a value in this field. */
function mayBeEmpty(schema: Schema, name: string): boolean {
  const field = fieldNamed(schema, name)
  if (field === null) return !isDropped(schema, name)
  // A schema without a revision and with `original` serves only for request tags, and has its defaults removed.
  return (
    field.isNullable &&
    field.defaultValue === null &&
    (schema.revision !== undefined || field.original === undefined)
  )
}

function requireValues(rows: readonly Row[], name: string, isPartial: boolean): void {
  const at = rows.findIndex((row) => {
    const value = Object.hasOwn(row, name) ? row[name] : undefined
    return value === null || (value === undefined && !isPartial)
  })
  if (at >= 0)
    throw invalidArgument(
      `field '${name}' of row ${at} must have a value, because schema declares it as required`,
    )
}

/** The rows of an open transaction hold the stored values of every field, including one that has been dropped since. */
export function withoutDropped(schema: Schema, rows: readonly Row[]): readonly Row[] {
  if (schema.dropped === undefined || dynamicFieldOf(schema) !== null || !rows.every(isPlainObject))
    return rows
  return rows.map((row) =>
    Object.fromEntries(Object.entries(row).filter(([name]) => !isDropped(schema, name))),
  )
}

/** The values of each row that belong in the dynamic field. */
function extraFields(schema: Schema, rows: readonly Row[]): Row[] {
  const declared = new Set(schema.fields.filter(({ isDynamic }) => !isDynamic).flatMap(namesOf))
  const isStrict = dynamicFieldOf(schema) === null
  return rows.map((row) => {
    const names = Object.keys(row).filter((name) => !declared.has(name) && row[name] !== undefined)
    if (names.length === 0) return {}
    if (!isStrict) return Object.fromEntries(names.map((name) => [name, row[name]]))
    // A handle that still declares a dropped field reads it as null, and may write that back.
    const unknown = names.find((name) => row[name] !== null || !isDropped(schema, name))
    if (unknown === undefined) return {}
    throw invalidArgument(
      `the collection has no field '${unknown}'${isDropped(schema, unknown) ? ': it was dropped' : ''}`,
    )
  })
}

export function encodeVector(field: Field, value: unknown, what: string): Uint8Array {
  const { type, dimension } = field
  if (type === DataType.floatVector || type === DataType.int8Vector) {
    if (!Array.isArray(value) && !isTypedArray(value))
      throw invalidArgument(`${what} must be an array of numbers`)
    if (value.length !== dimension)
      throw invalidArgument(`${what} has ${value.length} dimensions, not ${dimension}`)
    if (
      Array.isArray(value) &&
      value.findIndex((item) => typeof item !== 'number' && typeof item !== 'bigint') >= 0
    )
      throw invalidArgument(`${what} must contain only numbers`)
    // Pass a Uint8Array as plain numbers. The shared conversion would treat it as raw bytes, and wrap 200 to -56.
    return named(what, () => vectorToBytes(field, value instanceof Uint8Array ? [...value] : value))
  }
  if (type === DataType.sparseFloatVector) {
    if (!isPlainObject(value))
      throw invalidArgument(`${what} must map indexes to numbers, for example { 7: 0.5 }`)
  } else if (!(value instanceof Uint8Array) || value.length !== vectorBytes(field))
    throw invalidArgument(`${what} must be a Uint8Array of ${vectorBytes(field)} bytes (${typeName(type)})`)
  return named(what, () => vectorToBytes(field, value))
}

function encodeScalar(field: Field, value: unknown, what: string): Scalar {
  const { type, elementType } = field
  // Pass JSON through unchecked: the node validates it, and parsing it twice would be slow.
  if (type === DataType.json) return Buffer.from(toJsonText(value, what))
  if (type === DataType.bytes) return encodeBytes(field, value, what)
  const plain = type === DataType.timestamptz ? withoutDate(value, what) : value
  checkType(type, plain, what)
  if (elementType !== null)
    for (const [at, item] of (plain as unknown[]).entries())
      checkType(elementType, item, `item ${at} in ${what}`)
  const advice = hasShortStrings(field)
    ? '; collections.create() with longStrings: true raises it to 16 MiB'
    : ''
  return named(what, () => toScalar(field, plain), advice)
}

function encodeBytes({ maxLength }: Field, value: unknown, what: string): Uint8Array {
  if (!isUint8Array(value)) throw invalidArgument(`${what} must be a Uint8Array`)
  if (value.length > maxLength)
    throw invalidArgument(`${what} has ${value.length} bytes; the limit is ${maxLength}`)
  return value
}

function checkType(type: DataType, value: unknown, what: string): void {
  const expect = (isValid: boolean, expected: string): void => {
    if (!isValid) throw invalidArgument(`${what} must be ${expected}`)
  }
  switch (type) {
    case DataType.bool:
      return expect(typeof value === 'boolean', 'a boolean')
    case DataType.int8:
    case DataType.int16:
    case DataType.int32:
    case DataType.int64:
      return expect(isInt64(value), 'a safe integer or a 64-bit bigint')
    case DataType.float:
    case DataType.double:
      return expect(typeof value === 'number', 'a number')
    case DataType.array:
      return expect(Array.isArray(value), 'an array')
    default:
      return expect(
        typeof value === 'string',
        type === DataType.timestamptz ? 'a Date or a string' : 'a string',
      )
  }
}

function named<Value>(what: string, convert: () => Value, advice = ''): Value {
  try {
    return convert()
  } catch (error) {
    throw error instanceof BadValue ? invalidArgument(`${what}: ${error.message}${advice}`) : error
  }
}

export function withoutDate(value: unknown, what: string): unknown {
  if (!isDate(value)) return value
  if (Number.isNaN(value.getTime())) throw invalidArgument(`${what} is an invalid Date`)
  return value.toISOString()
}

export function isInt64(value: unknown): value is number | bigint {
  return typeof value === 'bigint' ? BigInt.asIntN(64, value) === value : Number.isSafeInteger(value)
}

/** UTF-8 encodes every unpaired surrogate as U+FFFD, so an ID with one would name another ID's row. */
export function isEncodable(id: unknown): boolean {
  return typeof id !== 'string' || id.isWellFormed()
}

export function refuseIllFormedIds(ids: readonly unknown[]): void {
  const id = ids.find((each) => !isEncodable(each))
  if (id !== undefined)
    throw invalidArgument(
      `the ID ${showValue(id)} has an unpaired surrogate, which UTF-8 cannot encode; toWellFormed() replaces it`,
    )
}

/** A string field that `longStrings` applies to. */
export function hasShortStrings(field: Field): boolean {
  return field.type === DataType.varChar && !isKeyField(field) && field.maxLength < VALUE_BYTES_MAX
}

/** Validates a default, and converts it to the form of `Field.defaultValue`. */
export function encodeDefault(field: Field, value: unknown): ScalarValue | null {
  if (value === undefined || value === null) return null
  const { name, type } = field
  const what = `the default of '${name}'`
  if (type === DataType.bytes || isVector(type))
    throw invalidArgument(`field '${name}' cannot have a default`)
  const scalar = encodeScalar(field, value, what)
  if (typeof scalar === 'bigint') return scalar
  // Adding 0 normalises -0, which the catalog's JSON would not keep.
  if (typeof scalar === 'number') return type === DataType.bool ? scalar === 1 : scalar + 0
  const text = scalar instanceof Uint8Array ? Buffer.from(scalar).toString() : toJsonText(value, what)
  if (Buffer.byteLength(text) > DEFAULT_BYTES_MAX)
    throw invalidArgument(`${what} exceeds ${DEFAULT_BYTES_MAX} bytes`)
  return type === DataType.timestamptz ? parseTimestamp(text) : text
}
