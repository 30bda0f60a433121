/**
 * Milvus' messages in the form that env-node/grpc/grpc-codec.ts decodes (protocols/milvus_schema.proto): protocol field
 * names, 64-bit integers as strings, enums as numbers, and raw bytes. A `oneof` has only the member that was
 * set.
 */

export type KeyValue = { readonly key: string; readonly value: string }

/** A packed array of numbers; packed.ts reads and writes them. */
export type Packed = { readonly data: Uint8Array }

/** UTF-8, or JSON in UTF-8. */
export type ByteTexts = { readonly data: readonly Uint8Array[] }

/** At most one member is set. */
export type ScalarFieldMessage = {
  readonly bool_data?: Packed
  readonly int_data?: Packed
  readonly long_data?: Packed
  readonly float_data?: Packed
  readonly double_data?: Packed
  readonly string_data?: ByteTexts
  readonly array_data?: { readonly data: readonly ScalarFieldMessage[]; readonly element_type: number }
  readonly json_data?: ByteTexts
  readonly timestamptz_data?: Packed
  readonly geometry_wkt_data?: ByteTexts
  readonly valid_data?: Uint8Array
}

/** Exactly one of the arrays is set. */
export type VectorFieldMessage = {
  readonly dim: string | number
  readonly float_vector?: Packed
  readonly binary_vector?: Uint8Array
  readonly float16_vector?: Uint8Array
  readonly bfloat16_vector?: Uint8Array
  readonly int8_vector?: Uint8Array
  readonly sparse_float_vector?: { readonly contents: readonly Uint8Array[]; readonly dim: string | number }
  readonly valid_data?: Uint8Array
}

/** One column of a batch of rows. */
export type FieldDataMessage = {
  readonly type: number
  readonly field_name: string
  readonly field_id: string | number
  readonly is_dynamic: boolean
  readonly scalars?: ScalarFieldMessage
  readonly vectors?: VectorFieldMessage
  /** One byte per row: 1 if it has a value. Empty if all rows have one. */
  readonly valid_data: Uint8Array
}

export type IdsMessage = { readonly int_id?: Packed; readonly str_id?: ByteTexts }

export type ValueFieldMessage = {
  readonly bool_data?: boolean
  readonly int_data?: number
  readonly long_data?: string
  readonly float_data?: number
  readonly double_data?: number
  readonly string_data?: string
  readonly timestamptz_data?: string
}

export type FieldSchemaMessage = {
  readonly fieldID: string | number
  readonly name: string
  readonly description: string
  readonly data_type: number
  readonly element_type: number
  readonly type_params: readonly KeyValue[]
  readonly is_primary_key: boolean
  readonly autoID: boolean
  readonly is_partition_key: boolean
  readonly is_clustering_key: boolean
  readonly is_dynamic: boolean
  readonly nullable: boolean
  readonly is_function_output: boolean
  readonly default_value?: ValueFieldMessage | null
}

export type FunctionSchemaMessage = {
  readonly name: string
  readonly id: string | number
  readonly description: string
  readonly type: number
  readonly input_field_names: readonly string[]
  readonly input_field_ids: readonly (string | number)[]
  readonly output_field_names: readonly string[]
  readonly output_field_ids: readonly (string | number)[]
  readonly params: readonly KeyValue[]
}

export type CollectionSchemaMessage = {
  readonly name: string
  readonly description: string
  readonly fields: readonly FieldSchemaMessage[]
  readonly enable_dynamic_field: boolean
  readonly properties: readonly KeyValue[]
  readonly functions: readonly FunctionSchemaMessage[]
  readonly struct_array_fields: readonly unknown[]
}

export type TemplateValueMessage = {
  readonly bool_val?: boolean
  readonly int64_val?: string
  readonly float_val?: number
  readonly string_val?: string
  readonly array_val?: TemplateArrayMessage
  readonly bytes_val?: Uint8Array
}

export type TemplateArrayMessage = {
  readonly bool_data?: Packed
  readonly long_data?: Packed
  readonly double_data?: Packed
  readonly string_data?: ByteTexts
  readonly array_data?: { readonly data: readonly TemplateArrayMessage[] }
  readonly json_data?: ByteTexts
}
