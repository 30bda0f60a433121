/**
 * Table schemas. The numbers of data types and reserved fields are those of Milvus (milvus-proto,
 * schema.proto), because they appear in its protocol and in stored records.
 */
import assert from 'node:assert/strict'

export const DataType = {
  bool: 1,
  int8: 2,
  int16: 3,
  int32: 4,
  int64: 5,
  float: 10,
  double: 11,
  varChar: 21,
  array: 22,
  json: 23,
  /** Well-known text (WKT). */
  geometry: 24,
  text: 25,
  /** Unix time in microseconds. Only the text form has a time zone. */
  timestamptz: 26,
  /** Holdfast's own type. Its number never appears in a Milvus message. */
  bytes: 99,
  binaryVector: 100,
  floatVector: 101,
  float16Vector: 102,
  bfloat16Vector: 103,
  sparseFloatVector: 104,
  int8Vector: 105,
} as const
export type DataType = (typeof DataType)[keyof typeof DataType]

/** A value as a client supplies it. A 64-bit integer is a bigint if a number cannot represent it. */
export type ScalarValue = boolean | number | bigint | string

export type Field = {
  /** Unique in its table and never reused. User fields start at `FIRST_FIELD_ID`. */
  readonly id: number
  readonly name: string
  readonly description: string
  readonly type: DataType
  /** The element type of an array; null for all other types. */
  readonly elementType: DataType | null
  /** The dimension of a dense vector; 0 for all other types. */
  readonly dimension: number
  /** The maximum UTF-8 length in bytes of a string, or of each string in an array. 0 means no limit. */
  readonly maxLength: number
  /** The maximum number of elements of an array; 0 for all other types. */
  readonly maxCapacity: number
  readonly isPrimaryKey: boolean
  readonly isAutoId: boolean
  readonly isPartitionKey: boolean
  readonly isNullable: boolean
  /** The `shardBy` field of a sharded table (sharding.ts). */
  readonly isShardKey?: true
  /** The ID in a table whose primary key combines it with the shard key. */
  readonly isRowId?: true
  /** `isClusteringKey` and `hints` are stored for DescribeCollection. Only the `holdfast.` hints affect results. */
  readonly isClusteringKey?: true
  readonly hints?: Readonly<Record<string, string>>
  /** Marks the JSON field that holds all values not declared in the schema. */
  readonly isDynamic: boolean
  /** The value of rows that lack the field; null if there is no default. JSON text for an array or a JSON field. */
  readonly defaultValue: ScalarValue | null
  /**
   * Present once the library has set a default. A nullable field then stores an explicit null. Stored rows read `value` if they lack the
   * column, or have a null from before the schema's `revision`. It never changes, so a later default affects only new rows.
   */
  readonly backfill?: { readonly value: ScalarValue | null; readonly revision: number }
  /** How the field encoded an absent value before that first changed. Request tags keep using it. */
  readonly original?: Pick<Field, 'defaultValue' | 'isNullable' | 'backfill'>
  /** Names that still refer to the field after a rename, newest first. */
  readonly formerNames?: readonly string[]
  readonly hasChangedNullability?: true
  /** Set while a nullable field is being made required: the constraint revision from which writes refuse nulls. */
  readonly requiredSince?: number
  /** Present if the field has `enable_analyzer`: the JSON text of `analyzer_params`, or empty for the default. */
  readonly analyzerParams?: string
  /** Selects the terms that `analyzerParams` produce. If absent, it is 1 in the catalog, and the newest in a request. */
  readonly analyzerRevision?: AnalyzerRevision
  readonly isMatchEnabled?: true
  /** Present on the output of a BM25 function. It stores no values; searches use the text field with the id `input`. */
  readonly bm25?: { readonly name: string; readonly description: string; readonly input: number }
}

export type Schema = {
  /** In declaration order. */
  readonly fields: readonly Field[]
  /** Increases whenever an existing field changes or is dropped. Default: 0. */
  readonly revision?: number
  /** Stored rows may have values of these fields until compaction erases them. */
  readonly dropped?: readonly Field[]
}

