/**
 * Decodes the rows of an Insert or Upsert, and validates them against the schema.
 *
 * A client sends one column per field, and marks null rows in `valid_data`. It either omits their values or
 * sends placeholders; the number of values shows which. A column without values counts as an omitted field.
 *
 * Failure model: invalid data is a `MilvusError` that names the field and, if possible, the row. Dense
 * vectors share memory with the message.
 */
import { Buffer } from 'node:buffer'
import type { Column, Rows } from '../collections/column.ts'
import { rowsBytes } from '../collections/rows-codec.ts'
import {
  DYNAMIC_FIELD_NAME,
  type Field,
  fieldNamed,
  isDenseVector,
  isVector,
  type Schema,
  vectorBytes,
} from '../collections/schema.ts'
import { typeName } from './data-types.ts'
import type { FieldDataMessage } from './messages.ts'
import { unpackBooleans } from './packed.ts'
import { decodeScalars } from './scalar-decoder.ts'
import { isOptional, makeEmptyColumn, makeFiller, spreadColumn } from './spread-column.ts'
import { MilvusError } from './status.ts'
import { makeSource, type ValueSource, wrongType } from './value-source.ts'
import { decodeVectors } from './vector-decoder.ts'

/**
 * The maximum estimated memory for the rows of one request. A null vector takes as much memory as a real one, so a small
 * request can decode to many bytes.
 */
const ROWS_BYTES_MAX = 256 * 1024 * 1024
/** The maximum size of the decoded rows, which must fit into one log entry and into one message to each peer. */
export const DECODED_BYTES_MAX = 128 * 1024 * 1024
const SCALAR_BYTES = 8

export type WriteRules = {
  /** Whether a client may supply the key in an autoID collection. Replacing a row requires it. */
  readonly autoId: 'refused' | 'allowed' | 'required'
  /** If true, omitted fields keep their stored values instead of taking their defaults. */
  readonly isPartial: boolean
  /** The zone of timestamps without an offset; UTC if absent. */
  readonly timeZone?: string
  /**
   * Allows a dynamic value to have the name of a schema field. Set for rows read from a collection, where such a field may
   * have been added later.
   */
  readonly allowsHiddenValues?: boolean
}

export type WriteRequest = { readonly fields_data: readonly FieldDataMessage[]; readonly num_rows: number }

/** The result has no column for a generated key, an all-null vector field, or a field that a partial update omits. */
export function decodeRows(schema: Schema, request: WriteRequest, rules: WriteRules): Rows {
  const { num_rows: count } = request
  if (count === 0) throw new MilvusError('parameterInvalid', 'the request has no rows (num_rows is 0)')
  const given = messagesByField(schema, request.fields_data)
  const reserved = rules.allowsHiddenValues === true ? { ...schema, fields: [] } : schema
  return assembleRows(schema, given, count, rules, (field, message) =>
    decodeColumn(reserved, field, withEmptyAsNull(field, message), count, rules.timeZone),
  )
}

/** Builds rows from the input of each `given` field, fills in the omitted fields, and enforces the rules and size limits. */
export function assembleRows<Input>(
  schema: Schema,
  given: ReadonlyMap<number, Input>,
  count: number,
  rules: WriteRules,
  toColumn: (field: Field, input: Input) => Column | null,
): Rows {
  checkSize(schema, given, count)
  const columns = new Map<number, Column>()
  for (const field of schema.fields) {
    const input = given.get(field.id)
    const column = input === undefined ? null : toColumn(field, input)
    if (field.isAutoId && column !== null && rules.autoId === 'refused')
      throw refusal(field, 'is generated (autoID); omit it')
    if (field.bm25 !== undefined && column !== null)
      throw refusal(field, `is the output of the function '${field.bm25.name}'; omit it`)
    const complete = column ?? missingColumn(field, count, rules)
    if (complete !== null) columns.set(field.id, complete)
  }
  // Check the size again: defaults and arrays of small numbers are larger after decoding than on the wire.
  const bytes = rowsBytes({ count, columns })
  if (bytes > DECODED_BYTES_MAX)
    throw new MilvusError(
      'parameterTooLarge',
      `the rows of the request take ${bytes} bytes; send fewer at a time`,
    )
  return { count, columns }
}

function checkSize({ fields }: Schema, given: ReadonlyMap<number, unknown>, count: number): void {
  const isGiven = (field: Field): boolean => isDenseVector(field.type) && given.has(field.id)
  const bytes = fields.reduce((sum, field) => sum + (isGiven(field) ? vectorBytes(field) : SCALAR_BYTES), 0)
  const most = Math.floor(ROWS_BYTES_MAX / bytes)
  if (count > most)
    throw new MilvusError('parameterTooLarge', `the request has ${count} rows; send up to ${most} at a time`)
}

