/**
 * The rows of a read in the columnar encoding of the view (docs/internals/formats/library-calls.md). The node forwards the bytes,
 * and only the caller builds objects.
 */

import assert from 'node:assert/strict'
import type { Rows } from '../state/tables/column.ts'
import type { OutputFields } from '../state/tables/request/output-fields.ts'
import { decodeRows, EncodedRows, encodeRows, rowsBytes } from '../state/tables/rows-codec.ts'
import type { DataType, Schema } from '../state/tables/schema.ts'
import { blockBytes, type RowBlock, toRows } from '../state/tables/values/row-block.ts'
import { objectsFromRows } from '../state/tables/values/stored-values.ts'
import type { Row } from './api.ts'

/** A smaller result costs less as objects than with a description of its fields. */
const PACKED_BYTES_MIN = 2_048

type PackedField = readonly [
  id: number,
  name: string,
  type: DataType,
  elementType: DataType | null,
  isDynamic: boolean,
]
export type PackedRows = {
  readonly fields: readonly PackedField[]
  readonly zone: string | undefined
  readonly bytes: Uint8Array
}
export type ResultRows = Row[] | PackedRows

/** `true` lets the node pack a large result. An export passes `'always'`, because objects lose the text of JSON values. */
export type MayPack = boolean | 'always' | undefined

/** As `packRows`. Cells become objects without passing through columns. */
export function packBlock(
  schema: Schema,
  block: RowBlock,
  output: OutputFields,
  mayPack: MayPack,
): ResultRows {
  const isPlain = !mayPack || (mayPack === true && blockBytes(block) < PACKED_BYTES_MIN / 2)
  return isPlain ? objectsFromRows(block, output) : packRows(toRows(schema, block), output, mayPack)
}

export function packRows(rows: Rows, output: OutputFields, mayPack: MayPack): ResultRows {
  const { fields, dynamicKeys, time } = output
  // The dynamic field may be much larger than the selected keys.
  const picksKeys = dynamicKeys !== null && fields.some(({ isDynamic }) => isDynamic)
  const isWanted = mayPack === 'always' || (mayPack === true && rowsBytes(rows) >= PACKED_BYTES_MIN)
  if (!isWanted || picksKeys) return objectsFromRows(rows, output)
  assert(
    fields.every(({ id }) => rows.columns.has(id)),
    'the rows lack an output field',
  )
  return {
    fields: fields.map(({ id, name, type, elementType, isDynamic }) => [
      id,
      name,
      type,
      elementType,
      isDynamic,
    ]),
    zone: time?.zone,
    bytes: rows instanceof EncodedRows ? rows.bytes : encodeOutput(rows, output),
  }
}

/** Omits the columns that only served to order the rows. */
function encodeOutput({ count, columns }: Rows, { fields }: OutputFields): Uint8Array {
  return encodeRows({
    count,
    columns: new Map([...columns].filter(([id]) => fields.some((field) => field.id === id))),
  })
}

export function unpackRows(rows: ResultRows): Row[] {
  if (Array.isArray(rows)) return rows
  return objectsFromRows(decodeRows(rows.bytes), {
    fields: rows.fields.map(([id, name, type, elementType, isDynamic]) => ({
      id,
      name,
      type,
      elementType,
      isDynamic,
    })),
    dynamicKeys: null,
    time: { zone: rows.zone },
  })
}
