/** Validates the options that select rows and fields. Errors name the options as the application wrote them. */

import { isDate } from 'node:util/types'
import { valuesOfFilter } from '../../../server/tables/shards/shard-routing.ts'
import type { RowsNamed } from '../../../server/tables/statements/select-rows.ts'
import { DataType, primaryKeyOf, type Schema } from '../../../state/tables/columns/schema.ts'
import { type ShardValues, shardKeyOf, valuesOfKeys } from '../../../state/tables/columns/sharding.ts'
import { withCondition } from '../../../state/tables/filter/expression.ts'
import {
  type Filter as BoundFilter,
  checkValueName,
  type FilterValue,
  RESULTS_MAX,
} from '../../../state/tables/request/read-plans.ts'
import { showValue } from '../../../state/tables/values/bad-value.ts'
import type { Key } from '../../../state/tables/values/cells.ts'
import { narrow } from '../../../state/tables/values/exact-json.ts'
import { checkOptions, invalidArgument, isPlainObject } from '../../arguments.ts'
import { HoldfastError } from '../../holdfast-error.ts'
import { toJsonText } from '../../json-text.ts'
import type { Filter, Id, QueryOptions, RowKey } from '../../value-types.ts'
import type { MatchingData } from '../../where-types.ts'
import { needsCodec } from '../../wire/clone-limits.ts'
import { refuseMistakes, type WrittenFilter } from '../filter-mistakes.ts'
import { lowerWhere } from '../lower-where.ts'
import { isEncodable, isInt64, refuseIllFormedIds, withoutDate } from '../row-encoding.ts'
import { storedIds } from '../row-keys.ts'

export const FILTER_OPTIONS = ['where', 'filter', 'values'] as const
export const QUERY_OPTIONS = ['where', 'filter', 'values', 'limit', 'offset', 'fields'] as const

const NO_FILTER: WrittenFilter = { expression: '', values: new Map() }

/** The conjunction of `where` and `filter`. Every library call that selects rows gets its filter here. */
export function filterOf(schema: Schema, options: MatchingData): BoundFilter {
  const written = bindValues(options)
  const hasWhere = Object.hasOwn(options, 'where')
  if (written.expression !== '') refuseMistakes(schema, written, hasWhere)
  const tree = hasWhere ? lowerWhere(schema, options.where) : null
  return tree === null
    ? written
    : { expression: withCondition(written.expression, tree), values: written.values }
}

function bindValues({ filter = '', values }: Filter): WrittenFilter {
  if (filter === '' && values === undefined) return NO_FILTER
  if (typeof filter !== 'string')
    throw invalidArgument('filter must be a string, for example "year >= {since}"')
  if (values !== undefined && !isPlainObject(values)) throw invalidArgument('values must be an object')
  const bound = new Map<string, FilterValue>()
  for (const [name, value] of Object.entries(values ?? {})) {
    checkValueName(name)
    bound.set(name, filterValue(value, `filter value '${name}'`))
  }
  return { expression: filter.trim(), values: bound }
}

/** A Date becomes its ISO 8601 string, which filters compare with a Timestamptz and with a Date stored in JSON. */
function filterValue(given: unknown, what: string): FilterValue {
  const value = withoutDate(given, what)
  if (typeof value === 'bigint') return narrow(value)
  // Adding 0 normalises -0.
  if (typeof value === 'number') return value + 0
  if (typeof value === 'string' || typeof value === 'boolean') return value
  if (!Array.isArray(value)) throw invalidArgument(`${what} must be a string, number, boolean, Date or array`)
  return Array.from(value, (item: unknown, at) => {
    if (typeof item === 'string') return item
    // Filters are serialized and compiled recursively.
    if (needsCodec(item)) throw invalidArgument(`item ${at} of ${what} is nested too deeply`)
    return typeof item === 'bigint' || isInt64(item)
      ? narrow(BigInt(item))
      : (JSON.parse(toJsonText(item, `item ${at} of ${what}`)) as FilterValue)
  })
}

export function byIds(schema: Schema, ids: readonly Id[]): Filter {
  checkIds(schema, ids)
  return { filter: `${primaryKeyOf(schema).name} in {ids}`, values: { ids: ids.filter(isEncodable) } }
}

/** Converts stored primary keys to cells, and omits those that no row can have. */
export function keysOfIds(schema: Schema, ids: readonly Id[]): readonly Key[] {
  checkIds(schema, ids)
  const keys = ids.map(keyOfId)
  return (keys.includes(null) ? keys.filter((key) => key !== null) : keys) as Key[]
}

