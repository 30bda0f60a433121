/**
 * The library's scalar indexes. An application names an index by its field or JSON path, as in a filter, so it also finds the
 * indexes that Milvus clients created under other names.
 */

import { typeName } from '../../milvus/data-types.ts'
import { showValue } from '../../milvus/json/bad-value.ts'
import { resolveFieldPath } from '../../milvus/order-by.ts'
import type { NewIndex } from '../../server/vector/service/define-indexes.ts'
import { type Collection, fieldWithId, type Index } from '../../vector/catalog/collections.ts'
import { isSamePath, pathWithin } from '../../vector/catalog/json-index-path.ts'
import { DataType, type Field, fieldNamed, isVector, type Schema } from '../../vector/schema.ts'
import { invalidArgument } from '../arguments.ts'

/** The definition of an index on the field or path `text`. */
export function parseIndex(schema: Schema, text: unknown): NewIndex {
  if (typeof text !== 'string')
    throw invalidArgument(
      `an index is a field or a JSON path, such as 'meta["source"]', not ${showValue(text)}`,
    )
  const { field, path } = resolveFieldPath(schema, text, (what) => invalidArgument(`the index ${what}`))
  const refuse = (reason: string): never => {
    throw invalidArgument(`cannot index '${text}': ${reason}`)
  }
  const keys = path.map(String)
  const isJson = field.type === DataType.json
  if (isVector(field.type) || field.type === DataType.geometry) refuse(`its type is ${typeName(field.type)}`)
  if (isJson && keys.length === 0) refuse(`name a key of this JSON field, such as ${field.name}["key"]`)
  if (!isJson && keys.length > 0) refuse(`'${field.name}' is not a JSON field`)
  // The catalog's paths have no escapes.
  if (keys.some((key) => key.includes('"') && key.includes("'")))
    refuse('a key contains both kinds of quotes')
  const json_path = formatPath(schema, field, keys, (key) => (key.includes('"') ? `'${key}'` : `"${key}"`))
  const parameters = { index_type: 'AUTOINDEX', ...(isJson && { json_path }) }
  return { field, name: formatPath(schema, field, keys), parameters }
}

export function findIndex({ indexes }: Collection, { field, parameters }: NewIndex): Index | undefined {
  return indexes.find(
    (index) =>
      index.field === field.id &&
      (field.type !== DataType.json || isSamePath(field.name, index.parameters, parameters)),
  )
}

/** The indexed fields and paths, in the order of their creation. */
export function indexedPaths(collection: Collection): string[] {
  return collection.indexes.flatMap(({ field: id, parameters }) => {
    const field = fieldWithId(collection, id)
    if (field === null || isVector(field.type) || field.type === DataType.geometry) return []
    if (field.type !== DataType.json) return field.name
    const keys = pathWithin(field.name, parameters)
    return keys.length === 0 ? [] : formatPath(collection.schema, field, keys)
  })
}

/** A key of the dynamic field is written without `$meta` if a filter can name it that way. */
function formatPath(
  schema: Schema,
  field: Field,
  keys: readonly string[],
  quote = (key: string): string => JSON.stringify(key),
): string {
  const [first = ''] = keys
  const isBare = field.isDynamic && /^[A-Za-z_]\w*$/.test(first) && fieldNamed(schema, first) === null
  const [head, ...rest] = isBare ? keys : [field.name, ...keys]
  return `${head}${rest.map((key) => `[${quote(key)}]`).join('')}`
}