export const FIRST_FIELD_ID = 100
/** The maximum number of fields per table, excluding the dynamic field. */
export const FIELDS_MAX = 512
/** The maximum number of fields below cluster version 8. */
export const NARROW_FIELDS_MAX = 64
/** The maximum dimension of a dense vector. The limit for a binary vector is eight times higher. */
export const DIMENSION_MAX = 32_768
/** The maximum size of a string, a JSON value or a byte string. */
export const VALUE_BYTES_MAX: number = 16 * 1024 * 1024
/** The maximum size of a primary key and of an array's item, and of every string below cluster version 6. */
export const SHORT_STRING_BYTES_MAX = 65_535
export const DYNAMIC_FIELD_NAME = '$meta'

/** Revision 2 has Jieba, languages besides English, and normalized words. */
export type AnalyzerRevision = 1 | 2 | 3
export const ANALYZER_REVISIONS: readonly AnalyzerRevision[] = [1, 2, 3]
export const ANALYZER_REVISION_MAX = 3

/** Whether the values of this type can be compared, and therefore sorted and indexed. */
export function isComparable(type: DataType): boolean {
  return !isVector(type) && type !== DataType.geometry && type !== DataType.bytes
}

/** A name of a field, a function or a dynamic key that a filter can write without quotes. */
export const FIELD_NAME = /^[\p{L}_][\p{L}\p{M}\p{N}_]*$/u

export function isUnicodeName(name: string): boolean {
  return /\P{ASCII}/u.test(name)
}

export function isDenseVector(type: DataType): boolean {
  return type >= DataType.binaryVector && type !== DataType.sparseFloatVector
}

export function isVector(type: DataType): boolean {
  return type >= DataType.binaryVector
}

/** The size of one dense vector. */
export function vectorBytes({ type, dimension }: Pick<Field, 'type' | 'dimension'>): number {
  assert(isDenseVector(type))
  if (type === DataType.binaryVector) return dimension / 8
  if (type === DataType.int8Vector) return dimension
  return type === DataType.floatVector ? dimension * 4 : dimension * 2
}

export function primaryKeyOf({ fields }: Schema): Field {
  return fields.find(({ isPrimaryKey }) => isPrimaryKey) ?? assert.fail('the collection has no primary key')
}

export function dynamicFieldOf({ fields }: Schema): Field | null {
  return fields.find(({ isDynamic }) => isDynamic) ?? null
}

/** The hint with the name of the imported column, if that name is beyond ASCII (filter/imported-columns.ts). */
export const COLUMN_HINT = 'holdfast.column'

/** Marks an imported timestamp field whose values are finer than a `Date`. There, a `Date` in `where` stands for its whole millisecond. */
export const MICROSECONDS_HINT = 'holdfast.microseconds'

export function hasMicroseconds({ hints }: Field): boolean {
  return hints?.[MICROSECONDS_HINT] === 'true'
}

export function fieldOfColumn({ fields }: Schema, column: string): Field | null {
  return fields.find(({ hints }) => hints?.[COLUMN_HINT] === column) ?? null
}

/** Also resolves a former name. */
export function fieldNamed({ fields }: Schema, name: string): Field | null {
  for (let at = 0; at < fields.length; at++) {
    const field = fields[at] as Field
    if (field.name === name || field.formerNames?.includes(name)) return field
  }
  return null
}

export function namesOf({ name, formerNames = [] }: Field): string[] {
  return [name, ...formerNames]
}

/** Whether the name belonged to a dropped field, and no field has it now. */
export function isDropped(schema: Schema, name: string): boolean {
  return fieldNamed({ fields: schema.dropped ?? [] }, name) !== null && fieldNamed(schema, name) === null
}

/** Whether a write may store a null. */
export function acceptsNull({ isNullable, requiredSince }: Field): boolean {
  return isNullable && requiredSince === undefined
}

/** The schema without the output fields of BM25 functions, which clients neither write nor read. */
export function storedSchema({ fields }: Schema): Schema {
  return { fields: fields.filter(({ bm25 }) => bm25 === undefined) }
}

/** The members of a new field with a default of the library. */
export function withDefault(value: ScalarValue | null): Required<Pick<Field, 'defaultValue' | 'backfill'>> {
  return { defaultValue: value, backfill: { value, revision: 0 } }
}

/** The ID and the composite key of a sharded table count as one field. */
export function declaredFieldCount(fields: readonly Field[]): number {
  return fields.filter(({ isDynamic, isRowId }) => !isDynamic && !isRowId).length
}
