/**
 * Creates, lists, loads and drops collections for the library.
 *
 * Failure model: creation is a series of idempotent steps, so calling it again completes one that a crash interrupted.
 */
import { typeName } from '../../milvus/data-types.ts'
import type { CollectionSchemaMessage, KeyValue } from '../../milvus/messages.ts'
import { isEnabled } from '../../milvus/properties.ts'
import { decodeSchema } from '../../milvus/schema-codec.ts'
import { MilvusError } from '../../milvus/status.ts'
import { ChangeRefused } from '../../server/vector/collections/collection-catalog.ts'
import { HASH_TAG_PROPERTY } from '../../vector/catalog/hash-tag.ts'
import { MMAP_PROPERTY } from '../../vector/catalog/index-types.ts'
import {
  DataType,
  dynamicFieldOf,
  type Field,
  fieldNamed,
  primaryKeyOf,
  type Schema,
} from '../../vector/schema.ts'
import type { CollectionOptions } from '../api.ts'
import { checkOptions, invalidArgument } from '../arguments.ts'
import { parseSchema, type SchemaField } from '../field-types.ts'
import { HoldfastError } from '../holdfast-error.ts'
import { describeSchema, type MilvusCaller, parameters } from './milvus-caller.ts'

const METRICS = ['COSINE', 'IP', 'L2']
const ID_FIELDS = {
  integer: { data_type: DataType.int64 },
  auto: { data_type: DataType.int64, autoID: true },
  string: { data_type: DataType.varChar, type_params: parameters({ max_length: 65_535 }) },
}

const BM25_FUNCTION = {
  name: 'bm25',
  type: 'BM25',
  input_field_names: ['text'],
  output_field_names: ['text_bm25'],
}

export type CollectionOperations = {
  create(name: string, options: CollectionOptions & { readonly schema?: unknown }): Promise<void>
  list(): Promise<string[]>
  load(name: string): Promise<void>
  drop(name: string): Promise<void>
}

export function collectionOperations(call: MilvusCaller): CollectionOperations {
  return {
    async create(name, options) {
      checkOptions('create()', options, [
        'dimension',
        'metric',
        'id',
        'analyzer',
        'schema',
        'onDisk',
        'hashTag',
      ])
      const { dimension, metric = 'COSINE', id = 'integer', analyzer, onDisk, hashTag } = options
      if (onDisk !== undefined && typeof onDisk !== 'boolean')
        throw invalidArgument('onDisk must be a boolean')
      const isTextOnly = dimension === undefined && analyzer !== undefined
      if (!isTextOnly && !Number.isInteger(dimension)) throw invalidArgument('dimension must be an integer')
      if (!METRICS.includes(metric)) throw invalidArgument(`metric must be one of ${METRICS.join(', ')}`)
      if (!Object.hasOwn(ID_FIELDS, id)) throw invalidArgument("id must be 'integer', 'string' or 'auto'")
      if (hashTag !== undefined && typeof hashTag !== 'string')
        throw invalidArgument('hashTag must be a string')
      const analyzerParams = JSON.stringify(typeof analyzer === 'string' ? { type: analyzer } : analyzer)
      const columns = options.schema === undefined ? null : parseSchema(options.schema)
      const found = await ensureCollection(call, name, dimension, id, analyzerParams, columns, options)
      if (!isTextOnly) await ensureIndex(call, name, metric)
      if (columns !== null) await ensureColumns(call, name, found, columns)
      if (onDisk !== undefined) await requireOnDisk(call, name, onDisk)
      await call('LoadCollection', name)
    },
    list: async () => (await call<{ collection_names: string[] }>('ShowCollections', '')).collection_names,
    load: async (name) => void (await call('LoadCollection', name)),
    drop: async (name) => void (await call('DropCollection', name)),
  }
}

async function ensureCollection(
  call: MilvusCaller,
  name: string,
  dimension: number | undefined,
  id: keyof typeof ID_FIELDS,
  analyzerParams: string | undefined,
  columns: readonly SchemaField[] | null,
  { onDisk, hashTag }: CollectionOptions,
): Promise<Schema> {
  const fields = [
    { name: 'id', is_primary_key: true, ...ID_FIELDS[id] },
    ...(dimension === undefined
      ? []
      : [{ name: 'vector', data_type: DataType.floatVector, type_params: parameters({ dim: dimension }) }]),
    ...(analyzerParams === undefined ? [] : textFields(analyzerParams)),
  ]
  const taken = columns?.find((column) => fields.some((field) => field.name === column.name))
  if (taken !== undefined)
    throw invalidArgument(
      `the options id, dimension and analyzer declare the field '${taken.name}'; omit it from schema`,
    )
  const functions = analyzerParams === undefined ? [] : [BM25_FUNCTION]
  try {
    if (!(await call<{ value: boolean }>('HasCollection', name)).value)
      await call('CreateCollection', name, {
        schema: {
          name,
          fields: [...fields, ...(columns ?? []).map(columnField)],
          functions,
          enable_dynamic_field: columns === null,
        },
        properties: parameters({
          [MMAP_PROPERTY]: onDisk === true ? 'true' : undefined,
          [HASH_TAG_PROPERTY]: hashTag,
        }),
      })
  } catch (error) {
    // A concurrent call created it first.
    if (!(error instanceof ChangeRefused && error.kind === 'collectionExists')) throw error
  }
  const described = await call<{ schema: CollectionSchemaMessage; properties: KeyValue[] }>(
    'DescribeCollection',
    name,
  )
  const { schema } = decodeSchema(described.schema)
  if (hashTag !== undefined)
    requireSame(
      name,
      'hashTag',
      described.properties.find(({ key }) => key === HASH_TAG_PROPERTY)?.value,
      hashTag,
    )
  const key = primaryKeyOf(schema)
  requireSame(name, 'dimension', fieldNamed(schema, 'vector')?.dimension, dimension)
  if (analyzerParams !== undefined)
    requireSame(name, 'analyzer', fieldNamed(schema, 'text')?.analyzerParams, analyzerParams)
  requireSame(name, 'id', key.isAutoId ? 'auto' : key.type === DataType.int64 ? 'integer' : 'string', id)
  return schema
}

