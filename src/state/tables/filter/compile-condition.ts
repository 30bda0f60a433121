/**
 * Compiles a condition, which is true, false or unknown for each row, into its plan. Constant conditions are
 * folded here. A value used as a condition throws a `FilterError`.
 */

import { DataType, fieldNamed, type ScalarValue } from '../columns/schema.ts'
import { TABLE, worded } from '../refusals/explain.ts'
import { compileCaseless } from './caseless.ts'
import {
  assertItems,
  compareDouble,
  compileComparison,
  compileMembership,
  wideMembers,
} from './compile-comparison.ts'
import {
  type Context,
  compileOperand,
  compilePath,
  findField,
  isNullWord,
  nested,
  type Operand,
  typeName,
} from './compile-operands.ts'
import { FilterError, nearFields } from './filter-error.ts'
import { splitImported } from './imported-columns.ts'
import { makeJsonMembers } from './json-members.ts'
import { compilePattern } from './like-pattern.ts'
import { compileListEquality } from './list-equality.ts'
import { type Condition, costOf, type Source } from './plan.ts'
import { compileSample } from './random-sample.ts'
import { describeValue } from './syntax/fold-constants.ts'
import type { List, Name, Syntax } from './syntax/syntax.ts'
import { compileTextMatch } from './text-match.ts'
import { parseInstant } from './time/parse-instant.ts'
import { compileIllFormed } from './unpaired-surrogates.ts'
import { makeTextSet } from './value-sets.ts'

const EXAMPLE_TIME = '2026-01-31T12:00:00Z'

export function compileCondition(context: Context, syntax: Syntax): Condition {
  return nested(context, syntax.at, () => {
    const condition = compileNested(context, syntax)
    const imported = splitImported(context.schema, syntax)
    if (imported === null) return condition
    const isDynamic = compileNested(context, imported.isDynamic)
    const onField = compileNested(context, imported.onField)
    return {
      kind: 'or',
      operands: [
        { kind: 'and', operands: [isDynamic, condition] },
        { kind: 'and', operands: [negate(isDynamic), onField] },
      ],
    }
  })
}

function compileNested(context: Context, syntax: Syntax): Condition {
  const illFormed = compileIllFormed(context, syntax, (other) => compileNested(context, other))
  if (illFormed !== null) return illFormed
  switch (syntax.kind) {
    case 'logical':
      return compileLogical(context, syntax.operator, syntax.operands)
    case 'not':
      return negate(compileCondition(context, syntax.operand))
    case 'comparison': {
      const left = compileOperand(context, syntax.left)
      refuseBareText(context, left, syntax.right)
      const right = compileOperand(context, syntax.right)
      const isEquality = syntax.operator === '==' || syntax.operator === '!='
      const equal = isEquality ? (compileListEquality(left, right) ?? compileListEquality(right, left)) : null
      if (equal !== null) return syntax.operator === '==' ? equal : negate(equal)
      return compileComparison(syntax.operator, syntax.at, asTime(left, right), asTime(right, left))
    }
    case 'in': {
      const operand = compileOperand(context, syntax.operand)
      const { list } = syntax
      return compileMembership(
        operand,
        isTime(operand) ? { ...list, values: list.values.map((value) => toInstant(value, list.at)) } : list,
      )
    }
    case 'like':
      return compileLike(compileOperand(context, syntax.operand), String(syntax.pattern.value), syntax.at)
    case 'isNull':
      return compileNull(context, syntax.operand)
    case 'exists':
      return compileExists(context, syntax.operand)
    case 'call':
      if (syntax.name === 'text_match' || syntax.name === 'phrase_match')
        return compileTextMatch(context, syntax)
      if (syntax.name === 'not' || syntax.name === 'caseless') return compileInternal(context, syntax)
      if (syntax.name === 'random_sample') return compileSample(context, syntax)
      if (syntax.name !== 'array_length') return compileContains(context, syntax)
      break
    default:
      break
  }
  return compileTruth(compileOperand(context, syntax), syntax.at)
}

function isTime(operand: Operand): boolean {
  return operand.type === typeName(DataType.timestamptz)
}

/**
 * Interprets a string constant as a time if it is compared with a Timestamptz and ends in `Z` (UTC). Templates have no other
 * way to pass a time.
 */
function asTime(operand: Operand, other: Operand): Operand {
  if (operand.kind !== 'constant' || !isTime(other)) return operand
  const { value, at, isNumeral } = operand.constant
  if (isNumeral)
    throw new FilterError(
      `a time cannot be compared with the number ${value}`,
      at,
      `write ISO "${EXAMPLE_TIME}"`,
    )
  return { ...operand, constant: { ...operand.constant, value: toInstant(value, at) } }
}

function toInstant(value: ScalarValue, at: number): ScalarValue {
  if (typeof value !== 'string') return value
  const instant = parseInstant(value)
  if (instant !== null && value.endsWith('Z')) return instant
  const hint = `write ISO "${instant === null ? EXAMPLE_TIME : value}", or a text in UTC such as "${EXAMPLE_TIME}"`
  throw new FilterError(`a time cannot be compared with ${describeValue(value)}`, at, hint)
}

/** In `category == bags`, a name that is not a field is probably a text without quotes. */
function refuseBareText({ schema }: Context, left: Operand, right: Syntax): void {
  if (right.kind !== 'name' || right.path.length > 0 || (left.kind !== 'text' && left.kind !== 'json')) return
  const { name, at } = right
  if (fieldNamed(schema, name) !== null || isNullWord(name)) return
  const hint = worded`for a text, write "${name}"; the ${TABLE} has ${nearFields(name, schema.fields)}`
  throw new FilterError(`there is no field ${name}`, at, hint)
}

