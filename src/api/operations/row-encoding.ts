/**
 * Converts JavaScript rows to columns. The conversion code is shared with the REST API and `holdfast
 * import`, which also accept lossless coercions, such as "7" for an integer. In application code those indicate bugs, so
 * this module rejects them.
 */
import { Buffer } from 'node:buffer'
import { isDate, isTypedArray, isUint8Array } from 'node:util/types'
import {
  DataType,
  dynamicFieldOf,
  type Field,
  isVector,
  type Schema,
  vectorBytes,
} from '../../collections/schema.ts'
import { typeName } from '../../collections/type-names.ts'
import { BadValue, showValue } from '../../collections/values/bad-value.ts'
import { type Scalar, toScalar } from '../../collections/values/scalar-values.ts'
import { rowsFromValues } from '../../collections/values/value-columns.ts'
import { vectorToBytes } from '../../collections/values/vector-values.ts'
import type { RowSource } from '../../server/collections/service/write-rows.ts'
import type { Row } from '../api.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { toJsonText } from '../json-text.ts'
import { hasShortStrings } from './collection-schema.ts'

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
    const isAbsent = (value: unknown): boolean => value === undefined || (value === null && !rules.isPartial)
    const given = new Map<number, (Scalar | null)[]>()
    for (const field of schema.fields) {
      const values: unknown[] = field.isDynamic
        ? extras
        : rows.map((row) => (Object.hasOwn(row, field.name) ? row[field.name] : undefined))
      if (values.every(isAbsent)) {
        if (!rules.isPartial && !required.includes(field.name)) refuseUndeclared(field)
        continue
      }
      if (field.isPrimaryKey) refuseIllFormedIds(values)
      const what = field.isDynamic ? 'every extra field' : `field '${field.name}'`
      const encode = isVector(field.type) ? encodeVector : encodeScalar
      const encoded = values.map((value, row) =>
        value === undefined || value === null ? null : encode(field, value, `${what} of row ${row}`),
      )
      given.set(field.id, encoded)
    }
    return rowsFromValues(schema, given, rows.length, rules)
  }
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
  const field = schema.fields.find((each) => each.name === name)
  return field === undefined || (field.isNullable && field.defaultValue === null)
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

/** The values of each row that belong in the dynamic field. */
function extraFields(schema: Schema, rows: readonly Row[]): Row[] {
  const declared = new Set(schema.fields.filter(({ isDynamic }) => !isDynamic).map(({ name }) => name))
  const isStrict = dynamicFieldOf(schema) === null
  return rows.map((row) => {
    const names = Object.keys(row).filter((name) => !declared.has(name) && row[name] !== undefined)
    if (names.length === 0) return {}
    if (isStrict) throw invalidArgument(`the collection has no field '${names[0]}'`)
    return Object.fromEntries(names.map((name) => [name, row[name]]))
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

/** UTF-8 encodes every unpaired surrogate as U+FFFD, so writes to different IDs would change one row. */
export function refuseIllFormedIds(ids: readonly unknown[]): void {
  const id = ids.find((each) => typeof each === 'string' && !each.isWellFormed())
  if (id !== undefined)
    throw invalidArgument(
      `the ID ${showValue(id)} has an unpaired surrogate, which UTF-8 cannot encode; toWellFormed() replaces it`,
    )
}
