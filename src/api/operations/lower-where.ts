/**
 * Lowers a `where` object to the tree of a filter, so that one compiler and one planner serve it and the Milvus filters. Anything that
 * could widen the match by accident, such as `undefined`, is refused.
 *
 * A name is resolved once for each version of a table, so a call only checks its operators and values, and puts them into the tree.
 */

import { isDate } from 'node:util/types'
import {
  DataType,
  dynamicFieldOf,
  type Field,
  fieldNamed,
  hasMicroseconds,
  isComparable,
  type ScalarValue,
  type Schema,
} from '../../state/tables/columns/schema.ts'
import {
  COMPOSITE_KEY_NAME,
  declaredSchema,
  isKeyField,
  keyBound,
} from '../../state/tables/columns/sharding.ts'
import { kindOfValue } from '../../state/tables/filter/compile-comparison.ts'
import { nearFields } from '../../state/tables/filter/filter-error.ts'
import { CONDITIONS_MAX, LIST_ITEMS_MAX } from '../../state/tables/filter/limits.ts'
import {
  allOf,
  anyOf,
  callOf,
  caseless,
  comparison,
  complement,
  constantOf,
  isIn,
  isLike,
  isNull,
  listOf,
  nameOf,
  negation,
} from '../../state/tables/filter/syntax/build-syntax.ts'
import type { List, Name, Syntax } from '../../state/tables/filter/syntax/syntax.ts'
import { explain } from '../../state/tables/refusals/explain.ts'
import { resolveFieldPath } from '../../state/tables/request/order-by.ts'
import { showValue } from '../../state/tables/values/bad-value.ts'
import { narrow } from '../../state/tables/values/exact-json.ts'
import { parseTimestamp } from '../../state/tables/values/timestamps.ts'
import { invalidArgument, isPlainObject } from '../arguments.ts'
import { isEncodable, isInt64, withoutDate } from './row-encoding.ts'

const DEPTH_MAX = 64
/** A table with a dynamic field has any number of names. */
const TARGETS_MAX = 256
const RANGES = { gt: '>', gte: '>=', lt: '<', lte: '<=' } as const
const OPERATORS =
  'eq, ne, in, notIn, gt, gte, lt, lte, startsWith, endsWith, contains, containsAny, containsAll and ignoreCase'

type Kind = 'string' | 'number' | 'boolean' | 'Date' | 'json' | 'opaque'

/** The left side of a condition. For an array, `kind` is that of its items. */
type Target = {
  readonly name: Name
  readonly kind: Kind
  readonly isArray: boolean
  readonly isRowId: boolean
  readonly isTextKey: boolean
  readonly ignoresCase: boolean
  /** Stored times are finer than a `Date`, which therefore stands for its whole millisecond. */
  readonly hasMicroseconds: boolean
}

const targets = new WeakMap<Schema, Map<string, Target>>()

/** Null if `where` has no condition. */
export function lowerWhere(schema: Schema, where: unknown): Syntax | null {
  const conditions = new Lowering(schema).conditions(where, 'where', 0)
  return conditions.length === 0 ? null : allOf(conditions)
}

/** Resolves a field, a key of the dynamic field or a JSON path. `what` names the option in errors. */
export function resolveName(schema: Schema, name: string, what: string): ReturnType<typeof resolveFieldPath> {
  const field = fieldNamed(schema, name)
  const dynamic = dynamicFieldOf(schema)
  if (field !== null) return { field, path: [] }
  if (name.includes('['))
    return resolveFieldPath(schema, name, (problem) => invalidArgument(`${what} ${explain(problem).message}`))
  if (name.includes('.')) throw invalidArgument(`${what} has '${name}'; write a JSON path as 'field["key"]'`)
  if (dynamic !== null) return { field: dynamic, path: [name] }
  const near = nearFields(name, declaredSchema(schema).fields)
  throw invalidArgument(`${what} has '${name}', which is not a field; the table has ${near}`)
}

/** In each method and function, `what` is the position of the value in the application's object, for errors. */
class Lowering {
  readonly #schema: Schema
  #count = 0

  constructor(schema: Schema) {
    this.#schema = schema
  }

