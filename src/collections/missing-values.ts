/** Fills in the default value, or null, for rows written without the field, such as rows older than it. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type Column, kindOf, makeNumbers } from './column.ts'
import type { ColumnBuffer } from './column-buffer.ts'
import { gatherColumn } from './gather-rows.ts'
import type { DataType, Field, ScalarValue } from './schema.ts'

export function appendMissing(
  buffer: Pick<ColumnBuffer, 'append' | 'appendNulls'>,
  { type, defaultValue }: Field,
  count: number,
): void {
  if (count === 0) return
  if (defaultValue === null) buffer.appendNulls(count)
  else buffer.append(gatherColumn(columnOf(type, defaultValue), new Uint32Array(count)))
}

/** Returns a column with a single row. */
function columnOf(type: DataType, value: ScalarValue): Column {
  const base = { length: 1, validity: null }
  const kind = kindOf(type)
  switch (kind) {
    case 'booleans':
      return { ...base, kind, values: Uint8Array.of(Number(value)) }
    case 'numbers': {
      const values = makeNumbers(type, 1)
      values[0] = Number(value)
      return { ...base, kind, values }
    }
    case 'longs':
      return { ...base, kind, values: BigInt64Array.of(BigInt(value)) }
    case 'texts': {
      const values = new Uint8Array(Buffer.from(String(value)))
      return { ...base, kind, offsets: Int32Array.of(0, values.length), values }
    }
    default:
      return assert.fail(`${kind} columns cannot have a default value`)
  }
}
