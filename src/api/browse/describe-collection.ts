/** Builds a human-readable description of a collection: its fields, indexes and settings. */
import { typeName } from '../../milvus/data-types.ts'
import type { CollectionSchemaMessage, KeyValue } from '../../milvus/messages.ts'
import { decodeSchema } from '../../milvus/schema-codec.ts'
import { MilvusError, PermissionDenied } from '../../milvus/status.ts'
import { type Field, isVector, type Schema } from '../../vector/schema.ts'
import type { MilvusCaller } from '../operations/milvus-caller.ts'

export type FieldDescription = {
  readonly name: string
  /** For example `Int64`, `FloatVector(768)` or `Array<VarChar>`. */
  readonly type: string
  readonly isVector: boolean
  /** For example `primary key` or `nullable`. */
  readonly attributes: readonly string[]
  readonly description: string
  /** Null without an index, or if the caller may not see indexes. */
  readonly index: { readonly type: string; readonly metric: string | null } | null
}

export type CollectionDescription = {
  readonly name: string
  readonly description: string
  readonly shards: number
  readonly aliases: readonly string[]
  readonly properties: Readonly<Record<string, string>>
  readonly fields: readonly FieldDescription[]
}

type Described = {
  readonly schema: CollectionSchemaMessage
  readonly collection_name: string
  readonly shards_num: number
  readonly aliases: readonly string[]
  readonly properties: readonly KeyValue[]
}

type Index = { readonly field_name: string; readonly params: readonly KeyValue[] }

export async function describeCollection(call: MilvusCaller, name: string): Promise<CollectionDescription> {
  const described = await call<Described>('DescribeCollection', name)
  const { schema } = decodeSchema(described.schema)
  const indexes = await listIndexes(call, name)
  return {
    name: described.collection_name,
    description: described.schema.description,
    shards: described.shards_num,
    aliases: described.aliases,
    properties: Object.fromEntries(described.properties.map(({ key, value }) => [key, value])),
    fields: schema.fields.map((field) => describeField(schema, field, indexes)),
  }
}

async function listIndexes(call: MilvusCaller, name: string): Promise<readonly Index[]> {
  try {
    return (await call<{ index_descriptions: Index[] }>('DescribeIndex', name)).index_descriptions
  } catch (error) {
    if (error instanceof PermissionDenied) return []
    if (error instanceof MilvusError && error.kind === 'indexNotFound') return []
    throw error
  }
}

function describeField(schema: Schema, field: Field, indexes: readonly Index[]): FieldDescription {
  const { name, type, elementType, description, bm25, defaultValue } = field
  const size = field.dimension || (elementType === null ? field.maxLength : field.maxCapacity)
  const params = indexes.find(({ field_name }) => field_name === name)?.params
  const parameter = (wanted: string): string | undefined => params?.find(({ key }) => key === wanted)?.value
  const attributes = [
    field.isPrimaryKey && 'primary key',
    field.isAutoId && 'auto ID',
    field.isPartitionKey && 'partition key',
    field.isNullable && 'nullable',
    field.isDynamic && 'dynamic fields',
    field.analyzerParams !== undefined && 'analyzed',
    bm25 !== undefined && `BM25 of ${schema.fields.find(({ id }) => id === bm25.input)?.name}`,
    defaultValue !== null && `default ${defaultValue}`,
  ]
  return {
    name,
    type: `${typeName(type)}${elementType === null ? '' : `<${typeName(elementType)}>`}${size > 0 ? `(${size})` : ''}`,
    isVector: isVector(type),
    attributes: attributes.filter((attribute) => attribute !== false),
    description,
    index:
      params === undefined
        ? null
        : { type: parameter('index_type') ?? 'AUTOINDEX', metric: parameter('metric_type') ?? null },
  }
}
