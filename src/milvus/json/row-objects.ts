/** Converts the columns of a Milvus reply to JavaScript rows. Integers stay exact: those beyond 2^53 become bigints. */
import { Buffer } from 'node:buffer'
import { type DataType, vectorBytes } from '../../collections/schema.ts'
import { narrow } from '../../collections/values/exact-json.ts'
import { decodeSparse, parseStoredJson } from '../../collections/values/stored-values.ts'
import type { FieldDataMessage, IdsMessage, ScalarFieldMessage, VectorFieldMessage } from '../messages.ts'
import { unpackBooleans, unpackDoubles, unpackFloats, unpackInts, unpackLongs } from '../packed.ts'

type Row = Record<string, unknown>
type Id = string | number | bigint

export function rowsFromMessages(messages: readonly FieldDataMessage[]): Row[] {
  const columns = messages.map(decodeColumn)
  return (columns[0] ?? []).map((_, row) => {
    const declared: [string, unknown][] = []
    let extra: unknown = null
    for (let at = 0; at < messages.length; at++) {
      const { is_dynamic, field_name } = messages[at] as FieldDataMessage
      if (is_dynamic) extra = columns[at]?.[row]
      else declared.push([field_name, columns[at]?.[row]])
    }
    const fields = Object.fromEntries(declared)
    // A field that was added to the schema hides an older dynamic value of the same name.
    return extra === null ? fields : { ...fields, ...(extra as Row), ...fields }
  })
}

export function idsFromMessage({ int_id, str_id }: IdsMessage): Id[] {
  return int_id === undefined
    ? (str_id?.data ?? []).map(textOf)
    : Array.from(unpackLongs(int_id.data), narrow)
}

/** Scalars have a value for every row; vectors only for the rows that are not null. */
function decodeColumn({ type, scalars = {}, vectors, valid_data }: FieldDataMessage): unknown[] {
  const values = vectors === undefined ? decodeScalars(scalars) : decodeVectors(type as DataType, vectors)
  if (valid_data.length === 0) return values
  let next = 0
  return Array.from(valid_data, (isValid, row) =>
    isValid === 0 ? null : values[vectors === undefined ? row : next++],
  )
}

function decodeScalars(message: ScalarFieldMessage): unknown[] {
  if (message.bool_data) return Array.from(unpackBooleans(message.bool_data.data), Boolean)
  if (message.int_data) return [...unpackInts(message.int_data.data)]
  if (message.long_data) return Array.from(unpackLongs(message.long_data.data), narrow)
  if (message.float_data) return [...unpackFloats(message.float_data.data)]
  if (message.double_data) return [...unpackDoubles(message.double_data.data)]
  if (message.array_data) return message.array_data.data.map(decodeScalars)
  if (message.json_data) return message.json_data.data.map(textOf).map(parseStoredJson)
  return ((message.string_data ?? message.geometry_wkt_data)?.data ?? []).map(textOf)
}

function decodeVectors(type: DataType, message: VectorFieldMessage): unknown[] {
  if (message.sparse_float_vector) return message.sparse_float_vector.contents.map(decodeSparse)
  const width = vectorBytes({ type, dimension: Number(message.dim) })
  const split = (bytes: Uint8Array = new Uint8Array()): Uint8Array[] =>
    Array.from(
      { length: bytes.length / width },
      (_, row) => new Uint8Array(bytes.subarray(row * width, (row + 1) * width)),
    )
  if (message.float_vector) return split(message.float_vector.data).map((bytes) => [...unpackFloats(bytes)])
  if (message.int8_vector) return split(message.int8_vector).map((bytes) => [...new Int8Array(bytes)])
  return split(message.binary_vector ?? message.float16_vector ?? message.bfloat16_vector)
}

function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString()
}