async function requireOnDisk(call: MilvusCaller, name: string, onDisk: boolean): Promise<void> {
  const { properties } = await call<{ properties: KeyValue[] }>('DescribeCollection', name)
  const found = isEnabled(Object.fromEntries(properties.map(({ key, value }) => [key, value])), MMAP_PROPERTY)
  requireSame(name, 'onDisk', String(found), String(onDisk))
}

function columnField({ name, type, elementType, isOptional }: SchemaField): object {
  const max_length = (elementType ?? type) === DataType.varChar ? 65_535 : undefined
  const type_params = parameters({ max_length, max_capacity: elementType === null ? undefined : 4_096 })
  return { name, data_type: type, element_type: elementType ?? 0, nullable: isOptional, type_params }
}

/**
 * Adds missing optional columns. Extra columns in the collection are allowed, so that the previous release of an application
 * still starts.
 */
async function ensureColumns(
  call: MilvusCaller,
  name: string,
  schema: Schema,
  columns: readonly SchemaField[],
): Promise<void> {
  // Add no columns if the collection has a dynamic field: a new column would hide the dynamic values that rows hold under the
  // same name.
  const canAdd = dynamicFieldOf(schema) === null
  const missing = columns.filter(
    (column) => canAdd && column.isOptional && fieldNamed(schema, column.name) === null,
  )
  for (const column of columns)
    if (!missing.includes(column)) requireColumn(name, fieldNamed(schema, column.name), column)
  for (const column of missing) {
    try {
      await call('AddCollectionField', name, { schema: columnField(column) })
    } catch (error) {
      // A concurrent call may have added it first.
      const added = fieldNamed(decodeSchema(await describeSchema(call, name)).schema, column.name)
      if (added === null) throw error
      requireColumn(name, added, column)
    }
  }
}

function requireColumn(name: string, found: Field | null, wanted: SchemaField): void {
  const describe = ({ type, elementType }: Field | SchemaField, isNullable: boolean): string =>
    `${isNullable ? 'optional ' : ''}${typeName(elementType ?? type)}${elementType === null ? '' : '[]'}`
  requireSame(
    name,
    `the field '${wanted.name}'`,
    found === null ? undefined : describe(found, found.isNullable),
    describe(wanted, wanted.isOptional),
  )
}

function textFields(
  analyzer_params: string,
): readonly { readonly name: string; readonly [key: string]: unknown }[] {
  const settings = { max_length: 65_535, enable_analyzer: 'true', enable_match: 'true', analyzer_params }
  return [
    { name: 'text', data_type: DataType.varChar, type_params: parameters(settings) },
    { name: 'text_bm25', data_type: DataType.sparseFloatVector },
  ]
}

async function ensureIndex(call: MilvusCaller, name: string, metric: string): Promise<void> {
  type Described = { index_descriptions: { params: KeyValue[] }[] }
  try {
    const [index] = (await call<Described>('DescribeIndex', name, { field_name: 'vector' }))
      .index_descriptions
    requireSame(name, 'metric', index?.params.find(({ key }) => key === 'metric_type')?.value, metric)
  } catch (error) {
    if (!(error instanceof MilvusError && error.kind === 'indexNotFound')) throw error
    const extra_params = parameters({ index_type: 'AUTOINDEX', metric_type: metric })
    await call('CreateIndex', name, { field_name: 'vector', extra_params })
  }
}

function requireSame(
  name: string,
  option: string,
  found: string | number | undefined,
  wanted: string | number | undefined,
): void {
  if (found === wanted) return
  throw new HoldfastError({
    code: 'collectionExists',
    message: `collection '${name}' exists with ${option} ${found ?? 'unset'}, not ${wanted ?? 'unset'}`,
    hint: 'Use collections.get() to open it as it is, or drop it first.',
  })
}
