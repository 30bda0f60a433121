/**
 * The run-time definitions of the field types in a collection's `schema` option: the column type of each, and how stored
 * values are converted for reads.
 */
import { DataType } from '../vector/schema.ts'
import { invalidArgument, isPlainObject } from './arguments.ts'
import type { FieldType } from './schema-types.ts'

export type SchemaField = {
  readonly name: string
  /** The type name as the application wrote it in `schema`. */
  readonly declared: string
  readonly type: DataType
  readonly elementType: DataType | null
  readonly isOptional: boolean
  /** Converts a non-null stored value. Returns undefined if the value has a different type. */
  readonly decode: (value: unknown) => unknown
}

type Column = Pick<SchemaField, 'type' | 'elementType' | 'decode'>

const scalar = (type: DataType, decode: Column['decode']): Column => ({ type, elementType: null, decode })
const checked = (type: DataType, fits: (value: unknown) => boolean): Column =>
  scalar(type, (value) => (fits(value) ? value : undefined))
const arrayOf = ({ type, decode }: Column): Column => ({
  ...checked(
    DataType.array,
    (value) => Array.isArray(value) && value.every((item) => decode(item) !== undefined),
  ),
  elementType: type,
})

const STRING = checked(DataType.varChar, (value) => typeof value === 'string')
const INTEGER = checked(DataType.int64, Number.isSafeInteger)
const NUMBER = checked(DataType.double, (value) => typeof value === 'number')
const BOOLEAN = checked(DataType.bool, (value) => typeof value === 'boolean')

const COLUMNS: Readonly<Record<Exclude<FieldType, `${string}?`>, Column>> = {
  string: STRING,
  integer: INTEGER,
  bigint: scalar(DataType.int64, (value) =>
    typeof value === 'bigint' || Number.isSafeInteger(value) ? BigInt(value as number) : undefined,
  ),
  number: NUMBER,
  boolean: BOOLEAN,
  date: scalar(DataType.timestamptz, (value) =>
    typeof value === 'string' && !Number.isNaN(Date.parse(value)) ? new Date(value) : undefined,
  ),
  json: scalar(DataType.json, (value) => value),
  'string[]': arrayOf(STRING),
  'integer[]': arrayOf(INTEGER),
  'number[]': arrayOf(NUMBER),
  'boolean[]': arrayOf(BOOLEAN),
}

export function parseSchema(schema: unknown): SchemaField[] {
  if (!isPlainObject(schema))
    throw invalidArgument("schema must map field names to types, for example { title: 'string' }")
  return Object.entries(schema).map(([name, declared]) => {
    const base = typeof declared === 'string' ? declared.replace(/\?$/, '') : ''
    if (!Object.hasOwn(COLUMNS, base))
      throw invalidArgument(
        `the type of field '${name}' must be one of ${Object.keys(COLUMNS).join(', ')}, optionally followed by ?`,
      )
    const column = COLUMNS[base as keyof typeof COLUMNS]
    return { name, declared: declared as string, isOptional: base !== declared, ...column }
  })
}
