/**
 * Recognises filters that only list primary keys, such as `id in [1, 2]` or `id == 1`, whose rows are known
 * without a scan, and filters that fix the shard key. Throws a `FilterError` for invalid syntax.
 */

import { DataType, fieldNamed, primaryKeyOf, type ScalarValue, type Schema } from '../columns/schema.ts'
import { type ShardValues, shardKeyOf, valuesOfKeys } from '../columns/sharding.ts'
import { fitsInt64 } from './arithmetic.ts'
import { type Expression, syntaxOf } from './expression.ts'
import type { FilterTemplates } from './parse-filter.ts'
import type { Syntax } from './syntax/syntax.ts'
import { isIllFormed } from './unpaired-surrogates.ts'

/** Returns null for any other filter. */
export function keysNamedBy(
  expression: Expression,
  schema: Schema,
  templates: FilterTemplates,
): readonly ScalarValue[] | null {
  const { name, type } = primaryKeyOf(schema)
  const syntax = syntaxOf(expression, templates)
  const [operand, values] = syntax === null ? [] : membersOf(syntax)
  if (operand?.kind !== 'name' || operand.name !== name || operand.path.length > 0) return null
  const isKey = (value: ScalarValue): boolean =>
    type === DataType.int64 ? isInt64(value) : typeof value === 'string'
  return values?.every(isKey) === true ? values : null
}

/** Null unless the table is sharded, and the filter limits the shard key by equalities. */
export function shardValuesNamedBy(
  expression: Expression,
  schema: Schema,
  templates: FilterTemplates,
): ShardValues {
  const syntax = shardKeyOf(schema) === null ? null : syntaxOf(expression, templates)
  return syntax && shardValuesOf(syntax, schema)
}

function shardValuesOf(syntax: Syntax, schema: Schema): ShardValues {
  if (syntax.kind === 'constant') return syntax.value === false ? [] : null
  if (syntax.kind === 'logical') {
    const parts = syntax.operands.map((operand) => shardValuesOf(operand, schema))
    const limited = parts.filter((part) => part !== null)
    if (syntax.operator === 'and') return limited.sort((left, right) => left.length - right.length)[0] ?? null
    return limited.length === parts.length ? [...new Set(limited.flat())] : null
  }
  const isMirrored = syntax.kind === 'comparison' && syntax.left.kind === 'constant'
  const [operand, values = []] = membersOf(
    isMirrored ? { ...syntax, left: syntax.right, right: syntax.left } : syntax,
  )
  const field =
    operand?.kind === 'name' && operand.path.length === 0 ? fieldNamed(schema, operand.name) : null
  if (field === null || !(field.isShardKey || field.isPrimaryKey)) return null
  const isExact = (value: ScalarValue): boolean =>
    field.type === DataType.int64
      ? typeof value === 'bigint' || Number.isSafeInteger(value)
      : typeof value === 'string'
  if (!values.every(isExact)) return null
  return [...new Set(field.isShardKey ? values.map(String) : valuesOfKeys(schema, values))]
}

function isInt64(value: ScalarValue): boolean {
  return typeof value === 'bigint'
    ? fitsInt64(value)
    : Number.isInteger(value) && fitsInt64(BigInt(value as number))
}

/** Omits the strings with an unpaired surrogate, which no key has. */
function membersOf(syntax: Syntax): readonly [] | readonly [Syntax, readonly ScalarValue[]] {
  const wellFormed = (values: readonly ScalarValue[]): readonly ScalarValue[] =>
    values.some(isIllFormed) ? values.filter((value) => !isIllFormed(value)) : values
  if (syntax.kind === 'in') return [syntax.operand, wellFormed(syntax.list.values)]
  if (syntax.kind !== 'comparison' || syntax.operator !== '==' || syntax.right.kind !== 'constant') return []
  return [syntax.left, wellFormed([syntax.right.value])]
}