  /** The conditions that a row must all pass. */
  conditions(where: unknown, what: string, depth: number): Syntax[] {
    if (!isPlainObject(where)) throw wrong(what, 'an object of conditions', where)
    if (depth > DEPTH_MAX) throw invalidArgument(`where is nested deeper than ${DEPTH_MAX} levels`)
    const conditions: Syntax[] = []
    for (const name of Object.keys(where)) {
      if (name !== 'and' && name !== 'or' && name !== 'not')
        conditions.push(this.#field(name, where[name], what))
      else
        for (const one of this.#logical(name, where[name], `${what}.${name}`, depth + 1)) conditions.push(one)
    }
    return conditions
  }

  #logical(operator: 'and' | 'or' | 'not', value: unknown, what: string, depth: number): Syntax[] {
    const nested = (part: unknown, at: string): Syntax[] => this.conditions(part, at, depth)
    const required = (part: unknown, at: string): Syntax => nonEmpty(nested(part, at), at)
    if (operator === 'and') return mapList(value, what, nested).flat()
    return [operator === 'or' ? anyOf(mapList(value, what, required)) : complement(required(value, what))]
  }

  #field(name: string, condition: unknown, parent: string): Syntax {
    this.#add(1, 'use inArray() with a list')
    const what = `${parent}.${name}`
    const exact = targetOf(this.#schema, name, parent)
    if (!isPlainObject(condition)) return equals(exact, condition, what)
    const { ignoreCase = false, ...operators } = condition
    if (typeof ignoreCase !== 'boolean') throw wrong(`${what}.ignoreCase`, 'a boolean', ignoreCase)
    if (ignoreCase) requireString(exact, `${what}.ignoreCase`)
    const target = ignoreCase ? { ...exact, ignoresCase: true } : exact
    const parts = Object.keys(operators).map((operator) => {
      const value = operators[operator]
      // A `Date` stands for its whole millisecond, so such a list becomes one comparison for each string, and two for each `Date`.
      if (target.hasMicroseconds && Array.isArray(value))
        this.#add(value.length + value.filter(isDate).length, `each Date in ${what} counts as two`)
      return lowerOperator(target, operator, value, `${what}.${operator}`)
    })
    return nonEmpty(parts, what)
  }

  #add(conditions: number, hint: string): void {
    this.#count += conditions
    if (this.#count > CONDITIONS_MAX)
      throw invalidArgument(`where has more than ${CONDITIONS_MAX} conditions; ${hint}`)
  }
}

function targetOf(schema: Schema, name: string, parent: string): Target {
  const known = targets.get(schema) ?? new Map<string, Target>()
  const cached = known.get(name)
  if (cached !== undefined) return cached
  const { field, path } = resolveName(schema, name, parent)
  const target: Target = {
    name: nameOf(field.name, path),
    kind: kindOfField(field),
    isArray: field.type === DataType.array && path.length === 0,
    isRowId: field.isRowId === true,
    isTextKey: isKeyField(field) && field.type === DataType.varChar,
    ignoresCase: false,
    hasMicroseconds: field.type === DataType.timestamptz && hasMicroseconds(field),
  }
  if (known.size === TARGETS_MAX) known.clear()
  targets.set(schema, known.set(name, target))
  return target
}

function lowerOperator(target: Target, operator: string, value: unknown, what: string): Syntax {
  const { name, isArray, ignoresCase, kind } = target
  switch (operator) {
    case 'eq':
      return equals(target, value, what)
    case 'ne':
      return value === null ? negation(isNull(name)) : complement(equals(target, value, what))
    case 'in':
      return member(target, value, what)
    case 'notIn':
      return complement(member(target, value, what))
    case 'gt':
    case 'gte':
    case 'lt':
    case 'lte':
      if (isArray || ignoresCase)
        throw invalidArgument(`${what} applies neither to arrays nor with ignoreCase`)
      return range(target, operator, value, what)
    case 'startsWith':
    case 'endsWith':
      return substring(target, operator, value, what)
    case 'contains':
      return contains(target, value, what)
    case 'containsAny':
    case 'containsAll':
      if (ignoresCase || !(isArray || kind === 'json'))
        throw invalidArgument(`${what} applies only to arrays, without ignoreCase`)
      return callOf(
        operator === 'containsAny' ? 'contains_any' : 'contains_all',
        name,
        list(kind, value, what),
      )
    default:
      throw invalidArgument(
        `${what} is not an operator; the operators are ${OPERATORS}${kind === 'json' ? `. Write a JSON path as 'field["key"]'` : ''}`,
      )
  }
}

function range(target: Target, operator: keyof typeof RANGES, value: unknown, what: string): Syntax {
  const bound = scalar(target.kind, value, what)
  const isAfter = operator === 'gt' || operator === 'lte'
  const limit = (name: Name, at: ScalarValue): Syntax => comparison(name, RANGES[operator], constantOf(at))
  // A range of the composite key lets a read in key order start at its first match.
  if (target.isRowId && (typeof bound === 'string' || isInt64(bound)))
    return allOf([
      limit(target.name, bound),
      limit(nameOf(COMPOSITE_KEY_NAME), keyBound(bound, isAfter ? 'after' : 'before')),
    ])
  const isEnd = target.hasMicroseconds && isDate(value) && isAfter
  return limit(target.name, isEnd ? narrow(BigInt(bound) + 999n) : bound)
}

function equals(target: Target, value: unknown, what: string): Syntax {
  const { name, kind, isArray, ignoresCase } = target
  if (value === null) return isNull(name)
  if (target.isTextKey && !isEncodable(value)) return constantOf(false)
  if (ignoresCase) return substring(target, 'eq', value, what)
  if (target.hasMicroseconds && isDate(value))
    return allOf([range(target, 'gte', value, what), range(target, 'lte', value, what)])
  const isList = isArray || (kind === 'json' && Array.isArray(value))
  return comparison(name, '==', isList ? list(kind, value, what) : constantOf(scalar(kind, value, what)))
}

function member(target: Target, given: unknown, what: string): Syntax {
  const { name, kind, isArray, ignoresCase } = target
  if (target.hasMicroseconds) return anyOf(mapList(given, what, (item, at) => equals(target, item, at)))
  if (isArray) throw invalidArgument(`${what} does not apply to arrays; use containsAny`)
  const all = mapList(given, what, (item, at) =>
    item === null ? null : scalar(ignoresCase ? 'string' : kind, item, at),
  )
  const items = target.isTextKey ? all.filter((_, at) => isEncodable((given as unknown[])[at])) : all
  // A list of a filter has one type, while a JSON value can have any.
  const lists = Map.groupBy(items, (item) => (item === null ? null : kindOfValue(item)))
  const parts = Array.from(lists, ([type, listed]) => {
    const values = listed as ScalarValue[]
    if (type === null) return isNull(name)
    return ignoresCase ? caseless(name, values, 'eq') : isIn(name, values)
  })
  return anyOf(parts)
}

function contains(target: Target, value: unknown, what: string): Syntax {
  const { name, kind, isArray, ignoresCase } = target
  if (ignoresCase || !(isArray || kind === 'json')) return substring(target, 'contains', value, what)
  const hasItem = callOf('contains', name, constantOf(scalar(kind, value, what)))
  if (isArray || typeof value !== 'string') return hasItem
  // A JSON value may be a list or a string. The range selects the strings, so that an index serves both branches.
  const isString = comparison(name, '>=', constantOf(''))
  return anyOf([hasItem, allOf([isString, substring(target, 'contains', value, what)])])
}

function substring(target: Target, mode: string, value: unknown, what: string): Syntax {
  requireString(target, what)
  const wanted = scalar('string', value, what) as string
  if (target.ignoresCase) return caseless(target.name, [wanted], mode)
  const before = mode === 'startsWith' ? '' : '%'
  const after = mode === 'endsWith' ? '' : '%'
  return isLike(target.name, before + wanted.replace(/[%_\\]/g, '\\$&') + after)
}

function list(kind: Kind, items: unknown, what: string): List {
  return listOf(mapList(items, what, (item, at) => scalar(kind, item, at)))
}

function kindOfField(field: Field): Kind {
  const type = field.elementType ?? field.type
  if (!isComparable(type)) return 'opaque'
  if (type === DataType.varChar || type === DataType.text) return 'string'
  if (type === DataType.timestamptz) return 'Date'
  if (type === DataType.bool) return 'boolean'
  return type === DataType.json ? 'json' : 'number'
}

function scalar(kind: Kind, given: unknown, what: string): ScalarValue {
  const value = kind === 'Date' || kind === 'json' ? withoutDate(given, what) : given
  if (kind === 'Date') {
    if (isDate(given)) return narrow(BigInt(given.getTime()) * 1_000n)
    const time = typeof value === 'string' && /(Z|[+-]\d\d:\d\d)$/.test(value) ? parseTimestamp(value) : null
    if (time === null) throw wrong(what, 'a Date, or an ISO 8601 string with a UTC offset', value)
    return narrow(time)
  }
  if (kind === 'json' || kind === (typeof value === 'bigint' ? 'number' : typeof value)) {
    if (typeof value === 'string') return value
    if (typeof value === 'bigint') return narrow(value)
    if (typeof value === 'boolean' || Number.isFinite(value)) return value as ScalarValue
  }
  if (kind === 'opaque') throw invalidArgument(`${what} can be compared only with null`)
  throw wrong(what, kind === 'json' ? 'a string, number, boolean or Date' : `a ${kind}`, value)
}

function requireString({ kind, isArray }: Target, what: string): void {
  if (isArray || (kind !== 'string' && kind !== 'json'))
    throw invalidArgument(`${what} applies only to strings`)
}

function mapList<Item>(items: unknown, what: string, map: (item: unknown, what: string) => Item): Item[] {
  if (!Array.isArray(items)) throw wrong(what, 'an array', items)
  if (items.length > LIST_ITEMS_MAX)
    throw invalidArgument(`${what} has more than ${LIST_ITEMS_MAX} items; split it over several requests`)
  return Array.from(items, (item: unknown, at) => map(item, `${what}[${at}]`))
}

function nonEmpty(conditions: readonly Syntax[], what: string): Syntax {
  if (conditions.length === 0) throw invalidArgument(`${what} has no condition`)
  return allOf(conditions)
}

function wrong(what: string, expected: string, value: unknown): Error {
  if (value === undefined) return invalidArgument(`${what} is undefined; pass a value, or omit the condition`)
  return invalidArgument(`${what} must be ${expected}, not ${isDate(value) ? 'a Date' : showValue(value)}`)
}
