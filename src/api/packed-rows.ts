/**
 * The rows of a read in the columnar encoding of the view (docs/internals/formats/library-calls.md). The node forwards the bytes,
 * and only the caller builds objects.
 */

import assert from 'node:assert/strict'
import type { Rows } from '../collections/column.ts'
import type { OutputFields } from '../collections/request/output-fields.ts'
import { decodeRows, EncodedRows, encodeRows, rowsBytes } from '../collections/rows-codec.ts'
import type { DataType, Schema } from '../collections/schema.ts'
import { blockBytes, type RowBlock, toRows } from '../collections/values/row-block.ts'
import { objectsFromRows } from '../collections/values/stored-values.ts'
import type { Row } from './api.ts'

/** A smaller result costs less as objects than with a description of its fields. */
const PACKED_BYTES_MIN = 2_048

type PackedField = readonly [
  id: number,
  name: string,
  type: DataType,
  elementType: DataType | null,
  isDynamic: boolean,
  /** Repeats a field under a former name, for clients of release 0.6. Later ones skip it, and map the names themselves. */
  isFormerName?: true,
]
export type PackedRows = {
  readonly fields: readonly PackedField[]
  readonly zone: string | undefined
  readonly bytes: Uint8Array
}
export type ResultRows = Row[] | PackedRows

/**
 * Clients before release 0.6 do not set it. An export passes `'always'`, because objects lose the text of JSON values. Only packed
 * rows can carry former names, so `'formerNames'` packs just the rows that have any.
 */
export type MayPack = boolean | 'always' | 'formerNames' | undefined

/** As `packRows`. Cells become objects without passing through columns. */
export function packBlock(schema: Schema, block: RowBlock, output: OutputFields, given: MayPack): ResultRows {
  const hasFormerNames = schema.fields.some(({ formerNames }) => formerNames)
  const mayPack = given === 'formerNames' ? hasFormerNames : given
  const isPlain =
    !mayPack || (mayPack === true && !hasFormerNames && blockBytes(block) < PACKED_BYTES_MIN / 2)
  return isPlain ? objectsFromRows(block, output) : packRows(toRows(schema, block), output, mayPack)
}

export function packRows(
  rows: Rows,
  output: OutputFields,
  mayPack: boolean | 'always' | undefined,
): ResultRows {
  const { fields, dynamicKeys, time } = output
  // The dynamic field may be much larger than the selected keys.
  const picksKeys = dynamicKeys !== null && fields.some(({ isDynamic }) => isDynamic)
  const hasFormerNames = mayPack === true && fields.some(({ formerNames }) => formerNames)
  const isWanted =
    mayPack === 'always' || hasFormerNames || (mayPack === true && rowsBytes(rows) >= PACKED_BYTES_MIN)
  if (!isWanted || picksKeys) return objectsFromRows(rows, output)
  assert(
    fields.every(({ id }) => rows.columns.has(id)),
    'the rows lack an output field',
  )
  return {
    fields: packedFields(output, hasFormerNames),
    zone: time?.zone,
    bytes: rows instanceof EncodedRows ? rows.bytes : encodeOutput(rows, output),
  }
}

function packedFields({ fields }: OutputFields, hasFormerNames: boolean): PackedField[] {
  const packed: PackedField[] = []
  for (const { id, name, type, elementType, isDynamic, formerNames } of fields) {
    packed.push([id, name, type, elementType, isDynamic])
    if (hasFormerNames && formerNames?.includes(name) === false)
      for (const former of formerNames) packed.push([id, former, type, elementType, isDynamic, true])
  }
  return packed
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
    fields: rows.fields
      .filter(([, , , , , isFormerName]) => !isFormerName)
      .map(([id, name, type, elementType, isDynamic]) => ({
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
