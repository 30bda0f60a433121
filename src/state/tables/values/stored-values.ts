/** Converts stored columns to JavaScript values. Integers stay exact: those beyond 2^53 become bigints. */

import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type Column, hasValue, type Rows } from '../columns/column.ts'
import { DataType, type Field } from '../columns/schema.ts'
import { cellsIn, toColumn, type Values } from './cells.ts'
import { narrow, parseStoredJson } from './exact-json.ts'
import { pickMembers } from './json-object.ts'
import { type RowBlock, slotOfField } from './row-block.ts'
import { formatTimestamp } from './timestamps.ts'

type Row = Record<string, unknown>
type NamedField = Pick<Field, 'id' | 'name' | 'type' | 'elementType' | 'isDynamic'>
/** The part of `OutputFields` that shapes an object. */
type Output = {
  readonly fields: readonly NamedField[]
  readonly dynamicKeys: readonly string[] | null
  readonly time?: { readonly zone: string | undefined }
}

/** The types whose cells are their JavaScript values. */
const PLAIN_TYPES: ReadonlySet<DataType> = new Set([DataType.int64, DataType.double, DataType.varChar])

export function objectsFromRows(given: Rows | RowBlock, { fields, dynamicKeys, time }: Output): Row[] {
  const { count } = given
  const valuesOf = ({ id }: NamedField): Values =>
    ('values' in given ? given.values[slotOfField(id)] : given.columns.get(id)) ??
    assert.fail(`rows have no column of field ${id}`)
  const rows: Row[] = []
  for (let row = 0; row < count; row++) rows.push({})
  for (let at = 0; at < fields.length; at++) {
    const field = fields[at] as NamedField
    if (field.isDynamic) continue
    const own = storedValues(field, valuesOf(field), time?.zone)
    for (let row = 0; row < count; row++) setMember(rows[row] as Row, field.name, own[row])
  }
  const dynamic = fields.find(({ isDynamic }) => isDynamic)
  if (dynamic === undefined) return rows
  const column = toColumn(dynamic as Field, valuesOf(dynamic))
  assert(column.kind === 'texts', 'the dynamic field is JSON')
  const extras = storedValues(dynamic, dynamicKeys === null ? column : pickMembers(column, dynamicKeys))
  for (const [at, row] of rows.entries()) {
    const extra = (extras[at] ?? {}) as Row
    // A field that was added to the schema hides an older dynamic value of the same name.
    for (const name of Object.keys(extra)) if (!Object.hasOwn(row, name)) setMember(row, name, extra[name])
  }
  return rows
}

/** An assignment to `__proto__` would set the prototype. */
export function setMember(row: Row, name: string, value: unknown): void {
  if (name !== '__proto__') row[name] = value
  else Object.defineProperty(row, name, { value, enumerable: true, writable: true, configurable: true })
}

/** Timestamps become ISO 8601 strings in `zone`. */
export function storedValues(
  field: Pick<Field, 'type' | 'elementType'>,
  given: Values,
  zone?: string,
): unknown[] {
  if (PLAIN_TYPES.has(field.type)) return Array.isArray(given) ? given : cellsIn(field, given)
  if (Array.isArray(given)) {
    if (field.type === DataType.json) return given.map((cell) => parseStoredJson((cell ?? '') as string))
    if (field.type === DataType.timestamptz)
      return given.map((cell) => (cell === null ? null : formatTimestamp(cell as number | bigint, zone)))
  }
  const column = toColumn(field as Field, given)
  const read = readerOf(field, column, zone)
  const values: unknown[] = []
  for (let row = 0; row < column.length; row++) values.push(hasValue(column.validity, row) ? read(row) : null)
  return values
}

function readerOf(
  { type, elementType }: Pick<Field, 'type' | 'elementType'>,
  column: Column,
  zone?: string,
): (row: number) => unknown {
  switch (column.kind) {
    case 'booleans':
      return (row) => column.values[row] !== 0
    case 'numbers':
      return (row) => column.values[row]
    case 'longs':
      if (type === DataType.timestamptz) return (row) => formatTimestamp(column.values[row] as bigint, zone)
      return (row) => narrow(column.values[row] as bigint)
    case 'texts': {
      const { offsets, values } = column
      if (type === DataType.sparseFloatVector)
        return (row) => decodeSparse(values.subarray(offsets[row], offsets[row + 1]))
      if (type === DataType.bytes)
        return (row) => new Uint8Array(values.subarray(offsets[row], offsets[row + 1]))
      const bytes = Buffer.from(values.buffer, values.byteOffset, values.length)
      const text = (row: number): string => bytes.utf8Slice(offsets[row], offsets[row + 1])
      return type === DataType.json ? (row) => parseStoredJson(text(row)) : text
    }
    case 'lists': {
      const items = storedValues({ type: elementType as DataType, elementType: null }, column.items)
      return (row) => items.slice(column.offsets[row], column.offsets[row + 1])
    }
    case 'vectors':
      return vectorReader(type, column.values, column.width)
  }
}

function vectorReader(type: DataType, values: Uint8Array, width: number): (row: number) => unknown {
  const bytes = (row: number): Uint8Array => values.subarray(row * width, (row + 1) * width)
  if (type === DataType.int8Vector) return (row) => [...new Int8Array(bytes(row))]
  if (type !== DataType.floatVector) return (row) => new Uint8Array(bytes(row))
  const view = new DataView(values.buffer, values.byteOffset, values.length)
  // Copying one array costs less than growing one for each row. `new Array(length)` is holey, which V8 clones several times slower.
  const vector: number[] = []
  return (row) => {
    for (let at = 0; at < width / 4; at++) vector[at] = view.getFloat32(row * width + 4 * at, true)
    return vector.slice()
  }
}

function decodeSparse({ buffer, byteOffset, length }: Uint8Array): Record<number, number> {
  const view = new DataView(buffer, byteOffset, length)
  const weights: Record<number, number> = {}
  for (let at = 0; at < length; at += 8) weights[view.getUint32(at, true)] = view.getFloat32(at + 4, true)
  return weights
}
