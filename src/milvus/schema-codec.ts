/**
 * Converts between Milvus' `CollectionSchema` and `Schema`, and enforces Milvus' rules for collections.
 *
 * Failure model: an invalid schema is a `MilvusError` that says what to change. Unsupported features are
 * rejected, never ignored.
 */

import { FIELDS_MAX } from '../vector/catalog/change-collections.ts'
import {
  DataType,
  DYNAMIC_FIELD_NAME,
  FIRST_FIELD_ID,
  type Field,
  isVector,
  type Schema,
} from '../vector/schema.ts'
import { checkName, decodeField, encodeField } from './field-codec.ts'
import type { CollectionSchemaMessage } from './messages.ts'
import { MilvusError } from './status.ts'
import { encodeFunctions, withFunctions } from './text-schema.ts'

const VECTOR_FIELDS_MAX = 10

export type CollectionDefinition = {
  readonly name: string
  readonly description: string
  /** Includes the dynamic field, if that is enabled. */
  readonly schema: Schema
}

/** Numbers the fields in their order, the dynamic field last. */
export function decodeSchema(message: CollectionSchemaMessage): CollectionDefinition {
  const { name, description } = message
  checkName('collection', name, 'parameterInvalid')
  if (message.struct_array_fields.length > 0)
    throw invalid(name, 'has fields of Struct, which are not supported')
  const decoded = message.fields.map((field, index) => decodeField(field, FIRST_FIELD_ID + index))
  const declared = withFunctions(decoded, message)
  checkFields(name, declared)
  const fields = message.enable_dynamic_field
    ? [...declared, makeDynamicField(FIRST_FIELD_ID + declared.length)]
    : declared
  return { name, description, schema: { fields } }
}

/** As clients expect it from DescribeCollection: the dynamic field is a flag, not a field. */
export function encodeSchema({ name, description, schema }: CollectionDefinition): CollectionSchemaMessage {
  return {
    name,
    description,
    fields: schema.fields.filter(({ isDynamic }) => !isDynamic).map(encodeField),
    enable_dynamic_field: schema.fields.some(({ isDynamic }) => isDynamic),
    properties: [],
    functions: encodeFunctions(schema.fields),
    struct_array_fields: [],
  }
}

export function makeDynamicField(id: number): Field {
  return {
    id,
    name: DYNAMIC_FIELD_NAME,
    description: '',
    type: DataType.json,
    elementType: null,
    dimension: 0,
    maxLength: 0,
    maxCapacity: 0,
    isPrimaryKey: false,
    isAutoId: false,
    isPartitionKey: false,
    isNullable: false,
    isDynamic: true,
    defaultValue: null,
  }
}

function checkFields(name: string, fields: readonly Field[]): void {
  const names = new Set<string>()
  for (const field of fields) {
    if (names.has(field.name)) throw invalid(name, `has two fields named '${field.name}'`)
    names.add(field.name)
  }
  const count = (isOne: (field: Field) => boolean) => fields.filter(isOne).length
  const primaryKeys = count(({ isPrimaryKey }) => isPrimaryKey)
  if (primaryKeys !== 1) throw invalid(name, `has ${primaryKeys} primary keys; it needs one`)
  if (count(({ isPartitionKey }) => isPartitionKey) > 1)
    throw invalid(name, 'has several partition keys; it can have one')
  if (count(({ isClusteringKey }) => isClusteringKey === true) > 1)
    throw invalid(name, 'has several clustering keys; it can have one')
  const vectors = count(({ type }) => isVector(type))
  if (vectors === 0) throw invalid(name, 'has no vector field; it needs one')
  if (vectors > VECTOR_FIELDS_MAX)
    throw invalid(name, `has ${vectors} vector fields; it can have ${VECTOR_FIELDS_MAX}`)
  if (fields.length > FIELDS_MAX)
    throw invalid(name, `has ${fields.length} fields; it can have ${FIELDS_MAX}`)
}

function invalid(name: string, what: string): MilvusError {
  return new MilvusError('parameterInvalid', `collection '${name}' ${what}`)
}
