/** Parses `order_by_fields`: `price:desc,meta["year"]:asc:nulls_first`. As in PostgreSQL, nulls sort as the largest value by default. */

import { findField } from '../collections/filter/compile-operands.ts'
import { FilterError } from '../collections/filter/filter-error.ts'
import { importedName } from '../collections/filter/imported-columns.ts'
import { parseSyntax } from '../collections/filter/parse-syntax.ts'
import { DataType, isComparable, type Schema } from '../collections/schema.ts'
import type { OrderKey } from '../collections/view/row-order.ts'
import { typeName } from './data-types.ts'
import type { Parameters } from './parameters.ts'
import { MilvusError } from './status.ts'

type Refusal = (what: string) => Error

const KEYS_MAX = 16
const TEXT_CHARS_MAX = 4_096
/** Commas and colons inside quotes belong to a JSON key. */
const ITEM = /(?:"[^"]*"|'[^']*'|[^,])+/g
const PART = /(?:"[^"]*"|'[^']*'|[^:])+/g

/** Returns an empty list if the request specifies no order. */
export function decodeOrderBy(schema: Schema, parameters: Parameters): readonly OrderKey[] {
  return parseOrderBy(schema, parameters.text('order_by_fields') ?? '', 'order_by_fields')
}

/** Errors name the caller's `option`. */
export function parseOrderBy(schema: Schema, text: string, option: string): readonly OrderKey[] {
  const invalid: Refusal = (what) => new MilvusError('parameterInvalid', `${option} ${what}`)
  if (text.length > TEXT_CHARS_MAX) throw invalid(`is limited to ${TEXT_CHARS_MAX} characters`)
  const items = (text.match(ITEM) ?? []).filter((item) => item.trim() !== '')
  if (items.length > KEYS_MAX) throw invalid(`is limited to ${KEYS_MAX} fields`)
  return items.map((item) => decodeKey(schema, item, invalid))
}

function decodeKey(schema: Schema, item: string, invalid: Refusal): OrderKey {
  const [name = '', ...options] = (item.match(PART) ?? []).map((part) => part.trim())
  const [direction = 'asc', nulls, ...rest] = options.map((option) => option.toLowerCase())
  if (
    !/^(asc|desc)(ending)?$/.test(direction) ||
    !/^nulls_(first|last)$/.test(nulls ?? 'nulls_last') ||
    rest.length > 0
  )
    throw invalid(
      `has '${item}'; write field, field:asc or field:desc, optionally followed by :nulls_first or :nulls_last`,
    )
  const { field, path } = resolveFieldPath(schema, name, invalid)
  const isJson = field.type === DataType.json
  if (isJson && path.length === 0) throw invalid(`needs a key of the JSON field '${name}': ${name}["key"]`)
  if (!isComparable(field.type) || field.type === DataType.array)
    throw invalid(`cannot order by '${field.name}', which is ${typeName(field.type)}`)
  if (!isJson && path.length > 0) throw invalid(`has a key of '${field.name}', which is not JSON`)
  const isDescending = direction.startsWith('desc')
  return {
    field: field.id,
    path,
    isDescending,
    isNullFirst: nulls === undefined ? isDescending : nulls === 'nulls_first',
  }
}

/** Resolves a field or JSON path that is written as in a filter. */
export function resolveFieldPath(
  schema: Schema,
  name: string,
  invalid: Refusal,
): ReturnType<typeof findField> {
  try {
    const syntax = parseSyntax(name, new Map())
    if (syntax?.kind !== 'name') throw invalid(`has '${name}', which is not a field`)
    return findField({ schema, fields: new Set(), depth: 0 }, importedName(schema, syntax) ?? syntax)
  } catch (error) {
    if (!(error instanceof FilterError)) throw error
    throw invalid(`has '${name}': ${error.message}`)
  }
}