/** Compiles a value that is used as a condition: `flag` means `flag == true`. */
function compileTruth(operand: Operand, at: number): Condition {
  if (operand.kind === 'boolean') return compareDouble('==', operand.source, 1)
  if (operand.kind === 'constant' && typeof operand.constant.value === 'boolean') {
    return { kind: 'always', isTrue: operand.constant.value }
  }
  const hint = operand.kind === 'json' ? 'write field["key"] == true' : 'compare it: field == 1'
  throw new FilterError(`${operand.type} is a value, not a condition`, at, hint)
}

function negate(operand: Condition): Condition {
  if (operand.kind === 'always') return { kind: 'always', isTrue: !operand.isTrue }
  return operand.kind === 'not' ? operand.operand : { kind: 'not', operand }
}

function compileLogical(context: Context, operator: 'and' | 'or', parts: readonly Syntax[]): Condition {
  const decisive = operator === 'or'
  const operands: Condition[] = []
  let isDecided = false
  for (const part of parts) {
    const operand = compileCondition(context, part)
    if (operand.kind !== 'always') operands.push(operand)
    else if (operand.isTrue === decisive) isDecided = true
  }
  if (isDecided || operands.length === 0) return { kind: 'always', isTrue: isDecided === decisive }
  // Evaluate JSON conditions last: they cost most, and are skipped for rows that are already decided.
  const sorted = operands.toSorted((left, right) => costOf(left) - costOf(right))
  const [only] = sorted
  return sorted.length === 1 && only !== undefined ? only : { kind: operator, operands: sorted }
}

/** The calls that `complement` and `caseless` of build-syntax.ts create. */
function compileInternal(
  context: Context,
  { name, operands, at }: Syntax & { readonly kind: 'call' },
): Condition {
  const [first, wanted, mode] = operands
  if (name === 'not' && first !== undefined)
    return { kind: 'complement', operand: compileCondition(context, first) }
  if (first === undefined || wanted?.kind !== 'list' || mode?.kind !== 'constant')
    throw new FilterError(`${name} has invalid operands`, at, 'use the where option')
  return compileCaseless(
    textSource(compileOperand(context, first), at),
    wanted.values.map(String),
    String(mode.value),
    at,
  )
}

function compileLike(operand: Operand, pattern: string, at: number): Condition {
  return { kind: 'like', source: textSource(operand, at), pattern: compilePattern(pattern, at) }
}

function textSource(operand: Operand, at: number): Source {
  if (operand.kind !== 'text' && operand.kind !== 'json') {
    throw new FilterError(`'like' needs a string, not ${operand.type}`, at, 'use a VarChar field')
  }
  return operand.kind === 'json'
    ? { kind: 'json', field: operand.field, path: operand.path, type: 'text' }
    : operand.source
}

/** For a JSON field or key, `is null` means that it is missing or has the JSON value `null`, because a reader cannot tell the two apart. */
function compileNull(context: Context, name: Name): Condition {
  const { field, path } = findField(context, name)
  if (path.length === 0)
    return { kind: 'isNull', field: field.id, ...(field.type === DataType.json && { isJson: true }) }
  if (field.type === DataType.json) return negate(compileExists(context, name))
  throw new FilterError(`an item of ${field.name} is never null`, name.at, `write ${field.name} is null`)
}

function compileExists(context: Context, name: Name): Condition {
  const { field, path } = findField(context, name)
  if (field.type === DataType.json && path.length > 0) {
    return { kind: 'exists', field: field.id, path: compilePath(path) }
  }
  throw new FilterError("'exists' needs a key of a JSON field", name.at, `write ${field.name} is not null`)
}

function compileContains(context: Context, syntax: Syntax & { readonly kind: 'call' }): Condition {
  const { at, name, operands } = syntax
  const [container, wanted] = operands
  const holder =
    container?.kind === 'name' && operands.length === 2 ? compileOperand(context, container) : null
  const list = wanted === undefined ? null : listOf(wanted, name === 'contains')
  if ((holder?.kind !== 'array' && holder?.kind !== 'json') || list === null) {
    const hint = name === 'contains' ? 'array_contains(field, 1)' : `array_${name}(field, [1, 2])`
    throw new FilterError(`${name} needs an array or JSON field, and constants`, at, `write ${hint}`)
  }
  const isAll = name === 'contains_all'
  if (holder.kind === 'json') {
    const members = makeJsonMembers(list.values)
    return { kind: 'jsonContains', field: holder.field, path: holder.path, isAll, members }
  }
  const { field, itemType } = holder
  const isText = itemType === DataType.varChar || itemType === DataType.text
  assertItems(list, isText ? 'text' : itemType === DataType.bool ? 'boolean' : 'number', holder.type)
  if (isText) {
    const set = makeTextSet(list.values as readonly string[])
    return { kind: 'contains', field, isAll, members: { form: 'texts', set } }
  }
  const isLong = itemType === DataType.int64 || itemType === DataType.timestamptz
  const members = wideMembers(list.values, isLong, itemType === DataType.float)
  return { kind: 'contains', field, isAll, members }
}

function listOf(syntax: Syntax, isSingle: boolean): List | null {
  if (!isSingle) return syntax.kind === 'list' ? syntax : null
  return syntax.kind === 'constant' ? { kind: 'list', at: syntax.at, values: [syntax.value] } : null
}