function keyOfId(given: Id): Key | null {
  // Adding 0 normalises -0.
  if (Number.isSafeInteger(given)) return (given as number) + 0
  const id = withoutDate(given, 'an ID') as Id
  if (typeof id === 'string') return id.isWellFormed() ? id : null
  return (typeof id === 'bigint' || Number.isInteger(id)) && isInt64(BigInt(id)) ? narrow(BigInt(id)) : null
}

function checkIds(schema: Schema, ids: readonly Id[]): void {
  if (!Array.isArray(ids)) throw invalidArgument('ids must be an array')
  const { name, type } = primaryKeyOf(schema)
  const isText = type !== DataType.int64
  const wrong = ids.findIndex(isText ? isNotText : isNotNumber)
  if (wrong >= 0)
    throw invalidArgument(
      `ids[${wrong}] must be ${isText ? 'a string' : 'an integer'}, like the primary key '${name}', not ${showValue(ids[wrong])}`,
    )
}

const isExactId = (id: unknown): boolean => typeof id === 'string' || isInt64(id)
const isNotText = (id: unknown): boolean => typeof id !== 'string' && !isDate(id)
const isNotNumber = (id: unknown): boolean => typeof id !== 'bigint' && !Number.isFinite(id)

/** The rows that a write selects, by key or by filter. `what` names the method in errors. */
export function selectionOf(what: string, schema: Schema, rows: readonly RowKey[] | MatchingData): RowsNamed {
  if (Array.isArray(rows)) {
    const ids = storedIds(schema, rows)
    refuseIllFormedIds(ids)
    // The request tag covers any other ID as it was given.
    return ids.every(isExactId) ? keysOfIds(schema, ids) : bindValues(byIds(schema, ids))
  }
  checkOptions(what, rows, FILTER_OPTIONS)
  const filter = filterOf(schema, rows as MatchingData)
  if (filter.expression === '' && Object.hasOwn(rows, 'where'))
    throw invalidArgument(
      `${what} needs a condition in where; to select every row, pass { id: notInArray([]) }`,
    )
  return filter
}

/** The values of the shard key that a row operation can reach. `args` follow the name of the table. */
export function valuesOfRead(schema: Schema, operation: string, args: readonly unknown[]): ShardValues {
  if (shardKeyOf(schema) === null) return null
  const selection = args[operation === 'countBy' ? 1 : 0]
  if (operation === 'related' && isPlainObject(selection) && selection['method'] === 'get')
    return valuesOfRead(schema, 'get', [selection['ids']])
  // The operation itself refuses options that are not an object.
  if (operation !== 'get')
    return isPlainObject(selection) ? valuesOfFilter(schema, filterOf(schema, selection)) : []
  const ids = storedIds(schema, selection as RowKey[])
  return [...new Set(valuesOfKeys(schema, keysOfIds(schema, ids)))]
}

/** Accepts a numeric string too, such as a parameter of a URL. Null if the option is absent. */
export function numberOption(name: string, value: unknown): number | null {
  if (value === undefined || value === '') return null
  const number = typeof value === 'object' || typeof value === 'boolean' ? Number.NaN : Number(value)
  if (Number.isFinite(number)) return number
  throw invalidArgument(`${name} must be a number, not ${showValue(value)}`)
}

/** A number of rows. Null if the option is absent. */
export function countOption(name: string, value: unknown, min: number): number | null {
  const count = numberOption(name, value)
  if (count === null || (Number.isInteger(count) && count >= min && count <= RESULTS_MAX)) return count
  throw invalidArgument(`${name} must be an integer from ${min} to ${RESULTS_MAX}, not ${count}`)
}

export function offsetOf(options: QueryOptions, limit: number | null): number {
  const offset = countOption('offset', options.offset, 0) ?? 0
  if (limit === null || limit + offset <= RESULTS_MAX) return offset
  throw new HoldfastError({
    code: 'parameterTooLarge',
    message: `offset plus limit must not exceed ${RESULTS_MAX}; scan() reads any number of rows`,
  })
}

/** The offset of a query that ends beyond row `RESULTS_MAX`, which the executor must skip in batches. 0 for any other query. */
export function largeOffsetOf(options: QueryOptions): number {
  const offset = numberOption('offset', options.offset) ?? 0
  if (!Number.isSafeInteger(offset) || offset < 0)
    throw invalidArgument(`offset must be an integer of 0 or more, not ${offset}`)
  return offset > 0 && offset + Math.max(0, numberOption('limit', options.limit) ?? 0) > RESULTS_MAX
    ? offset
    : 0
}

export function outputOf({ fields = ['*'] }: QueryOptions): readonly string[] {
  if (!Array.isArray(fields) || fields.some((name) => typeof name === 'object'))
    throw invalidArgument('fields must be an array of names')
  return fields.map(String)
}
