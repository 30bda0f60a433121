/** Builds a human-readable description of a table: its fields, indexes and settings. */

import { callerRights, findTable } from '../../server/tables/call/call.ts'
import { effectiveParameters, fieldNameOf } from '../../server/tables/definitions/define-indexes.ts'
import { constraintsOf } from '../../state/tables/catalog/constraints.ts'
import {
  type DeclaredReference,
  declaredReference,
  referencesFrom,
} from '../../state/tables/catalog/references.ts'
import { maxLengthLimit } from '../../state/tables/catalog/schema-rules.ts'
import { aliasesOf, type Table } from '../../state/tables/catalog/tables.ts'
import { nameOfRule } from '../../state/tables/catalog/unique-declarations.ts'
import {
  DataType,
  type Field,
  hasMicroseconds,
  isComparable,
  isVector,
} from '../../state/tables/columns/schema.ts'
import { declaredSchema } from '../../state/tables/columns/sharding.ts'
import { typeName } from '../../state/tables/columns/type-names.ts'
import { formatTimestamp } from '../../state/tables/values/timestamps.ts'
import { declaredType } from '../field-types.ts'
import { indexedPaths } from '../operations/schema/scalar-indexes.ts'
import type { ServiceClient } from '../operations/service-client.ts'

export type FieldDescription = {
  readonly name: string
  /** For example `Int64`, `FloatVector(768)` or `Array<VarChar>`. */
  readonly type: string
  /** The type as `schema` declares it, such as `string?`. */
  readonly declaredType?: string
  readonly isSortable?: boolean
  readonly hasMicroseconds?: true
  readonly isVector: boolean
  /** The vector field that a BM25 function fills, and that a text search uses. */
  readonly isFullText?: true
  /** For example `primary key` or `nullable`. */
  readonly attributes: readonly string[]
  /** The same for display: a default timestamp is ISO 8601 text instead of microseconds, and an empty string is quoted. */
  readonly declaredAttributes?: readonly string[]
  readonly description: string
  /** Null without an index, or if the caller may not see indexes. */
  readonly index: { readonly type: string; readonly metric: string | null } | null
}

export type TableDescription = {
  readonly name: string
  readonly description: string
  readonly shards: number
  readonly aliases: readonly string[]
  readonly properties: Readonly<Record<string, string>>
  readonly fields: readonly FieldDescription[]
  /** The unique constraints and the other scalar indexes, named as by `listIndexes()`. */
  readonly unique?: readonly string[]
  readonly indexes?: readonly string[]
  /** The foreign keys in which the table is the child. */
  readonly references?: readonly DeclaredReference[]
}

export function describeTable(caller: ServiceClient, name: string): Promise<TableDescription> {
  return caller.run('DescribeCollection', name, async (call, target) => {
    const catalog = await call.catalog.read()
    const table = findTable(catalog, call, target)
    const showsIndexes = callerRights(call).allows('IndexDetail', table.database, table.name)
    const fields = declaredSchema(table.schema).fields.toSorted(
      (left, right) => Number(left.isDynamic) - Number(right.isDynamic),
    )
    const unique = constraintsOf(table).unique.map((rule) => nameOfRule(table.schema, rule))
    return {
      name: table.name,
      description: table.description,
      shards: table.shardCount,
      aliases: aliasesOf(catalog, table).map((alias) => alias.name),
      properties: table.properties,
      fields: fields.map((field) => describeField(table, field, showsIndexes)),
      unique,
      indexes: showsIndexes ? indexedPaths(table).filter((path) => !unique.includes(path)) : [],
      references: referencesFrom(table).map((rule) => declaredReference(catalog, table, rule)),
    }
  })
}

function describeField(table: Table, field: Field, showsIndex: boolean): FieldDescription {
  const { schema, indexes } = table
  const { name, type, elementType, description, bm25, defaultValue } = field
  const size = field.dimension || (elementType === null ? field.maxLength : field.maxCapacity)
  const showsSize = field.dimension > 0 || (type === DataType.varChar && size < maxLengthLimit(field))
  const index = indexes.find((one) => showsIndex && fieldNameOf(table, one) === name)
  const params = index === undefined ? undefined : effectiveParameters(table, index)
  const attributes = [
    field.isPrimaryKey && 'primary key',
    field.isShardKey === true && 'shard key',
    field.isAutoId && 'auto ID',
    field.isPartitionKey && 'partition key',
    field.isNullable && 'nullable',
    field.isDynamic && 'dynamic fields',
    field.analyzerParams !== undefined && 'analyzed',
    bm25 !== undefined && `BM25 of ${schema.fields.find(({ id }) => id === bm25.input)?.name}`,
  ].filter((attribute) => attribute !== false)
  const defaults = defaultValue === null ? [] : [String(defaultValue)]
  const showDefault = (value: string): string =>
    type === DataType.timestamptz ? formatTimestamp(BigInt(value)) : value || '""'
  return {
    name,
    type: `${typeName(type)}${elementType === null ? '' : `<${typeName(elementType)}>`}${size > 0 ? `(${size})` : ''}`,
    declaredType: declaredType(field).replace(/\??$/, showsSize ? `(${size})$&` : '$&'),
    isSortable: isComparable(type) && type !== DataType.json && type !== DataType.array,
    ...(hasMicroseconds(field) && { hasMicroseconds: true }),
    isVector: isVector(type),
    ...(bm25 !== undefined && { isFullText: true }),
    attributes: [...attributes, ...defaults.map((value) => `default ${value}`)],
    declaredAttributes: [...attributes, ...defaults.map((value) => `default ${showDefault(value)}`)],
    description,
    index:
      params === undefined
        ? null
        : { type: params['index_type'] ?? 'AUTOINDEX', metric: params['metric_type'] ?? null },
  }
}