function messagesByField(
  schema: Schema,
  messages: readonly FieldDataMessage[],
): Map<number, FieldDataMessage> {
  const given = new Map<number, FieldDataMessage>()
  for (const message of messages) {
    const name = message.is_dynamic ? DYNAMIC_FIELD_NAME : message.field_name
    const field = fieldNamed(schema, name)
    if (field === null) {
      const why = name === DYNAMIC_FIELD_NAME ? 'the dynamic field is not enabled' : 'it is not in the schema'
      throw new MilvusError('parameterInvalid', `the collection has no field '${name}': ${why}`)
    }
    if (given.has(field.id)) throw refusal(field, 'was sent twice')
    given.set(field.id, message)
  }
  return given
}

/** Some releases of the Node.js SDK send a null JSON value as zero bytes, and mark it as present. */
function withEmptyAsNull(field: Field, message: FieldDataMessage): FieldDataMessage {
  const texts = message.scalars?.json_data?.data ?? []
  if (!field.isNullable || texts.every(({ length }) => length > 0)) return message
  const given = validDataOf(field, message)
  const isCompact = given.length > texts.length
  let next = 0
  const valid = (given.length === 0 ? new Uint8Array(texts.length).fill(1) : given).map((isValid, row) =>
    Number(isValid === 1 && texts[isCompact ? next++ : row]?.length !== 0),
  )
  const data = isCompact ? texts.filter(({ length }) => length > 0) : texts
  return { ...message, valid_data: valid, scalars: { json_data: { data } } }
}

/** Null if the message has neither values nor null rows. */
function decodeColumn(
  schema: Schema,
  field: Field,
  message: FieldDataMessage,
  count: number,
  timeZone: string | undefined,
): Column | null {
  const valid = validDataOf(field, message)
  const values = decodeValues({ ...makeSource(schema, field, valid), timeZone }, message)
  if (valid.length === 0 && values.length === 0) return null
  if (valid.length !== 0 && valid.length !== count)
    throw refusal(field, `has valid_data for ${valid.length} rows; the request has ${count}`)
  const validCount = valid.length === 0 ? count : valid.reduce((sum, isValid) => sum + isValid, 0)
  if (values.length !== count && values.length !== validCount)
    throw refusal(
      field,
      values.kind === 'vectors'
        ? `takes vectors of dim ${field.dimension}; received ${values.length} vectors for ${validCount} rows`
        : `has ${values.length} values for ${validCount} rows`,
    )
  return validCount === count ? values : withNullRows(field, values, valid)
}

/** Expands `values` to one for each byte of `valid`, if the field accepts nulls. */
export function withNullRows(field: Field, values: Column, valid: Uint8Array): Column {
  if (!field.isNullable && field.defaultValue === null)
    throw refusal(field, `cannot be null, as in row ${valid.indexOf(0)}; give it a value`)
  return spreadColumn(field, values, valid)
}

function decodeValues(source: ValueSource, message: FieldDataMessage): Column {
  const { field } = source
  const { scalars, vectors } = message
  if (isVector(field.type)) {
    // pymilvus sends only the dimension if every row is null.
    if (vectors !== undefined && Object.keys(vectors).some((key) => key !== 'dim' && key !== 'valid_data'))
      return decodeVectors(source, vectors)
    if (scalars !== undefined) wrongType(source, 'vectors')
  } else {
    if (scalars !== undefined && Object.keys(scalars).some((key) => key !== 'valid_data'))
      return decodeScalars(source, scalars)
    if (vectors !== undefined) wrongType(source, 'scalars')
  }
  return makeEmptyColumn(field, 0)
}

/** Clients send validity in either of two places. If both are set, they must agree. */
function validDataOf(field: Field, { valid_data, scalars, vectors }: FieldDataMessage): Uint8Array {
  const newer = (scalars ?? vectors)?.valid_data ?? new Uint8Array(0)
  if (valid_data.length === 0) return unpackBooleans(newer)
  if (newer.length > 0 && Buffer.compare(valid_data, newer) !== 0)
    throw refusal(field, 'has two different valid_data')
  return unpackBooleans(valid_data)
}

function missingColumn(field: Field, count: number, { autoId, isPartial }: WriteRules): Column | null {
  if (field.bm25 !== undefined || (field.isAutoId && autoId !== 'required')) return null
  if (isPartial && !field.isPrimaryKey) return null
  if (!isOptional(field))
    throw refusal(field, `(${typeName(field.type)}) has no values; give it one in every row`)
  return isDenseVector(field.type) ? null : makeFiller(field, count)
}

function refusal({ name }: Field, what: string): MilvusError {
  return new MilvusError('parameterInvalid', `field '${name}' ${what}`)
}
