/**
 * Builds columns directly from the results of `toScalar` and `vectorToBytes`. They are byte for byte the columns that
 * `decodeRows` yields for the same rows, because request tags hash them.
 */
import { Buffer } from 'node:buffer'
import { type Column, kindOf, makeNumbers, type Rows } from '../column.ts'
import { DataType, type Field, type Schema, vectorBytes } from '../schema.ts'
import { assembleRows, type WriteRules, withNullRows } from './assemble-rows.ts'
import { joinBytes } from './joined-bytes.ts'
import type { Scalar } from './scalar-values.ts'
import { decodeTexts, decodeTimestamps } from './text-columns.ts'
import { makeSource, type ValueSource } from './value-source.ts'

/** `given` has the `count` values of each field that the rows set, by field ID. */
export function rowsFromValues(
  schema: Schema,
  given: ReadonlyMap<number, readonly (Scalar | null)[]>,
  count: number,
  rules: WriteRules,
): Rows {
  return assembleRows(schema, given, count, rules, (field, all) => {
    const values = all.filter((value) => value !== null)
    const valid = new Uint8Array(values.length === count ? [] : all.map((value) => Number(value !== null)))
    const column = checkedColumn({ timeZone: rules.timeZone, ...makeSource(schema, field, valid) }, values)
    return values.length === count ? column : withNullRows(field, column, valid)
  })
}

/** Timestamps depend on the collection's time zone, and dynamic values on its field names. */
function checkedColumn(source: ValueSource, given: readonly Scalar[]): Column {
  const { field } = source
  if (field.type === DataType.timestamptz) return decodeTimestamps(source, given as readonly Uint8Array[])
  if (field.type === DataType.json) return decodeTexts(source, given as readonly Uint8Array[])
  return columnOf(field, given)
}

/** A column without nulls. The values must be valid for the field. */
export function columnOf(field: Field, given: readonly Scalar[], type: DataType = field.type): Column {
  const { length } = given
  const bytes = given as readonly Uint8Array[]
  const kind = kindOf(type)
  switch (kind) {
    case 'booleans':
      return { kind, length, validity: null, values: new Uint8Array(given as number[]) }
    case 'longs':
      return { kind, length, validity: null, values: new BigInt64Array(given as bigint[]) }
    case 'numbers': {
      const values = makeNumbers(type, length)
      values.set(given as number[])
      return { kind, length, validity: null, values }
    }
    case 'texts':
      return { kind, length, validity: null, ...joinBytes(bytes) }
    case 'vectors':
      return { kind, length, validity: null, width: vectorBytes(field), values: Buffer.concat(bytes) }
    case 'lists': {
      const lists = given as readonly (readonly Scalar[])[]
      const offsets = new Int32Array(length + 1)
      for (const [row, list] of lists.entries()) offsets[row + 1] = (offsets[row] as number) + list.length
      const items = columnOf(field, lists.flat(), field.elementType as DataType)
      return { kind, length, validity: null, offsets, items }
    }
  }
}
