/**
 * Converts JavaScript rows to the columns of a Milvus request. The conversion code is shared with the REST API and `holdfast
 * import`, which also accept lossless coercions, such as "7" for an integer. In application code those indicate bugs, so
 * this module rejects them.
 */
import { Buffer } from 'node:buffer'
import { isDate, isTypedArray } from 'node:util/types'
import { typeName } from '../../milvus/data-types.ts'
import { BadValue } from '../../milvus/json/bad-value.ts'
import { columnMessage } from '../../milvus/json/column-builder.ts'
import { type Scalar, scalarsMessage, toScalar } from '../../milvus/json/scalar-values.ts'
import { vectorToBytes } from '../../milvus/json/vector-values.ts'
import type { FieldDataMessage, TemplateValueMessage } from '../../milvus/messages.ts'
import {
  DataType,
  dynamicFieldOf,
  type Field,
  isVector,
  type Schema,
  vectorBytes,
} from '../../vector/schema.ts'
import type { Row } from '../api.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { toJsonText } from '../json-text.ts'

/** Omits the columns that have no value, unless `keepsNulls` and a row sets them to null. */
export function rowsToMessages(schema: Schema, rows: readonly Row[], keepsNulls = false): FieldDataMessage[] {
  const declared = new Set(schema.fields.filter(({ isDynamic }) => !isDynamic).map(({ name }) => name))
  const extras = rows.map((row) =>
    Object.entries(row).filter(([name, value]) => !declared.has(name) && value !== undefined),
  )
  const [unknown] = dynamicFieldOf(schema) === null ? extras.flat() : []
  if (unknown !== undefined) throw invalidArgument(`the collection has no field '${unknown[0]}'`)
  const isAbsent = (value: unknown): boolean => value === undefined || (value === null && !keepsNulls)
  return schema.fields.flatMap((field) => {
    const values: unknown[] = field.isDynamic
      ? extras.map((entries) => Object.fromEntries(entries))
      : rows.map((row) => (Object.hasOwn(row, field.name) ? row[field.name] : undefined))
    if (values.every(isAbsent)) return []
    const what = field.isDynamic ? 'every extra field' : `field '${field.name}'`
    const encode = isVector(field.type) ? encodeVector : encodeScalar
    const encoded = values.map((value, row) =>
      value === undefined || value === null ? null : encode(field, value, `${what} of row ${row}`),
    )
    return [columnMessage(field, encoded)]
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
  const plain = type === DataType.timestamptz ? withoutDate(value, what) : value
  checkType(type, plain, what)
  if (elementType !== null)
    for (const [at, item] of (plain as unknown[]).entries())
      checkType(elementType, item, `item ${at} in ${what}`)
  return named(what, () => toScalar(field, plain))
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

function named<Value>(what: string, convert: () => Value): Value {
  try {
    return convert()
  } catch (error) {
    throw error instanceof BadValue ? invalidArgument(`${what}: ${error.message}`) : error
  }
}

function withoutDate(value: unknown, what: string): unknown {
  if (!isDate(value)) return value
  if (Number.isNaN(value.getTime())) throw invalidArgument(`${what} is an invalid Date`)
  return value.toISOString()
}

export function encodeFilterValues(values: unknown): Record<string, TemplateValueMessage> {
  if (!isPlainObject(values)) throw invalidArgument('values must be an object')
  return Object.fromEntries(
    Object.entries(values).map(([name, value]) => [name, encodeFilterValue(`filter value '${name}'`, value)]),
  )
}

/** A Date becomes its ISO 8601 string, which filters compare with a Timestamptz and with a Date stored in JSON. */
function encodeFilterValue(what: string, given: unknown): TemplateValueMessage {
  const value = withoutDate(given, what)
  if (isInt64(value)) return { int64_val: String(value) }
  if (typeof value === 'number') return { float_val: value }
  if (typeof value === 'string') return { string_val: value }
  if (typeof value === 'boolean') return { bool_val: value }
  if (!Array.isArray(value)) throw invalidArgument(`${what} must be a string, number, boolean, Date or array`)
  const items: unknown[] = Array.from(value)
  if (items.every(isInt64)) return { array_val: scalarsMessage(DataType.int64, null, items.map(BigInt)) }
  const texts = items.map((item, at) => Buffer.from(toJsonText(item, `item ${at} of ${what}`)))
  return { array_val: scalarsMessage(DataType.json, null, texts) }
}

function isInt64(value: unknown): value is number | bigint {
  return typeof value === 'bigint' ? BigInt.asIntN(64, value) === value : Number.isSafeInteger(value)
}
