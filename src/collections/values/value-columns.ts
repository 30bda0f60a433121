/**
 * Builds columns directly from the results of `toScalar` and `vectorToBytes`. They are byte for byte the columns that
 * `decodeRows` yields for the same rows, because request tags hash them.
 */
import { Buffer } from 'node:buffer'
import { type Column, kindOf, makeNumbers, type Rows } from '../column.ts'
import { DataType, type Schema, vectorBytes } from '../schema.ts'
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
    const column = columnOf(
      { timeZone: rules.timeZone, ...makeSource(schema, field, valid) },
      field.type,
      values,
    )
    return values.length === count ? column : withNullRows(field, column, valid)
  })
}

function columnOf(source: ValueSource, type: DataType, given: readonly Scalar[]): Column {
  const { length } = given
  const bytes = given as readonly Uint8Array[]
  if (type === DataType.timestamptz) return decodeTimestamps(source, bytes)
  if (type === DataType.json) return decodeTexts(source, bytes)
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
      return { kind, length, validity: null, width: vectorBytes(source.field), values: Buffer.concat(bytes) }
    case 'lists': {
      const lists = given as readonly (readonly Scalar[])[]
      const offsets = new Int32Array(length + 1)
      for (const [row, list] of lists.entries()) offsets[row + 1] = (offsets[row] as number) + list.length
      const items = columnOf(source, source.field.elementType as DataType, lists.flat())
      return { kind, length, validity: null, offsets, items }
    }
  }
}
